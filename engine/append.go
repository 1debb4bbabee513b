package engine

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"

	"rmq/internal/run"
	"rmq/internal/watermark"
	"rmq/message"
)

// Result is the place of a stored record.
type Result struct {
	Pos         int64 // of its first byte in the log
	QueueOffset int64 // of the (first) record in its consume queue
	StoreTime   int64 // milliseconds
	Size        int32 // bytes in the log
	Count       int32 // records; above one for a message batch
}

// Append is one record, or one message batch, on its way into the log.
//
// Fill in Record and Done and hand it to [Store.Submit]. From then until Done runs, the Append
// and its bytes belong to the engine. One Append can be used again and again.
type Append struct {
	// Record is the output of message.AppendRecord: one record, or several of one queue back to back,
	// which then get consecutive queue offsets and stay in one segment. It is copied before
	// it is stamped, so appends may share it.
	Record []byte
	// Batch takes the place of Record if it is set. Its records are written straight into the log, without Options.Stamp, and
	// its items are no longer needed when the call that submits it returns. A [Frame] takes none.
	Batch *message.CheckedBatch
	// Done runs when the record may be acked or has failed. Calls come one at a time, in log
	// order, and without the append lock. They can hold up the goroutine that writes or syncs the
	// log, so Done must not block nor call a blocking method of the store.
	Done func(*Append)
	// NoWait makes Submit fail with ErrBusy instead of waiting when too much is pending.
	NoWait bool
	// Own marks a record of the broker itself, which is stored even while space runs short.
	Own bool
	// Tag is for the caller's own use.
	Tag int64

	Result Result
	Err    error

	head  message.Head  // of the first record
	hash  uint64        // of its queue
	queue *ConsumeQueue // nil when the record consumes no queue offset
	end   int64         // log position after the last record
	next  *Append       // in its ackBatch
}

// Bytes returns the size of its records.
func (a *Append) Bytes() int {
	if a.Batch != nil {
		return a.Batch.Bytes()
	}
	return len(a.Record)
}

// waiter is an Append that a goroutine waits for.
type waiter struct {
	Append
	done chan struct{}
}

// waiters recycles the waiters of [Store.Append], so that a call allocates nothing.
var waiters = sync.Pool{
	New: func() any {
		w := &waiter{done: make(chan struct{}, 1)}
		w.Done = func(*Append) {
			w.done <- struct{}{}
		}
		return w
	},
}

// Append stores one encoded record or message batch and returns when it may be acked.
//
// rec is not kept. Errors: [TooLargeError], [ErrUnsupported] and those of the message package
// for bytes that are not a record; [ErrBusy] when ctx ended before the record got an offset;
// [ErrIndeterminate] when it ended after that, with the offset in the Result; [SpaceError],
// [ErrPoisoned], [ErrClosed]. Safe for concurrent use; offsets follow the order in which the
// append lock was won.
func (s *Store) Append(ctx context.Context, rec []byte) (Result, error) {
	w := waiters.Get().(*waiter)
	w.Record = rec
	w.Err = nil
	w.Result = Result{}
	if err := s.log.submit(ctx, &w.Append); err != nil {
		w.Record = nil
		waiters.Put(w)
		return Result{}, err
	}

	// Check done alone first: a record that is acked already must not be reported as indeterminate.
	s.log.writeInline(w.end)
	select {
	case <-w.done:
	default:
		select {
		case <-w.done:
		case <-ctx.Done():
			// The engine still refers to w, so w does not go back to the pool.
			return w.Result, fmt.Errorf("%w at offset %d: %w", ErrIndeterminate, w.Result.Pos, context.Cause(ctx))
		}
	}

	res, err := w.Result, w.Err
	w.Record = nil
	waiters.Put(w)
	return res, err
}

// Submit passes a to the log and returns. It waits while too much is pending, unless a.NoWait is set.
// Done runs exactly once, also on failure.
func (s *Store) Submit(a *Append) {
	a.clearOutcome()
	if err := s.log.submit(s.group.Context(), a); err != nil {
		a.Err = s.closedErr(err)
		a.Done(a)
		return
	}
	s.log.wakeWriter()
}

// clearOutcome removes the result and the error of an earlier use of a.
func (a *Append) clearOutcome() {
	a.Err = nil
	a.Result = Result{}
}

// SubmitVector submits many records, of any queues, under one hold of the append lock as far
// as they fit. Each has its own Done and result.
func (s *Store) SubmitVector(as []*Append) {
	for _, a := range as {
		a.clearOutcome()
	}
	for len(as) > 0 {
		n, err := s.log.submitMany(s.group.Context(), as)
		if n > 0 {
			s.log.wakeWriter()
		}
		if err != nil {
			as[n].Err = s.closedErr(err)
			as[n].Done(as[n])
			n++
		}
		as = as[n:]
	}
}

// SubmitFront submits records from the front of as, like [Store.SubmitVector], until one is refused.
// It returns the number submitted, and the error of as[n] if that is not all. as[n] then belongs to the caller
// again, and its Done does not run. ctx bounds the wait for room of a record without NoWait.
func (s *Store) SubmitFront(ctx context.Context, as []*Append) (n int, err error) {
	for _, a := range as {
		a.clearOutcome()
	}
	for n < len(as) {
		k, err := s.log.submitMany(ctx, as[n:])
		if k > 0 {
			s.log.wakeWriter()
		}
		n += k
		if err != nil {
			return n, s.closedErr(err)
		}
	}
	return n, nil
}

// closedErr turns the end of the store's own context into ErrClosed.
func (s *Store) closedErr(err error) error {
	if errors.Is(err, context.Canceled) {
		return ErrClosed
	}
	return err
}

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
		n := 0
		pos = r.passed()
		for n < len(r.batches) && r.batches[n].end <= pos {
			n++
		}
		if n == 0 {
			break
		}

		b := r.batches[0]
		if len(r.batches) == 1 {
			r.batches = r.batches[:0]
		} else {
			r.batches = r.batches[1:]
		}

		r.mu.Unlock()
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
			return ignoreDone(ctx, err)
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

// ignoreDone hides the error of a wait that ended because the store closes.
func ignoreDone(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil //nolint:nilerr // that is what it is for
	}
	return err
}
