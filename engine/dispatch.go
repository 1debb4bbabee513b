package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"rmq/engine/internal/commitlog"
	"rmq/engine/internal/frame"
	"rmq/engine/internal/keyindex"
	"rmq/engine/internal/queue"
	"rmq/engine/internal/repair"
	"rmq/internal/base/run"
	"rmq/message"
)

// dispatcher feeds consume queues and index from the visible log, on one goroutine, in log order.
type dispatcher struct {
	l        *commitlog.CommitLog
	queues   *queue.Table
	index    *keyindex.Index // nil when disabled
	reader   *commitlog.Reader
	fillers  atomic.Int64
	err      error // of a write to queues or index; nothing is applied while it is set
	batch    [dispatchBatch]queue.Item
	keys     [dispatchBatch]keyindex.Keys                      // of the same records
	n        int                                               // items in batch
	stuck    int64                                             // where the last repair was needed
	touched  int64                                             // keeps the compiler from dropping the loads of touch
	trouble  func(error)                                       // called when derived files cannot be written, and with nil when they can again
	repair   func(ctx context.Context, pos int64, n int) error // [Store.Repair]; nil: corruption poisons the store
	scanner  message.Scanner
	siblings message.Siblings
	members  []message.Member // scratch of findSiblings
	arrive   func(*Arrival)   // nil: there is no listener
	arrival  Arrival
	turn     sync.Mutex    // held while records are dispatched
	again    func()        // makes run reload the dispatched position; under turn
	replay   *queue.Replay // places records while a recovery reads the log

	allowBatches func() error
	inner        message.InnerBatch // with the next two, scratch of addInnerBatch
	tags         []int64
	props        []byte
}

// dispatchBatch is the number of records that are parsed before they are applied. With many queues every
// record misses the processor's caches in the queue table and in the index. The processor waits for the misses
// of a batch at once.
const dispatchBatch = 32

func newDispatcher(l *commitlog.CommitLog, queues *queue.Table, index *keyindex.Index) *dispatcher {
	d := &dispatcher{
		l:      l,
		queues: queues,
		index:  index,
	}
	d.reader = l.Reader()
	d.reader.Turn = d.applyBatch
	d.reader.Siblings = d.addSiblings
	return d
}

// run dispatches what becomes visible until ctx ends or the store is poisoned. A derived file that
// cannot be written, on a full disk above all, refuses appends; every second it is tried again.
func (d *dispatcher) run(ctx context.Context) error {
	defer d.reader.Close()
	for {
		forward, again := context.WithCancel(ctx)
		d.turn.Lock()
		d.again = again
		d.turn.Unlock()
		d.runForward(ctx, forward)
		retracted := forward.Err() != nil && ctx.Err() == nil
		again()
		if !retracted {
			return nil // the store is closing, or is poisoned and has logged it
		}
	}
}

// runForward dispatches until forward ends, which happens early when the log is retracted.
func (d *dispatcher) runForward(ctx, forward context.Context) {
	seen := d.l.Dispatched.Load()
	retrying := false
	for {
		if !retrying {
			if err := d.l.Visible.Wait(forward, seen+1); err != nil {
				return
			}
		}
		d.turn.Lock()
		seen = d.l.Visible.Load()
		err := d.advance(d.l.Dispatched.Load(), seen)
		d.turn.Unlock()

		switch {
		case err == nil:
			if retrying {
				retrying = false
				d.trouble(nil)
			}
			d.l.Pace.Pause(forward)
			continue
		case ctx.Err() != nil:
			return
		case d.err == nil && d.repair != nil:
			if !d.awaitRepair(forward) {
				return
			}
			seen = d.l.Dispatched.Load()
			continue
		case d.err == nil:
			// The error is not one of queues or index: the log itself cannot be read.
			d.l.Poison(fmt.Errorf("dispatch at %d: %w", d.l.Dispatched.Load(), err))
			return
		}

		// A full disk: appends are refused, and the same record is tried again until there is room.
		d.err = nil
		retrying = true
		d.trouble(err)
		if !run.Sleep(ctx, retryTrouble, nil) {
			return
		}
	}
}

// awaitRepair has the log repaired where dispatch has stopped. It returns false if ctx has ended.
func (d *dispatcher) awaitRepair(ctx context.Context) bool {
	pos := d.l.Dispatched.Load()
	err := d.repair(ctx, pos, frame.MaxRead)
	d.turn.Lock()
	d.reader.Forget() // its buffer has the corrupt bytes
	d.turn.Unlock()
	if err != nil || pos == d.stuck {
		return run.Sleep(ctx, repair.Pause, nil)
	}
	d.stuck = pos
	return true
}

// finish dispatches the remaining records once run has returned and nothing is written any more. It leaves out records
// that are hidden, or visible only in part.
func (d *dispatcher) finish() error {
	defer d.reader.Close()
	d.err = nil
	// Corruption that waits for its repair is left to the next start, like a hidden tail.
	err := d.advance(d.l.Dispatched.Load(), d.l.Visible.Load())
	if err != nil && (d.err != nil || d.repair == nil) {
		return fmt.Errorf("dispatch at %d: %w", d.l.Dispatched.Load(), err)
	}
	return nil
}

// dispatchStep is the number of log bytes after which the dispatched mark advances. It bounds the wait of readers.
const dispatchStep = 256 << 10

// advance dispatches [pos, end).
func (d *dispatcher) advance(pos, end int64) error {
	for pos < end {
		d.reader.Stop = pos + dispatchStep
		visit := func(at int64, r *message.Record) bool {
			d.add(at, r)
			return d.err == nil
		}
		at, err := d.reader.Walk(pos, end, false, visit)
		d.applyBatch()
		if d.err != nil {
			return d.err
		}
		at = d.reader.Unit.Whole(at)
		d.l.Dispatched.Advance(at)
		if err != nil && !errors.Is(err, message.ErrShort) {
			return err
		}
		if at <= pos {
			break // the rest of a record that a replica's stream has cut is still to come
		}
		pos = at
	}
	d.l.CheckOrder()
	return nil
}

// add takes one record into the batch.
func (d *dispatcher) add(pos int64, r *message.Record) {
	if d.n == 0 {
		d.touchAhead(pos, int64(r.Size))
	}
	d.l.Coverage.Note(pos, r)
	if r.IsFiller() {
		d.fillers.Add(1)
	}
	if r.SysFlag.InnerBatch() {
		d.addInnerBatch(pos, r)
		return
	}
	uniq, keys, tags := d.scanner.Scan(r.Properties)
	it := &d.batch[d.n]
	var before *queue.Item
	if d.n > 0 {
		before = &d.batch[d.n-1]
	}
	d.queues.Set(it, before, pos, r, tags)
	if d.index != nil {
		d.index.Hash(&d.keys[d.n], &it.Rec, uniq, keys)
	}
	d.n++
	if d.n == len(d.batch) {
		d.applyBatch()
	}
}

// touchAhead brings the ends of the next records into the processor's cache, if they are as long as the one at pos. Another
// processor has written them, and the walk would wait for each in turn, since its length leads to the next.
func (d *dispatcher) touchAhead(pos, size int64) {
	c := d.reader.Chunk
	const line = 64
	if c == nil || pos < c.Start || size < 2*line {
		return
	}
	b := c.Buf[:c.End()-c.Start]
	var sum byte
	for n, at := 0, pos-c.Start+size; n < dispatchBatch && at+line < int64(len(b)); n, at = n+1, at+size {
		sum += b[at-2*line] + b[at-line] + b[at] + b[at+line]
	}
	d.touched += int64(sum)
}

// applyBatch stores the batch, and then wakes consumers, so that one that waits for the first record gets the others with it.
func (d *dispatcher) applyBatch() {
	d.announceAll(d.storeBatch())
}

// storeBatch puts the batch into queues and index, in log order, up to the first error. It returns the items before that.
func (d *dispatcher) storeBatch() []queue.Item {
	items := d.batch[:d.n]
	d.n = 0
	if d.err != nil {
		return nil
	}
	if len(items) > 1 {
		d.touched = d.queues.Touch(items)
		if d.index != nil {
			d.touched += d.index.Touch(d.keys[:len(items)])
		}
	}

	var done int
	done, d.err = d.queues.PutAll(items, d.replay)
	items = items[:done]
	if done == 0 {
		return nil
	}
	if d.index != nil {
		d.err = cmp.Or(d.index.Put(d.keys[:done]), d.err)
	}
	last := &items[done-1].Rec
	if before := d.l.DispatchedTime.Swap(last.StoreTimestamp); before > last.StoreTimestamp {
		d.l.NoteSetback(last, before)
	}
	return items
}

func (d *dispatcher) announceAll(items []queue.Item) {
	if d.arrive == nil {
		return
	}
	enough := false
	for i := range items {
		if it := &items[i]; !enough || !it.Follows {
			enough = d.announce(it)
		}
	}
}

// announce calls the listener if the queue of the record is watched, and reports whether the readable records of that
// queue need no more calls. Readers can find the entry already.
func (d *dispatcher) announce(it *queue.Item) (enough bool) {
	r := &it.Rec
	if !r.SysFlag.ConsumesOffset() || !d.l.Pace.Watched(it.Hash) {
		return true
	}
	d.l.Pace.Announced()
	d.arrival = Arrival{
		Topic:       r.Topic,
		QueueID:     r.QueueID,
		QueueOffset: r.QueueOffset,
		TagsHash:    it.Tags,
		StoreTime:   r.StoreTimestamp,
		Properties:  r.Properties,
	}
	d.arrive(&d.arrival)
	return d.arrival.Enough
}
