package daemon

import (
	"io/fs"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// Proves that a line whose write fails is counted as lost, and a written line is not.
func TestFailedLogWriteIsCounted(t *testing.T) {
	r, err := openRotated(filepath.Join(t.TempDir(), "broker.log"), 1<<20, 1)
	require.NoError(t, err)
	_, err = r.Write([]byte("written\n"))
	require.NoError(t, err)
	require.Zero(t, r.lost.Load())

	// Close only the file: r still uses it, so the write itself fails, as on a full disk.
	require.NoError(t, r.f.Close())
	_, err = r.Write([]byte("lost\n"))
	require.ErrorIs(t, err, fs.ErrClosed)
	require.EqualValues(t, 1, r.lost.Load())
}
