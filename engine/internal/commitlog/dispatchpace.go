package commitlog

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"rmq/internal/base/run"
)

const (
	// DispatchPause is the interval of a dispatcher that no reader waits for.
	DispatchPause = 4 * time.Millisecond
	// BusyWrites is the number of writes in a DispatchPause from which one timer costs less than their wake-ups.
	BusyWrites = 4
	// pausedBytes is the most that may gather in a pause. More would leave the processor's cache, and hold up sends.
	pausedBytes = 512 << 10
	// A faster log gets a shortPause, if it has shortWrites in one.
	shortPause  = time.Millisecond
	shortWrites = 16
)

// dispatchPace lets the dispatcher pause between its rounds while the log gets many small writes and no reader waits
// for them. Waking it for each costs as much CPU as the write. The bytes of another log are not parsed when they
// are appended, so on a replica the first record for a waiting reader may wait for the end of a pause.
type dispatchPace struct {
	l *CommitLog
	// watches counts the watchers of queues by their hash, so that the dispatcher loads only one counter for each record.
	watches [1 << 10]atomic.Int32

	wanted  atomic.Int64  // a reader needs the records before it
	waiters atomic.Int32  // callers that wait for records which may not exist yet
	paused  atomic.Bool   // the dispatcher waits for wake
	wake    chan struct{} // capacity 1

	// The dispatcher's own.
	timer  *time.Timer
	period time.Duration
	since  time.Time // the start of the period in which writes are counted
	writes int64     // of the log at that time
	pos    int64     // dispatched at that time

	announced bool // since that time
}

// Hurry has everything that is appended by now dispatched without a pause.
func (p *dispatchPace) Hurry() {
	if tail := p.l.Tail.Load(); p.wanted.Load() != tail {
		p.wanted.Store(tail)
	}
	if p.paused.Load() {
		run.Wake(p.wake)
	}
}

// placed notes a new record in the queue with this hash.
func (p *dispatchPace) placed(hash uint64) {
	if p.Watched(hash) {
		p.Hurry()
	}
}

// Announced notes that the dispatcher has found a record of a watched queue.
func (p *dispatchPace) Announced() { p.announced = true }

// During keeps the dispatcher from pausing while wait runs.
func (p *dispatchPace) During(wait func() error) error {
	p.waiters.Add(1)
	defer p.waiters.Add(-1)
	p.Hurry()
	return wait()
}

// Pause is called after each round. It sleeps if the last period was busy, and no reader has needed its records.
func (p *dispatchPace) Pause(ctx context.Context) {
	took := time.Since(p.since)
	if took < cmp.Or(p.period, DispatchPause) {
		return
	}
	writes := p.l.Writes.Load()
	began := p.pos
	p.pos = p.l.Dispatched.Load()
	p.period = DispatchPause
	need := int64(BusyWrites)
	if (p.pos-began)*int64(DispatchPause)/int64(took) > pausedBytes {
		p.period = shortPause
		need = shortWrites
	}
	busy := writes-p.writes >= need*max(int64(took/p.period), 1) && !p.announced
	p.since = time.Now()
	p.writes = writes
	p.announced = false

	// The flag comes first: either this goroutine sees a reader, or that reader sees the flag.
	p.paused.Store(true)
	defer p.paused.Store(false)
	if !busy || p.wanted.Load() > began || p.waiters.Load() > 0 {
		return
	}
	if p.timer == nil {
		p.timer = time.NewTimer(DispatchPause)
	}
	p.timer.Reset(p.period)
	select {
	case <-p.timer.C:
	case <-p.wake:
	case <-ctx.Done():
	}
}

// Watchers returns the counter for a queue with this hash.
func (p *dispatchPace) Watchers(hash uint64) *atomic.Int32 {
	return &p.watches[hash%uint64(len(p.watches))]
}

// Watched reports whether a queue with this hash may be watched. Queues share counters, so true may be for another one.
func (p *dispatchPace) Watched(hash uint64) bool { return p.Watchers(hash).Load() > 0 }
