package vfs

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// Proves that every way to make bytes durable counts as a sync, and no other call.
func TestAfterSyncs(t *testing.T) {
	syncs := 0
	dir := t.TempDir()
	fs := Watch(AfterSyncs(OS, func() { syncs++ }))
	f, err := fs.OpenFile(filepath.Join(dir, "f"), os.O_RDWR|os.O_CREATE, 0o600)
	require.NoError(t, err)
	defer f.Close()
	page := AlignedBuffer(4096)
	_, err = f.WriteAt(page, 0)
	require.NoError(t, err)
	m, err := f.Map(4096, true)
	require.NoError(t, err)
	require.Zero(t, syncs)

	require.NoError(t, errors.Join(f.Sync(), f.SyncData(), m.Sync(0, 4096), fs.SyncDir(dir), m.Close()))
	require.Equal(t, 4, syncs)
	if d, err := f.Direct(); err == nil {
		require.NoError(t, errors.Join(d.WritePages(page, 0, false), d.WritePages(page, 0, true), d.Close()))
		require.Equal(t, 5, syncs)
	}
}
