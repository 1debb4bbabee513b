package engine

import (
	"context"
	"time"

	"rmq/internal/disk/format"
	"rmq/message"
)

// Export calls f with the visible bytes of the log, verified and repaired as in [Store.Scan]: with each record, and with
// each other frame, for which rec is nil. It begins at pos, which is between two units, and returns the first such
// position at or after stop. b and rec are valid during the call.
//
// At a bad sector it returns [ErrRepairing], until calls have failed there for 75 s. Then it leaves the records out.
func (s *Store) Export(ctx context.Context, pos, stop int64, f func(pos int64, b []byte, rec *message.Record)) (_ int64, err error) {
	defer s.endRead(&err)
	done := pos // a walk that is repeated after a repair may meet a frame again
	once := func(at int64, b []byte, rec *message.Record) {
		if at >= done {
			done = at + int64(len(b))
			f(at, b, rec)
		}
	}
	reader := s.log.Reader()
	reader.Stop = stop
	reader.Other = func(at int64, b []byte) { once(at, b, nil) }
	defer reader.Close()
	return s.heal.WalkReadable(ctx, reader, pos, s.log.Visible.Load(), s.heal.MayLeaveOut, func(at int64, rec *message.Record) bool {
		if s.closed.Load() {
			return false
		}
		once(at, rec.Bytes(), rec)
		return true
	})
}

// QueueOffsetsAt returns the next offset that each queue had when the log ended at pos, which must be dispatched.
func (s *Store) QueueOffsetsAt(pos int64) (_ []QueueOffset, err error) {
	defer s.endRead(&err)
	return s.queues.OffsetsAt(pos)
}

// EntryOf returns the entry that a record has in its consume queue.
func (s *Store) EntryOf(rec *message.Record) format.CQEntry {
	return s.queues.EntryOf(rec.PhysicalOffset, rec)
}

// RetentionTime returns the time by which messages age. It follows a jump ahead of the clock only after an hour.
func (s *Store) RetentionTime() time.Time {
	return s.cleaner.passed.now(s.o.Clock(), s.o.Logger)
}

// AddCopy appends a copy of a record that is not in the log.
func (r *ReadResult) AddCopy(rec []byte) {
	r.admit(len(rec))
	b := r.room(len(rec))
	copy(b, rec)
	r.add(b)
}

// overtaken ends a read at a record that only the archive still has.
func overtaken(r *ReadResult, query *ReadQuery) {
	if r.NextOffset == query.Offset {
		r.Status = ReadOffsetTooSmall
	}
}
