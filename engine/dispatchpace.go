package engine

import (
	"context"
	"sync/atomic"
	"time"

	"rmq/internal/run"
)

const (
	dispatchPause = time.Millisecond
	// busyWrites is the number of writes in a dispatchPause from which one timer costs less than their wake-ups.
	busyWrites = 16
)

// dispatchPace lets the dispatcher pause between its rounds while the log gets many small writes and no reader waits
// for them. Waking it for each costs as much CPU as the write. Frames and the bytes of another log are not
// parsed when they are appended, so they count as awaited.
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
	since  time.Time // the start of the period in which writes are counted
	writes int64     // of the log at that time
	pos    int64     // dispatched at that time
}

// hurry has everything that is appended by now dispatched without a pause.
func (p *dispatchPace) hurry() {
	if tail := p.l.tail.Load(); p.wanted.Load() != tail {
		p.wanted.Store(tail)
	}
	if p.paused.Load() {
		run.Wake(p.wake)
	}
}

// placed notes a new record in the queue with this hash.
func (p *dispatchPace) placed(hash uint64) {
	if p.watched(hash) {
		p.hurry()
	}
}

// during keeps the dispatcher from pausing while wait runs.
func (p *dispatchPace) during(wait func() error) error {
	p.waiters.Add(1)
	defer p.waiters.Add(-1)
	p.hurry()
	return wait()
}

// pause is called after each round. It sleeps if the last period was busy, and no reader has needed its records.
func (p *dispatchPace) pause(ctx context.Context) {
	took := time.Since(p.since)
	if took < dispatchPause {
		return
	}
	writes := p.l.writes.Load()
	busy := writes-p.writes >= busyWrites*int64(took/dispatchPause)
	began := p.pos
	p.since = time.Now()
	p.writes = writes
	p.pos = p.l.dispatched.Load()

	// The flag comes first: either this goroutine sees a reader, or that reader sees the flag.
	p.paused.Store(true)
	defer p.paused.Store(false)
	if !busy || p.wanted.Load() > began || p.waiters.Load() > 0 {
		return
	}
	if p.timer == nil {
		p.timer = time.NewTimer(dispatchPause)
	}
	p.timer.Reset(dispatchPause)
	select {
	case <-p.timer.C:
	case <-p.wake:
	case <-ctx.Done():
	}
}

// watchers returns the counter for a queue with this hash.
func (p *dispatchPace) watchers(hash uint64) *atomic.Int32 {
	return &p.watches[hash%uint64(len(p.watches))]
}

// watched reports whether a queue with this hash may be watched. Queues share counters, so true may be for another one.
func (p *dispatchPace) watched(hash uint64) bool { return p.watchers(hash).Load() > 0 }
