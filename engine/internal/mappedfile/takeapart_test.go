//go:build unix

package mappedfile

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs"
)

// Proves that a hard link, the target of a symbolic link and a copy in progress keep all bytes of a retired file.
func TestTakeApartLeavesBackupsWhole(t *testing.T) {
	const size = 3 * takeApartStep
	backup, retired := t.TempDir()+"/backup", t.TempDir()+"/retired"
	require.NoError(t, os.WriteFile(backup, nil, 0o600))
	require.NoError(t, os.Truncate(backup, size))
	for _, link := range []func(from, to string) error{os.Link, os.Symlink} {
		require.NoError(t, link(backup, retired))
		require.NoError(t, TakeApart(vfs.OS, retired))
		require.NoFileExists(t, retired)
	}

	reader, err := os.Open(backup)
	require.NoError(t, err)
	require.NoError(t, TakeApart(vfs.OS, backup))
	info, err := reader.Stat()
	require.NoError(t, err)
	require.EqualValues(t, size, info.Size())
	require.NoError(t, reader.Close())
}
