package harness

import (
	"os"
	"runtime/metrics"
	"testing"

	"github.com/prometheus/procfs"
	"github.com/stretchr/testify/require"
)

// Shows that busy time leaves idle, waiting and steal out.
func TestBusyAndSteal(t *testing.T) {
	busy, steal := busyAndSteal(procfs.CPUStat{
		User: 1, Nice: 2, System: 3, Idle: 40, Iowait: 50, IRQ: 0.6, SoftIRQ: 0.7, Steal: 0.8, Guest: 0.09, GuestNice: 0.09,
	})
	require.InDelta(t, 7.3, *busy, 1e-9)
	require.InDelta(t, 0.8, *steal, 1e-9)
}

// Shows that fields are found by their whole name.
func TestFieldOf(t *testing.T) {
	const text = "pswpin_x 5\npswpin 7\n"
	require.EqualValues(t, 7, *fieldOf(text, "pswpin"))
	require.Nil(t, fieldOf(text, "pswp"))
}

// Shows that the memory of a process is counted in bytes, and that a missing process leaves the counters unknown.
func TestAddProcess(t *testing.T) {
	var c Counters
	c.AddProcess(-1)
	require.Zero(t, c)

	c.AddProcess(os.Getpid())
	require.NotNil(t, c.CPUNanos)
	require.Greater(t, *c.RSSBytes, int64(1<<20))
	require.InEpsilon(t, rssBytes(), *c.RSSBytes, 0.5)
}

// Shows that only the pauses between two snapshots count.
func TestPausesBetween(t *testing.T) {
	buckets := []float64{0, 1e-6, 1e-5, 1e-4, 1e-3}
	a := &metrics.Float64Histogram{Counts: []uint64{5, 5, 5, 5}, Buckets: buckets}
	b := &metrics.Float64Histogram{Counts: []uint64{5, 8, 6, 5}, Buckets: buckets}
	p50, most := pausesBetween(a, b)
	require.InDelta(t, 10, p50, 1e-9)
	require.InDelta(t, 100, most, 1e-9)
	p50, most = pausesBetween(b, b)
	require.Zero(t, p50+most)
}
