package engine

import (
	"cmp"
	"errors"
	"fmt"

	"rmq/engine/format"
	"rmq/message"
)

// tagsCode returns the third field of a record's queue entry: the hash of its tag, or, in the topics
// of delayed and timed messages, the time at which it is due.
func (t *queueTable) tagsCode(r *message.Record) int64 {
	return t.codeOfTags(r, r.Properties.Get(message.PropTags))
}

// codeOfTags is tagsCode for a caller that has found the tags of r.
func (t *queueTable) codeOfTags(r *message.Record, tags []byte) int64 {
	switch string(r.Topic) {
	case message.TopicSchedule:
		if level := r.Properties.DelayLevel(); level > 0 {
			return r.StoreTimestamp + t.o.Delays.Millis(level)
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

// queueEntry is the consume-queue entry of the record at pos.
func (t *queueTable) queueEntry(pos int64, r *message.Record) format.CQEntry {
	return format.CQEntry{
		Offset:   pos,
		Size:     r.Size,
		TagsHash: t.tagsCode(r),
	}
}

// queueSlot is the place in a queue that a record is read for. Without a queue any record will do.
type queueSlot struct {
	q      *ConsumeQueue
	offset int64
}

var errOtherPlace = errors.New("record is not the one that its queue has there")

// check verifies that rec is the record of the place. Most records have no checksum over their head, so
// only a comparison with the queue finds damage there.
func (at queueSlot) check(rec *message.Record) error {
	q := at.q
	if q == nil {
		return nil
	}
	sameQueue := rec.QueueID == q.id && string(rec.Topic) == q.topic
	if sameQueue && rec.QueueOffset == at.offset && rec.SysFlag.ConsumesOffset() {
		return nil
	}
	return fmt.Errorf("%w: offset %d of %s/%d is wanted, it says %d of %q/%d with system flags %#x",
		errOtherPlace, at.offset, q.topic, q.id, rec.QueueOffset, rec.Topic, rec.QueueID, int32(rec.SysFlag))
}

// confirms reports whether the log agrees with an entry that has no checksum.
func (at queueSlot) confirms(e format.CQEntry) bool {
	right, err := at.entryInLog(e)
	if errors.Is(err, ErrOffsetTooSmall) {
		// The record is gone, so only the queue's first position can contradict the entry.
		at.q.mu.Lock()
		defer at.q.mu.Unlock()
		return at.q.minPos <= e.Offset
	}
	return err == nil && right == e
}

// entryInLog reads the record that e points to. If it is the sound record of the slot, the result is its entry.
func (at queueSlot) entryInLog(e format.CQEntry) (format.CQEntry, error) {
	if !e.Valid() || e.IsFiller() {
		return e, errNotInLog
	}
	err := at.record(e, func(r *message.Record) {
		if !tagFits(e.TagsHash, r) {
			e.TagsHash = at.q.t.tagsCode(r)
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

// record calls visit with the record that e points to, if it is that of the slot.
func (at queueSlot) record(e format.CQEntry, visit func(*message.Record)) (other error) {
	err := at.q.t.o.Log.RecordAt(e.Offset, e.Size, func(r *message.Record) {
		if other = at.check(r); other == nil {
			visit(r)
		}
	})
	return cmp.Or(err, other)
}

// slot returns a place in q.
func (q *ConsumeQueue) slot(offset int64) queueSlot { return queueSlot{q, offset} }
