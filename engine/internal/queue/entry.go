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
	if sameQueue && rec.QueueOffset == at.Offset && rec.SysFlag.ConsumesOffset() {
		return nil
	}
	return fmt.Errorf("%w: offset %d of %s/%d is wanted, it says %d of %q/%d with system flags %#x",
		errOtherPlace, at.Offset, q.topic, q.id, rec.QueueOffset, rec.Topic, rec.QueueID, int32(rec.SysFlag))
}

// Confirms reports whether the log agrees with an entry that has no checksum.
func (at Slot) Confirms(e format.CQEntry) bool {
	right, err := at.entryInLog(e)
	if errors.Is(err, disk.ErrOffsetTooSmall) {
		// The record is gone, so only the queue's first position can contradict the entry.
		at.Q.mu.Lock()
		defer at.Q.mu.Unlock()
		return at.Q.minPos <= e.Offset
	}
	return err == nil && right == e
}

// entryInLog reads the record that e points to. If it is the sound record of the slot, the result is its entry.
func (at Slot) entryInLog(e format.CQEntry) (format.CQEntry, error) {
	if !e.Valid() || e.IsFiller() {
		return e, ErrNotInLog
	}
	err := at.record(e, func(r *message.Record) {
		if !tagFits(e.TagsHash, r) {
			e.TagsHash = at.Q.t.EntryOf(e.Offset, r).TagsHash
		}
	})
	return e, err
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
