package engine

import (
	"os"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/engine/internal/enginetest"
	"rmq/engine/internal/layout"
	"rmq/internal/base/vfs"
	"rmq/internal/lab/labtest"
)

// countingFS counts the bytes that are read from real files.
type countingFS struct {
	vfs.FS
	read atomic.Int64
}

type countingFile struct {
	vfs.File
	read *atomic.Int64
}

func (c *countingFS) OpenFile(name string, flag int, perm os.FileMode) (vfs.File, error) {
	f, err := c.FS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return countingFile{f, &c.read}, nil
}

func (f countingFile) ReadAt(p []byte, off int64) (int, error) {
	f.read.Add(int64(len(p)))
	return f.File.ReadAt(p, off)
}

// Proves that a start after a reboot reads no written zeros if the stop was clean. After a crash it skips the blocks that are only
// reserved, and still finds a stale page among them.
func TestStartSkipsEmptySpace(t *testing.T) {
	labtest.Long(t) // it reserves 1 GiB
	if !vfs.Tuned {
		t.Skip("holes may be read like other zeros")
	}
	const zeros = 16 << 20
	fsys := &countingFS{FS: vfs.OS}
	o := small(fsys, t.TempDir())
	o.SegmentBytes = 512 << 20
	o.Rebooted = true
	s := open(t, o)
	all := fill(t, s, 1, 10)
	segment, end := s.log.SegmentPath(0), s.Appended()
	require.NoError(t, s.Flush(t.Context()))
	require.NoError(t, s.WaitPrepared(t.Context()))
	require.NoError(t, s.Close())
	enginetest.Overwrite(t, vfs.OS, segment, end, make([]byte, zeros))

	fsys.read.Store(0)
	require.NoError(t, open(t, o).Close())
	require.Less(t, fsys.read.Load(), int64(zeros))

	state, err := layout.LoadState(vfs.OS, layout.OwnDir(o.Dir))
	require.NoError(t, err)
	state.Clean, state.Closed = false, false
	f, err := layout.OpenState(vfs.OS, layout.OwnDir(o.Dir), state)
	require.NoError(t, err)
	require.NoError(t, f.Save(*state))
	require.NoError(t, f.Close())
	enginetest.Overwrite(t, vfs.OS, segment, zeros+1<<20, []byte("stale"))

	s = open(t, o)
	require.Less(t, fsys.read.Load(), o.SegmentBytes)
	require.Equal(t, zeros+1<<20+5-end, s.Recovery().CutBytes)
	check(t, s, all)
	require.NoError(t, s.Close())
}
