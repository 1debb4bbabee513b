//go:build !plain

package remoting_test

import (
	"io"
	"net"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
)

func sendRaw(t *testing.T, nc net.Conn, body string) {
	t.Helper()
	_, err := nc.Write(frame(request(body), 1))
	require.NoError(t, err)
}

// Proves that a synchronous caller costs one read for each request.
func TestOneReadForEachRequest(t *testing.T) {
	const requests = 500
	s, addr := newServer(t, remoting.ServerOptions{Handler: handlerFuncs{serve: echo}})
	nc := rawDial(t, addr)
	for range requests {
		sendRaw(t, nc, "x")
		readFrame(t, nc)
	}
	require.Less(t, s.Stats().Reads, int64(requests*11/10))
}

// Proves that the end of a connection is noticed when it arrives together with the last bytes, to which nothing responds.
func TestEndWithLastBytes(t *testing.T) {
	for want, end := range map[error]func(*net.TCPConn) error{
		io.EOF: (*net.TCPConn).CloseWrite,
		syscall.ECONNRESET: func(nc *net.TCPConn) error {
			require.NoError(t, nc.SetLinger(0))
			return nc.Close()
		},
	} {
		served, proceed, why := make(chan string, 3), make(chan struct{}, 3), make(chan error, 1)
		_, addr := newServer(t, remoting.ServerOptions{Handler: handlerFuncs{
			serve: func(_ *remoting.Conn, req *codec.Command) {
				served <- string(req.Body)
				<-proceed
			},
			closed: func(_ *remoting.Conn, err error) { why <- err },
		}})
		for range 100 { // descriptors are used again, and either goroutine may see the end first
			nc := rawDial(t, addr).(*net.TCPConn)
			sendRaw(t, nc, "first")
			<-served
			proceed <- struct{}{}
			sendRaw(t, nc, "holds the reader")
			<-served
			sendRaw(t, nc, "last")
			require.NoError(t, end(nc))
			proceed <- struct{}{}
			proceed <- struct{}{}
			select {
			case err := <-why:
				require.ErrorIs(t, err, want)
				require.Equal(t, "last", <-served)
			case <-soon(t).Done():
				require.FailNow(t, "the end was not noticed", "%v", want)
			}
		}
	}
}

// Proves that a handler can close its own connection, and that the peer sees this while the handler still runs.
func TestCloseInsideHandler(t *testing.T) {
	seen, why := make(chan struct{}), make(chan error, 1)
	_, addr := newServer(t, remoting.ServerOptions{Handler: handlerFuncs{
		serve: func(c *remoting.Conn, req *codec.Command) {
			if echo(c, req); string(req.Body) == "close" {
				_ = c.Close()
				<-seen
			}
		},
		closed: func(_ *remoting.Conn, err error) { why <- err },
	}})
	nc := rawDial(t, addr)
	sendRaw(t, nc, "first")
	readFrame(t, nc)
	sendRaw(t, nc, "close")
	_, err := nc.Read(make([]byte, 1))
	close(seen)
	require.ErrorIs(t, err, io.EOF)
	require.ErrorIs(t, <-why, remoting.ErrClosed)
}
