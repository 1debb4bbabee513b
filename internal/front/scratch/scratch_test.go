package scratch

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs"
)

// Proves that only the store of a killed broker is removed: not one that is in use or just being opened, nor a stranger's.
func TestNewDirRemovesAbandoned(t *testing.T) {
	tmp := t.TempDir()
	t.Setenv("TMPDIR", tmp)
	t.Setenv("TMP", tmp)
	store := func(dir string, age time.Duration, inUse bool) string {
		require.NoError(t, os.Mkdir(dir, 0o700))
		name := filepath.Join(dir, "lock")
		lock, err := vfs.OS.Lock(name)
		require.NoError(t, err)
		t.Cleanup(func() { _ = lock.Close() })
		if !inUse {
			require.NoError(t, lock.Close())
		}
		require.NoError(t, vfs.OS.Chtimes(name, time.Now().Add(-age)))
		return dir
	}
	stay := []string{store(NewDir(), time.Hour, true), store(NewDir(), 0, false), store(filepath.Join(tmp, "other"), time.Hour, false)}
	killed := store(NewDir(), time.Hour, false)

	assert.NoDirExists(t, NewDir())
	assert.NoDirExists(t, killed)
	for _, dir := range stay {
		assert.DirExists(t, dir)
	}
}

type fixedUsage struct {
	vfs.FS
	u vfs.Usage
}

func (f fixedUsage) Usage(string) (vfs.Usage, error) { return f.u, nil }

// Proves that a large disk at 98 % has room for a temporary store, and one with 50 MiB left has none.
func TestUsage(t *testing.T) {
	used := func(avail int64) int64 {
		u, err := temporaryFS{fixedUsage{u: vfs.Usage{Total: 500 << 30, Free: avail, Avail: avail}}}.Usage("")
		require.NoError(t, err)
		return 100 * (u.Total - u.Free) / u.Total
	}
	assert.Less(t, used(10<<30), int64(50))
	assert.Greater(t, used(50<<20), int64(90))
}
