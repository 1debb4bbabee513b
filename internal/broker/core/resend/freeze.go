// Package resend decides whether a node may still pass a send on to the leader. Times are those of the caller's monotonic clock.
package resend

import (
	"sync/atomic"
	"time"
)

const (
	// FreezePeriod is the time between two calls of [FreezeWatch.Tick].
	FreezePeriod = 250 * time.Millisecond
	// minFreeze is below the 3 s after which clients give up.
	minFreeze = 2 * time.Second
	// thawTime is enough to read what has waited in the sockets.
	thawTime = 250 * time.Millisecond
)

// FreezeWatch notices that the process has not run for a while.
type FreezeWatch struct{ ran, woke atomic.Int64 } // 0: never

// Stop ends the watch until the next tick.
func (w *FreezeWatch) Stop() { w.ran.Store(0) }

// Tick notes that the process runs.
func (w *FreezeWatch) Tick(now time.Duration) {
	if w.overdue(now) {
		w.woke.Store(int64(now))
	}
	w.ran.Store(int64(now))
}

func (w *FreezeWatch) overdue(now time.Duration) bool {
	ran := w.ran.Load()
	return ran != 0 && now-time.Duration(ran) > minFreeze
}

// Thawing reports whether a request that is read now may have waited through a freeze. A reader may run before the tick.
func (w *FreezeWatch) Thawing(now time.Duration) bool {
	if w.overdue(now) {
		return true
	}
	woke := w.woke.Load()
	return woke != 0 && now-time.Duration(woke) < thawTime
}
