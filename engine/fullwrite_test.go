package engine

import (
	"context"
	"fmt"
	"io/fs"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
)

// Proves that a write which finds the disk full is not acknowledged and blocks neither its caller nor Close, that appends and
// truncations are rejected meanwhile, and that the log is whole once there is room.
func TestWriteOnFullDisk(t *testing.T) {
	for _, flush := range []FlushMode{AsyncFlush, SyncFlush} {
		for _, write := range []WriteMode{WritePwrite, WriteDirect} {
			for _, full := range []error{syscall.ENOSPC, syscall.EAGAIN} {
				t.Run(fmt.Sprint(flush, "/", write, "/", full), func(t *testing.T) {
					bubble(t, func(t *testing.T) { writeOnFullDisk(t, flush, write, full) })
				})
			}
		}
	}
}

// Proves that a lock which another process holds is not taken for a full disk.
func TestBusyLockIsNotFull(t *testing.T) {
	require.False(t, IsFull(&fs.PathError{Op: "lock", Path: "/s/lock", Err: syscall.EAGAIN}))
}

func writeOnFullDisk(t *testing.T, flush FlushMode, write WriteMode, full error) {
	fsys := vfstest.NewFaulty(vfstest.NewHeap())
	o := small(fsys, "/s")
	o.Flush, o.Write = flush, write
	s := open(t, o)
	all := fill(t, s, 1, 30)
	rec := record("Late", 0, make([]byte, 5000), "late")
	appendOnFullDisk := func() {
		require.NoError(t, s.WaitPrepared(t.Context()))
		fsys.Add(vfstest.Rule{Op: vfs.OpWrite, Match: "*/prepared/*", Err: full, Short: 100})
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		_, err := s.Append(ctx, rec)
		require.ErrorIs(t, err, ErrIndeterminate)
	}

	appendOnFullDisk()
	_, err := s.Append(t.Context(), rec)
	require.ErrorAs(t, err, new(*SpaceError))
	require.ErrorAs(t, s.TruncateTo(s.Appended()), new(*SpaceError))
	check(t, s, all)

	fsys.Clear()
	time.Sleep(2 * time.Second) // virtual
	require.Equal(t, s.Appended(), s.Ackable())
	require.EqualValues(t, 1, mustAppend(t, s, rec).QueueOffset)
	end := s.Appended()

	appendOnFullDisk()
	require.ErrorAs(t, s.Close(), new(*SpaceError))
	fsys.Clear()
	s = open(t, o)
	require.GreaterOrEqual(t, s.Max(), end)
	check(t, s, all)
	require.NoError(t, s.Close())
}

// Proves that appends resume after the next segment has found no room, although the pace of its zeros would wait for appends.
func TestResumeEarlyInSegment(t *testing.T) {
	bubble(t, func(t *testing.T) {
		fsys := vfstest.NewFaulty(vfstest.NewHeap(), vfstest.Rule{Op: vfs.OpAllocate, Match: "*/prepared/*1048576", Err: syscall.ENOSPC})
		o := small(fsys, "/s")
		o.Flush = SyncFlush
		o.SegmentBytes = 1 << 20
		s := open(t, o)
		fill(t, s, 1, 1)
		time.Sleep(2 * time.Second) // virtual
		require.ErrorAs(t, s.Refusal(), new(*SpaceError))
		fsys.Clear()
		time.Sleep(2 * time.Second)
		require.NoError(t, s.Refusal())
		require.NoError(t, s.Close())
	})
}
