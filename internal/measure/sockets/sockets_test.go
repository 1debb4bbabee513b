package sockets

import (
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// frameBytes divides no buffer and no TLS record.
const frameBytes = 1001

type frames struct {
	got    []byte
	closed []error
}

func (f *frames) Received(b []byte) (int, error) {
	n := len(b) / frameBytes * frameBytes
	f.got = append(f.got, b[:n]...)
	return n, nil
}

func (f *frames) Closed(err error) { f.closed = append(f.closed, err) }

// plainAndTLS calls test with a connection and its other end.
func plainAndTLS(t *testing.T, test func(t *testing.T, c *Conn, f *frames, peer net.Conn)) {
	certified := httptest.NewTLSServer(nil)
	defer certified.Close()
	secure := certified.Client().Transport.(*http.Transport).TLSClientConfig
	secure.ServerName = "127.0.0.1"
	for name, config := range map[string]*tls.Config{"plain": nil, "tls": secure} {
		t.Run(name, func(t *testing.T) {
			l, err := net.Listen("tcp", "127.0.0.1:0")
			require.NoError(t, err)
			nc, err := net.Dial("tcp", l.Addr().String())
			require.NoError(t, err)
			peer, err := l.Accept()
			require.NoError(t, err)
			require.NoError(t, l.Close())
			if config != nil {
				server := tls.Server(peer, certified.TLS)
				go func() { _ = server.Handshake() }()
				peer = server
			}
			defer func() { _ = peer.Close() }()

			set, err := NewSet()
			require.NoError(t, err)
			defer set.Close()
			f := &frames{}
			c, err := set.Add(t.Context(), nc, config, f)
			require.NoError(t, err)
			test(t, c, f, peer)
			c.Close(net.ErrClosed)
			require.Len(t, f.closed, 1)
		})
	}
}

func pollUntil(t *testing.T, c *Conn, done func() bool) {
	for limit := time.Now().Add(time.Minute); !done(); c.set.Poll(limit) {
		require.Less(t, time.Now(), limit)
	}
}

// Proves that a peer that does not read blocks nobody, and later gets every byte in order.
func TestPausedPeer(t *testing.T) {
	plainAndTLS(t, func(t *testing.T, c *Conn, f *frames, peer net.Conn) {
		var sent []byte
		for piece := make([]byte, 100*frameBytes); c.Unsent() < 1<<20; c.Flush() {
			require.Less(t, len(sent), 1<<30)
			_, _ = rand.Read(piece)
			sent = append(sent, piece...)
			c.Out = append(c.Out, piece...)
		}
		go func() { _, _ = io.Copy(peer, peer) }()
		pollUntil(t, c, func() bool { return len(f.got) >= len(sent) })
		require.True(t, bytes.Equal(sent, f.got))
		require.Empty(t, f.closed)

		// Once all is sent, nothing keeps waking the poller, and its timer works again and again.
		polls := 0
		for range 3 {
			for until := time.Now().Add(5 * time.Millisecond); time.Now().Before(until); polls++ {
				c.set.Poll(until)
			}
		}
		require.Less(t, polls, 50)
	})
}

// Proves that the last responses of a dead peer arrive, although writes to it fail first.
func TestLastResponses(t *testing.T) {
	plainAndTLS(t, func(t *testing.T, c *Conn, f *frames, peer net.Conn) {
		_, err := peer.Write(make([]byte, 3*frameBytes+1))
		require.NoError(t, err)
		require.NoError(t, peer.Close())
		for range 10 {
			c.Out = append(c.Out, "request"...)
			c.Flush()
		}
		pollUntil(t, c, func() bool { return c.Err() != nil })
		require.Len(t, f.got, 3*frameBytes)
	})
}
