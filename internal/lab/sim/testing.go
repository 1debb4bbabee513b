package sim

import (
	"log/slog"
	"maps"
	"testing"

	"github.com/stretchr/testify/require"

	_ "rmq/internal/lab/labtest" // so that a full disk does not matter
)

// For is [New] for a cluster that stops when the test ends. Its default logger is [Warnings].
func For(t testing.TB, spec Spec) *Cluster {
	t.Helper()
	if spec.Logger == nil {
		spec.Logger = Warnings(t)
	}
	c, err := New(t.Context(), spec)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Stop()) })
	return c
}

// StartNameServer starts a name server on a loopback socket, which stops when the test ends.
func StartNameServer(t testing.TB, conf Conf) *NameServer {
	t.Helper()
	n, err := newNameServer(t.Context(), nil, t.TempDir(), Warnings(t))
	require.NoError(t, err)
	maps.Copy(n.Conf, conf)
	require.NoError(t, n.Launch(t.Context()))
	t.Cleanup(func() { require.NoError(t, n.Stop()) })
	return n
}

// Warnings returns a logger that prints warnings and errors under go test -v.
func Warnings(t testing.TB) *slog.Logger {
	if !testing.Verbose() {
		return slog.New(slog.DiscardHandler)
	}
	return slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
}
