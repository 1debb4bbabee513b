package engine

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine/internal/repair"
	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
)

// Proves that retention goes on past a segment whose name is gone.
func TestRetentionPassesRemovedSegment(t *testing.T) {
	withSample(t, func(t *testing.T, sm *sample) {
		o, _ := healing(sm.stopped)
		s := open(t, o)
		expire(t, s, 2)
		require.NoError(t, sm.stopped.Remove(segmentName(0)))
		require.Equal(t, 2, cleanNow(t, s, RetentionOptions{}))
		require.NoError(t, s.Close())
	})
}

// Proves that an old segment that is deleted or truncated is whole again within seconds, without reader or scrubber, and
// expires in time.
func TestChangedSegmentIsNoticed(t *testing.T) {
	for _, how := range []string{"deletion", "truncation"} {
		withSample(t, func(t *testing.T, sm *sample) {
			o, _ := healing(sm.stopped, &heapReplica{heap: sm.killed})
			s := open(t, o)
			expire(t, s, 2)
			corruptions[how](t, sm.stopped, 5000)
			time.Sleep(2 * time.Second) // virtual
			require.Equal(t, logBytes(t, sm.killed, 0, 12000), logBytes(t, sm.stopped, 0, 12000), how)
			require.Equal(t, 2, cleanNow(t, s, RetentionOptions{}), how)
			require.NoError(t, s.Close())
		})
	}
}

// Proves that appends go on while an old segment is written again, and that the copy does not undo a repair of that time.
func TestCopyOfRemovedSegmentBlocksNothing(t *testing.T) {
	withSample(t, func(t *testing.T, sm *sample) {
		gate := vfstest.NewGate()
		fsys := vfstest.NewFaulty(sm.stopped, vfstest.Rule{Op: vfs.OpSync, Match: "*restored-*", Stall: gate})
		o, _ := healing(fsys, &heapReplica{heap: sm.killed})
		s := open(t, o)
		flipBit(t, sm.stopped, 5000)
		require.NoError(t, sm.stopped.Remove(segmentName(0)))
		<-gate.Arrived()
		mustAppend(t, s, record("T", 0, nil, "k"))
		require.NoError(t, s.Repair(t.Context(), 5000, 1))
		gate.Open()
		time.Sleep(2 * time.Second) // virtual
		require.Equal(t, logBytes(t, sm.killed, 0, 12000), logBytes(t, sm.stopped, 0, 12000))
		require.NoError(t, s.Close())
	})
}

// Proves that no message is lost if the open segment is moved away and another file takes its name.
func TestSegmentMovedAndReplaced(t *testing.T) {
	if !vfs.CanMap {
		t.Skip("files have no inode numbers")
	}
	o := small(vfs.OS, t.TempDir())
	s := open(t, o)
	all := fill(t, s, 1, 5)
	other := t.TempDir() + "/other"
	require.NoError(t, repair.SetLength(vfs.OS, other, o.SegmentBytes))
	require.NoError(t, os.Link(s.log.SegmentPath(0), other+".moved"))
	require.NoError(t, os.Rename(other, s.log.SegmentPath(0)))
	s = reopen(t, s, o)
	check(t, s, all)
	require.NoError(t, s.Close())
}
