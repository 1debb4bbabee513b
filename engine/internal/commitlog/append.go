package commitlog

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"rmq/engine/internal/disk"
	"rmq/engine/internal/mappedfile"
	"rmq/engine/internal/queue"
	"rmq/message"
)

// Result is the place of a stored record.
type Result struct {
	Pos         int64 // of its first byte in the log
	QueueOffset int64 // of the (first) record in its consume queue
	StoreTime   int64 // milliseconds
	Size        int32 // bytes in the log
	Count       int32 // messages; above one for a message batch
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

	head  message.Head        // of the first record
	hash  uint64              // of its queue
	queue *queue.ConsumeQueue // nil when the record consumes no queue offset
	end   int64               // log position after the last record
	next  *Append             // in its ackBatch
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

// clearOutcome removes the result and the error of an earlier use of a.
func (a *Append) clearOutcome() {
	a.Err = nil
	a.Result = Result{}
}

// closedErr turns the end of the store's own context into ErrClosed.
func closedErr(err error) error {
	if errors.Is(err, context.Canceled) {
		return mappedfile.ErrClosed
	}
	return err
}

// Append returns when rec may be acknowledged.
func (l *CommitLog) Append(ctx context.Context, rec []byte) (Result, error) {
	w := waiters.Get().(*waiter)
	w.Record = rec
	w.clearOutcome()
	if _, err := l.submitMany(ctx, []*Append{&w.Append}); err != nil {
		w.Record = nil
		waiters.Put(w)
		return Result{}, err
	}

	if l.o.SyncAside {
		l.pipeline.Write()
	} else {
		l.pipeline.Commit()
	}

	// Check done alone first: a record that is acked already must not be reported as indeterminate.
	select {
	case <-w.done:
	default:
		select {
		case <-w.done:
		case <-ctx.Done():
			// The engine still refers to w, so w does not go back to the pool.
			return w.Result, fmt.Errorf("%w at offset %d: %w", disk.ErrIndeterminate, w.Result.Pos, context.Cause(ctx))
		}
	}

	res, err := w.Result, w.Err
	w.Record = nil
	waiters.Put(w)
	return res, err
}

// Submit places a, whose Done runs exactly once.
func (l *CommitLog) Submit(a *Append) {
	l.SubmitVector([]*Append{a})
}

// SubmitVector is Submit for many, under one hold of the append lock.
func (l *CommitLog) SubmitVector(as []*Append) {
	for _, a := range as {
		a.clearOutcome()
	}
	for len(as) > 0 {
		n, err := l.submitMany(l.tasks.Context(), as)
		if n > 0 {
			l.WakeWriter()
		}
		if err != nil {
			as[n].Err = closedErr(err)
			as[n].Done(as[n])
			n++
		}
		as = as[n:]
	}
}

// SubmitFront is SubmitVector up to the first append that is rejected.
func (l *CommitLog) SubmitFront(ctx context.Context, as []*Append) (n int, err error) {
	for _, a := range as {
		a.clearOutcome()
	}
	n, err = l.submitMany(ctx, as)
	if n > 0 {
		l.WakeWriter()
	}
	return n, closedErr(err)
}
