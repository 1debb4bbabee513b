package engine

import (
	"context"
	"fmt"
	"math/rand/v2"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/run"
	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/lab/labtest"
)

// follow feeds s the log of master up to end, in pieces, and shows readers what it has.
func follow(t *testing.T, s, master *Store, end int64, show bool) {
	t.Helper()
	for pos := s.Appended(); pos < end; pos = s.Appended() {
		r, err := master.ReadRaw(pos, int(min(700, end-pos)), UptoWritten)
		require.NoError(t, err)
		require.NoError(t, s.WriteRaw(context.Background(), pos, r.Bytes))
		r.Release()
		if show {
			s.SetConfirm(s.Written())
		}
	}
}

// TestQueueJournalOutlivesKills proves that a follower finds its queues by their journal however often
// it is killed under load, with checkpoints beside what arrives, queues that go into their files, and
// hidden tails that are cut.
func TestQueueJournalOutlivesKills(t *testing.T) {
	labtest.NoRace(t, "a sweep repeats the same calls")
	labtest.Long(t)
	for _, cut := range []bool{false, true} {
		for _, direct := range []int{2, 7, 1000} {
			t.Run(fmt.Sprintf("cut=%v/direct=%d", cut, direct), func(t *testing.T) { journalUnderKills(t, cut, direct) })
		}
	}
}

func journalUnderKills(t *testing.T, cut bool, direct int) {
	ctx := context.Background()
	rng := rand.New(rand.NewPCG(uint64(direct), 7))
	master := open(t, small(vfstest.NewHeap(), "/m"))
	defer master.Close()
	heap := vfstest.NewHeap()
	o := small(heap, "/s")
	o.Hidden, o.QueueFileBytes, o.directEntries = true, 4000, direct
	s := open(t, o)
	var all []sent
	for round := range 12 {
		checkpoints, stop := context.WithCancel(ctx)
		beside := run.New(checkpoints, "checkpoints")
		beside.Go("checkpoints", func(ctx context.Context) error {
			for ctx.Err() == nil {
				if err := s.Checkpoint(context.WithoutCancel(ctx)); err != nil {
					return err
				}
			}
			return nil
		})
		all = append(all, fill(t, master, uint64(round), 80)...)
		follow(t, s, master, master.Written(), true)
		if cut { // an old leader's last words
			shown := s.Visible()
			tail := record("Topic0", 0, make([]byte, 100+rng.IntN(900)), "lost")
			require.NoError(t, s.WriteRaw(ctx, shown, tail))
			require.NoError(t, s.TruncateTo(shown))
		}
		img := heap.KillImage()
		stop()
		require.NoError(t, beside.Wait())
		require.NoError(t, s.Close())

		heap, o.FS = img, img
		s = open(t, o)
		require.False(t, s.queues.FromScan, "round %d: the journal was not used", round)
		follow(t, s, master, master.Written(), false)
		s.SetConfirm(s.Written())
		check(t, s, all)
	}
	require.NoError(t, s.Close())
}

// TestQueueSyncFails proves that no entry of a queue is lost when a sync of its files fails once, the next one succeeds, and the
// power goes: after the error the system takes pages for written that are not on the disk. The front of the log has expired or
// not, and the files are synced one by one or all at once.
func TestQueueSyncFails(t *testing.T) {
	for _, expired := range []bool{false, true} {
		for name, x := range map[string]struct {
			fileBytes int64
			rule      vfstest.Rule
		}{
			"one by one":      {20000, vfstest.Rule{Op: vfs.OpSync, Match: "*/consumequeue/*", Nth: 1, Err: syscall.EIO}},
			"all at once":     {200, vfstest.Rule{Op: vfs.OpSyncFS, Nth: 1, Err: syscall.EIO}},
			"the second file": {20000, vfstest.Rule{Op: vfs.OpSync, Match: "*/consumequeue/*", Nth: 2, Err: syscall.EIO}},
		} {
			t.Run(fmt.Sprintf("%s, front expired %v", name, expired), func(t *testing.T) {
				heap := vfstest.NewHeap()
				faulty := vfstest.NewFaulty(heap)
				o := expiring(faulty)
				o.Flush, o.QueueFileBytes, o.MaxIndexEntries, o.directEntries, o.CheckpointBytes = SyncFlush, x.fileBytes, 4096, 20, 1<<40
				s := open(t, o)
				if expired {
					send(t, s, "old", 0, 1)
					expireAll(t, s)
					s.Hold(s.Appended()) // retention goes on, and by its clock the next messages have expired too
				}
				all := fill(t, s, 1, 300)
				require.NoError(t, s.WaitDispatchedPos(t.Context(), s.Visible()))
				require.NoError(t, s.Checkpoint(t.Context()))
				all = append(all, fill(t, s, 2, 400)...)
				require.NoError(t, s.WaitDispatchedPos(t.Context(), s.Visible()))
				faulty.Add(x.rule)
				require.ErrorIs(t, s.Checkpoint(t.Context()), syscall.EIO)
				require.NoError(t, s.Checkpoint(t.Context()))
				cut := heap.CrashImage(3)
				require.NoError(t, s.Close())
				for _, fs := range []*vfstest.Heap{cut, heap} {
					o.FS, o.Retention.Disabled = fs, true
					s = open(t, o)
					require.False(t, s.Recovery().QueuesRebuilt)
					check(t, s, all)
					require.NoError(t, s.Close())
				}
			})
		}
	}
}
