package engine

import (
	"context"
	"errors"

	"rmq/engine/format"
	"rmq/message"
)

// yieldLostOffsets removes the last entries of q if rec, a new record at pos, has the offset of the first of them, and
// their records are lost. A node that has built q from a log with fillers knows nothing of those offsets, and uses them
// again when it leads.
func (s *Store) yieldLostOffsets(q *ConsumeQueue, pos int64, rec *message.Record) error {
	offset := rec.QueueOffset
	if pos < q.endPos() || offset < q.min() {
		return nil
	}
	t := s.queues
	t.maint.Lock()
	defer t.maint.Unlock()
	var first [1]format.CQEntry
	if n, err := q.readLocked(offset, first[:]); n == 0 {
		return err
	}

	file := s.log.fileCopy()
	for at := offset; at < q.max(); at++ {
		var e [1]format.CQEntry
		if _, err := q.readLocked(at, e[:]); err != nil {
			return err
		}
		var old message.Record
		b := file.bytes(e[0].Offset, int(e[0].Size), pos)
		if message.ParseRecord(b, &old) == nil && s.check(b[:old.Size], e[0].Offset, &old) == nil && !old.IsFiller() {
			return nil // that offset is taken indeed
		}
	}
	if file.err != nil && !errors.Is(file.err, ErrOffsetTooSmall) {
		return file.err
	}

	s.o.Logger.Warn("the offsets of lost messages at the end of a queue are used again",
		"topic", q.topic, "queue", q.id, "offset", offset, "max", q.max())
	return t.truncateSome(context.Background(), []*ConsumeQueue{q}, first[0].Offset)
}
