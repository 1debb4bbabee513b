//go:build unix

package remoting_test

import (
	"io"
	"net"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"rmq/internal/server/health"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
)

// Proves that a server without descriptors for clients rejects and counts them, reports that, and still serves nodes and
// tools, however many connections leak. A child process has the limit.
func TestConnectionsLeaveDescriptors(t *testing.T) {
	const inChild = "RMQ_TEST_FEW_FILES"
	if os.Getenv(inChild) == "" {
		child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
		child.Env = append(os.Environ(), inChild+"=1")
		out, err := child.CombinedOutput()
		require.NoError(t, err, "%s", out)
		return
	}

	require.NoError(t, unix.Setrlimit(unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: 256, Max: 256}))
	s, err := remoting.NewServer(t.Context(), remoting.ServerOptions{})
	require.NoError(t, err)
	defer s.Close()
	addr, err := s.Listen("main", "127.0.0.1:0")
	require.NoError(t, err)

	dial := func() net.Conn {
		c, err := net.Dial("tcp", addr.String())
		require.NoError(t, err)
		require.NoError(t, c.SetDeadline(time.Now().Add(time.Minute)))
		t.Cleanup(func() { _ = c.Close() })
		return c
	}
	newClient := func() *remoting.Client {
		c, err := remoting.NewClient(t.Context(), remoting.ClientOptions{})
		require.NoError(t, err)
		t.Cleanup(func() { _ = c.Close() })
		return c
	}
	served := func(c *remoting.Client, req *codec.Command) bool {
		_, err := c.Call(t.Context(), addr.String(), req.Clone())
		return err == nil
	}
	var files []*os.File
	fillTo := func(fd uintptr) {
		for len(files) == 0 || files[len(files)-1].Fd() < fd {
			f, err := os.Open(os.DevNull)
			require.NoError(t, err)
			files = append(files, f)
		}
	}
	send := codec.NewRequest(codec.RequestSendMessageV2)
	forwarded := send.Clone()
	forwarded.Add(codec.ExtForwardedFor, "127.0.0.1:1")
	admin := codec.NewRequest(codec.RequestGetHealth)

	require.Empty(t, health.Descriptors())
	fillTo(170)
	require.Equal(t, health.DescriptorsLow, health.Descriptors()[0].Kind)
	early := newClient()
	require.True(t, served(early, send))

	fillTo(191) // the reserve is the last 64
	require.Equal(t, health.ConnectionsFull, health.Descriptors()[0].Kind)
	require.False(t, served(newClient(), send))
	require.EqualValues(t, 1, s.Stats().RefusedConns)
	require.True(t, served(early, send))
	node := newClient()
	require.True(t, served(node, forwarded))

	below := len(files)
	fillTo(232)
	dial() // takes the descriptors of the rejected connection, if they have only now become free
	require.False(t, served(newClient(), admin), "the last descriptors are for files")
	for _, f := range files[below:] {
		require.NoError(t, f.Close())
	}
	files = files[:below]

	leaked := dial()
	for range 8 {
		dial()
	}
	_, err = leaked.Read(make([]byte, 1))
	require.ErrorIs(t, err, io.EOF)
	require.True(t, served(newClient(), admin))
	require.True(t, served(node, forwarded))
	require.EqualValues(t, 1, node.Stats().Opened, "silent connections go first")

	for _, f := range files {
		require.NoError(t, f.Close())
	}
	require.Empty(t, health.Descriptors())
	require.True(t, served(newClient(), send))
}
