package engine

import (
	"context"
	"errors"
	"fmt"

	"rmq/engine/format"
	"rmq/message"
)

// LogPoint is a point between two records. It means the same on all copies of a log.
//
// The position decides which records precede it. The time is a safeguard for a log that a tool has rewritten with other
// positions: no record that was stored later precedes the point.
type LogPoint struct {
	Pos  int64 `json:"pos"`
	Time int64 `json:"time"` // Unix milliseconds; no record before Pos has a later store time
	// ByAge is set if the time decides, so that a record whose time cannot be read does not precede the point.
	ByAge bool `json:"-"`
}

// Follows reports whether the record at pos, with this store time, precedes p.
func (p LogPoint) Follows(pos, storeTime int64) bool {
	return pos < p.Pos && storeTime <= p.Time
}

// End returns the point after all records that have a position.
func (s *Store) End() LogPoint {
	l := s.log
	l.mu.Lock()
	defer l.mu.Unlock()
	return LogPoint{
		Pos:  l.tail.Load(),
		Time: max(l.lastTime, s.disp.lastTime.Load(), l.setback.Load().Latest(), l.now().UnixMilli()),
	}
}

// QueuesOf returns the next offset of each queue of a topic that has had a message, and whether a queue still has one.
// It knows only the records that are dispatched.
func (s *Store) QueuesOf(topic string) (next map[int32]int64, hasMessages bool) {
	for _, q := range s.queues.ofTopic(topic) {
		low, high := q.min(), q.max()
		if high == 0 {
			continue
		}
		if next == nil {
			next = map[int32]int64{}
		}
		next[q.id] = high
		hasMessages = hasMessages || low < high
	}
	return next, hasMessages
}

// RemoveBefore is [Store.RemoveTopics] for the messages before a point, which each topic has of its own. It returns the
// topics that have lost messages.
//
// The result depends on the log alone, not on the time of the call. So each copy of a log can apply a deletion when it
// learns of it, and again after its queues were rebuilt. If there is nothing to remove, the call writes nothing.
func (s *Store) RemoveBefore(points map[string]LogPoint) (changed []string, err error) {
	if s.closed.Load() {
		return nil, ErrClosed
	}
	if len(points) == 0 {
		return nil, nil
	}
	s.awaitQueues()

	t := s.queues
	t.maint.Lock()
	defer t.maint.Unlock()
	var whole, partly []queueExpiry
	for topic, point := range points {
		before := len(whole) + len(partly)
		for _, q := range t.ofTopic(topic) {
			err = errors.Join(err, s.removeBefore(q, point, &whole, &partly))
		}
		if len(whole)+len(partly) > before {
			changed = append(changed, topic)
		}
	}

	if len(partly) > 0 {
		err = errors.Join(err, t.removeGone(partly))
	}
	if len(whole) > 0 {
		err = errors.Join(err, t.finishRemoval(whole))
	}
	if err != nil {
		return changed, fmt.Errorf("remove the messages of deleted topics from their queues: %w", err)
	}
	return changed, nil
}

// removeBefore takes the entries before point out of q, and notes its files in whole or in partly. Called with maint
// held.
func (s *Store) removeBefore(q *ConsumeQueue, point LogPoint, whole, partly *[]queueExpiry) error {
	precedes := func(offset int64, e format.CQEntry) (bool, error) {
		if e.Offset >= point.Pos {
			return false, nil
		}
		r := &ReadResult{}
		defer r.Release()
		err := s.addRange(r, queueSlot{q, offset}, e.Offset, int(e.Size), fromFile)
		if gone := errors.Is(err, ErrOffsetTooSmall); gone || IsDamage(err) {
			return gone || !point.ByAge, nil // the record has no time to trust
		}
		return err == nil && point.Follows(e.Offset, message.StoreTime(r.pieces[0].b)), err
	}

	// The loop repeats if the first message after the point arrives during the search.
	for {
		q.mu.Lock()
		was := q.row()
		q.mu.Unlock()
		if was.low == was.n || was.minPos >= point.Pos {
			return nil
		}
		first, err := q.search(q.readLocked, was.low, was.n, precedes)
		if err != nil || first == was.low {
			return err
		}

		if first < was.n {
			var e [1]format.CQEntry
			if _, err := q.readLocked(first, e[:]); err != nil {
				return err
			}
			x, err := s.queues.expire(q, e[0].Offset)
			*partly = append(*partly, x)
			return err
		}
		var done bool
		if *whole, done = s.queues.removeAll(*whole, q, was.n); done {
			return nil
		}
	}
}

// awaitQueues waits a moment for the dispatcher. Records of a topic that it has not reached, as on a full disk, would
// follow a gap in a new queue.
func (s *Store) awaitQueues() {
	if s.o.DispatchDisabled {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), removeWait)
	defer cancel()
	_ = s.log.dispatched.Wait(ctx, s.log.visible.Load())
}
