package commitlog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"rmq/engine/internal/disk"
	"rmq/engine/internal/frame"
	"rmq/message"
)

// room is the reason why a record could not be placed.
type room int

const (
	roomOK       room = iota
	roomFile          // the next segment is not ready
	roomPending       // too many bytes are not written yet
	roomFlush         // too many bytes are not on disk yet
	roomDispatch      // the dispatcher is too far behind
	roomAdopt         // the next queue offsets are not known yet
)

func (r room) String() string {
	return [...]string{"", "roll", "write", "flush", "dispatch", "queue offsets"}[r]
}

// prepare checks the record and finds its queue, before the lock.
func (l *CommitLog) prepare(a *Append) error {
	if err := l.check(a); err != nil {
		return err
	}
	return l.findQueue(a)
}

// check reads the heads of the records and computes the hash of their queue.
func (l *CommitLog) check(a *Append) error {
	size := int64(a.Bytes())
	if limit := l.o.MaxRecordBytes; size > limit {
		return &TooLargeError{size, limit}
	}
	p, err := a.peek()
	if err != nil {
		return err
	}

	a.next = nil
	a.queue = nil
	a.head = p
	a.hash = 0
	a.Result = Result{Size: int32(size), Count: 1}
	if p.SysFlag.Has(message.FlagInnerBatch) && !p.SysFlag.InnerBatch() {
		return errForeignBatch
	}
	if p.SysFlag.ConsumesOffset() {
		a.hash = l.queues.Hash(p.Topic, p.QueueID)
	}
	if a.Batch != nil {
		a.Result.Count = int32(a.Batch.Count())
		if a.Batch.Packed() {
			return l.o.AllowBatches()
		}
		return nil
	}
	if a.Result.Count, err = l.countOf(a.Record[:p.Size]); err != nil {
		return err
	}

	// The records of a batch get consecutive offsets of one queue and share one acknowledgement.
	for rest := a.Record[p.Size:]; len(rest) > 0; {
		q, err := message.Peek(rest)
		if err != nil {
			return fmt.Errorf("record %d of the batch: %w", a.Result.Count+1, err)
		}
		sameQueue := q.QueueID == p.QueueID && string(q.Topic) == string(p.Topic)
		if !sameQueue || q.SysFlag.ConsumesOffset() != p.SysFlag.ConsumesOffset() {
			return fmt.Errorf("record %d of the batch goes to another queue: %w", a.Result.Count+1, disk.ErrUnsupported)
		}
		n, err := l.countOf(rest[:q.Size])
		if err != nil {
			return err
		}
		a.Result.Count += n
		rest = rest[q.Size:]
	}
	return nil
}

var errForeignBatch = fmt.Errorf("an inner batch that CheckedBatch.Pack has not made: %w", disk.ErrUnsupported)

// countOf returns the number of messages in a record whose lengths are checked.
func (l *CommitLog) countOf(rec []byte) (int32, error) {
	if !message.IsInnerBatch(rec) {
		return 1, nil
	}
	var r message.Record
	var b message.InnerBatch
	if err := cmp.Or(message.ParseRecord(rec, &r), b.Skim(&r)); err != nil {
		return 0, fmt.Errorf("%w: %w", err, disk.ErrUnsupported)
	}
	if !r.HasChecksum() || r.SysFlag.Transaction() != 0 || b.Len() > message.MaxInnerMessages {
		return 0, errForeignBatch
	}
	return int32(b.Len()), l.o.AllowBatches()
}

// findQueue finds the queue of a record that has been checked. a.queue may hold a guess.
func (l *CommitLog) findQueue(a *Append) error {
	if !a.head.SysFlag.ConsumesOffset() {
		a.queue = nil
		return nil
	}
	a.queue = l.queues.Confirm(a.queue, a.hash, a.head.Topic, a.head.QueueID)
	if a.queue.Unnamed {
		return fmt.Errorf("topic %q, queue %d cannot be a directory: %w", a.head.Topic, a.head.QueueID, disk.ErrUnsupported)
	}
	return nil
}

// prepareMany prepares records from the front of as and returns their number, with the error of the next one.
//
// With many queues each record misses the processor's caches in the queue table. The steps are therefore separate
// short loops, in which the processor waits for all these misses at once.
func (l *CommitLog) prepareMany(as []*Append) (int, error) {
	var bad error
	for i, a := range as {
		if bad = l.check(a); bad != nil {
			as = as[:i]
			break
		}
	}

	// Guess each queue by its hash, then load the guessed queues. findQueue verifies the guesses.
	if len(as) > 1 {
		for _, a := range as {
			a.queue = l.queues.Likely(a.hash)
		}
		for _, a := range as {
			if a.queue != nil && a.queue.ID() != a.head.QueueID {
				a.queue = nil
			}
		}
	}

	for i, a := range as {
		if err := l.findQueue(a); err != nil {
			return i, err
		}
	}
	return len(as), bad
}

// place gives a its offsets and copies it into the newest chunk. Called with mu held. If there
// is no room, it returns the reason and the position that must be reached first.
func (l *CommitLog) place(a *Append, millis int64) (room, int64, error) {
	if err := l.producerRefusal(); err != nil {
		// The broker's own records are taken until the disk is full.
		if !a.Own || l.refusal() != nil {
			return 0, 0, err
		}
	}
	if l.verbatim {
		return roomAdopt, l.Tail.Load(), nil
	}
	need := int64(a.Bytes())
	if why, at := l.makeRoom(need); why != roomOK {
		return why, at, nil
	}

	start := l.Tail.Load()
	c := l.chunkFor(start, need)
	from := c.filled.Load()
	rec := c.Buf[from : from+need]

	// Store times never decrease, even if the clock does: OffsetByTime searches them.
	l.lastTime = max(l.lastTime, millis)
	if l.put(a, rec, start) && c.bodies.Load() == from {
		c.bodies.Store(from + need)
	}
	if a.Batch != nil {
		c.outline(start, a.Batch)
	}
	l.extend(c, need)
	l.Pace.placed(a.hash)
	l.queueAck(a, start+need)
	return roomOK, 0, nil
}

// put assigns the queue offsets of a, and writes its stamped records into rec, which is at start in the log. It reports whether
// each has a body. Called with mu held.
func (l *CommitLog) put(a *Append, rec []byte, start int64) (bodies bool) {
	res := &a.Result
	res.Pos, res.StoreTime, res.QueueOffset = start, l.lastTime, 0
	step := int64(0)
	if a.queue != nil {
		res.QueueOffset, step = a.queue.Next, 1
		a.queue.Next += int64(res.Count)
	}
	l.Records.Add(int64(res.Count))
	l.RecordBytes.Add(int64(len(rec)))

	if a.Batch != nil {
		a.Batch.Put(rec, res.QueueOffset, start, l.lastTime)
		return true
	}
	copy(rec, a.Record)
	bodies = true
	for next := res.QueueOffset; len(rec) > 0; {
		n := message.RecordSize(rec)
		l.o.Stamp(rec[:n], next, start, l.lastTime)
		next += step * int64(message.Count(rec[:n]))
		bodies = bodies && message.HasBody(rec[:n])
		rec = rec[n:]
		start += int64(n)
	}
	return bodies
}

// extend publishes need more bytes of c. Called with mu held.
func (l *CommitLog) extend(c *Chunk, need int64) {
	c.filled.Add(need)
	l.Tail.Store(l.Tail.Load() + need)
}

// queueAck lets a, which ends at end, wait for its ack. Called with mu held.
func (l *CommitLog) queueAck(a *Append, end int64) {
	a.end = end
	if l.pending.head == nil {
		l.pending.head = a
	} else {
		l.pending.tail.next = a
	}
	l.pending.tail = a
	l.pending.end = end
}

// makeRoom rolls to the next segment if need bytes do not fit, and checks every bound.
// Called with mu held.
func (l *CommitLog) makeRoom(need int64) (room, int64) {
	tail := l.Tail.Load()
	seg := l.o.SegmentBytes
	start := l.startOf(need)
	if why, at := l.bounds(start, start+need); why != roomOK {
		return why, at
	}

	// A record never spans two segments: a blank fills the rest of this one.
	if start > tail {
		c := l.chunkFor(tail, frame.BlankBytes)
		message.PutBlank(c.Buf[c.filled.Load():], int32(start-tail))
		c.filled.Add(frame.BlankBytes)
		l.Tail.Store(start)
	}
	if start%seg == 0 {
		l.cur = nil
		l.rolled(start)
	}
	return roomOK, 0
}

// startOf returns the position of the next need bytes, which must be in one segment. Called with mu held.
func (l *CommitLog) startOf(need int64) int64 {
	tail := l.Tail.Load()
	seg := l.o.SegmentBytes
	if left := seg - tail%seg; need+frame.BlankBytes > left {
		return tail + left
	}
	return tail
}

// bounds reports whether [start, end) may be appended now. If not, it returns the reason and the position to wait for.
// Called with mu held.
func (l *CommitLog) bounds(start, end int64) (room, int64) {
	tail := l.Tail.Load()
	if l.Files.Next() < end {
		return roomFile, start
	}

	// A record that exceeds a bound all by itself is taken once nothing else is outstanding.
	written := l.Written.Load()
	if end-written > l.o.MaxPending && written < tail {
		at := max(end-l.o.MaxPending, written+1)
		return roomPending, min(at, tail)
	}
	flushed := l.Flushed.Load()
	if end-flushed > l.o.MaxUnflushed && flushed < tail {
		at := max(end-l.o.MaxUnflushed, flushed+1)
		return roomFlush, min(at, tail)
	}

	minDispatched := l.Visible.Load() - l.o.MaxUnflushed
	if !l.o.DispatchDisabled && l.Dispatched.Load() < minDispatched {
		return roomDispatch, minDispatched
	}
	return roomOK, 0
}

// rolled records that the segment at start is in use, and requests the next one from the allocator.
func (l *CommitLog) rolled(start int64) {
	l.Alloc.Want(start + l.o.SegmentBytes)
	l.Rolls.Add(1)
	if l.o.OnRoll != nil {
		m := l.Files.Find(start)
		l.o.OnRoll(RollEvent{
			Segment:  start,
			Prepared: m != nil && m.Prepared(),
		})
	}
}

// chunkFor returns the chunk that takes need bytes at start. Called with mu held.
func (l *CommitLog) chunkFor(start, need int64) *Chunk {
	if c := l.cur; c != nil {
		filled := c.filled.Load()
		if c.Start+filled == start && int64(len(c.Buf))-filled >= need {
			return c
		}
	}
	l.cur = l.Chunks.add(start, int(need), l.Written.Load())
	return l.cur
}

// submitMany places records from the front of as and returns their number. An error belongs to the
// first that was not placed.
func (l *CommitLog) submitMany(ctx context.Context, as []*Append) (int, error) {
	good, bad := l.prepareMany(as)
	as = as[:good]

	// Each round places as many records as fit under one hold of the append lock, then waits for room without it.
	for n := 0; n < len(as); {
		millis := l.now().UnixMilli()
		l.mu.Lock()
		var (
			why room
			at  int64
			err error
		)
		for n < len(as) && why == roomOK && err == nil {
			why, at, err = l.place(as[n], millis)
			if why == roomOK && err == nil {
				n++
			}
		}
		l.mu.Unlock()

		if err != nil {
			return n, err
		}
		if why != roomOK {
			if err := l.waitRoom(ctx, why, at, as[n].NoWait); err != nil {
				return n, err
			}
		}
	}
	return len(as), bad
}

// waitRoom waits until the obstacle why is gone; at is the position that was returned with it. With noWait it returns
// ErrBusy instead of waiting. Called without mu.
func (l *CommitLog) waitRoom(ctx context.Context, why room, at int64, noWait bool) error {
	// The caller may have placed records without waking the writer, and most obstacles end only with their write.
	l.WakeWriter()
	if why == roomAdopt {
		if err := l.adopt(at); !errors.Is(err, message.ErrShort) {
			return err
		}
	}
	if noWait {
		if why == roomFile {
			l.Alloc.Want(at)
		}
		return fmt.Errorf("%w: waiting for the %s", disk.ErrBusy, why)
	}

	began := time.Now()
	var err error
	switch why {
	case roomFile:
		err = l.Alloc.Await(ctx, at, true)
	case roomPending:
		err = l.Written.Wait(ctx, at)
	case roomFlush:
		l.kickFlush()
		err = l.Flushed.Wait(ctx, at)
	case roomDispatch, roomAdopt:
		// roomAdopt gets here only if a replica's stream has stopped inside a record. Wait for the rest of it.
		err = l.Dispatched.Wait(ctx, at)
	}

	took := time.Since(began)
	if took > stallNotice {
		l.Stalls.Add(1)
		if l.o.OnStall != nil {
			l.o.OnStall(StallEvent{Cause: why.String(), Took: took})
		}
	}
	if ctx.Err() != nil {
		return fmt.Errorf("%w: waited %v for the %s: %w",
			disk.ErrBusy, took.Round(time.Millisecond), why, context.Cause(ctx))
	}
	return err
}

// peek returns the head of the first record.
func (a *Append) peek() (message.Head, error) {
	switch {
	case a.Batch == nil:
		return message.Peek(a.Record)
	case a.Batch.Bytes() == 0:
		return message.Head{}, message.ErrShort // it has not passed its check
	}
	return a.Batch.Head(), nil
}
