package engine

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
)

// TestStandstill proves that a store whose disk answers no call any more refuses producers and names the file, whether it was in use or idle, and
// that it goes on by itself with all that it had taken.
func TestStandstill(t *testing.T) {
	for name, op := range map[string]vfs.Op{"in use": vfs.OpWrite, "idle": vfs.OpTouch} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			fsys := vfstest.NewFaulty(vfstest.NewHeap())
			s := open(t, small(fsys, "/s"))
			fill(t, s, 1, 10)
			require.NoError(t, s.Refusal())

			disk := vfstest.NewGate()
			defer disk.Open()                                                    // or the store never closes
			for _, dir := range []string{"/s/commitlog*", "/s/rmq/prepared/*"} { // a segment keeps its first name
				fsys.Add(vfstest.Rule{Op: op, Match: dir, Stall: disk})
			}
			taken := make(chan struct{})
			if op == vfs.OpWrite {
				s.Submit(&Append{Record: record("t", 0, nil, "a"), Done: func(a *Append) {
					require.NoError(t, a.Err)
					close(taken)
				}})
			}
			var still *StandstillError
			require.Eventually(t, func() bool { return s.Refusal() != nil }, 30*time.Second, time.Millisecond)
			require.ErrorAs(t, s.Refusal(), &still)
			require.Contains(t, still.Error(), op.String()+" of /s/commitlog")
			_, err := s.Append(context.Background(), record("t", 0, nil, "b"))
			require.ErrorAs(t, err, &still)

			disk.Open()
			fsys.Clear()
			require.Eventually(t, func() bool { return s.Refusal() == nil }, 30*time.Second, time.Millisecond)
			if op == vfs.OpWrite {
				<-taken
			}
			fill(t, s, 2, 10)
			require.NoError(t, s.Close())
		})
	}
}

// Proves that further writes hide a slow sync, but not one that hangs.
func TestStandstillDespiteWrites(t *testing.T) {
	fsys := vfstest.NewFaulty(vfstest.NewHeap())
	s := open(t, small(fsys, "/s"))
	fill(t, s, 1, 1)
	disk := vfstest.NewGate()
	defer disk.Open()
	fsys.Add(vfstest.Rule{Op: vfs.OpSync, Stall: disk})
	_, err := s.Append(t.Context(), record("t", 0, nil, "a"))
	require.NoError(t, err)

	var log stuckLog
	stuckAfter := func(d time.Duration) (stuck time.Duration) {
		for range d / standstillPeriod {
			log.written-- // as if a write had come since the last look
			stuck = log.look(s.log, SyncFlush)
		}
		return stuck
	}
	require.Zero(t, stuckAfter(writeGrace))
	require.Greater(t, stuckAfter(2*standstillLimit), standstillLimit)
	disk.Open()
	require.NoError(t, s.Close())
}
