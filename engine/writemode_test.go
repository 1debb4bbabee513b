package engine

import (
	"os"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/engine/internal/enginetest"
	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/lab/labtest"
)

// Proves that full segments keep neither a writable mapping nor a second descriptor.
func TestWritersEndWithTheirSegment(t *testing.T) {
	var files []int
	for write := range WriteMode(len(WriteModeNames())) {
		heap := vfstest.NewHeap()
		o := small(heap, "/s")
		o.Write, o.DispatchDisabled, o.Retention.Disabled = write, true, true
		s := open(t, o)
		s.log.Alloc.FitSpares(0) // their number depends on timing
		fill(t, s, 1, 300)
		require.NoError(t, s.Flush(t.Context()))
		require.NoError(t, s.WaitPrepared(t.Context()))
		require.Greater(t, len(s.files.Files()), 10)
		files = append(files, len(heap.OpenFiles()))
		require.LessOrEqual(t, len(heap.LiveMappings()), 1, write)
		require.InDelta(t, files[WritePwrite], files[write], 3, write)
		require.NoError(t, s.Close())
	}
}

// Proves that an append to a segment which was truncated under its writable mapping is stored.
func TestMappedWriteAfterTruncation(t *testing.T) {
	for _, flush := range []FlushMode{AsyncFlush, SyncFlush} {
		o := small(vfs.OS, t.TempDir())
		o.Write, o.Flush = WriteMmap, flush
		s := open(t, o)
		fill(t, s, 1, 1)
		require.NoError(t, os.Truncate(s.log.SegmentPath(0), 0))
		after := fill(t, s, 2, 1)[0]
		file := enginetest.ReadWhole(t, vfs.OS, s.log.SegmentPath(0))
		require.Contains(t, string(file[after.res.Pos:]), string(after.body))
		require.NoError(t, s.Close())
	}
}

// Proves on a real disk that direct writes leave nothing in the page cache, and that they keep a page right which is
// also read, truncated and continued by another process.
func TestDirectWrites(t *testing.T) {
	labtest.NeedsTuned(t)
	for _, flush := range []FlushMode{AsyncFlush, SyncFlush} {
		o := small(vfs.OS, t.TempDir())
		o.Write, o.Flush, o.SegmentBytes = WriteDirect, flush, 128<<10
		if u, err := vfs.OS.Usage(o.Dir); err != nil || u.Type == vfs.Tmpfs {
			t.Skip("the temporary directory is in memory")
		}
		s := open(t, o)
		all := fill(t, s, 1, 20)
		require.False(t, residency(t, s)(0))
		for round := range uint64(4) {
			check(t, s, all)
			last := len(all) - 1
			require.NoError(t, s.Retract(t.Context(), all[last].res.Pos))
			all = append(all[:last], fill(t, s, 2+round, 3)...)
			check(t, s, all)
			s = reopen(t, s, o)
			all = append(all, fill(t, s, 10+round, 3)...)
		}
		check(t, s, all)
		require.NoError(t, s.Close())
	}
}

// Proves that a direct write does not undo the repair of its first page.
func TestDirectWriteKeepsRepair(t *testing.T) {
	heap := vfstest.NewHeap()
	o := small(heap, "/s")
	o.Write, o.Flush = WriteDirect, SyncFlush
	s := open(t, o)
	defer s.Close()
	fill(t, s, 1, 2)
	require.NoError(t, s.Mend(50, []byte("repaired")))
	for seed := range uint64(8) {
		require.Equal(t, "repaired", string(logBytes(t, heap.CrashImage(seed), 50, 8)))
	}
	fill(t, s, 2, 1)
	require.Equal(t, "repaired", string(logBytes(t, heap, 50, 8)))
}

// Proves that direct is rejected where it would have no effect.
func TestDirectNeedsDirectIO(t *testing.T) {
	o := small(vfstest.NewFaulty(vfstest.NewHeap(), vfstest.Rule{Op: vfs.OpOpen, Match: "*/direct", Nth: 2, Err: syscall.EINVAL}), "/s")
	o.Write = WriteDirect
	_, err := Open(t.Context(), o)
	require.ErrorContains(t, err, "writeMode is direct, and /s/commitlog has no direct I/O")
	o.Write = WritePwrite
	require.NoError(t, open(t, o).Close())
}
