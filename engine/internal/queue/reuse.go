package queue

import (
	"context"
	"errors"
	"io"
	"slices"

	"rmq/engine/internal/disk"
	"rmq/internal/disk/format"
	"rmq/message"
)

// yieldLostOffsets removes the last entries of q if rec, a new record at pos, has the offset of the first of them, and
// their records are lost. A node that has built q from a log with fillers knows nothing of those offsets, and uses them
// again when it leads.
func (q *ConsumeQueue) yieldLostOffsets(pos int64, rec *message.Record) error {
	offset := rec.QueueOffset
	if pos < q.EndPos() || offset < q.Min() {
		return nil
	}
	t := q.t
	t.maint.Lock()
	defer t.maint.Unlock()
	var first [1]format.CQEntry
	if n, err := q.readLocked(offset, first[:]); n == 0 {
		return err
	}

	for at := offset; at < q.Max(); at++ {
		var e [1]format.CQEntry
		if _, err := q.readLocked(at, e[:]); err != nil {
			return err
		}
		taken := false
		err := t.o.Log.RecordAt(e[0].Offset, e[0].Size, func(old *message.Record) { taken = !old.IsFiller() })
		short := errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) // no evidence that the record is lost
		if taken || short || err != nil && !disk.IsDamage(err) && !errors.Is(err, disk.ErrOffsetTooSmall) {
			return err
		}
	}

	t.o.Logger.Warn("the offsets of lost messages at the end of a queue are used again",
		"topic", q.topic, "queue", q.id, "offset", offset, "max", q.Max())
	return t.truncateSome(context.Background(), []*ConsumeQueue{q}, first[0].Offset)
}

var errOffsetReused = errors.New("its queue offset belongs to a later message")

// SlotOf returns the queue of a lost record, and whether its entry has to be written. That is so if the queue was built
// from the log while fillers had the record's place.
func (t *Table) SlotOf(rec *message.Record) (q *ConsumeQueue, vacant bool, err error) {
	if !rec.SysFlag.ConsumesOffset() {
		return nil, false, nil
	}
	if q = t.Lookup(string(rec.Topic), rec.QueueID); q == nil {
		return nil, false, errOffsetReused
	}
	var e [1]format.CQEntry
	n, err := q.Read(rec.QueueOffset, e[:])
	switch {
	case errors.Is(err, disk.ErrOffsetTooSmall):
		return q, false, nil
	case err != nil:
		return q, false, err
	case n == 0 || e[0].Offset > rec.PhysicalOffset || rec.Next() > q.Max():
		return q, false, errOffsetReused
	}
	return q, e[0].Offset != rec.PhysicalOffset || e[0].Size != rec.Size, nil
}

// RestoreEntry gives a lost record its entry back, if the queue lacks it.
func (t *Table) RestoreEntry(ctx context.Context, rec *message.Record) error {
	q, vacant, err := t.SlotOf(rec)
	if !vacant {
		return err
	}
	t.maint.Lock()
	defer t.maint.Unlock()
	if rec.Next() > q.MemoryFrom() {
		if err := t.flushClassicLocked(ctx); err != nil {
			return err
		}
	}

	// An inner batch may have entries in several blocks. The first is written last, because SlotOf looks only at that.
	c := t.claimOf(rec.PhysicalOffset, rec)
	b := &queueRebuild{q: q, locked: true, was: q.snapshot()}
	for end := rec.Next(); end > rec.QueueOffset && b.unsaved == nil; {
		block := t.blockAt(end - 1).below(b.was.base)
		if end > block.to || end <= q.Min() {
			return nil // the queue was truncated or deleted meanwhile
		}
		stored := b.load(block)
		if stored.err != nil {
			return stored.err
		}
		entries := slices.Clone(stored.entries)
		for ; end > max(block.from, rec.QueueOffset); end-- {
			copy(entries[(end-1-block.from)*format.CQEntryBytes:], format.AppendCQEntry(nil, c.entryAt(end-1)))
		}
		b.unsure = !stored.trusted
		b.save(block, stored, entries)
	}
	return b.unsaved
}
