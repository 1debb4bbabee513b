package stats

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
)

// Histogram counts values by size. Observing takes no lock and allocates nothing. Make it with NewHistogram.
type Histogram struct {
	bounds []int64 // upper bounds, ascending; at most as many as RPCBounds
	sum    atomic.Int64
	// counts is an array to save an indirection: every message updates its topic's histogram, which is seldom in the
	// CPU's cache.
	counts [10]atomic.Uint64
}

// NewHistogram returns a histogram with the upper bounds of its buckets.
func NewHistogram(bounds []int64) *Histogram {
	return &Histogram{bounds: bounds}
}

// Add counts n values of v each.
func (h *Histogram) Add(v, n int64) {
	i := 0
	for i < len(h.bounds) && v > h.bounds[i] {
		i++
	}
	h.counts[i].Add(uint64(n))
	h.sum.Add(v * n)
}

// Metric returns the histogram in the form of Prometheus. Values are divided by unit.
func (h *Histogram) Metric(d *prometheus.Desc, unit float64, labels ...string) prometheus.Metric {
	buckets := make(map[float64]uint64, len(h.bounds))
	var total uint64
	for i, b := range h.bounds {
		total += h.counts[i].Load()
		buckets[float64(b)/unit] = total
	}
	total += h.counts[len(h.bounds)].Load()

	sum := float64(h.sum.Load()) / unit
	return prometheus.MustNewConstHistogram(d, total, sum, buckets, labels...)
}

// The bounds of Apache's histograms: bytes of a message, and nanoseconds of a request and of a creation.
var (
	sizeBounds   = []int64{1 << 10, 4 << 10, 512 << 10, 1 << 20, 2 << 20, 4 << 20}
	RPCBounds    = millis(1, 3, 5, 7, 10, 100, 1000, 2000, 3000)
	CreateBounds = millis(10, 100, 1000, 3000, 5000)
)

// millis converts milliseconds to nanoseconds, in place.
func millis(ms ...int64) []int64 {
	for i := range ms {
		ms[i] *= NanosPerMilli
	}
	return ms
}

// NanosPerMilli is the unit of a metric in milliseconds.
const NanosPerMilli = 1_000_000
