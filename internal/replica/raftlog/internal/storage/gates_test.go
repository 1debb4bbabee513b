package storage

import (
	"context"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/replica/raftlog/internal/gate"
	"rmq/internal/replica/raftlog/internal/raftlogtest"
)

// Rule 4: proves that what is written in the place of a tail that was cut is not taken for durable because
// the tail was, and that it would be if the cut did not lower what is.
func TestGateTruncate(t *testing.T) {
	t.Parallel()
	for _, broken := range []bool{false, true} {
		fault := vfstest.NewFaulty(vfstest.NewHeap())
		o := small(fault, engine.SyncFlush)
		o.Gates = &gate.Set{}
		s := openLog(t, o)
		lead(t, s, 1, 1, []byte("a"))
		lead(t, s, 2, 1, []byte("b"))
		require.NoError(t, s.WaitDurable(t.Context(), 2))
		if broken {
			o.Gates.SwitchOff(gate.Truncate)
			s.DurableIndex()
		}
		require.NoError(t, s.DeleteRange(2, 2))
		g := vfstest.NewGate()
		raftlogtest.StallLog(fault, g)
		lead(t, s, 2, 2, []byte("c"))
		ctx, cancel := context.WithTimeout(t.Context(), moment)
		err := s.WaitDurable(ctx, 2)
		cancel()
		if broken {
			require.NoError(t, err)
			require.EqualValues(t, 2, s.DurableIndex())
		} else {
			require.Error(t, err, "durable without a sync")
			require.EqualValues(t, 1, s.DurableIndex())
		}
		g.Open()
		require.NoError(t, s.Close())
	}
}

// Rule 5: proves that a snapshot stands for a log that is on disk, and that a power cut leaves it without
// when it does not wait for that.
func TestGateSnapshot(t *testing.T) {
	t.Parallel()
	for _, broken := range []bool{false, true} {
		heap := vfstest.NewHeap()
		o := small(heap, engine.AsyncFlush)
		o.Engine.FlushInterval, o.Engine.FlushThorough = time.Hour, time.Hour
		o.Gates = &gate.Set{}
		if broken {
			o.Gates.SwitchOff(gate.Snapshot)
		}
		s := openLog(t, o)
		for i := range uint64(5) {
			lead(t, s, i+1, 1, []byte("a"))
		}
		s.Commit(5)
		snaps, err := OpenSnapshots(heap, s.dir, s)
		require.NoError(t, err)
		k, err := snaps.Create(1, 5, 1, raft.Configuration{}, 0, nil)
		require.NoError(t, err)
		require.NoError(t, k.Close())
		end, ok := s.End(5)
		require.True(t, ok)
		require.Equal(t, broken, s.Engine().Flushed() < end, "flushed %d of %d", s.Engine().Flushed(), end)
		require.NoError(t, s.Close())
	}
}
