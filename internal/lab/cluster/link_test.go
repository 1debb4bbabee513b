package cluster_test

import (
	"context"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/cluster"
)

// Proves that a cut link delivers what it holds back once bytes pass again, also if the side that sent it has gone meanwhile
// and refuses what the other side sent to it.
func TestLinkDeliversWhatItHolds(t *testing.T) {
	for range 100 {
		var lc net.ListenConfig
		l, err := lc.Listen(t.Context(), "tcp", "127.0.0.1:0")
		require.NoError(t, err)
		k, err := cluster.NewLink(context.Background(), "127.0.0.1:0", l.Addr().String())
		require.NoError(t, err)
		var d net.Dialer
		client, err := d.DialContext(t.Context(), "tcp", k.Addr())
		require.NoError(t, err)
		server, err := l.Accept()
		require.NoError(t, err)

		k.Set(cluster.LinkState{Hole: true})
		for range 3 { // the first write to a closed connection still succeeds
			_, err = client.Write([]byte("ack"))
			require.NoError(t, err)
		}
		_, err = server.Write([]byte("bye"))
		require.NoError(t, err)
		require.NoError(t, server.Close())
		k.Set(cluster.LinkState{})
		got, _ := io.ReadAll(client) // the connection may end with a reset
		require.Equal(t, "bye", string(got))

		require.NoError(t, client.Close())
		require.NoError(t, k.Close())
		require.NoError(t, l.Close())
	}
}

// Proves that a link with a small MTU passes small packets and large replies, and holds a large packet back until the limit ends.
func TestLinkWithSmallMTU(t *testing.T) {
	var lc net.ListenConfig
	l, err := lc.Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer l.Close()
	k, err := cluster.NewLink(t.Context(), "127.0.0.1:0", l.Addr().String())
	require.NoError(t, err)
	defer k.Close()
	k.LimitMTU(100)
	var d net.Dialer
	client, err := d.DialContext(t.Context(), "tcp", k.Addr())
	require.NoError(t, err)
	defer client.Close()
	server, err := l.Accept()
	require.NoError(t, err)
	defer server.Close()

	send := func(from net.Conn, n int) {
		_, err := from.Write(make([]byte, n))
		require.NoError(t, err)
	}
	receive := func(at net.Conn, n int, patience time.Duration) error {
		require.NoError(t, at.SetReadDeadline(time.Now().Add(patience)))
		_, err := io.ReadFull(at, make([]byte, n))
		return err
	}
	send(client, 100)
	require.NoError(t, receive(server, 100, time.Minute))
	send(client, 101)
	send(client, 1)
	send(server, 500)
	require.NoError(t, receive(client, 500, time.Minute))
	require.ErrorIs(t, receive(server, 1, 50*time.Millisecond), os.ErrDeadlineExceeded)
	k.LimitMTU(0)
	require.NoError(t, receive(server, 102, time.Minute))
}
