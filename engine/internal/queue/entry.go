package queue

import (
	"cmp"
	"errors"
	"fmt"

	"rmq/engine/internal/disk"
	"rmq/internal/disk/format"
	"rmq/message"
)

// TagsCode returns the third field of a record's queue entry: the hash of its tag, or, in the topics
// of delayed and timed messages, the time at which it is due.
func TagsCode(r *message.Record, tags []byte, delays *message.DelayLevels) int64 {
	switch string(r.Topic) {
	case message.TopicSchedule:
		if level := r.Properties.DelayLevel(); level > 0 {
			return r.StoreTimestamp + delays.Millis(level)
		}
	case message.TopicTimer:
		if tag := r.Properties.TimerTag(); tag != 0 {
			return tag
		}
	}
	if len(tags) > 0 {
		return message.TagHash(tags)
	}
	return 0
}

// CodeOfTags is [TagsCode] with the delay levels of t.
func (t *Table) CodeOfTags(r *message.Record, tags []byte) int64 {
	return TagsCode(r, tags, &t.o.Delays)
}

// EntryOf is the consume-queue entry of the record at pos.
func (t *Table) EntryOf(pos int64, r *message.Record) format.CQEntry {
	return format.CQEntry{
		Offset:   pos,
		Size:     r.Size,
		TagsHash: t.CodeOfTags(r, r.Properties.Get(message.PropTags)),
	}
}

// MemberTags appends the third field of the entries of an inner batch. One that cannot be read keeps its offsets, so that readers
// meet the corruption.
func MemberTags(dst []int64, b *message.InnerBatch, readable bool) []int64 {
	if !readable || b.Bare() {
		return append(dst, make([]int64, b.Len())...)
	}
	var last []byte
	var hash int64
	for i := range b.Len() {
		_, _, own := b.Item(i)
		if tags := own.Get(message.PropTags); string(tags) != string(last) {
			last = tags
			hash = message.TagHash(tags)
		}
		dst = append(dst, hash)
	}
	return dst
}

// claimOf returns the entries of the record at pos.
func (t *Table) claimOf(pos int64, r *message.Record) *queueClaim {
	c := &queueClaim{offset: r.QueueOffset, entry: t.EntryOf(pos, r)}
	if r.SysFlag.InnerBatch() {
		var b message.InnerBatch
		tags := MemberTags(nil, &b, b.Skim(r) == nil)
		c.entry.TagsHash = tags[0]
		c.more = tags[1:]
	}
	return c
}

// Slot is the place in a queue that a record is read for. Without a queue any record will do.
type Slot struct {
	Q      *ConsumeQueue
	Offset int64
}

var errOtherPlace = errors.New("record is not the one that its queue has there")

// Check verifies that rec is the record of the place. Most records have no checksum over their head, so
// only a comparison with the queue finds damage there.
func (at Slot) Check(rec *message.Record) error {
	q := at.Q
	if q == nil {
		return nil
	}
	sameQueue := rec.QueueID == q.id && string(rec.Topic) == q.topic
	if sameQueue && rec.QueueOffset <= at.Offset && at.Offset < rec.Next() && rec.SysFlag.ConsumesOffset() {
		return nil
	}
	return fmt.Errorf("%w: offset %d of %s/%d is wanted, it says %d of %q/%d with system flags %#x",
		errOtherPlace, at.Offset, q.topic, q.id, rec.QueueOffset, rec.Topic, rec.QueueID, int32(rec.SysFlag))
}

// Confirms reports whether the log agrees with an entry that has no checksum.
func (at Slot) Confirms(e format.CQEntry) bool {
	right, err := at.claimInLog(e)
	if errors.Is(err, disk.ErrOffsetTooSmall) {
		// The record is gone, so only the queue's first position can contradict the entry.
		at.Q.mu.Lock()
		defer at.Q.mu.Unlock()
		return at.Q.minPos <= e.Offset
	}
	return err == nil && right.entryAt(at.Offset) == e
}

// claimInLog reads the record that e points to. If it is the sound record of the slot, the result has its entries.
func (at Slot) claimInLog(e format.CQEntry) (c *queueClaim, err error) {
	if !e.Valid() || e.IsFiller() {
		return nil, ErrNotInLog
	}
	t := at.Q.t
	cuts := at.Q.snapshot().cuts
	if b := t.lastBatch.Load(); b != nil && b.q == at.Q && b.cuts == cuts && b.has(at.Offset) && b.entryAt(at.Offset) == e {
		return b.queueClaim, nil
	}
	err = at.record(e, func(r *message.Record) {
		c = t.claimOf(e.Offset, r)
		if len(c.more) > 0 {
			t.lastBatch.Store(&confirmedBatch{c, at.Q, cuts})
		} else if tagFits(e.TagsHash, r) {
			c.entry.TagsHash = e.TagsHash
		}
	})
	if err != nil {
		return nil, err
	}
	return c, nil
}

// confirmedBatch is an inner batch that the log has. Without it each of its hundreds of entries would read the whole record.
type confirmedBatch struct {
	*queueClaim
	q    *ConsumeQueue
	cuts int32
}

// tagFits reports whether tag is right for the due time of r although this store would not write it.
func tagFits(tag int64, r *message.Record) bool {
	switch string(r.Topic) {
	case message.TopicSchedule:
		// The delay levels may have been others. They are whole seconds, which no flipped bit preserves.
		delay := tag - r.StoreTimestamp
		return r.Properties.DelayLevel() > 0 && delay > 0 && delay%1000 == 0
	case message.TopicTimer:
		return tag == message.TagHash(r.Properties.Get(message.PropTags)) // as Apache writes it
	}
	return false
}

// record calls visit with the record that e points to, if it belongs to the slot.
func (at Slot) record(e format.CQEntry, visit func(*message.Record)) (other error) {
	err := at.Q.t.o.Log.RecordAt(e.Offset, e.Size, func(r *message.Record) {
		if other = at.Check(r); other == nil {
			visit(r)
		}
	})
	return cmp.Or(err, other)
}

// Slot returns a place in q.
func (q *ConsumeQueue) Slot(offset int64) Slot { return Slot{q, offset} }
