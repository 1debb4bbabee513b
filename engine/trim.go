package engine

import (
	"context"
	"errors"

	"rmq/engine/internal/mappedfile"
)

// Trim deletes the oldest segments whose messages every [Consumer] of their queue has committed. A queue without a consumer
// keeps its messages, and with them all later segments. The segment in use stays, and so do those of a [Hold].
// Trim also works if retention is disabled.
func (s *Store) Trim(ctx context.Context) error {
	return s.withConsumers(func(c *consumers) error {
		end, err := s.consumedUntil(c.offsets)
		if err != nil || end < s.log.SegmentEnd(s.Min()) {
			return err
		}

		// Only segments below a checkpoint can go. On a full disk those below the last one make room for the next.
		t := storeTarget{s}
		if t.limit() < end-end%s.o.SegmentBytes {
			err = s.Checkpoint(ctx)
		}
		return errors.Join(err, s.deleteSegmentsBefore(end))
	})
}

// consumedUntil returns the position of the first message that is not consumed.
func (s *Store) consumedUntil(offsets consumerOffsets) (int64, error) {
	slowest := map[QueueName]int64{}
	for k, next := range offsets {
		name := QueueName{k.Topic, k.Queue}
		if other, ok := slowest[name]; !ok || next < other {
			slowest[name] = next
		}
	}

	end := s.Dispatched() // first, so that the queues have all records below it
	for _, q := range s.queues.All() {
		pos, err := positionFrom(q, slowest[QueueName{q.Topic(), q.ID()}])
		if err != nil {
			return 0, err
		}
		end = min(end, pos)
	}
	return end, nil
}

// deleteSegmentsBefore deletes the segments that end up to pos, as far as retention could.
func (s *Store) deleteSegmentsBefore(pos int64) error {
	t := storeTarget{s}
	files, err := t.segments()
	if err != nil {
		return err
	}
	for _, f := range files {
		if f.End > pos {
			break
		}
		if err := t.retire(f); errors.Is(err, mappedfile.ErrOther) {
			break
		} else if err != nil {
			return err
		}
		s.cleaned(CleanEvent{Segment: f.Start, End: f.End, Age: s.o.Clock().Sub(f.Mtime), Reason: "consumed"})
		if err := t.forget(f.End); err != nil {
			return err
		}
	}
	return nil
}
