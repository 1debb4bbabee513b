package remoting_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/auth"
	"rmq/internal/lab/labtest"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

type payload struct {
	ranges   [][]byte
	released atomic.Int32
}

func (p *payload) Ranges() [][]byte { return p.ranges }
func (p *payload) Release()         { p.released.Add(1) }

// pieces cuts data into n ranges in memory.
func pieces(data []byte, n int) (out [][]byte) {
	for i := range n {
		out = append(out, data[i*len(data)/n:(i+1)*len(data)/n])
	}
	return out
}

func randomFile(t testing.TB, n int) ([]byte, *os.File) {
	data := make([]byte, n)
	rng := rand.NewChaCha8([32]byte{1})
	_, _ = rng.Read(data)
	path := filepath.Join(t.TempDir(), "data")
	require.NoError(t, os.WriteFile(path, data, 0o600))
	f, err := os.Open(path)
	require.NoError(t, err)
	t.Cleanup(func() { f.Close() })
	return data, f
}

// Proves by counting system calls that each shape of payload leaves the way it should, that
// its bytes are right, and that it is released once.
func TestPayloadChoice(t *testing.T) {
	labtest.NeedsTuned(t)
	data, _ := randomFile(t, 2<<20)
	for _, tc := range []struct {
		name   string
		ranges [][]byte
		writes int64
		copied bool
	}{
		{"empty", nil, 1, true},
		{"1 KiB", pieces(data[:1<<10], 1), 1, true},
		{"16 KiB", pieces(data[:16<<10], 1), 1, true},
		{"17 KiB", pieces(data[:17<<10], 1), 1, false},
		{"64 KiB of 1 KiB messages", pieces(data[:64<<10], 64), 1, true},
		{"256 KiB in four", pieces(data[:256<<10], 4), 1, false},
		{"512 KiB of 1 KiB messages", pieces(data[:512<<10], 512), 9, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			p := &payload{ranges: tc.ranges}
			want := bytes.Join(tc.ranges, nil)
			copiedAtOnce := make(chan bool, 1)
			s, addr := newServer(t, remoting.ServerOptions{Handler: handlerFuncs{serve: func(c *remoting.Conn, req *codec.Command) {
				c.ReplyPayload(req, codec.NewResponse(req, protocol.ResponseSuccess, ""), p)
				copiedAtOnce <- p.released.Load() == 1
			}}})
			resp, err := newClient(t, remoting.ClientOptions{}).Call(soon(t), addr, request("pull"))
			require.NoError(t, err)
			require.True(t, bytes.Equal(want, resp.Body))
			require.Equal(t, tc.copied, <-copiedAtOnce)
			require.Eventually(t, func() bool { return p.released.Load() == 1 && s.Stats().Unsent == 0 }, time.Minute, time.Millisecond)
			st := s.Stats()
			// A full socket buffer makes it take some more.
			require.GreaterOrEqual(t, st.Writes, tc.writes)
			if len(want) <= 128<<10 {
				require.Equal(t, tc.writes, st.Writes)
			}
		})
	}
}

// Proves that payloads between other answers keep their place, also on a transport without descriptors and one that takes
// little at a time, and that all are released when the connection is lost half way.
func TestPayloadsInOrder(t *testing.T) {
	data, _ := randomFile(t, 1<<20)
	const n = 60
	for _, kind := range []string{"tcp", "pipe", "lost"} {
		t.Run(kind, func(t *testing.T) {
			var payloads []*payload
			for i := range n {
				size := []int{100, 20 << 10, 70 << 10}[i%3] + i
				payloads = append(payloads, &payload{ranges: append(pieces(data[:i], 1), pieces(data[i:size], 1+i%5)...)})
			}
			o := remoting.ServerOptions{MaxUnsentBytes: 64 << 20, Handler: handlerFuncs{serve: func(c *remoting.Conn, req *codec.Command) {
				if req.Opaque%4 == 3 {
					c.Reply(req, codec.NewResponse(req, protocol.ResponseSuccess, "plain"))
					payloads[req.Opaque].Release()
					return
				}
				c.ReplyPayload(req, codec.NewResponse(req, protocol.ResponseSuccess, ""), payloads[req.Opaque])
			}}}
			s, addr := newServer(t, o)
			var nc net.Conn
			if kind == "pipe" {
				here, there := net.Pipe()
				nc = here
				require.NoError(t, s.ServeConn(there, "pipe"))
			} else {
				nc = rawDial(t, addr)
				require.NoError(t, nc.(*net.TCPConn).SetReadBuffer(64<<10))
			}
			var all []byte
			for i := range int32(n) {
				all = append(all, frame(request(fmt.Sprint(i)), i)...)
			}
			_, err := nc.Write(all)
			require.NoError(t, err)
			for i := range int32(n) {
				if kind == "lost" && i == n/2 {
					break
				}
				c := readFrame(t, nc)
				require.Equal(t, i, c.Opaque)
				var want []byte
				if i%4 != 3 {
					want = bytes.Join(payloads[i].ranges, nil)
				}
				require.True(t, bytes.Equal(want, c.Body), i)
			}
			nc.Close()
			require.Eventually(t, func() bool { return s.Stats().Conns == 0 }, time.Minute, time.Millisecond)
			require.NoError(t, s.Close())
			for i, p := range payloads {
				require.LessOrEqual(t, p.released.Load(), int32(1), i)
				if kind != "lost" {
					require.EqualValues(t, 1, p.released.Load(), i)
				}
			}
			require.Equal(t, s.Stats().Requests, released(payloads))
		})
	}
}

func released(ps []*payload) (n int64) {
	for _, p := range ps {
		n += int64(p.released.Load())
	}
	return n
}

// Proves that the body of a call arrives whole and is released once: copied, gathered, signed, or rejected for its size.
func TestCallBody(t *testing.T) {
	data, _ := randomFile(t, codec.MaxFrameBytes)
	_, addr := newServer(t, remoting.ServerOptions{Handler: handlerFuncs{serve: echo}})
	for _, keys := range []auth.Credentials{{}, {AccessKey: "user", SecretKey: "secret"}} {
		conn, err := newClient(t, remoting.ClientOptions{Credentials: keys}).Conn(soon(t), addr)
		require.NoError(t, err)
		for _, size := range []int{100, 8 << 20, 17 << 10, len(data)} {
			p := &payload{ranges: pieces(data[:size], 2)}
			same := make(chan bool, 1)
			err := conn.Start(&remoting.Call{
				Body: p,
				Build: func(dst []byte, opaque int32) []byte {
					req := request("")
					req.Opaque = opaque
					return codec.AppendHead(dst, req, size)
				},
				Done: func(c *remoting.Call) { same <- c.Err == nil && bytes.Equal(c.Response.Body, data[:size]) },
			})
			if size == len(data) {
				require.ErrorIs(t, err, codec.ErrTooLarge)
			} else {
				require.NoError(t, err)
				require.True(t, <-same, "%d bytes", size)
			}
			require.Eventually(t, func() bool { return p.released.Load() == 1 }, time.Minute, time.Millisecond)
		}
	}
}
