package engine

import (
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/disk/format"
)

// toExpire returns a store of 250 messages whose first n segments are old enough to go.
func toExpire(t *testing.T, o *Options, n int) *Store {
	t.Helper()
	o.Retention.Disabled = true // the test runs the rounds
	s := open(t, *o)
	fill(t, s, 7, 250)
	require.NoError(t, s.WaitDispatchedPos(t.Context(), s.Visible()))
	require.NoError(t, s.Flush(t.Context()))
	require.NoError(t, s.Checkpoint(t.Context()))
	expire(t, s, n)
	return s
}

// Proves that a round of retention leaves a log alone that was restarted between two of its segments, as that of a slave far
// behind its master does.
func TestRetentionBesideRestart(t *testing.T) {
	o := small(vfstest.NewHeap(), "/s")
	s := toExpire(t, &o, 100)
	pos := 100 * o.SegmentBytes
	m := open(t, small(vfstest.NewHeap(), "/m"))
	require.NoError(t, m.ResetTo(pos))
	fill(t, m, 8, 200)

	begun := false
	c := nightCleaner(s, RetentionOptions{}, func(CleanEvent) {
		if begun {
			return
		}
		begun = true
		require.NoError(t, s.Restart(t.Context(), pos))
		follow(t, s, m, pos+4000, false)
		require.NoError(t, s.WaitPrepared(t.Context()))
		require.NoError(t, s.Flush(t.Context()))
	})
	require.NoError(t, c.round(t.Context(), false))
	require.True(t, begun)
	require.Equal(t, pos, s.Min())
	require.NoError(t, s.Close())
	require.NoError(t, m.Close())
}

// Proves that the log has no hole after the disk has refused once to let its first segment go.
func TestRetireRefusedOnce(t *testing.T) {
	heap := vfstest.NewHeap()
	fsys := vfstest.NewFaulty(heap)
	o := small(fsys, "/s")
	s := toExpire(t, &o, 3)
	hits := fsys.Add(vfstest.Rule{Op: vfs.OpRename, Match: "*commitlog/" + format.FileName(0), Nth: 1, Err: syscall.ENOSPC})
	c := nightCleaner(s, RetentionOptions{}, nil)
	require.ErrorIs(t, c.round(t.Context(), false), syscall.ENOSPC)
	require.Equal(t, 1, hits())
	require.Zero(t, s.Min())
	require.NoError(t, c.round(t.Context(), false))
	require.Equal(t, 3*o.SegmentBytes, s.Min())
	require.NoError(t, s.Close())
	o.FS = heap
	require.NoError(t, open(t, o).Close())
}

// besideOpen calls then once after a file of queue T/0 was opened.
type besideOpen struct {
	vfs.FS
	then atomic.Pointer[func()] // the store's own goroutines open files too
}

func (b *besideOpen) OpenFile(name string, flag int, perm os.FileMode) (vfs.File, error) {
	f, err := b.FS.OpenFile(name, flag, perm)
	if err == nil && strings.Contains(name, "consumequeue/T/0/") {
		if then := b.then.Swap(nil); then != nil {
			(*then)()
		}
	}
	return f, err
}

// Proves that a topic which is removed while a consumer opens a file of its queue, and used again, has its new messages in its
// new files.
func TestRemoveTopicBesideReader(t *testing.T) {
	fsys := &besideOpen{FS: vfstest.NewHeap()}
	o := small(fsys, "/s")
	o.directEntries = 1
	s := open(t, o)
	send := func(n int) (last int64) {
		for range n {
			res := mustAppend(t, s, record("T", 0, []byte("x"), "k"))
			last = res.QueueOffset
		}
		require.NoError(t, s.WaitDispatchedPos(t.Context(), s.Visible()))
		return last
	}
	send(30)
	s = reopen(t, s, o)
	remove := func() { require.NoError(t, s.RemoveTopic("T")) }
	fsys.then.Store(&remove)
	r := mustGet(t, s, "T", 0, 25, 1)
	require.Equal(t, ReadOffsetTooSmall, r.Status, "the same result as for a read that begins after the removal")
	require.EqualValues(t, 30, r.MinOffset)
	require.EqualValues(t, 30, r.NextOffset)
	r.Release()
	require.Nil(t, fsys.then.Load(), "a file was opened")

	last := send(5)
	require.NoError(t, s.Checkpoint(t.Context()))
	require.NoError(t, s.queues.CloseFiles(), "as when many other files were read since")
	r = mustGet(t, s, "T", 0, last, 1)
	require.Equal(t, ReadFound, r.Status)
	r.Release()
	require.NoError(t, s.Close())
}

// Proves that a store opens whose queues are rebuilt after one of them had lost a file in the middle.
func TestQueuesAnewAfterGap(t *testing.T) {
	heap := vfstest.NewHeap()
	o := small(heap, "/s")
	s := open(t, o)
	for range 100 {
		mustAppend(t, s, record("T", 0, []byte("x"), "k"))
	}
	require.NoError(t, s.Close())
	require.NoError(t, heap.Remove("/s/consumequeue/T/0/"+format.FileName(400)))
	require.NoError(t, heap.Remove("/s/rmq/queues.journal"))
	require.NoError(t, open(t, o).Close())
}

// Proves that a store opens again whose log was to begin elsewhere, after the disk had refused once to let a segment go.
func TestBeginElsewhereRefusedOnce(t *testing.T) {
	fsys := vfstest.NewFaulty(vfstest.NewHeap())
	o := small(fsys, "/s")
	s := open(t, o)
	require.NoError(t, s.WaitPrepared(t.Context()))
	fsys.Add(vfstest.Rule{Op: vfs.OpRename, Match: "*/commitlog/*", Nth: 1, Err: syscall.EIO})
	require.ErrorIs(t, s.ResetTo(1<<20), syscall.EIO)
	require.NoError(t, s.ResetTo(1<<20))
	all := fill(t, s, 1, 50)
	s = reopen(t, s, o)
	defer s.Close()
	require.EqualValues(t, 1<<20, s.Min())
	check(t, s, all)
}
