package engine

import (
	"context"
	"time"

	"rmq/engine/format"
	"rmq/message"
)

// Archive is a copy of the older part of the log outside the store, such as in a bucket. Shared returns the position up
// to which it is complete; it is called with locks held, and must not block. A store with an archive:
//
//   - removes no segment beyond that position, even if the disk is full;
//   - repairs corruption from it, after the other replicas;
//   - ends a read with [ReadOffsetTooSmall] where retention has overtaken it, instead of skipping records.
type Archive interface {
	Replica
	History
}

// Export calls f with the visible bytes of the log, verified and repaired as in [Store.Scan]: with each record, and with
// each other frame, for which rec is nil. It begins at pos, which is between two units, and returns the first such
// position at or after stop. b and rec are valid during the call.
func (s *Store) Export(ctx context.Context, pos, stop int64, f func(pos int64, b []byte, rec *message.Record)) (int64, error) {
	done := pos // a walk that is repeated after a repair may meet a frame again
	once := func(at int64, b []byte, rec *message.Record) {
		if at >= done {
			done = at + int64(len(b))
			f(at, b, rec)
		}
	}
	reader := &logReader{
		l:     s.log,
		stop:  stop,
		other: func(at int64, b []byte) { once(at, b, nil) },
	}
	defer reader.close()
	return s.walkReadable(ctx, reader, pos, s.log.visible.Load(), func(at int64, rec *message.Record) bool {
		once(at, rec.Bytes(), rec)
		return true
	})
}

// QueueOffsetsAt returns the next offset that each queue had when the log ended at pos, which must be dispatched.
func (s *Store) QueueOffsetsAt(pos int64) ([]QueueOffset, error) {
	before := func(_ int64, e format.CQEntry) (bool, error) {
		return e.Offset < pos, nil
	}
	var list []QueueOffset
	for _, q := range s.queues.all() {
		q.mu.Lock()
		next, grown := q.mark.Load(), q.end > pos
		q.mu.Unlock()
		if grown {
			var err error
			if next, err = q.search(q.read, min(q.min(), next), next, before); err != nil {
				return nil, err
			}
		}
		if next > 0 && !q.unnamed {
			list = append(list, QueueOffset{q.topic, q.id, next})
		}
	}
	return list, nil
}

// EntryOf returns the entry that a record has in its consume queue.
func (s *Store) EntryOf(rec *message.Record) format.CQEntry {
	return s.log.queueEntry(rec.PhysicalOffset, rec)
}

// RetentionTime returns the time by which messages age. It follows a jump ahead of the clock only after an hour.
func (s *Store) RetentionTime() time.Time {
	return s.cleaner.passed.now(s.o.Clock(), s.o.Logger)
}

// AddCopy appends a copy of a record that is not in the log, and has no [Range.File].
func (r *ReadResult) AddCopy(rec []byte) {
	b := r.room(len(rec))
	copy(b, rec)
	r.add(b, Range{})
}

// overtaken ends a read at a record that only the archive still has.
func overtaken(r *ReadResult, query *ReadQuery) {
	if r.NextOffset == query.Offset {
		r.Status = ReadOffsetTooSmall
	}
}
