package lite

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"rmq/engine"
	"rmq/internal/base/run"
	"rmq/message"
)

const (
	batchRecords = 1024
	batchBytes   = 4 << 20
	tidyPeriod   = time.Second
	// After so many records at once, more are on their way. Run pauses then, so that one wake-up serves many.
	busyRecords = 8
	busyPause   = time.Millisecond
)

// batch is the lite messages among some records of the queue.
type batch struct {
	ids     []ID
	offsets []int64
	next    int64 // the offset after the records
	newest  stamp
	bytes   int64
	touched int64 // the result of table.touch; never read
}

// errCut reports that the index has read records which the log no longer has.
var errCut = errors.New("the log was truncated")

// Run follows the parent queue until ctx ends.
func (x *Index) Run(ctx context.Context) error {
	background := run.New(ctx, "lite index")
	tick := time.NewTicker(tidyPeriod)
	defer tick.Stop()

	for ctx.Err() == nil {
		before := x.progress
		err := x.follow()
		if err == nil {
			err = x.snapshotIfDue(background)
		}

		switch {
		case err != nil:
			x.complain(err)
			run.Sleep(ctx, tidyPeriod, nil)
		case x.next-before.next >= busyRecords && x.Behind() < batchRecords/4:
			// Messages keep coming, and the backlog is small. Let them gather, so that one wake-up serves many.
			run.Sleep(ctx, busyPause, nil)
			x.Arrive()
		case x.progress != before:
			// There may be more to read.
			x.Arrive()
		}

		select {
		case <-ctx.Done():
		case <-x.kick:
		case <-tick.C:
			x.complain(x.tidy())
		}
	}
	return background.Wait()
}

// complain logs err, unless it is nil or trouble was logged recently.
func (x *Index) complain(err error) {
	if err != nil && x.trouble.Due("") {
		x.o.Logger.Error("the index of lite topics is stalled, trying again: "+
			"their messages are stored, and are delivered later",
			"topic", x.o.Topic, "err", err)
	}
}

// follow reads one batch. If the index no longer fits the log, it begins again.
func (x *Index) follow() error {
	// The log may have been cut before the index has read that far.
	now := x.ends()
	x.mu.Lock()
	x.replayTo.next = min(x.replayTo.next, now.next)
	x.replayTo.expiries = min(x.replayTo.expiries, now.expiries)
	x.mu.Unlock()

	err := x.step()
	if x.damaged.Load() == x.links {
		err = errDamaged
	}
	if !errors.Is(err, errCut) && !errors.Is(err, errDamaged) {
		return err
	}

	x.o.Logger.Warn("the index of lite topics is made again from the log: no message is lost",
		"topic", x.o.Topic, "why", err)
	// A snapshot that is becoming durable still uses the files. Wait for it.
	x.saving.Lock()
	defer x.saving.Unlock()
	_ = x.links.close() // they are not used again
	defer x.Arrive()
	if errors.Is(err, errCut) {
		x.begin(x.load()) // the snapshot may be from before the cut
		return nil
	}
	x.begin(newTable(), progress{})
	return x.o.FS.RemoveAll(x.o.Dir)
}

// step applies the next records, in the order of the log.
func (x *Index) step() error {
	low, high, _ := x.o.Store.QueueRange(x.o.Topic, Queue)
	// Write the pending links when there are enough for one write, or before a jump over a gap left by retention.
	if x.next < low || x.next-x.links.written >= flushLinks {
		next := max(x.next, low)
		if err := x.links.flush(next); err != nil {
			return err
		}
		x.mu.Lock()
		x.next = next
		x.mu.Unlock()
	}

	// high was read first, so every expiry that precedes one of these messages is visible by now.
	e, err := x.nextExpiry()
	if err != nil {
		return err
	}
	before := int64(math.MaxInt64)
	if e != nil {
		before = e.pos
	}
	reached, err := x.readBatch(high, before)
	if err != nil {
		return err
	}

	// Verify after the reads. The other way round, a cut between the check and the reads would go unnoticed.
	if err := x.verify(x.progress); err != nil {
		return err
	}
	if err := x.add(low); err != nil {
		return err
	}
	if e == nil {
		return nil
	}

	// Messages that precede the expiry may have become visible after high was read.
	_, end, _ := x.o.Store.QueueRange(x.o.Topic, Queue)
	if reached || x.next >= end {
		x.expire(e)
	}
	return nil
}

// readBatch reads messages into x.batch, up to the offset high and up to the position before.
// It reports whether it has reached that position.
func (x *Index) readBatch(high, before int64) (reached bool, err error) {
	b := &x.batch
	*b = batch{
		ids:     b.ids[:0],
		offsets: b.offsets[:0],
		next:    x.next,
		newest:  x.newest,
	}
	if x.next >= high {
		return false, nil
	}

	r := &x.read
	defer r.Release()
	query := engine.ReadQuery{
		Topic:    x.o.Topic,
		QueueID:  Queue,
		Offset:   x.next,
		MaxCount: int(min(high-x.next, batchRecords)),
		MaxBytes: batchBytes,
	}
	if err := x.o.Store.Read(r, &query); err != nil && r.Count() == 0 {
		return false, err
	}
	if r.Count() == 0 {
		// Lost records were passed over, unless the gap is retention, which the next step handles.
		passed := r.NextOffset == x.next+1 || r.Status == engine.ReadRemoving && r.NextOffset > x.next
		if low, _, _ := x.o.Store.QueueRange(x.o.Topic, Queue); x.next >= low && passed {
			b.next = min(r.NextOffset, high)
		}
		return false, nil
	}

	var m message.Record
	r.Each(func(rec []byte) {
		if reached || message.ParseRecord(rec, &m) != nil {
			return
		}
		reached = m.PhysicalOffset > before
		if reached {
			return
		}
		b.next = m.QueueOffset + 1
		b.newest = stamp{
			queue:  Queue,
			offset: m.QueueOffset,
			pos:    m.PhysicalOffset,
			stored: m.StoreTimestamp,
		}
		b.bytes += int64(len(rec))
		if name := m.Properties.Get(message.PropLiteTopic); len(name) > 0 {
			b.ids = append(b.ids, IDOf(name))
			b.offsets = append(b.offsets, m.QueueOffset)
		}
	})
	return reached, nil
}

// add puts x.batch into the index, and announces it. low is the first offset that retention has left.
func (x *Index) add(low int64) error {
	b := &x.batch
	x.mu.Lock()
	b.touched = x.table.touch(b.ids)
	var err error
	for i, id := range b.ids {
		if err = x.addMessage(id, b.offsets[i], low); err != nil {
			// The next step begins again at this message.
			b.next = b.offsets[i]
			b.ids = b.ids[:i]
			break
		}
	}
	x.next = b.next
	x.newest = b.newest
	x.mu.Unlock()

	x.unsaved += b.bytes
	if len(b.ids) > 0 {
		x.o.News(b.ids)
	}
	return err
}

// addMessage appends the message at offset to its lite topic. x.mu must be held.
func (x *Index) addMessage(id ID, offset, low int64) error {
	e := x.table.findOrAdd(id)
	c := chain{entry: *e, links: x.links, low: low}
	l, err := c.nextLink()
	if err != nil {
		return err
	}

	x.links.add(id, offset, l)
	if e.count%stride == 0 {
		e.anchor = offset
	}
	e.last = offset
	e.count++
	return nil
}

// verify returns errCut unless the log has the last record that p covers.
func (x *Index) verify(p progress) error {
	now := x.ends()
	if p.next > now.next || p.expiries > now.expiries {
		return fmt.Errorf("%w, or the topic was deleted: its queues are shorter than they were", errCut)
	}

	s := p.newest
	if s.stored == 0 {
		return nil
	}
	queue := int32(s.queue)
	low, _, _ := x.o.Store.QueueRange(x.o.Topic, queue)
	if s.offset < low {
		return nil // retention has removed it, and all before it
	}

	entries, err := x.o.Store.Entries(x.o.Topic, queue, s.offset, 1)
	if err != nil {
		return err
	}
	// A record that cannot be read any more is damaged, not replaced.
	stored, unreadable := x.o.Store.StoreTime(x.o.Topic, queue, s.offset)
	otherTime := unreadable == nil && stored != s.stored
	if len(entries) == 0 || entries[0].Offset != s.pos || otherTime {
		return fmt.Errorf("%w: message %d is another one now", errCut, s.offset)
	}
	return nil
}

// tidy applies retention, and deletes the lite topics that have expired.
func (x *Index) tidy() error {
	x.expireIfDue()
	low, _, _ := x.o.Store.QueueRange(x.o.Topic, Queue)
	if low == x.low {
		return nil
	}

	x.low = low
	x.mu.Lock()
	x.table.dropBefore(low)
	x.mu.Unlock()
	return x.links.removeBefore(low)
}
