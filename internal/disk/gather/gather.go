// Package gather is the rule of group commit: a group leaves when the requests that are ready have joined it.
//
// The goroutine that commits is woken by the first append, and Go runs it next, before the readers of all other ready sockets.
// So it yields to them, for as long as that brings more appends. It never waits for a timer, or for a request that has not arrived.
package gather

import (
	"runtime"
	"sync"
	"time"

	"rmq/internal/base/background"
)

const (
	// The fixed cost of a group no longer matters beside the copy of fullBytes.
	fullBytes = 128 << 10
	// A group that begins with bulkBytes comes from producers that batch or pipeline, and leaves at once.
	bulkBytes = 56 << 10
	// No yield begins later than maxWait after the first.
	maxWait = 500 * time.Microsecond
	// A poll costs as much as a request, so small groups get none.
	pollFrom = 4
)

// Waiting returns the size of the group so far.
type Waiting func() (records, bytes int64)

// Group gathers one group after the other. The zero value is ready. Not for concurrent use.
type Group struct {
	peak             int64 // records in the largest recent group
	runnable, polled yielder
}

// Wait returns when the group should leave. A group that costs a sync or a transfer is worth a look at the sockets. Any other
// only waits for the readers that are runnable.
func (g *Group) Wait(waiting Waiting, costly bool) {
	g.wait(waiting, costly, runtime.Gosched, poll)
}

func (g *Group) wait(waiting Waiting, costly bool, gosched, poll func()) {
	records, bytes := waiting()
	if bytes == 0 || bytes >= bulkBytes {
		return
	}
	gains := func(y *yielder, yield func()) bool {
		return y.try(func() int64 {
			before := records
			yield()
			records, bytes = waiting()
			return records - before
		})
	}
	began := time.Now()
	for bytes < fullBytes && time.Since(began) < maxWait {
		if gains(&g.runnable, gosched) {
			continue
		}
		if !costly || g.peak < pollFrom || records >= g.peak || !gains(&g.polled, poll) {
			break
		}
	}
	g.peak = max(records, g.peak-1-g.peak/64)
}

// network belongs to the process, as the scheduler does.
var network struct {
	sync.Mutex
	poller background.Poller
}

// poll lets the threads run that wait for this processor, and then the readers of the sockets that have become ready.
func poll() {
	yieldThread()
	if network.TryLock() {
		defer network.Unlock()
		network.poller.Await()
	}
}
