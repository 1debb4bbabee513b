package storetool

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"rmq/message"
)

// This file has the evidence on which a copy may lack a sound record. A queue entry counts only if the log confirms it,
// and a missing entry proves nothing.

// deleted reports whether r is proven to be from before the deletion of its topic.
func (w *liveWalk) deleted(key queueKey, q *liveQueue, r *message.Record) bool {
	s := w.s
	switch {
	case r.QueueOffset < q.low, r.PhysicalOffset < q.zeroPos:
		return true
	case q.high > 0 || isSystem(key.topic):
		return false
	case s.journal != nil:
		return r.PhysicalOffset < s.journal.covered // Apache's broker deleted it before this one took over
	case w.ours || !w.dispatched(r) || s.queueView(key.topic, key.id).dir != "":
		return false
	}
	// Apache's broker records no deletion. It removes the directory, which needs a second witness.
	return s.removed(key.topic, key.id, r.Next()) || r.PhysicalOffset < w.recreated[key.topic]
}

// isSystem reports whether a topic is the broker's own. Those cannot be deleted, and topics.json lacks some.
func isSystem(topic string) bool {
	const prefix = "rmq_sys_"
	return topic == message.TopicSchedule || len(topic) > len(prefix) && strings.EqualFold(topic[:len(prefix)], prefix)
}

// findZeros finds the record with offset 0 of each queue. Apache's broker begins there again when a topic is deleted and
// created again, so earlier records of the queue are from before the deletion.
func (w *liveWalk) findZeros(ctx context.Context) error {
	for key, q := range w.queues {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		r, err := w.s.recordOf(key, 0)
		if err != nil {
			return err
		}
		if isAt(r, key, 0) {
			q.zeroPos = r.PhysicalOffset
		}
	}
	return nil
}

// findRecreated finds the topics that Apache's broker has deleted and created again, each with the first position at which
// one of its queues begins again. That explains why its queues without a new message have no directory.
func (w *liveWalk) findRecreated(ctx context.Context) error {
	var last int64
	for _, q := range w.queues {
		last = max(last, q.zeroPos)
	}
	_, err := w.s.walk(ctx, w.s.begin(), visitor{record: func(pos int64, _ []byte, r *message.Record) error {
		if w.ours || pos >= last {
			return errStop
		}
		key := queueKey{string(r.Topic), r.QueueID}
		if q := w.queues[key]; q != nil && queued(r) && pos < q.zeroPos {
			w.recreated[key.topic] = min(cmp.Or(w.recreated[key.topic], last), q.zeroPos)
		}
		return nil
	}})
	return err
}

// checkRepeated returns an error unless the queue has an earlier record at the offset of r.
func (w *liveWalk) checkRepeated(key queueKey, q *liveQueue, r *message.Record) error {
	first, err := w.s.recordOf(key, r.QueueOffset)
	if err != nil {
		return err
	}
	beginsAgain := r.QueueOffset == 0 && q.next > 1
	if beginsAgain || !isAt(first, key, r.QueueOffset) || first.PhysicalOffset >= r.PhysicalOffset {
		return w.corruption(r.PhysicalOffset, fmt.Errorf("queue %d of %s goes back from offset %d to %d",
			key.id, key.topic, q.next-1, r.QueueOffset))
	}
	return nil
}

// checkAbsent is called with an offset for which the walk has found no record. It returns an error if the queue has one:
// without a checksum over the whole, a corrupt topic or offset makes a record look deleted or repeated.
func (w *liveWalk) checkAbsent(key queueKey, q *liveQueue, offset int64) error {
	if offset < q.low || offset >= q.high {
		return nil
	}
	r, err := w.s.recordOf(key, offset)
	if err != nil || r == nil || r.HasChecksum() || isAt(r, key, offset) {
		return err
	}
	return w.corruption(r.PhysicalOffset, fmt.Errorf("entry %d of %s/%d points at a record of %q/%d with offset %d",
		offset, key.topic, key.id, r.Topic, r.QueueID, r.QueueOffset))
}

// isAt reports whether r, which may be nil, has this place in a queue.
func isAt(r *message.Record, key queueKey, offset int64) bool {
	return r != nil && queued(r) && string(r.Topic) == key.topic && r.QueueID == key.id && r.QueueOffset <= offset && offset < r.Next()
}

// recordOf returns the sound record at which an entry points, or nil if there is none.
func (s *Store) recordOf(key queueKey, offset int64) (*message.Record, error) {
	const maxRecordBytes = 64 << 20 // a corrupt entry must not exhaust the memory
	e, err := s.queueView(key.topic, key.id).entry(max(offset, 0))
	if err != nil || !e.Valid() || e.Size > maxRecordBytes {
		return nil, err
	}
	b, err := s.readLog(e.Offset, int64(e.Size))
	r := &message.Record{}
	if message.ParseRecord(b, r) != nil || r.IsFiller() || s.o.Framing.Check(r.Bytes(), e.Offset, r) != nil {
		r = nil
	}
	return r, err
}

// staleAfter reports whether the records after d are proven to be left from a truncation, which Apache's broker does not
// erase. known is the end of the log by the queues. They may have lost entries, so the store times must agree.
func (s *Store) staleAfter(d damage, known int64) bool {
	if s.oursLast || known == 0 || d.from < known || !message.IsRecord(d.after) {
		return false
	}
	next := message.StoreTime(d.after)
	closedAt := max(s.page.Physic, s.page.Logics)
	return next < d.lastTime || !s.unclean() && closedAt > 0 && next > closedAt
}

// checkStart returns an error if the oldest segments are missing.
func (s *Store) checkStart() error {
	if x := s.gone(); x.to > 0 {
		return fmt.Errorf("%s lacks the segments from %d to %d, which retention has not removed: put them back, "+
			"use the store of another node, or start the broker once to accept the loss", s.o.CommitLogDir, x.from, x.to)
	}
	return nil
}
