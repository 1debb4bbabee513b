package borrow

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

var errRevoked = errors.New("revoked")

// loan has bytes that its revocation destroys.
type loan struct {
	mu sync.Mutex
	b  []byte
}

func (l *loan) Borrowed() bool { return true }

func (l *loan) Use(f func()) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.b == nil {
		return errRevoked
	}
	f()
	return nil
}

func (l *loan) revoke() {
	l.mu.Lock()
	defer l.mu.Unlock()
	clear(l.b)
	l.b = nil
}

// Proves that a slow peer gets all bytes, that it does not delay a revocation, and that it gets no byte after that.
func TestWrite(t *testing.T) {
	want := make([]byte, 4<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(want)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer listener.Close()

	for _, c := range []struct{ wrapped, revoked bool }{{false, false}, {false, true}, {true, false}, {true, true}} {
		conn, err := net.Dial("tcp", listener.Addr().String())
		require.NoError(t, err)
		require.NoError(t, conn.(*net.TCPConn).SetWriteBuffer(128<<10))
		peer, err := listener.Accept()
		require.NoError(t, err)
		defer peer.Close()
		if c.wrapped {
			conn = struct{ net.Conn }{conn}
		}

		b := bytes.Clone(want)
		loans := []*loan{{b: b[:100]}, {b: b[100:]}}
		bufs := net.Buffers(slices.Collect(slices.Chunk(b, 1001)))
		written := make(chan error, 1)
		go func() { written <- errors.Join(Write(conn, &bufs, loans), conn.Close()) }()
		_, err = io.ReadFull(peer, make([]byte, 1))
		require.NoError(t, err)
		if c.revoked {
			loans[1].revoke()
		}
		got, err := io.ReadAll(peer)
		require.NoError(t, err)
		require.True(t, bytes.HasPrefix(want[1:], got), "%+v", c)
		if c.revoked {
			require.ErrorIs(t, <-written, errRevoked)
		} else {
			require.NoError(t, <-written)
			require.Len(t, got, len(want)-1)
		}
	}
}
