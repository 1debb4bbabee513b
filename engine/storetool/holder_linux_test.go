package storetool

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// Proves that a process counts as the holder of a lock only if it has that very file open.
func TestMayHaveOpen(t *testing.T) {
	f, err := os.Create(filepath.Join(t.TempDir(), "lock"))
	require.NoError(t, err)
	st, err := f.Stat()
	require.NoError(t, err)
	require.True(t, mayHaveOpen(os.Getpid(), st))
	require.NoError(t, f.Close())
	require.False(t, mayHaveOpen(os.Getpid(), st))
}
