package engine

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine/internal/enginetest"
	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
)

// TestRetract proves that a tail that readers have seen can be taken back under a running store: it is
// kept aside, queues and index forget it, other records take its place, and neither a reopen nor a
// crash brings it back.
func TestRetract(t *testing.T) {
	for _, checkpoint := range []bool{false, true} {
		for _, crash := range []bool{false, true} {
			t.Run(fmt.Sprintf("checkpoint=%v,crash=%v", checkpoint, crash), func(t *testing.T) {
				ctx := context.Background()
				heap := vfstest.NewHeap()
				o := small(heap, "/s")
				s := open(t, o)
				a := fill(t, s, 1, 50)
				cut := s.Appended()
				b := fill(t, s, 2, 120)
				check(t, s, append(a, b...))
				if checkpoint {
					require.NoError(t, s.Checkpoint(ctx))
				}
				ended, end := context.WithCancel(ctx)
				end()
				require.NoError(t, s.Retract(ended, cut), "whoever asked for it ends: it is done whole")
				require.Equal(t, cut, s.Appended())
				require.Equal(t, cut, s.Visible())
				for _, m := range b {
					found, err := s.QueryKey(m.topic, m.key, 64, 0, 1<<62)
					require.NoError(t, err)
					require.Empty(t, found)
				}
				kept := enginetest.List(t, heap, "/s/rmq/broken")
				require.NotEmpty(t, kept)
				s.SetConfirm(1 << 60)
				c := fill(t, s, 3, 80)
				all := append(a, c...)
				check(t, s, all)
				if crash {
					require.NoError(t, s.Flush(ctx))
					o.FS = heap.CrashImage(7)
				}
				s = reopen(t, s, o)
				check(t, s, all)
				all = append(all, fill(t, s, 4, 20)...)
				check(t, s, all)
				require.NoError(t, s.Close())
			})
		}
	}
}

// TestRetractFollower proves that the copy of another log can be cut at a record, and nowhere else, and
// goes on there.
func TestRetractFollower(t *testing.T) {
	ctx := context.Background()
	master := open(t, small(vfstest.NewHeap(), "/m"))
	defer master.Close()
	all := fill(t, master, 1, 100)
	slave := open(t, small(vfstest.NewHeap(), "/s"))
	follow(t, slave, master, master.Appended(), false)
	check(t, slave, all)
	cut := all[40].res.Pos
	require.ErrorContains(t, slave.Retract(ctx, cut+33), "magic")
	check(t, slave, all)
	require.NoError(t, slave.Retract(ctx, cut))
	require.ErrorIs(t, slave.Retract(ctx, cut+1), ErrOffsetTooLarge)
	slave.SetConfirm(1 << 60)
	check(t, slave, all[:40])
	follow(t, slave, master, master.Appended(), false)
	check(t, slave, all)
	require.NoError(t, slave.Close())
}

// TestRetractAgain proves that a retraction which could not write the checkpoint can be tried again, and then leaves no
// entry of the removed records in the queues.
func TestRetractAgain(t *testing.T) {
	disk := vfstest.NewFaulty(vfstest.NewHeap())
	o := small(disk, "/s")
	o.CheckpointPeriod = time.Hour
	s := open(t, o)
	kept := fill(t, s, 1, 50)
	cut := s.Appended()
	all := slices.Concat(kept, fill(t, s, 2, 50))
	check(t, s, all)

	disk.Add(vfstest.Rule{Op: vfs.OpWrite, Match: "/s/checkpoint", Err: syscall.ENOSPC})
	require.ErrorIs(t, s.Retract(t.Context(), cut), syscall.ENOSPC)
	disk.Clear()
	require.NoError(t, s.Retract(t.Context(), cut))

	s.SetConfirm(1 << 60)
	check(t, s, slices.Concat(kept, fill(t, s, 3, 30)))
	require.NoError(t, s.Close())
}

// TestRetractInterrupted proves that the key index keeps no entry of the removed records if the process dies at any sync
// of a retraction, and the next one repeats it. Such entries would also keep the keys of later records out of the index.
func TestRetractInterrupted(t *testing.T) {
	heap := vfstest.NewHeap()
	disk := vfstest.NewFaulty(heap)
	o := small(disk, "/s")
	o.CheckpointPeriod = time.Hour
	s := open(t, o)
	kept := fill(t, s, 1, 10)
	cut := s.Appended()
	check(t, s, slices.Concat(kept, fill(t, s, 2, 10)))
	require.NoError(t, s.Checkpoint(t.Context()))

	var mu sync.Mutex
	var images []*vfstest.Heap
	disk.Before(func(c vfstest.Call) {
		if c.Op == vfs.OpSync {
			mu.Lock()
			defer mu.Unlock()
			images = append(images, heap.KillImage())
		}
	})
	require.NoError(t, s.Retract(t.Context(), cut))
	disk.Before(nil)
	require.NoError(t, s.Close())

	o.Hidden = true
	for i, image := range images {
		o.FS = image
		s := open(t, o)
		require.NoError(t, s.Retract(t.Context(), cut))
		require.Less(t, s.index.EndOffset(), cut, "killed before sync %d", i)
		s.SetConfirm(1 << 60)
		check(t, s, slices.Concat(kept, fill(t, s, 3, 10)))
		require.NoError(t, s.Close())
	}
}
