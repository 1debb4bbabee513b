package wire

import (
	"net"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

// Proves that a listening socket leads to its process, and a closed one to none.
func TestListener(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	addr := l.Addr().String()
	require.Equal(t, os.Getpid(), Listener(addr))

	require.NoError(t, l.Close())
	require.Zero(t, Listener(addr))
}
