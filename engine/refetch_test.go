package engine

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs/vfstest"
)

// withLosses returns the stopped store of sm after a single node has given up these records. With rebuilt it has lost
// its queues too.
func withLosses(t *testing.T, sm *sample, lost []Result, rebuilt bool) *vfstest.Heap {
	heap := sm.stopped.KillImage()
	o, _ := healing(heap)
	s := open(t, o)
	for _, r := range lost {
		putLog(t, heap, r.Pos, make([]byte, r.Size))
	}
	require.Len(t, scanAll(t, s), len(sm.records)-len(lost))
	require.NoError(t, s.Close())
	if rebuilt {
		require.NoError(t, heap.RemoveAll("/s/consumequeue"))
		require.NoError(t, heap.Remove("/s/rmq/queues.journal"))
	}
	return heap
}

// The scrubber takes back the records under fillers and blanks, from each replica those that it has, and none from a
// log of another history. Consumers get them under their offsets, also if the queues were built without them.
func TestScrubberUndoesFillers(t *testing.T) {
	bubble(t, func(t *testing.T) {
		sm, stranger := newSample(t, 'a', true), newSample(t, 'b', true)
		const nowhere = 45
		for _, rebuilt := range []bool{false, true} {
			heap := withLosses(t, sm, sm.records[20:70], rebuilt)
			o, text := healing(heap,
				&heapReplica{heap: stranger.stopped},
				&heapReplica{heap: withLosses(t, sm, sm.records[nowhere:50], false)},
				&heapReplica{heap: withLosses(t, sm, sm.records[20:nowhere+1], false)})
			for range 2 {
				s := open(t, o)
				scrubbed(t, s)
				require.Len(t, scanAll(t, s), len(sm.records)-1, text)
				for i, r := range sm.records {
					if i != nowhere {
						awaitRecord(t, s, r, text.String())
						require.Equal(t, logBytes(t, sm.stopped, r.Pos, int64(r.Size)), logBytes(t, heap, r.Pos, int64(r.Size)))
					}
				}
				require.Zero(t, scrubbed(t, s).Repaired, text)
				require.NoError(t, s.Close())
			}
		}
	})
}

// A loss that the operator has accepted is undone when the replica returns, without the scrubber.
func TestAcceptedLossIsUndone(t *testing.T) {
	withSample(t, func(t *testing.T, sm *sample) {
		replica := &heapReplica{heap: sm.killed}
		replica.away.Store(true)
		putLog(t, sm.stopped, 0, make([]byte, 16<<10))
		o, _ := healing(sm.stopped, replica)
		s := open(t, o)
		require.ErrorIs(t, s.Repair(t.Context(), 0, 1), ErrRepairing)
		require.NoError(t, s.AcceptLoss(t.Context()))
		time.Sleep(time.Minute) // virtual
		require.False(t, scanAll(t, s)[0])

		replica.away.Store(false)
		time.Sleep(time.Minute)
		require.Len(t, scanAll(t, s), len(sm.records))
		require.NoError(t, s.Close())
	})
}

// A record whose offset was given to a later message stays lost, or the next rebuild of the queue would drop that one.
func TestReusedOffsetKeepsItsFiller(t *testing.T) {
	withSample(t, func(t *testing.T, sm *sample) {
		last := sm.records[len(sm.records)-1]
		o, text := healing(withLosses(t, sm, []Result{last}, true))
		o.Archive = logImage(logBytes(t, sm.stopped, 0, sm.end))
		s := open(t, o)
		res := mustAppend(t, s, record("T", 0, []byte("new"), "k"))
		require.Equal(t, last.QueueOffset, res.QueueOffset)
		require.Zero(t, scrubbed(t, s).Repaired)
		require.Contains(t, text.String(), "no longer theirs")
		require.NoError(t, s.Close())
	})
}
