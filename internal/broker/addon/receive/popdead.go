package receive

import (
	"fmt"
	"time"

	"rmq/internal/broker/addon/receive/pop"
	"rmq/internal/disk/evidence"
	"rmq/message"
)

const (
	// popBuryPeriod is the time between two searches for messages that have failed too often. The search finds them
	// while no member of the group pops.
	popBuryPeriod = time.Second
	// PopAside is the time after which a message that could not be read, or stored as a dead letter, is tried again.
	PopAside = 3 * time.Second
)

// toDeadLetters ends a delivery by moving its message to the dead letters, at the wish of the client. It does nothing
// if the message has ended or was delivered again: clients repeat this request until it succeeds, and hold up their
// ordered queue meanwhile.
func (s *PopState) toDeadLetters(d delivery) error {
	// Turn makes a repeated request wait for the first, so that there is one dead letter.
	d.q.Turn.Lock()
	defer d.q.Turn.Unlock()

	times, _, ok := d.q.Held(d.offset, d.taken)
	if !ok {
		return nil
	}
	if err := s.Bury(d.q, d.offset, times); err != nil {
		return err
	}
	d.q.Ack(d.offset, d.taken)
	return nil
}

// BuryFailed moves messages that have failed too often to the dead letters.
func (s *PopState) BuryFailed() {
	if !s.svc.lead.Writes() {
		return
	}
	for _, q := range s.Table.All() {
		if !s.advance(q, s.Now()) || !s.buryIn(q) {
			continue
		}
		s.progress(q)
		if err := s.save(); err != nil {
			s.svc.store.Trouble.Log(s.svc.Log, "the move of failed messages to the dead letters is not saved, trying again",
				"err", err)
		}
	}
}

// buryIn is BuryFailed for one queue, and reports whether it has moved any. It looks at maxPop ready messages at most.
func (s *PopState) buryIn(q *pop.Queue) (moved bool) {
	last := s.lastDelivery(q.Group)
	q.Turn.Lock()
	defer q.Turn.Unlock()
	for _, m := range q.Ready(maxPop) {
		if m.Times >= last && s.giveUp(q, m) {
			moved = true
		}
	}
	return moved
}

// giveUp moves a ready message that has failed too often to the dead letters, and reports whether it could. If not, the
// message waits alone. q.Turn must be held.
func (s *PopState) giveUp(q *pop.Queue, m pop.Again) bool {
	if err := s.Bury(q, m.Offset, m.Times); err != nil {
		s.setAside(q, m.Offset, fmt.Errorf("store it as a dead letter: %w", err))
		return false
	}
	q.Drop(m.Offset)
	return true
}

// setAside lets the other messages of a queue pass one that cannot be handled now.
func (s *PopState) setAside(q *pop.Queue, offset int64, why error) {
	q.SetAside(offset, s.Now().Add(PopAside).UnixMilli())
	s.svc.store.Trouble.Log(s.svc.Log, "a message of a pop consumer group is deferred, and later ones overtake it",
		"group", q.Group, "topic", q.Topic, "queue", q.ID, "offset", offset, "err", why)
}

// Bury copies a message to the dead letters of its group, unless retention has removed it.
func (s *PopState) Bury(q *pop.Queue, offset int64, times int32) error {
	found, err := s.svc.store.RecordAt(q.Topic, q.ID, offset, func(m *message.Record) error {
		return s.svc.meta.StoreDeadLetter(q.Group, m, times)
	})
	if !found && err == nil {
		s.svc.store.Missed(evidence.DropWaiting, q.Group, q.Topic, q.ID, offset, 1)
	}
	return err
}
