package remoting_test

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	budget "rmq/internal/base/memory"
	"rmq/internal/lab/labtest"
	"rmq/internal/server/certs/certtest"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// smallBudget has 1 MiB for each direction, and spools with so much room.
func smallBudget(t *testing.T, room int64) *budget.Budget {
	dir := t.TempDir()
	spool := func(name string) *budget.Spool {
		s := budget.NewSpool(func() (budget.File, int64, error) {
			f, err := os.Create(filepath.Join(dir, name))
			return f, room, err
		})
		t.Cleanup(func() { require.NoError(t, s.Close()) })
		return s
	}
	return budget.NewBudget(16<<20, spool("in"), spool("out"))
}

func awaitUnused(t *testing.T, b *budget.Budget) {
	labtest.Eventually(t, time.Minute, "all memory is returned", func() bool {
		return b.In.Used()+b.Out.Used()+b.In.Spool.Used()+b.Out.Spool.Used() == 0
	})
}

// rawPeers connects n peers, every second one with TLS.
func rawPeers(t *testing.T, n int, o remoting.ServerOptions) (conns []net.Conn, addr string) {
	var client *tls.Config
	o.TLS, client = parties(t, certtest.NewCA(t), nil)
	client.ServerName = "127.0.0.1"
	o.SlowTimeout = time.Hour
	_, addr = newServer(t, o)
	for i := range n {
		nc := rawDial(t, addr)
		require.NoError(t, nc.(*net.TCPConn).SetReadBuffer(64<<10))
		if i%2 == 1 {
			nc = tls.Client(nc, client)
		}
		conns = append(conns, nc)
	}
	return conns, addr
}

// Proves that uploads which pause delay no other large request, and that each arrives whole with the frames after it. With a spool that
// fills up they still arrive.
func TestPausedUploads(t *testing.T) {
	text, _ := randomFile(t, 700<<10)
	for _, room := range []int64{64 << 20, 256 << 10} {
		t.Run(fmt.Sprint(room), func(t *testing.T) {
			b := smallBudget(t, room)
			conns, addr := rawPeers(t, 8, remoting.ServerOptions{Memory: b, Handler: handlerFuncs{serve: func(c *remoting.Conn, req *codec.Command) {
				c.Reply(req, codec.NewResponse(req, protocol.ResponseSuccess, fmt.Sprint(len(req.Body), bytes.HasPrefix(text, req.Body))))
			}}})
			sizes := []int{len(text), 10, 40 << 10, 200 << 10}
			var frames []byte
			for i, size := range sizes {
				frames = append(frames, frame(request(string(text[:size])), int32(i))...)
			}

			resume := make(chan struct{})
			var peers sync.WaitGroup
			for i, nc := range conns {
				peers.Go(func() {
					pause := len(text) - i*70_001
					_, err := nc.Write(frames[:pause])
					<-resume
					if i == 0 {
						err = errors.Join(err, nc.Close())
					} else if err == nil {
						_, err = nc.Write(frames[pause:])
					}
					assert.NoError(t, err)
				})
			}
			labtest.Eventually(t, time.Minute, "the quota is in use", func() bool { return b.In.Spool.Used() >= min(room, 2<<20) || b.In.Contended() })
			if room > 1<<20 {
				require.LessOrEqual(t, b.In.Used(), b.In.Limit()/2)
				resp, err := newClient(t, remoting.ClientOptions{}).Call(soon(t), addr, request(string(text)))
				require.NoError(t, err)
				require.Equal(t, fmt.Sprint(len(text), true), string(resp.Remark))
			}
			close(resume)
			for _, nc := range conns[1:] {
				for _, size := range sizes {
					require.Equal(t, fmt.Sprint(size, true), string(readFrame(t, nc).Remark))
				}
			}
			peers.Wait()
			awaitUnused(t, b)
		})
	}
}

// Proves that the responses to clients that pause leave the memory, and arrive whole and in order: copied, borrowed or as payloads,
// and also those that are queued behind a blocked one.
func TestPausedReaders(t *testing.T) {
	labtest.NeedsTuned(t) // only then is a socket's buffer smaller than these responses
	text, _ := randomFile(t, 400<<10)
	b := smallBudget(t, 64<<20)
	const each = 6
	conns, addr := rawPeers(t, 8, remoting.ServerOptions{Memory: b, Handler: handlerFuncs{serve: func(c *remoting.Conn, req *codec.Command) {
		for i := range each {
			resp := codec.NewResponse(req, protocol.ResponseSuccess, "")
			switch body := text[i:]; i % 3 {
			case 0:
				c.ReplyBorrowed(req, resp, pieces(body, 3))
			case 1:
				c.ReplyPayload(req, resp, &payload{ranges: pieces(body, 3)})
			default:
				resp.Body = body
				c.Reply(req, resp)
			}
			c.Flush()
		}
	}}})
	for _, nc := range conns {
		_, err := nc.Write(append(frame(request(""), 1), frame(request(""), 2)...))
		require.NoError(t, err)
	}
	labtest.Eventually(t, time.Minute, "the responses are in the spool", func() bool {
		return b.Out.Spool.Used() > 8<<20 && b.Out.Used() <= b.Out.Limit()/2
	})
	resp, err := newClient(t, remoting.ClientOptions{}).Call(soon(t), addr, request(""))
	require.NoError(t, err)
	require.True(t, bytes.Equal(text, resp.Body))

	for _, nc := range conns[:2] {
		require.NoError(t, nc.Close())
	}
	for _, nc := range conns[2:] {
		for i := range 2 * each {
			resp := readFrame(t, nc)
			require.EqualValues(t, 1+i/each, resp.Opaque)
			require.True(t, bytes.Equal(text[i%each:], resp.Body))
		}
	}
	awaitUnused(t, b)
}

// Proves that without memory a new client is told why it cannot send, and that tools and connected clients are still served.
func TestNoMemoryForClients(t *testing.T) {
	b := smallBudget(t, 0)
	_, addr := newServer(t, remoting.ServerOptions{Memory: b, Handler: handlerFuncs{serve: echo}})
	send := func(cl *remoting.Client, req *codec.Command) error {
		resp, err := cl.Call(soon(t), addr, req)
		require.NoError(t, err)
		return resp.Err()
	}
	early, late := newClient(t, remoting.ClientOptions{}), newClient(t, remoting.ClientOptions{})
	require.NoError(t, send(early, request("a")))
	b.Charge(budget.Connection, int(b.Limit))
	require.NoError(t, send(early, request("b")))
	require.NoError(t, send(late, codec.NewRequest(codec.RequestGetHealth)))
	labtest.NeedsTuned(t) // elsewhere the close may come before the response
	require.ErrorContains(t, send(late, request("c")), "no memory for further clients")
}

// Proves that a connection without a read buffer is served, whatever the size of its requests, and takes none from the others.
func TestNoReadBuffer(t *testing.T) {
	b := budget.NewBudget(budget.Least, nil, nil)
	for b.BeginRead() {
	}
	all := b.ReadBuffers()
	_, addr := newServer(t, remoting.ServerOptions{Memory: b, Handler: handlerFuncs{serve: echo}})
	cl := newClient(t, remoting.ClientOptions{})
	for _, size := range []int{1, 4000, 4100, 8100, 8200, 70_000, 1 << 20, 1} {
		req := request(strings.Repeat("x", size))
		resp, err := cl.Call(soon(t), addr, req)
		require.NoError(t, err)
		require.Equal(t, req.Body, resp.Body)
	}
	labtest.Eventually(t, time.Minute, "all memory is returned", func() bool { return b.In.Used() == 0 && b.ReadBuffers() == all })
}
