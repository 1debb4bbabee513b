//go:build linux

package probe

import (
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

const longest = time.Hour // longer durations are recorded as this one

// hist is a histogram of durations, accurate to 1 %. Its zero value is empty. It is filled by one goroutine.
type hist struct {
	n     int64
	nanos *hdrhistogram.Histogram // nil while n is 0
}

// values returns the histogram, which it creates on first use.
func (h *hist) values() *hdrhistogram.Histogram {
	if h.nanos == nil {
		h.nanos = hdrhistogram.New(1, int64(longest), 2)
	}
	return h.nanos
}

func (h *hist) add(d time.Duration) {
	h.n++
	d = min(max(d, 0), longest)
	_ = h.values().RecordValue(int64(d)) // cannot fail: d is in range
}

func (h *hist) merge(o *hist) {
	if o.n > 0 {
		h.n += o.n
		h.values().Merge(o.nanos)
	}
}

// us returns the quantile q, 0 to 1, in microseconds; 0 without samples.
func (h *hist) us(q float64) float64 {
	if h.n == 0 {
		return 0
	}
	return float64(h.nanos.ValueAtQuantile(100*q)) / 1e3
}
