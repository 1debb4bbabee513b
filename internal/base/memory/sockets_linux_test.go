package memory

import (
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// Proves that a receive buffer is fixed while there are many sockets or it holds too much, and only for so long.
func TestReceiveBuffer(t *testing.T) {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	require.NoError(t, err)
	defer l.Close()
	sender, err := net.DialTCP("tcp", nil, l.Addr().(*net.TCPAddr))
	require.NoError(t, err)
	defer sender.Close()
	conn, err := l.AcceptTCP()
	require.NoError(t, err)
	defer conn.Close()
	raw, err := conn.SyscallConn()
	require.NoError(t, err)
	fixed := func() bool {
		var locks int
		require.NoError(t, raw.Control(func(fd uintptr) { locks, err = unix.GetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_BUF_LOCK) }))
		if err != nil {
			t.Skip("needs Linux 5.14")
		}
		return locks != 0
	}

	b := NewBudget(Least, nil, nil)
	s := b.Open(conn)
	require.False(t, fixed())
	b.sockets.open.Add(5000)
	s.Fit()
	require.True(t, fixed(), "idle among many")
	s.Received(mib)
	require.False(t, fixed(), "busy among many idle ones")

	_, err = sender.Write(make([]byte, 32<<10))
	require.NoError(t, err)
	require.Eventually(t, func() bool { s.Fit(); return b.Unread() >= 32<<10 }, time.Minute, time.Millisecond)
	require.False(t, fixed(), "all of them hold little")
	b.sockets.held.Add(b.Limit.Of(Sockets))
	s.Fit()
	require.True(t, fixed(), "all of them hold much")

	b.sockets.held.Add(-b.Limit.Of(Sockets))
	b.sockets.open.Add(-5000)
	s.squeezed = time.Time{}
	s.Fit()
	require.False(t, fixed())
	s.Close()
	require.Equal(t, [3]int64{}, [3]int64{b.sockets.open.Load(), b.sockets.roomy.Load(), b.Unread()})
}
