package raftlog

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/replica/raftlog/internal/storage"
)

// Proves that many synchronous producers share two batches, and that few wait for nothing.
func TestBatchIsHeld(t *testing.T) {
	logs := newCluster(t, engine.AsyncFlush, 1).start("n0").logs
	for name, c := range map[string]struct {
		appends, bytes, inFlight, outstanding int
		held                                  bool
	}{
		"a lone send after a burst": {appends: 1, outstanding: 64},
		"a second producer":         {appends: 1, inFlight: 1, outstanding: 2},
		"smaller than the last":     {appends: 3, inFlight: 4, held: true},
		"the first of many":         {appends: 8, inFlight: 2, outstanding: 64, held: true},
		"half of them":              {appends: 32, inFlight: 2, outstanding: 64},
		"full":                      {appends: 1, bytes: batchBytes, inFlight: 64},
	} {
		b := logs.Batch()
		for range c.appends {
			require.NoError(t, b.Add(&engine.Append{Record: record("t", 0, make([]byte, c.bytes)), Done: func(*engine.Append) {}}))
		}
		p := proposer{batches: []*storage.Batch{b}, inFlight: c.inFlight, outstanding: c.outstanding}
		require.Equal(t, c.held, p.held(), name)
	}
}

// Proves that records which wait together are not rejected because a segment is smaller than their sum.
func TestBatchesFitSmallSegments(t *testing.T) {
	c := newCluster(t, engine.AsyncFlush, 1)
	c.adapt = func(_ string, o *Options) { o.Engine.SegmentBytes, o.Engine.MaxMessageBytes = 64<<10, 4<<10 }
	p := newProposer(c.start("n0"), batchBytes)
	for range 30 {
		require.NoError(t, p.add(&engine.Append{Record: record("t", 0, make([]byte, 3000)), Done: func(*engine.Append) {}}))
	}
	require.Len(t, p.batches, 2)
}

// Proves that a batch waits for a fast commit, and adds less than a tenth to a slow one.
func TestHoldTime(t *testing.T) {
	require.Greater(t, holdTime(3*time.Millisecond), 3*time.Millisecond)
	for _, commit := range []time.Duration{30 * time.Millisecond, 400 * time.Millisecond, time.Minute} {
		require.LessOrEqual(t, holdTime(commit), min(commit/10, maxHold))
	}
}
