// Package commit takes the appended bytes of a log to the disk, a group at a time:
//
//	append ─► gather ─► write ─► sync ─► publish
//	                      └─► replicas
//
// It decides when each step runs, and on which goroutine. The [Log] carries the steps out.
//
//	pipeline    the steps and their order
//	writeahead  writes during a sync
package commit

import (
	"context"
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/base/watermark"
	"rmq/internal/disk/gather"
)

// ErrPostponed is the error of a Write that may be repeated. Its bytes wait until the log calls [Pipeline.Retry].
var ErrPostponed = errors.New("the write is postponed")

// Log is the part of a log that a pipeline needs. After any other error of Write or Sync, the log fails its own waiters.
type Log interface {
	// Appended returns the end of the log, and the number of records so far.
	Appended() (end, records int64)
	// Write writes all that is appended from the given position on, and returns its end. If it may, it syncs by the same call.
	Write(from int64, maySync bool) (to int64, err error)
	// Sync makes [from, to) durable, and advances Env.Flushed. A Write may run beside it.
	Sync(from, to int64) error
	// Publish acknowledges [from, to), which is as safe on this node as the flush mode requires.
	Publish(from, to int64)
}

// Env is everything that a pipeline knows.
type Env struct {
	Log       Log
	Written   *watermark.Mark // replicas wait for it
	Flushed   *watermark.Mark
	SyncFlush bool // bytes are published after their sync, not after their write
}

// Pipeline commits a log. Safe for concurrent use.
type Pipeline struct {
	env Env

	// The locks, in their order.
	turn    sync.Mutex // held over all steps of a group
	writing sync.Mutex
	syncing sync.Mutex

	group      gather.Group // under turn
	taken      int64        // records in earlier groups, under turn
	replicated bool         // a replica waited for the last group, under turn
	ahead      writeAhead

	postponed atomic.Bool // the last write ended with ErrPostponed

	failed atomic.Pointer[error]
	idle   atomic.Bool   // Run sleeps; the goroutine that clears it sends on wake
	wake   chan struct{} // capacity 1
}

// New returns a pipeline. Only Flush works before Start.
func New(env Env) *Pipeline {
	p := &Pipeline{env: env, wake: make(chan struct{}, 1)}
	p.ahead.wake = make(chan struct{}, 1)
	p.ahead.timer = time.NewTimer(aheadDelay)
	p.ahead.timer.Stop()
	return p
}

// Start starts the goroutines. When g is canceled they commit what is left.
func (p *Pipeline) Start(g *run.Group) {
	g.Go("writer", p.run)
	if p.env.SyncFlush {
		g.Go("write-ahead", p.runAhead)
	}
}

// Kick has all that is appended committed. It never blocks.
func (p *Pipeline) Kick() {
	if p.idle.Load() && p.idle.CompareAndSwap(true, false) {
		p.wake <- struct{}{}
		return
	}
	p.planAhead()
}

// Commit is Kick for a caller that would only wait. If no group is under way it commits one itself, which saves two wake-ups.
func (p *Pipeline) Commit() {
	if !p.env.SyncFlush {
		p.Write()
		return
	}
	if p.turn.TryLock() {
		if free(&p.writing) && free(&p.syncing) { // a pause may outlast the caller's patience
			p.commitGroup()
		}
		p.turn.Unlock()
	}
	if p.due() {
		p.Kick()
	}
}

// Write is Kick for a caller that waits for the write alone. If no write is under way it writes itself.
func (p *Pipeline) Write() {
	if p.writing.TryLock() {
		p.write(false)
		p.writing.Unlock()
	} else {
		run.Wake(p.ahead.wake)
	}
	if p.due() {
		p.Kick()
	}
}

// Retry repeats a postponed write.
func (p *Pipeline) Retry() {
	p.PauseWrites()()
	p.Kick()
}

// Flush syncs all that is written, on the caller's goroutine.
func (p *Pipeline) Flush() error {
	p.syncing.Lock()
	defer p.syncing.Unlock()
	if err := p.failed.Load(); err != nil {
		return *err // a second sync would succeed, because the kernel reports a lost write only once
	}
	from, to := p.env.Flushed.Load(), p.env.Written.Load()
	if from >= to {
		return nil
	}
	if err := p.sync(from, to); err != nil {
		p.fail(err)
		return err
	}
	if p.env.SyncFlush {
		p.env.Log.Publish(from, to) // under the lock, because a truncation takes the positions back
	}
	return nil
}

// PauseWrites writes all that is appended, unless that is postponed, and then keeps further writes from starting.
func (p *Pipeline) PauseWrites() (resume func()) {
	p.writing.Lock()
	p.write(false)
	return p.writing.Unlock
}

// Syncs returns the lock that every sync holds. It comes after PauseWrites.
func (p *Pipeline) Syncs() sync.Locker { return &p.syncing }

func (p *Pipeline) run(ctx context.Context) error {
	for {
		p.commitAll()

		// An append that came before idle was set has sent no wake-up. If the swap fails, one is on its way.
		p.idle.Store(true)
		if p.due() && p.idle.CompareAndSwap(true, false) {
			continue
		}
		select {
		case <-p.wake:
		case <-ctx.Done():
			p.commitAll()
			return nil
		}
	}
}

func (p *Pipeline) commitAll() {
	p.turn.Lock()
	defer p.turn.Unlock()
	for p.due() {
		p.commitGroup()
	}
}

// due reports whether appended bytes are not published yet, and can be.
func (p *Pipeline) due() bool {
	done := p.env.Written
	if p.env.SyncFlush {
		done = p.env.Flushed
	}
	end, _ := p.env.Log.Appended()
	if p.postponed.Load() {
		end = p.env.Written.Load()
	}
	return end > done.Load() && p.failed.Load() == nil
}

// commitGroup takes all that is appended through the steps. The caller holds turn.
func (p *Pipeline) commitGroup() {
	if !p.ahead.bulk() {
		p.group.Wait(p.waiting, p.env.SyncFlush || p.replicated)
	}
	end, records := p.env.Log.Appended()
	p.taken = records

	p.replicated = p.env.Written.Waiters() > 0
	written := end <= p.env.Written.Load() // by a caller of Write, or during the last sync
	if !written {
		p.writing.Lock()
		p.write(p.env.SyncFlush && !p.replicated)
		p.writing.Unlock()
	}
	if !p.env.SyncFlush {
		return
	}
	if p.replicated || written {
		// The goroutines that send to replicas and clients may be queued on this processor, which a system call keeps for a while.
		runtime.Gosched()
	}
	_ = p.Flush() // the log has reported it
}

// waiting returns the records of the next group, and its bytes that are not written.
func (p *Pipeline) waiting() (records, bytes int64) {
	end, records := p.env.Log.Appended()
	return records - p.taken, end - p.env.Written.Load()
}

// write writes all that is appended. The caller holds writing.
func (p *Pipeline) write(maySync bool) {
	from := p.env.Written.Load()
	if end, _ := p.env.Log.Appended(); end == from || p.failed.Load() != nil {
		return
	}
	to, err := p.env.Log.Write(from, maySync)
	postponed := errors.Is(err, ErrPostponed)
	p.postponed.Store(postponed)
	if postponed {
		return
	}
	if err != nil {
		p.fail(err)
		return
	}
	p.env.Written.Advance(to)
	if !p.env.SyncFlush {
		p.env.Log.Publish(from, to)
	}
}

func (p *Pipeline) fail(err error) {
	p.failed.CompareAndSwap(nil, &err)
}

func free(m *sync.Mutex) bool {
	if !m.TryLock() {
		return false
	}
	m.Unlock()
	return true
}
