// Package enginetest has the fixtures that the tests of the engine and of its parts share.
package enginetest

import (
	"os"
	"path"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/vfs"
)

// PutFile writes a file, and makes its directory.
func PutFile(t *testing.T, fsys vfs.FS, name, text string) {
	t.Helper()
	require.NoError(t, fsys.MkdirAll(path.Dir(name), 0o755))
	f, err := fsys.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o644)
	require.NoError(t, err)
	_, err = f.WriteAt([]byte(text), 0)
	require.NoError(t, err)
	require.NoError(t, f.Close())
}
