package engine

import (
	"context"
	"maps"
	"time"

	"rmq/engine/format"
	"rmq/internal/evidence"
	"rmq/message"
)

// Archive is a copy of the older part of the log outside the store, such as in a bucket. Shared returns the position up
// to which it is complete; it is called with locks held, and must not block. A store with an archive:
//
//   - removes no segment beyond that position, even if the disk is full;
//   - repairs corruption from it, after the other replicas;
//   - ends a read with [ReadOffsetTooSmall] where retention has overtaken it, instead of skipping records.
//
// If it may have more than retention can rely on yet, its method Uploaded() int64 returns that end, for repairs.
type Archive interface {
	Replica
	History
}

// archiveEnd returns the position up to which the archive has the log; 0 without one.
func (s *Store) archiveEnd() int64 {
	switch a := s.o.Archive.(type) {
	case nil:
		return 0
	case interface{ Uploaded() int64 }:
		return a.Uploaded()
	default:
		return a.Shared()
	}
}

// Export calls f with the visible bytes of the log, verified and repaired as in [Store.Scan]: with each record, and with
// each other frame, for which rec is nil. It begins at pos, which is between two units, and returns the first such
// position at or after stop. b and rec are valid during the call.
//
// At a bad sector it returns [ErrRepairing], until calls have failed there for 75 s. Then it leaves the records out.
func (s *Store) Export(ctx context.Context, pos, stop int64, f func(pos int64, b []byte, rec *message.Record)) (int64, error) {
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
	return s.walkReadable(ctx, reader, pos, s.log.Visible.Load(), s.mayLeaveOut, func(at int64, rec *message.Record) bool {
		once(at, rec.Bytes(), rec)
		return true
	})
}

// mayLeaveOut reports whether an export goes on without [from, to), which the disk cannot read.
func (s *Store) mayLeaveOut(from, to int64) bool {
	h := s.heal
	h.mu.Lock()
	defer h.mu.Unlock()
	since, known := h.unexported[from]
	if !known {
		maps.DeleteFunc(h.unexported, func(pos int64, _ time.Time) bool { return pos < s.Min() })
		h.unexported[from] = time.Now()
	}
	if !known || time.Since(since) < evidence.Patience {
		return false
	}
	evidence.LeaveOut.Record(s.o.Logger, 1).Error("corruption: the archive lacks the records of a bad sector",
		"path", s.log.SegmentPath(from), "from", from, "to", to, "since", since)
	return true
}

// QueueOffsetsAt returns the next offset that each queue had when the log ended at pos, which must be dispatched.
func (s *Store) QueueOffsetsAt(pos int64) ([]QueueOffset, error) {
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
