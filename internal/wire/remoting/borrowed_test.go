package remoting_test

import (
	"bytes"
	"crypto/tls"
	"os"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs"
	"rmq/internal/server/certs/certtest"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// Proves that a borrowed body may be destroyed right after the call: also one that the socket takes only in part, with
// TLS, and while other goroutines write.
func TestBorrowedBodies(t *testing.T) {
	server, client := parties(t, certtest.NewCA(t), nil)
	data, _ := randomFile(t, 8<<20)
	var replies sync.WaitGroup
	defer replies.Wait()
	serve := func(c *remoting.Conn, req *codec.Command) {
		n, _ := strconv.Atoi(string(req.Body))
		req = &codec.Command{Opaque: req.Opaque, Serialize: req.Serialize}
		replies.Go(func() {
			body := bytes.Clone(data[:n])
			c.ReplyBorrowed(req, codec.NewResponse(req, protocol.ResponseSuccess, ""), pieces(body, min(n, 100)))
			clear(body)
		})
	}
	s, addr := newServer(t, remoting.ServerOptions{TLS: server, MaxUnsentBytes: 64 << 20, Handler: handlerFuncs{serve: serve}})
	for _, config := range []*tls.Config{nil, client} {
		cl := newClient(t, remoting.ClientOptions{TLS: config})
		var callers sync.WaitGroup
		for range 3 {
			callers.Go(func() {
				for _, n := range []int{len(data), 0, 300, 100_000, 1 << 20, 60_000} {
					resp, err := cl.Call(soon(t), addr, request(strconv.Itoa(n)))
					if assert.NoError(t, err) {
						assert.True(t, bytes.Equal(data[:n], resp.Body), "%d bytes", n)
					}
				}
			})
		}
		callers.Wait()
	}
	require.Eventually(t, func() bool { return s.Stats().Unsent == 0 }, time.Minute, time.Millisecond)
}

// Proves that an unreadable page in a borrowed body costs its connection and nothing else, whether the kernel or a copy
// meets it.
func TestBorrowedPageIsUnreadable(t *testing.T) {
	const size = 16 << 20
	_, file := randomFile(t, 12<<20)
	f, err := vfs.OS.OpenFile(file.Name(), os.O_RDONLY, 0)
	require.NoError(t, err)
	defer f.Close()
	view, err := f.View(0, size)
	require.NoError(t, err)
	defer view.Close()

	bodies := map[string][][]byte{
		"gathered":     pieces(view.Bytes()[size-10_000:], 2),
		"copied":       pieces(view.Bytes()[size-10_000:], 100),
		"rest is kept": pieces(view.Bytes()[:13<<20], 2),
	}
	s, addr := newServer(t, remoting.ServerOptions{Handler: handlerFuncs{serve: func(c *remoting.Conn, req *codec.Command) {
		resp := codec.NewResponse(req, protocol.ResponseSuccess, "")
		_ = vfs.CatchFault(func() { c.ReplyBorrowed(req, resp, bodies[string(req.Body)]) })
	}}})
	for name := range bodies {
		_, err := newClient(t, remoting.ClientOptions{}).Call(soon(t), addr, request(name))
		require.ErrorIs(t, err, remoting.ErrClosed, name)
	}
	require.Eventually(t, func() bool { return s.Stats().Conns == 0 }, time.Minute, time.Millisecond)
}

// Proves that a borrowed body beyond the largest frame becomes an error response.
func TestBorrowedBodyIsTooLong(t *testing.T) {
	_, addr := newServer(t, remoting.ServerOptions{Handler: handlerFuncs{serve: func(c *remoting.Conn, req *codec.Command) {
		c.ReplyBorrowed(req, codec.NewResponse(req, protocol.ResponseSuccess, ""), pieces(make([]byte, codec.MaxFrameBytes), 1))
	}}})
	resp, err := newClient(t, remoting.ClientOptions{}).Call(soon(t), addr, request(""))
	require.NoError(t, err)
	require.Contains(t, string(resp.Remark), "ask for less")
}
