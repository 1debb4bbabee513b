package resend

import (
	"sync/atomic"
	"time"
)

// Rejections is a run of forwarded sends that leaders have rejected.
type Rejections struct {
	since atomic.Int64 // 0: the last send was stored
	last  atomic.Int64
}

// MayRetry adds a rejection, and reports whether the run is still as short as a change of leader.
func (r *Rejections) MayRetry(now, change time.Duration) bool {
	// A run may end without a stored send, for instance because this node leads.
	last := time.Duration(r.last.Swap(int64(now)))
	since := time.Duration(r.since.Load())
	if since == 0 || now-last > change {
		r.since.Store(int64(now))
		return true
	}
	return now-since < change
}

// End notes that a send was stored.
func (r *Rejections) End() {
	if r.since.Load() != 0 {
		r.since.Store(0)
	}
}
