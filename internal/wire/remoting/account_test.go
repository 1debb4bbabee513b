package remoting_test

import (
	"bytes"
	"errors"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// Proves that an address gets as many connections as the limit says, that further ones are closed with one line in the log, that
// other addresses do not notice, and that there is room again as soon as one has gone.
func TestConnectionsAnAddress(t *testing.T) {
	labtest.NeedsLinux(t, "all of 127.0.0.0/8 on loopback")
	var log bytes.Buffer
	s, addr := newServer(t, remoting.ServerOptions{Handler: handlerFuncs{serve: echo}, Logger: slog.New(slog.NewTextHandler(&log, nil))})
	s.Limit(remoting.ClientLimits{Conns: 2})
	call := func(from string) (*remoting.Conn, error) {
		nc, err := (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}).DialContext(t.Context(), "tcp", addr)
		if errors.Is(err, syscall.ECONNRESET) { // the server may hang up before the dial returns
			return nil, remoting.ErrClosed
		}
		require.NoError(t, err)
		c, err := newClient(t, remoting.ClientOptions{}).Attach(nc)
		require.NoError(t, err)
		_, err = c.Call(soon(t), request("hello"))
		return c, err
	}
	first, err := call("127.0.0.1")
	require.NoError(t, err)
	_, err = call("127.0.0.1")
	require.NoError(t, err)
	for range 2 {
		_, err = call("127.0.0.1")
		require.ErrorIs(t, err, remoting.ErrClosed)
	}
	_, err = call("127.0.0.2")
	require.NoError(t, err)
	require.EqualValues(t, 2, s.Stats().RefusedConns)
	require.NoError(t, first.Close())
	require.Eventually(t, func() bool {
		_, err := call("127.0.0.1")
		return err == nil
	}, time.Minute, 10*time.Millisecond)

	require.NoError(t, s.Close())
	require.Equal(t, 1, strings.Count(log.String(), "127.0.0.1 has 2 connections, maxConnectionsPerAddress allows no more"), log.String())
}

// Proves that a client that asks without pause has as many requests served as the limit says, over all its connections, and is
// told why the others are refused, while a quiet one at the same address, and another user, have all of theirs served.
func TestRequestsASecond(t *testing.T) {
	labtest.Long(t)
	const limit, seconds = 200, 5
	for name, users := range map[string][4]string{
		"by address": {}, "by user": {"loop", "loop", "quiet", "other"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var opened atomic.Int32
				s, err := remoting.NewServer(t.Context(), remoting.ServerOptions{Handler: handlerFuncs{
					opened: func(c *remoting.Conn) { c.SetUser(users[opened.Add(1)-1]) }, serve: echo,
				}})
				require.NoError(t, err)
				s.Limit(remoting.ClientLimits{Requests: limit})
				cl, err := remoting.NewClient(t.Context(), remoting.ClientOptions{})
				require.NoError(t, err)
				var served, refused [4]atomic.Int64
				done := make(chan struct{})
				for i, pause := range []time.Duration{2 * time.Millisecond, 2 * time.Millisecond, time.Second, 50 * time.Millisecond} {
					here, there := net.Pipe()
					require.NoError(t, s.ServeConn(there, "pipe"))
					synctest.Wait() // in the order of users
					c, err := cl.Attach(here)
					require.NoError(t, err)
					go func() {
						defer func() { done <- struct{}{} }()
						for end := time.Now().Add(seconds * time.Second); time.Now().Before(end); time.Sleep(pause) {
							resp, err := c.Call(t.Context(), request("x"))
							switch {
							case err != nil:
								t.Error(err)
							case protocol.ResponseCode(resp.Code) == protocol.ResponseSuccess:
								served[i].Add(1)
							default:
								refused[i].Add(1)
								if text := string(resp.Remark); resp.Code != int32(protocol.ResponseSystemBusy) || !strings.Contains(text, "more than 200 requests per second") {
									t.Error(text)
								}
							}
						}
					}()
				}
				for range 4 {
					<-done
				}
				greedy := served[0].Load() + served[1].Load()
				if name == "by address" {
					greedy += served[2].Load() + served[3].Load()
				}
				require.InDelta(t, limit*(seconds+1), greedy, limit)
				require.Positive(t, refused[0].Load())
				require.Zero(t, refused[2].Load())
				require.Zero(t, refused[3].Load())
				require.Equal(t, refused[0].Load()+refused[1].Load(), s.Stats().RefusedRequests)
				require.NoError(t, cl.Close())
				require.NoError(t, s.Close())
			})
		})
	}
}

// Proves that the limit is a rate: a client that asks without pause gets one burst, and then its share in every tenth of a second.
func TestLimitIsARate(t *testing.T) {
	labtest.Long(t)
	synctest.Test(t, func(t *testing.T) {
		s, _, c := pipe(t, remoting.ServerOptions{Handler: handlerFuncs{serve: echo}}, remoting.ClientOptions{})
		s.Limit(remoting.ClientLimits{Requests: 100})
		for tenth := range 30 {
			served := 0
			for range 300 {
				resp, err := c.Call(t.Context(), request("x"))
				require.NoError(t, err)
				if resp.Err() == nil {
					served++
				}
			}
			want := 10
			if tenth == 0 {
				want = 100
			}
			require.Equal(t, want, served, tenth)
			time.Sleep(100 * time.Millisecond)
		}
	})
}

// Proves that a client which has asked too much is served again after a while, however low the limit is.
func TestServedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, c := pipe(t, remoting.ServerOptions{Handler: handlerFuncs{serve: echo}}, remoting.ClientOptions{})
		s.Limit(remoting.ClientLimits{Requests: 1})
		ask := func() protocol.ResponseCode {
			resp, err := c.Call(t.Context(), request("x"))
			require.NoError(t, err)
			return protocol.ResponseCode(resp.Code)
		}
		for ask() == protocol.ResponseSuccess {
			time.Sleep(100 * time.Millisecond)
		}
		time.Sleep(time.Minute)
		require.Equal(t, protocol.ResponseSuccess, ask())
	})
}

// Proves that a server which passes on what its clients ask is not taken for one client that asks too much.
func TestRequestsOfNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, err := remoting.NewServer(t.Context(), remoting.ServerOptions{Handler: handlerFuncs{opened: (*remoting.Conn).SetNode, serve: echo}})
		require.NoError(t, err)
		s.Limit(remoting.ClientLimits{Requests: 10})
		cl, err := remoting.NewClient(t.Context(), remoting.ClientOptions{})
		require.NoError(t, err)
		here, there := net.Pipe()
		require.NoError(t, s.ServeConn(there, "pipe"))
		c, err := cl.Attach(here)
		require.NoError(t, err)
		for end := time.Now().Add(5 * time.Second); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
			resp, err := c.Call(t.Context(), request("x"))
			require.NoError(t, err)
			require.NoError(t, resp.Err())
		}
		require.NoError(t, cl.Close())
		require.NoError(t, s.Close())
	})
}
