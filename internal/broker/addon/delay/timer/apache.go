package timer

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"rmq/engine"
	"rmq/internal/disk/format"
	"rmq/message"
)

// An Apache broker keeps its progress in config/timercheck, and sends the same bytes to its slaves.
// Only its progress is read from there. The messages that it had not
// delivered are still in the timer topic, so its timerwheel and timerlog are not needed.
const checkpointBytes = format.TimerCheckBytes

// Checkpoint returns the state as an Apache broker keeps it. Such a broker reads the timer topic from Low on.
func (s *State) Checkpoint() []byte {
	b := make([]byte, checkpointBytes)
	const second = 1000
	delivered := max(s.first().due()-1, 0) // ms
	binary.BigEndian.PutUint64(b, uint64(delivered/second*second))
	binary.BigEndian.PutUint64(b[16:], uint64(s.Low))
	binary.BigEndian.PutUint64(b[24:], uint64(s.Low))
	return b
}

// parseCheckpoint reads the checkpoint of an Apache broker.
func parseCheckpoint(b []byte) (s State, err error) {
	next, read, err := format.ParseTimerCheck(b)
	if err != nil {
		return s, err
	}
	s.Read = read
	// A message that is due at a full second belongs to the second before, see message.TimerOut.
	s.First = [2]int64{(next + 1) << 1, 0}
	s.Log = -1 // its deliveries do not name the records that they were made from
	s.Apache = next
	return s, nil
}

// AdoptApache takes over the progress in the file config/timercheck, unless this node's own is newer.
func (s *Service) AdoptApache(file []byte) error {
	st, err := parseCheckpoint(file)
	if err != nil {
		return err
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.settle()
	if s.state.first().before(st.first()) {
		s.state = st
		s.pending = nil
	}
	return nil
}

// Newer returns the later of two states, as a start chooses it: doc, for [Service.Adopt], and Apache's file
// config/timercheck. Either may be empty.
func Newer(doc, file []byte) (st State, err error) {
	if len(doc) > 0 {
		st, err = parseState(doc)
	}
	if err != nil || len(file) == 0 {
		return st, err
	}
	apache, err := parseCheckpoint(file)
	if st.first().before(apache.first()) {
		st = apache
	}
	return st, err
}

// Inherited calls f with each record that still waits in a log which Apache's broker has written last. It returns false,
// and does not call f, if there was no such broker or [Service.Settled] was called since. A record that stops waiting
// meanwhile may be included, and is in its own topic too.
func (s *Service) Inherited(ctx context.Context, f func(r *message.Record)) (bool, error) {
	s.mu.Lock()
	// Once delivery has begun nothing is pending, and settle would reject a state whose last copy is not dispatched yet.
	if len(s.pending) > 0 {
		s.settle()
	}
	st := s.state.clone()
	s.mu.Unlock()
	if st.Apache == 0 || st.Settled {
		return false, nil
	}

	low, high, _ := s.o.Store.QueueRange(message.TopicTimer, 0)
	for at := max(low, st.Low); at < high && ctx.Err() == nil; {
		var r engine.ReadResult
		err := s.o.Read(&r, &engine.ReadQuery{
			Topic:    message.TopicTimer,
			Offset:   at,
			MaxCount: readBatch,
			MaxBytes: readBytes,
		})
		r.Each(func(rec []byte) {
			var m message.Record
			if message.ParseRecord(rec, &m) == nil && st.waits(&m) {
				f(&m)
			}
		})
		next := r.NextOffset
		r.Release()
		if err != nil || next <= at {
			return false, errors.Join(err, fmt.Errorf("%s cannot be read at offset %d", message.TopicTimer, at))
		}
		at = next
	}
	return true, ctx.Err()
}

// waits reports whether a record from Low on has not been delivered.
func (s *State) waits(m *message.Record) bool {
	e := entryOf(m.Properties.TimerTag(), m.QueueOffset)
	return m.QueueOffset >= s.Read || !e.before(s.first()) || slices.Contains(s.Late, m.QueueOffset)
}

// Settled saves that the caller has handled the records of [Service.Inherited].
func (s *Service) Settled() error {
	s.mu.Lock()
	s.state.Settled = true
	s.dirty = true
	s.next = nil // it lacks the mark
	s.mu.Unlock()
	return s.Save()
}

// rollWindow is the span of Apache's timer wheel, in ms.
const rollWindow = 2 * 24 * 60 * 60 * 1000

// endOfRolled returns the offset after the records that are old enough for rolled.
func (s *Service) endOfRolled() int64 {
	if s.apache == 0 {
		return 0
	}
	end, err := s.o.Store.OffsetByTime(message.TopicTimer, 0, s.apache-rollWindow/2, engine.LowerBound)
	if err != nil {
		return s.read
	}
	return end
}

// rolled reports whether an Apache broker has written a record to the timer topic again before the time until. It does
// so with a message that is due in two days or more, after one day or after two. All times are in ms.
func rolled(stored, due, until int64) bool {
	left := due - stored
	if left < rollWindow {
		return false
	}
	if left-rollWindow < rollWindow/3 {
		return stored+rollWindow/2 < until
	}
	return stored+rollWindow < until
}
