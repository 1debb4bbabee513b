package commitlog

import (
	"context"
	"math"
	"slices"
	"sync"

	"rmq/internal/run"
	"rmq/internal/sendtime"
	"rmq/internal/watermark"
)

// ackBatch is a run of appends that were written by one call.
type ackBatch struct {
	end        int64
	head, tail *Append
}

// ackRing holds appends until the local position and all marks have passed them. The goroutine that writes or
// syncs the log reports the local position to release; replication moves the marks.
type ackRing struct {
	marks   []*watermark.Mark     // Options.AckMarks: they must pass an append, as the local position must
	verdict func(end int64) error // Options.Verdict; may be nil
	times   *sendtime.Recorder    // Options.Times; may be nil

	mu      sync.Mutex // guards the next four fields; never held while Done runs
	local   int64      // the written position, or the flushed one under sync flush
	batches []ackBatch // oldest first
	running bool       // a goroutine is running completions
	again   func()     // cancels the current wait of waitMarks after a cut

	blocked chan struct{} // capacity 1: appends wait for a mark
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
// another goroutine is completing appends already, that one does it. The result is the position that
// all have passed.
func (r *ackRing) release(local int64) (pos int64) {
	r.mu.Lock()
	r.local = max(r.local, local)
	if r.running {
		pos = r.passed()
		r.mu.Unlock()
		return pos
	}

	// Completions run without the lock, one goroutine at a time, so that they keep the order of the log.
	r.running = true
	for {
		pos = r.passed()
		if len(r.batches) == 0 || r.batches[0].end > pos {
			break
		}

		b := r.batches[0]
		if len(r.batches) == 1 {
			r.batches = r.batches[:0]
		} else {
			r.batches = r.batches[1:]
		}

		r.mu.Unlock()
		r.times.Release(b.end, pos, !r.open())
		var err error
		if r.verdict != nil {
			err = r.verdict(b.end)
		}
		complete(b.head, err)
		r.mu.Lock()
	}
	r.running = false

	// The appends that are left wait for a mark. Wake waitUncut, which sleeps while the marks are open.
	if len(r.batches) > 0 && pos < r.local {
		run.Wake(r.blocked)
	}
	r.mu.Unlock()
	return pos
}

// open reports whether all marks are at the largest position, so that no append waits for them. That is the case in a
// pair whose acks wait for no slave.
func (r *ackRing) open() bool {
	for _, m := range r.marks {
		if m.Load() != math.MaxInt64 {
			return false
		}
	}
	return true
}

// fail completes all waiting appends with err, except those that all positions have passed: these
// get their verdict.
func (r *ackRing) fail(err error) {
	r.mu.Lock()
	batches := r.batches
	pos := r.passed()
	r.batches = nil
	r.mu.Unlock()

	for _, b := range batches {
		outcome := err
		if b.end <= pos {
			outcome = nil
			if r.verdict != nil {
				outcome = r.verdict(b.end)
			}
		}
		complete(b.head, outcome)
	}
}

// cut removes the appends that end after pos, and returns them for the caller to fail. It lowers the
// local position to pos, because new appends use the positions after it again.
func (r *ackRing) cut(pos int64) []ackBatch {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.local = min(r.local, pos)
	if r.again != nil {
		r.again()
	}

	n := 0
	for n < len(r.batches) && r.batches[n].end <= pos {
		n++
	}
	lost := slices.Clone(r.batches[n:])
	r.batches = r.batches[:n]

	// If pos is inside the first lost batch, split that batch: the appends up to pos go on waiting.
	if len(lost) > 0 && lost[0].head.end <= pos {
		kept := ackBatch{head: lost[0].head, tail: lost[0].head}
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

// waitMarks runs completions when a mark of another owner advances, until ctx ends.
func (r *ackRing) waitMarks(ctx context.Context, written *watermark.Mark) error {
	for ctx.Err() == nil {
		if err := r.waitUncut(ctx, written); err != nil {
			return err
		}
	}
	return nil
}

// waitUncut runs completions as the marks advance. It returns when ctx ends, or when the log is cut: a cut lowers the
// positions, so the wait must begin again.
func (r *ackRing) waitUncut(ctx context.Context, written *watermark.Mark) error {
	uncut, again := context.WithCancel(ctx)
	defer again()
	r.mu.Lock()
	r.again = again
	r.mu.Unlock()

	for {
		at := r.release(0)

		// With open marks the writer completes everything itself, so do not wake up for each write.
		if r.open() {
			select {
			case <-r.blocked:
				continue
			case <-uncut.Done():
				return nil
			}
		}

		// Wait beyond what was released, not beyond the present marks, which may have moved since.
		if err := r.waitBeyond(uncut, at, written); err != nil {
			if uncut.Err() != nil {
				return nil // cut, or ctx has ended
			}
			return err
		}
	}
}

// waitBeyond returns when all marks, and written, are larger than at.
func (r *ackRing) waitBeyond(ctx context.Context, at int64, written *watermark.Mark) error {
	for _, m := range r.marks {
		if m.Load() > at {
			continue
		}
		if err := m.Wait(ctx, at+1); err != nil {
			return err
		}
	}
	return written.Wait(ctx, at+1)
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
	// Without writeMu a group on its way from pending to the ring would be missed.
	l.writeMu.Lock()
	defer l.writeMu.Unlock()

	l.mu.Lock()
	batch := l.pending
	l.pending = ackBatch{}
	l.mu.Unlock()

	l.acks.fail(err)
	complete(batch.head, err)
}
