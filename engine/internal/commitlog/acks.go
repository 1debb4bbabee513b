package commitlog

import (
	"context"
	"math"
	"slices"
	"sync"

	"rmq/internal/base/run"
	"rmq/internal/base/watermark"
	"rmq/internal/disk/sendtime"
)

// ackBatch is a run of appends that were written by one call.
type ackBatch struct {
	end        int64
	head, tail *Append
	err        error // it has failed, and waits for no position
}

// ackRing holds appends until the local position and all marks have passed them. The goroutine that writes or
// syncs the log reports the local position to release; replication moves the marks.
type ackRing struct {
	marks   []*watermark.Mark     // Options.AckMarks: they must pass an append, as the local position must
	verdict func(end int64) error // Options.Verdict; may be nil
	times   sendtime.BatchTimer   // Options.Times

	mu      sync.Mutex // guards the next three fields; never held while Done runs
	local   int64      // the written position, or the flushed one under sync flush
	batches []ackBatch // oldest first
	running bool       // a goroutine is running completions

	moved chan struct{} // capacity 1: a mark has changed
}

// push adds a batch. Batches come in log order.
func (r *ackRing) push(b ackBatch) {
	r.mu.Lock()
	r.batches = append(r.batches, b)
	r.mu.Unlock()
}

// passed returns the lowest of the local position and the marks. Called with mu held.
func (r *ackRing) passed() int64 {
	pos := r.local
	for _, m := range r.marks {
		pos = min(pos, m.Load())
	}
	return pos
}

// release raises the local position and completes the appends that all positions have passed. If
// another goroutine is completing appends already, that one does it.
func (r *ackRing) release(local int64) {
	r.mu.Lock()
	r.local = max(r.local, local)
	if r.running {
		r.mu.Unlock()
		return
	}

	// Completions run without the lock, one goroutine at a time, so that they keep the order of the log.
	r.running = true
	for {
		pos := r.passed()
		if len(r.batches) == 0 || r.batches[0].end > pos && r.batches[0].err == nil {
			break
		}

		b := r.batches[0]
		if len(r.batches) == 1 {
			r.batches = r.batches[:0]
		} else {
			r.batches = r.batches[1:]
		}

		r.mu.Unlock()
		err := b.err
		if err == nil {
			r.times.Release(b.end, pos, !r.open())
			if r.verdict != nil {
				err = r.verdict(b.end)
			}
		}
		complete(b.head, err)
		r.mu.Lock()
	}
	r.running = false
	r.mu.Unlock()
}

// open reports whether all marks are at the largest position, so that no append waits for them. That is the case in a
// pair whose acks wait for no slave.
func (r *ackRing) open() bool {
	return !slices.ContainsFunc(r.marks, func(m *watermark.Mark) bool { return m.Load() != math.MaxInt64 })
}

// fail completes all waiting appends with err, except those that all positions have passed: these
// get their verdict. As in release, a goroutine that is completing appends already does it.
func (r *ackRing) fail(err error) {
	r.mu.Lock()
	pos := r.passed()
	for i := range r.batches {
		if b := &r.batches[i]; b.end > pos && b.err == nil {
			b.err = err
		}
	}
	r.mu.Unlock()
	r.release(0)
}

// cut removes the appends that end after pos, and returns them for the caller to fail. It lowers the
// local position to pos, because new appends use the positions after it again.
func (r *ackRing) cut(pos int64) []ackBatch {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.local = min(r.local, pos)

	n := 0
	for n < len(r.batches) && r.batches[n].end <= pos {
		n++
	}
	lost := slices.Clone(r.batches[n:])
	r.batches = r.batches[:n]

	// If pos is inside the first lost batch, split that batch: the appends up to pos go on waiting.
	if len(lost) > 0 && lost[0].head.end <= pos {
		kept := ackBatch{head: lost[0].head, tail: lost[0].head, err: lost[0].err}
		for kept.tail.next.end <= pos {
			kept.tail = kept.tail.next
		}
		lost[0].head = kept.tail.next
		kept.tail.next = nil
		kept.end = kept.tail.end
		r.batches = append(r.batches, kept)
	}
	return lost
}

// Wake implements [watermark.Listener].
func (r *ackRing) Wake() { run.Wake(r.moved) }

// React implements [watermark.Listener].
func (r *ackRing) React() { r.release(0) }

// waitMarks runs the completions that the owners of the marks do not run themselves, until ctx ends or a mark fails.
func (r *ackRing) waitMarks(ctx context.Context) error {
	for _, m := range r.marks {
		defer watermark.Listen(m, r)()
	}
	for {
		r.release(0)
		for _, m := range r.marks {
			if err := m.Err(); err != nil {
				return err
			}
		}
		select {
		case <-r.moved:
		case <-ctx.Done():
			return nil
		}
	}
}

// complete runs Done for a and for the appends linked after it. If err is not nil, they fail with it.
func complete(a *Append, err error) {
	for a != nil {
		next := a.next
		a.next = nil
		if err != nil {
			a.Err = err
		}
		a.Done(a)
		a = next
	}
}

// Abandon fails all appends that wait for their acknowledgement.
func (l *CommitLog) Abandon(err error) {
	l.mu.Lock()
	l.pushPending()
	l.mu.Unlock()
	l.acks.fail(err)
}

// pushPending moves the pending appends to the ring. Called with mu held, so that they are always in one of the two.
func (l *CommitLog) pushPending() ackBatch {
	batch := l.pending
	l.pending = ackBatch{}
	if batch.head != nil {
		l.acks.push(batch)
	}
	return batch
}
