package monitor

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine"
)

// Proves that only repeated slow syncs of little data make a slow disk, and that a fast sync or idleness ends that.
func TestSlowSyncs(t *testing.T) {
	var times syncTimes
	var stats engine.Stats
	now := time.Now()
	slowAfter := func(syncs int, took time.Duration, bytes int64) (slow bool) {
		for range syncs {
			now = now.Add(time.Second)
			stats.Flushes++
			stats.FlushNanos += int64(took)
			stats.Flushed += bytes
			slow = times.slow(now, &stats) > 0
		}
		return slow
	}
	require.False(t, slowAfter(5, time.Second, 100<<20), "a busy disk")
	require.False(t, slowAfter(2, time.Second, 100))
	require.True(t, slowAfter(1, time.Second, 100))
	require.False(t, slowAfter(1, time.Millisecond, 100))
	require.True(t, slowAfter(3, time.Second, 100))
	require.Zero(t, times.slow(now.Add(time.Minute), &stats))
}
