//go:build unix

package remoting_test

import (
	"net"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"rmq/remoting"
)

// Proves that a server closes the connections that would take the last descriptors of its process. The limit is that of a
// child process.
func TestConnectionsLeaveDescriptors(t *testing.T) {
	const inChild = "RMQ_TEST_FEW_FILES"
	if os.Getenv(inChild) == "" {
		child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
		child.Env = append(os.Environ(), inChild+"=1")
		out, err := child.CombinedOutput()
		require.NoError(t, err, "%s", out)
		return
	}

	require.NoError(t, unix.Setrlimit(unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: 128, Max: 128}))
	opened := make(chan struct{}, 128)
	s, err := remoting.NewServer(t.Context(), remoting.ServerOptions{Handler: handlerFuncs{
		opened: func(*remoting.Conn) { opened <- struct{}{} },
	}})
	require.NoError(t, err)
	defer s.Close()
	addr, err := s.Listen("main", "127.0.0.1:0")
	require.NoError(t, err)

	for {
		c, err := net.DialTimeout("tcp", addr.String(), time.Minute)
		require.NoError(t, err, "the descriptors ran out before a connection was closed")
		defer c.Close()
		ended := make(chan error, 1)
		go func() {
			_, err := c.Read(make([]byte, 1))
			ended <- err
		}()
		select {
		case <-opened:
		case err := <-ended:
			require.NotErrorIs(t, err, net.ErrClosed)
			require.Greater(t, s.Stats().Conns, 30)
			return
		}
	}
}
