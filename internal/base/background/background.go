// Package background makes bulk work yield to requests whose clients wait for them.
//
// Go's scheduler polls the network only when no goroutine is runnable, or every 10 ms. So on few cores some busy
// goroutines keep a ready socket waiting, and runtime.Gosched does not help. [Yield] waits on the poller instead.
//
// The state belongs to the process, as the scheduler does.
package background

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	// memory is the time for which bulk work yields after a call of Foreground.
	memory = 3 * time.Second

	// One more caller passes for each creditTime that a poll took, up to maxCredit. Otherwise bulk work would starve on a
	// broker whose other requests take all processors.
	creditTime = 200 * time.Microsecond
	maxCredit  = 64
)

var (
	foregroundAt atomic.Int64 // Unix ns; 0: long ago

	// turnstile lets callers pass one at a time. If a poll woke them all, a request would wait for all their steps.
	turnstile struct {
		sync.Mutex
		credit int
		poller Poller
	}
)

// Foreground records that a client is waiting for each of its requests.
func Foreground(now time.Time) {
	const precision = 100 * time.Millisecond // keeps the cache line shared
	if at := now.UnixNano(); time.Duration(at-foregroundAt.Load()).Abs() > precision {
		foregroundAt.Store(at)
	}
}

// Contended reports whether bulk work should yield now.
func Contended() bool {
	at := foregroundAt.Load()
	if at == 0 {
		return false
	}
	if time.Duration(time.Now().UnixNano()-at).Abs() > memory {
		foregroundAt.CompareAndSwap(at, 0)
		return false
	}
	return true
}

// Yield lets runnable goroutines and ready sockets go first while [Contended] is true. Call it between steps of some
// 100 µs, without a lock that requests need.
func Yield() {
	if !Contended() {
		return
	}
	turnstile.Lock()
	defer turnstile.Unlock()
	if turnstile.credit > 0 {
		turnstile.credit--
		return
	}
	began := time.Now()
	turnstile.poller.Await()
	turnstile.credit = int(min(time.Since(began)/creditTime, maxCredit))
}

// stepBytes take about 100 µs to verify and copy.
const stepBytes = 128 << 10

// Steps yields in a loop over small pieces of work. The zero value is ready. Not for concurrent use.
type Steps struct{ bytes int }

// Add counts n bytes of work, and yields at the end of a step.
func (s *Steps) Add(n int) {
	if s.bytes += n; s.bytes >= stepBytes {
		s.bytes = 0
		Yield()
	}
}
