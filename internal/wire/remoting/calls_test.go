package remoting_test

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rmq/internal/lab/cluster"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// Proves that answers find their calls when they come in another order, from other goroutines, long after Serve.
func TestAnswersOutOfOrder(t *testing.T) {
	const n = 500
	var mu sync.Mutex
	var held []*codec.Command
	_, addr := newServer(t, remoting.ServerOptions{Handler: handlerFuncs{serve: func(c *remoting.Conn, req *codec.Command) {
		mu.Lock()
		defer mu.Unlock()
		if held = append(held, req.Clone()); len(held) < n {
			return
		}
		for i := range held {
			echo(c, held[n-1-i])
		}
	}}})
	cl := newClient(t, remoting.ClientOptions{})
	c, err := cl.Conn(soon(t), addr)
	require.NoError(t, err)
	got := make(chan string, n)
	for i := range n {
		want := fmt.Sprint(i)
		require.NoError(t, c.Start(&remoting.Call{Request: request(want), Timeout: time.Minute, Done: func(call *remoting.Call) {
			if call.Err != nil || string(call.Response.Body) != want {
				got <- fmt.Sprintf("%s: %v", want, call.Err)
				return
			}
			got <- ""
		}}))
	}
	for range n {
		require.Empty(t, <-got)
	}
}

// Proves that responses stay as they came while later ones arrive, whether they were copied or read into memory of their own,
// and that calls which keep nothing may share the connection.
func TestKeptResponses(t *testing.T) {
	_, addr := newServer(t, remoting.ServerOptions{Handler: handlerFuncs{serve: echo}})
	c, err := newClient(t, remoting.ClientOptions{}).Conn(soon(t), addr)
	require.NoError(t, err)
	sizes := []int{100 << 10, 16 << 10, 600 << 10, 20 << 10, 4 << 10, 70 << 10, 30 << 10, 4<<20 + 1, 17 << 10, 1}
	var wg sync.WaitGroup
	for g := range 3 {
		wg.Go(func() {
			var want, kept [][]byte
			for i, size := range slices.Repeat(sizes, 2) {
				body := bytes.Repeat([]byte{byte(g), byte(i), 0xEE}, size)[:size]
				resp, err := c.Call(t.Context(), request(string(body)))
				if err != nil {
					t.Error(err)
					return
				}
				want, kept = append(want, body), append(kept, resp.Body)
			}
			assert.True(t, slices.EqualFunc(want, kept, bytes.Equal))
		})
	}
	for _, size := range sizes {
		body, same := strings.Repeat("x", size), make(chan bool, 1)
		require.NoError(t, c.Start(&remoting.Call{Request: request(body), Timeout: time.Minute, Done: func(call *remoting.Call) {
			same <- call.Err == nil && string(call.Response.Body) == body
		}}))
		require.True(t, <-same, size)
	}
	wg.Wait()
}

// Proves that many goroutines can call over one connection.
func TestManyCallers(t *testing.T) {
	_, addr := newServer(t, remoting.ServerOptions{Handler: handlerFuncs{serve: echo}})
	cl := newClient(t, remoting.ClientOptions{})
	var wg sync.WaitGroup
	for g := range 32 {
		wg.Go(func() {
			for i := range 200 {
				want := fmt.Sprint(g, ".", i)
				resp, err := cl.Call(t.Context(), addr, request(want))
				if err != nil || string(resp.Body) != want {
					t.Errorf("%s: %v", want, err)
					return
				}
			}
		})
	}
	wg.Wait()
	require.Equal(t, 1, cl.Stats().Conns)
	require.Eventually(t, func() bool { return cl.Stats().Responses == 32*200 }, time.Minute, time.Millisecond) // counted a batch at a time
}

// pipe connects a server and a client without a network, for tests in virtual time.
func pipe(t *testing.T, so remoting.ServerOptions, co remoting.ClientOptions) (*remoting.Server, *remoting.Client, *remoting.Conn) {
	s, err := remoting.NewServer(t.Context(), so)
	require.NoError(t, err)
	cl, err := remoting.NewClient(t.Context(), co)
	require.NoError(t, err)
	here, there := net.Pipe()
	require.NoError(t, s.ServeConn(there, "pipe"))
	c, err := cl.Attach(here)
	require.NoError(t, err)
	t.Cleanup(func() {
		require.NoError(t, cl.Close())
		require.NoError(t, s.Close())
	})
	return s, cl, c
}

// Proves that a call ends not before its timeout and at most two ticks after it, that its late answer completes nothing,
// and that the connection lives on.
func TestTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var late []*codec.Command
		var conn *remoting.Conn
		_, cl, c := pipe(t, remoting.ServerOptions{Handler: handlerFuncs{serve: func(c *remoting.Conn, req *codec.Command) {
			if conn = c; string(req.Body) == "late" {
				late = append(late, req.Clone())
				return
			}
			echo(c, req)
		}}}, remoting.ClientOptions{Tick: 50 * time.Millisecond})
		begin := time.Now()
		_, err := c.Call(t.Context(), request("late"))
		require.ErrorIs(t, err, remoting.ErrTimeout)
		require.GreaterOrEqual(t, time.Since(begin), 3*time.Second)
		require.LessOrEqual(t, time.Since(begin), 3100*time.Millisecond)

		begin = time.Now()
		done := make(chan error, 1)
		require.NoError(t, c.Start(&remoting.Call{Request: request("late"), Timeout: time.Second, Done: func(call *remoting.Call) { done <- call.Err }}))
		require.ErrorIs(t, <-done, remoting.ErrTimeout)
		require.LessOrEqual(t, time.Since(begin), 1100*time.Millisecond)

		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		_, err = c.Call(ctx, request("late"))
		require.ErrorIs(t, err, context.DeadlineExceeded)

		synctest.Wait()
		for _, req := range late {
			echo(conn, req)
		}
		resp, err := c.Call(t.Context(), request("live"))
		require.NoError(t, err)
		require.Equal(t, "live", string(resp.Body))
		synctest.Wait()
		require.EqualValues(t, len(late), cl.Stats().Late)
		require.Len(t, late, 3)
	})
}

// Proves that a silent connection is closed by both sides' idle timeout, and one with traffic is not.
func TestIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		why := make(chan error, 1)
		begin := time.Now()
		var last time.Time
		_, _, c := pipe(t, remoting.ServerOptions{Handler: handlerFuncs{serve: echo, closed: func(_ *remoting.Conn, err error) { why <- err }}},
			remoting.ClientOptions{IdleTimeout: time.Hour})
		for range 5 {
			time.Sleep(100 * time.Second)
			_, err := c.Call(t.Context(), request("here"))
			require.NoError(t, err)
			last = time.Now()
		}
		require.ErrorIs(t, <-why, remoting.ErrIdle)
		require.GreaterOrEqual(t, time.Since(begin), 620*time.Second-250*time.Millisecond) // the clock of connections ticks so often
		require.LessOrEqual(t, time.Since(last), 121*time.Second)
		<-c.Done()
	})
}

// Proves that calls that are outstanding when the connection closes end at once, and say why.
func TestCloseFailsCalls(t *testing.T) {
	for _, who := range []string{"server", "client"} {
		t.Run(who, func(t *testing.T) {
			conns := make(chan *remoting.Conn, 1)
			_, addr := newServer(t, remoting.ServerOptions{Handler: handlerFuncs{opened: func(c *remoting.Conn) { conns <- c }}})
			cl := newClient(t, remoting.ClientOptions{})
			c, err := cl.Conn(soon(t), addr)
			require.NoError(t, err)
			errs := make(chan error, 100)
			for range cap(errs) {
				require.NoError(t, c.Start(&remoting.Call{Request: request(""), Done: func(call *remoting.Call) { errs <- call.Err }}))
			}
			if who == "server" {
				require.NoError(t, (<-conns).Close())
			} else {
				require.NoError(t, c.Close())
			}
			for range cap(errs) {
				require.ErrorIs(t, <-errs, remoting.ErrClosed)
			}
			require.ErrorIs(t, c.Start(&remoting.Call{Request: request("")}), remoting.ErrClosed)
			require.ErrorIs(t, c.Oneway(request("")), remoting.ErrClosed)
			_, err = c.Call(soon(t), request(""))
			require.ErrorIs(t, err, remoting.ErrClosed)
			c.Write(func(dst []byte) []byte { return append(dst, "dropped"...) })
		})
	}
}

// Proves that a lost connection is dialled again, that all who ask at once share one, and that a dead address is named.
func TestRedial(t *testing.T) {
	var conns sync.Map
	_, addr := newServer(t, remoting.ServerOptions{Handler: handlerFuncs{serve: echo, opened: func(c *remoting.Conn) { conns.Store(c, true) }}})
	cl := newClient(t, remoting.ClientOptions{})
	for round := range 3 {
		var wg sync.WaitGroup
		for range 16 {
			wg.Go(func() {
				if _, err := cl.Call(t.Context(), addr, request("x")); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		require.EqualValues(t, round+1, cl.Stats().Opened)
		c, err := cl.Conn(soon(t), addr)
		require.NoError(t, err)
		conns.Range(func(k, _ any) bool { conns.Delete(k); return k.(*remoting.Conn).Close() == nil })
		<-c.Done()
	}
	port, err := cluster.FreePorts(t.Context(), 1)
	require.NoError(t, err)
	dead := fmt.Sprint("127.0.0.1:", port)
	_, err = cl.Call(soon(t), dead, request("x"))
	require.ErrorContains(t, err, "connect to "+dead)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err = cl.Call(ctx, addr, request("x"))
	require.ErrorIs(t, err, context.Canceled)
}

// Proves that Shutdown reads no more requests, lets answers that come late go out, and ends the server.
func TestShutdownDrains(t *testing.T) {
	type pair struct {
		c   *remoting.Conn
		req *codec.Command
	}
	held := make(chan pair, 1)
	s, addr := newServer(t, remoting.ServerOptions{Handler: handlerFuncs{serve: func(c *remoting.Conn, req *codec.Command) {
		held <- pair{c, req.Clone()}
	}}})
	cl := newClient(t, remoting.ClientOptions{})
	answer := make(chan error, 1)
	c, err := cl.Conn(soon(t), addr)
	require.NoError(t, err)
	require.NoError(t, c.Start(&remoting.Call{Request: request("slow"), Timeout: time.Minute, Done: func(call *remoting.Call) { answer <- call.Err }}))
	p := <-held
	s.Stop()
	echo(p.c, p.req)
	require.NoError(t, s.Shutdown(soon(t)))
	require.NoError(t, <-answer)
	<-c.Done()
	_, err = s.Listen("again", "127.0.0.1:0")
	require.ErrorIs(t, err, remoting.ErrClosed)
	require.NoError(t, s.Close())
}

// Proves that Shutdown gives up on a peer that does not read when its context ends, and says so.
func TestShutdownGivesUp(t *testing.T) {
	conns := make(chan *remoting.Conn, 1)
	s, addr := newServer(t, remoting.ServerOptions{Handler: handlerFuncs{opened: func(c *remoting.Conn) { conns <- c }}})
	rawDial(t, addr)
	c := <-conns
	c.Write(func(dst []byte) []byte { return append(dst, make([]byte, 15<<20)...) })
	c.Write(func(dst []byte) []byte { return append(dst, make([]byte, 15<<20)...) })
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	err := s.Shutdown(ctx)
	require.ErrorIs(t, err, context.DeadlineExceeded)
	require.ErrorContains(t, err, "1 connections with responses in flight")
	<-c.Done()
}

// setOption calls set, whose descriptor has another type on Windows.
func setOption[FD ~int | ~uintptr](set func(FD, int, int, int) error, fd uintptr, option, value int) error {
	return set(FD(fd), syscall.SOL_SOCKET, option, value)
}

// Proves that Shutdown does not wait for a peer that has reset its connection while an answer was on its way.
func TestShutdownAfterReset(t *testing.T) {
	conns := make(chan *remoting.Conn, 1)
	s, addr := newServer(t, remoting.ServerOptions{Handler: handlerFuncs{opened: func(c *remoting.Conn) { conns <- c }}})
	d := net.Dialer{Control: func(_, _ string, raw syscall.RawConn) error {
		return raw.Control(func(fd uintptr) {
			assert.NoError(t, setOption(syscall.SetsockoptInt, fd, syscall.SO_RCVBUF, 1)) // the least there is
		})
	}}
	peer, err := d.DialContext(t.Context(), "tcp", addr)
	require.NoError(t, err)
	c := <-conns
	c.Write(func(dst []byte) []byte { return append(dst, make([]byte, 30<<10)...) })
	require.Eventually(t, func() bool { return c.Unsent() == 0 }, time.Minute, time.Millisecond)
	s.Stop()
	require.Eventually(t, s.Quiet, time.Minute, time.Millisecond)
	require.NoError(t, peer.(*net.TCPConn).SetLinger(0))
	require.NoError(t, peer.Close())
	require.NoError(t, s.Shutdown(soon(t)))
	<-c.Done()
}

// Proves that options out of range are all named.
func TestOptions(t *testing.T) {
	_, err := remoting.NewServer(t.Context(), remoting.ServerOptions{MaxFrameBytes: 1 << 30, IdleTimeout: -1})
	require.ErrorContains(t, err, "MaxFrameBytes")
	require.ErrorContains(t, err, "IdleTimeout")
	_, err = remoting.NewClient(t.Context(), remoting.ClientOptions{Tick: -1})
	require.ErrorContains(t, err, "Tick")
	s, addr := newServer(t, remoting.ServerOptions{})
	_, err = s.Listen("second", addr)
	require.ErrorContains(t, err, "listen as second")
	require.NotErrorIs(t, err, remoting.ErrClosed)
}

// Proves that a fault costs the request that meets it, and that one which endangers stored data is not held up.
func TestPanicInHandler(t *testing.T) {
	s, addr := newServer(t, remoting.ServerOptions{Handler: handlerFuncs{serve: func(c *remoting.Conn, req *codec.Command) {
		if string(req.Body) == "bad" {
			panic("a fault")
		}
		echo(c, req)
	}}})
	cl := newClient(t, remoting.ClientOptions{})
	for range 3 {
		resp, err := cl.Call(soon(t), addr, request("bad"))
		require.NoError(t, err)
		require.EqualValues(t, protocol.ResponseSystemError, resp.Code)
		resp, err = cl.Call(soon(t), addr, request("good"))
		require.NoError(t, err)
		require.Equal(t, "good", string(resp.Body))
	}
	require.EqualValues(t, 3, s.Stats().Panics)

	store := func() {
		defer remoting.Fatally()
		panic("the log is wrong")
	}
	require.PanicsWithValue(t, remoting.Fatal{Value: "the log is wrong"}, store)
	c, err := cl.Conn(soon(t), addr)
	require.NoError(t, err)
	require.Panics(t, func() { c.Panicked(request("x"), remoting.Fatal{Value: "the log is wrong"}) })
}

// Proves that a request which found no connection says so, and one that lost its connection does not.
func TestNotSent(t *testing.T) {
	srv, addr := newServer(t, remoting.ServerOptions{Handler: handlerFuncs{serve: func(c *remoting.Conn, _ *codec.Command) { _ = c.Close() }}})
	cl := newClient(t, remoting.ClientOptions{})
	_, err := cl.Call(soon(t), addr, request("read, and never answered"))
	require.ErrorIs(t, err, remoting.ErrClosed)
	require.NotErrorIs(t, err, remoting.ErrNotSent)

	require.NoError(t, srv.Close())
	_, err = cl.Call(soon(t), addr, request("nobody listens"))
	require.ErrorIs(t, err, remoting.ErrNotSent)
	require.ErrorContains(t, err, "connect to "+addr)
}

// Proves that a client asks nothing more on a connection that its server is about to close: what it has asked is answered, then the connection
// ends, and the next request goes by another one.
func TestServerIsClosing(t *testing.T) {
	held := make(chan func(), 1)
	_, addr := newServer(t, remoting.ServerOptions{Handler: handlerFuncs{serve: func(c *remoting.Conn, req *codec.Command) {
		switch string(req.Body) {
		case "slow":
			own := req.Clone()
			held <- func() { echo(c, own); c.Flush() }
		case "late":
			resp := codec.NewResponse(req, protocol.ResponseServiceNotAvailable, "")
			resp.Add(codec.ExtClosing, "true")
			c.Reply(req, resp)
		default:
			echo(c, req)
		}
	}}})
	cl := newClient(t, remoting.ClientOptions{})
	old, err := cl.Conn(soon(t), addr)
	require.NoError(t, err)
	slow := make(chan error, 1)
	require.NoError(t, old.Start(&remoting.Call{Request: request("slow"), Timeout: time.Minute, Done: func(call *remoting.Call) { slow <- call.Err }}))
	answer := <-held
	resp, err := cl.Call(soon(t), addr, request("late"))
	require.NoError(t, err)
	require.Empty(t, resp.GetString(codec.ExtClosing), "it is about this connection")
	require.ErrorIs(t, old.Start(&remoting.Call{Request: request("no more"), Done: func(*remoting.Call) {}}), remoting.ErrClosed)
	_, err = cl.Call(soon(t), addr, request("next"))
	require.NoError(t, err)
	next, err := cl.Conn(soon(t), addr)
	require.NoError(t, err)
	require.NotSame(t, old, next)
	answer()
	require.NoError(t, <-slow)
	<-old.Done()
}
