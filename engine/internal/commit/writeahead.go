package commit

import (
	"context"
	"sync/atomic"
	"time"

	"rmq/internal/base/run"
)

// Appends that arrive during a sync normally wait in memory, and share one write after it. Two kinds are written earlier.
const (
	// The copy of so many bytes takes long enough to be worth a second goroutine.
	aheadBytes = 128 << 10
	// A sync that lasts so long must not keep appends from the page cache and the replicas.
	aheadDelay = 2 * time.Millisecond
)

// bulkSyncs is the number of syncs for which [writeAhead.bulk] looks back.
const bulkSyncs = 8

// writeAhead is the state of the writes that run beside a sync.
type writeAhead struct {
	syncs atomic.Int64  // counts the starts and ends of syncs, so it is odd during one
	timed atomic.Int64  // the value of syncs when the timer was set; 0: it is not set
	timer *time.Timer   // never stopped: on a fast disk one expiry costs less than setting it for each sync
	wake  chan struct{} // capacity 1

	bulkUntil atomic.Int64 // the value of syncs up to which the log counts as under bulk load
}

// bulk reports whether aheadBytes have arrived during one of the last syncs. Groups are then large by themselves, and a small
// send would only wait for the reading and the sync of more bulk.
func (a *writeAhead) bulk() bool { return a.syncs.Load() < a.bulkUntil.Load() }

// sync syncs [from, to), and lets writes run meanwhile. The caller holds syncing.
func (p *Pipeline) sync(from, to int64) error {
	if p.env.SyncFlush {
		p.ahead.syncs.Add(1)
		defer p.ahead.syncs.Add(1)
		p.planAhead()
	}
	return p.env.Log.Sync(from, to)
}

// planAhead schedules a write if appends wait for the end of a sync.
func (p *Pipeline) planAhead() {
	a := &p.ahead
	syncs := a.syncs.Load()
	if syncs%2 == 0 {
		return
	}
	end, _ := p.env.Log.Appended()
	switch bytes := end - p.env.Written.Load(); {
	case bytes >= aheadBytes:
		a.bulkUntil.Store(syncs + 2*bulkSyncs)
		run.Wake(a.wake)
	case bytes > 0 && a.timed.CompareAndSwap(0, syncs):
		a.timer.Reset(aheadDelay)
	}
}

func (p *Pipeline) runAhead(ctx context.Context) error {
	a := &p.ahead
	defer a.timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-a.wake:
		case <-a.timer.C:
			if a.timed.Swap(0) != a.syncs.Load() {
				p.planAhead() // that sync has ended, and the next one may be the slow one
				continue
			}
		}
		p.writing.Lock()
		p.write(false)
		p.writing.Unlock()
	}
}
