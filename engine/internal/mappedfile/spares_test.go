package mappedfile

import (
	"context"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/run"
	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
)

// racingLog is a log that fills a file in fileTime, on a disk on which every sync takes two thirds of that.
type racingLog struct {
	heap  *vfstest.Heap
	fs    *vfstest.Faulty
	q     *MappedFileQueue
	a     *Allocator
	end   atomic.Int64
	close func()
}

const fileTime = 120 * time.Millisecond

func newRacingLog(t *testing.T) *racingLog {
	l := &racingLog{heap: vfstest.NewHeap()}
	l.fs = vfstest.NewFaulty(l.heap)
	l.q = openQueue(t, l.fs, "/s", nil)
	require.NoError(t, l.heap.SyncFS("/"))
	for _, op := range []vfs.Op{vfs.OpSync, vfs.OpSyncDir} {
		l.fs.Add(vfstest.Rule{Op: op, Delay: fileTime * 2 / 3})
	}
	l.a = NewAllocator(l.q, AllocatorOptions{Appended: l.end.Load})
	g := run.New(context.Background(), "test")
	g.Go("allocator", l.a.Run)
	l.close = func() {
		g.Cancel()
		require.NoError(t, g.Wait())
	}
	return l
}

// fill fills files, and returns the time for which it has waited for them.
func (l *racingLog) fill(t *testing.T, files int) (waited time.Duration) {
	for range files {
		began := time.Now()
		require.NoError(t, l.a.Await(t.Context(), l.end.Load(), true))
		waited += time.Since(began)
		l.a.Want(l.end.Load() + fileBytes)
		for range 8 {
			time.Sleep(fileTime / 8)
			l.end.Add(fileBytes / 8)
		}
	}
	return waited
}

// Proves that a log which is faster than the making of its files waits only at first, that a power cut never leaves a short
// file or a gap, and that a stop leaves no spare.
func TestSpares(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newRacingLog(t)
		require.Positive(t, l.fill(t, 3))
		var cuts atomic.Uint64
		l.fs.Before(func(vfstest.Call) {
			require.NoError(t, openQueue(t, l.heap.CrashImage(cuts.Add(1)), "/s", nil).Close())
		})
		require.Zero(t, l.fill(t, 20))

		// A truncation moves the log away from the spares.
		l.fs.Before(nil)
		l.end.Store(5 * fileBytes)
		require.NoError(t, l.q.RetireFrom(l.end.Load()))
		l.a.Restart(l.end.Load())
		l.fill(t, 3)
		require.Zero(t, l.fill(t, 5))

		// After a short one, old and new spares would have the same names, and two files would share their blocks.
		l.end.Add(-fileBytes)
		require.NoError(t, l.q.RetireFrom(l.end.Load()))
		l.a.Restart(l.end.Load())
		l.fill(t, 3)
		require.Zero(t, l.fill(t, 5))

		l.close()
		left, err := l.heap.ReadDir("/s/making")
		require.NoError(t, err)
		require.Empty(t, left)
		require.NoError(t, l.q.Close())
		require.Empty(t, l.heap.OpenFiles())
	})
}

// Proves that bytes in a spare do not count as synced if its name has not reached the disk.
func TestSpareSyncsItsName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newRacingLog(t)
		defer l.close()
		l.fill(t, 5)
		time.Sleep(time.Second)
		l.fs.Clear()
		l.fs.Add(vfstest.Rule{Op: vfs.OpSyncDir, Err: syscall.EIO})
		l.fill(t, 2)
		require.ErrorIs(t, l.q.Find(l.end.Load()-1).Sync(), syscall.EIO)
	})
}

// Proves that spares are deleted when the disk needs their space, and come back only once it has room for them.
func TestSparesYieldSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newRacingLog(t)
		defer l.close()
		spares := func() int {
			time.Sleep(10 * fileTime)
			entries, err := l.heap.ReadDir(l.q.o.Making)
			require.NoError(t, err)
			return len(entries)
		}
		l.fill(t, 5)
		require.Equal(t, maxSpares, spares())
		require.False(t, l.a.FitSpares(0))
		require.True(t, l.a.FitSpares(-1))
		require.Equal(t, maxSpares-1, spares())
		require.True(t, l.a.FitSpares(-10*fileBytes))
		l.fill(t, 5)
		require.Zero(t, spares())

		require.False(t, l.a.FitSpares(100*fileBytes))
		l.fill(t, 5)
		require.Equal(t, maxSpares, spares())
	})
}
