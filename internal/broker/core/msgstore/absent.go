package msgstore

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"rmq/engine"
	"rmq/internal/disk/format"
)

// AbsentBucket is a bucket that the log names and this node does not use: it lacks the keys, or tieredStorageLevel is
// DISABLE. The uploaded messages before the local log are then unknown, not gone.
type AbsentBucket struct {
	Err    error // of reads; it matches [engine.ErrRepairing]
	From   int64 // the position of its oldest message
	To     int64 // the position after its newest
	Newest int64 // the store time of that message, ms
	// First returns the lowest offset of a queue that the bucket may have, and End the one after the highest. They must
	// not block.
	First, End func(topic string, queue int32) int64
}

// absentAt returns an error if an absent bucket may have an offset that the store lacks.
func (s *Store) absentAt(topic string, queue int32, offset int64) error {
	if b := s.Absent.Load(); b != nil && offset >= b.First(topic, queue) && offset < b.End(topic, queue) {
		return b.Err
	}
	return nil
}

// QueueRange is that of the store, extended to an absent bucket. Only the messages before this low are proven gone.
func (s *Store) QueueRange(topic string, queue int32) (low, high int64, ok bool) {
	low, high, ok = s.Backend.QueueRange(topic, queue)
	if b := s.Absent.Load(); b != nil {
		low = min(low, b.First(topic, queue))
	}
	return low, high, ok
}

// belowStore corrects the result of a read that has ended with [engine.ReadOffsetTooSmall].
func (s *Store) belowStore(r *engine.ReadResult, q *engine.ReadQuery) error {
	if b := s.Absent.Load(); b != nil && q.Offset < b.End(q.Topic, q.QueueID) {
		r.MinOffset = min(r.MinOffset, b.First(q.Topic, q.QueueID))
		r.NextOffset = max(r.MinOffset, q.Offset)
		if q.Offset >= r.MinOffset {
			return b.Err
		}
	}
	return nil
}

// absentSince returns an error if an absent bucket may have messages of a queue that were stored at millis or later.
func (s *Store) absentSince(topic string, queue int32, millis int64) error {
	low, _, _ := s.Backend.QueueRange(topic, queue)
	b := s.Absent.Load()
	if b == nil || b.First(topic, queue) >= low || millis > b.Newest {
		return nil
	}
	if earliest := s.Earliest(); millis < earliest {
		return fmt.Errorf("the disk has the messages from %s on: %w", time.UnixMilli(earliest).Format(time.RFC3339Nano), b.Err)
	}
	return nil
}

// Entries calls the backend's, but fails for the offsets of an absent bucket.
func (s *Store) Entries(topic string, queue int32, from int64, limit int) ([]format.CQEntry, error) {
	entries, err := s.Backend.Entries(topic, queue, from, limit)
	if errors.Is(err, engine.ErrOffsetTooSmall) {
		err = cmp.Or(s.absentAt(topic, queue, from), err)
	}
	return entries, err
}

// Lookup calls the backend's, but fails for the positions of an absent bucket.
func (s *Store) Lookup(pos int64) (*engine.ReadResult, error) {
	r, err := s.Backend.Lookup(pos)
	if b := s.Absent.Load(); b != nil && pos >= b.From && pos < b.To && errors.Is(err, engine.ErrOffsetTooSmall) {
		err = b.Err
	}
	return r, err
}
