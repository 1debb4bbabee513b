package broker

import (
	"context"
	"fmt"
	"time"

	"rmq/broker/pop"
	"rmq/message"
)

const (
	// popBuryPeriod is the time between two searches for messages that have failed too often. The search finds them
	// while no member of the group pops.
	popBuryPeriod = time.Second
	// popAside is the time after which a message that could not be read, or stored as a dead letter, is tried again.
	popAside = 3 * time.Second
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
	if err := s.bury(d.q, d.offset, times); err != nil {
		return err
	}
	d.q.Ack(d.offset, d.taken)
	return nil
}

// buryFailed moves messages that have failed too often to the dead letters.
func (s *PopState) buryFailed() {
	if !s.b.tables.writing.Load() {
		return
	}
	for _, q := range s.table.All() {
		if !s.advance(q, s.b.clock()) || !s.buryIn(q) {
			continue
		}
		s.progress(q)
		if err := s.save(); err != nil {
			s.b.storeTrouble.log(s.b.log, "the move of failed messages to the dead letters is not saved, trying again",
				"err", err)
		}
	}
}

// buryIn is buryFailed for one queue, and reports whether it has moved any. It looks at maxPop ready messages at most.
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
	if err := s.bury(q, m.Offset, m.Times); err != nil {
		s.setAside(q, m.Offset, fmt.Errorf("store it as a dead letter: %w", err))
		return false
	}
	q.Drop(m.Offset)
	return true
}

// setAside lets the other messages of a queue pass one that cannot be handled now.
func (s *PopState) setAside(q *pop.Queue, offset int64, why error) {
	q.SetAside(offset, s.b.clock().Add(popAside).UnixMilli())
	s.b.storeTrouble.log(s.b.log, "a message of a group that pops is put off, and later ones pass it",
		"group", q.Group, "topic", q.Topic, "queue", q.ID, "offset", offset, "err", why)
}

// bury copies a message to the dead letters of its group, unless retention has removed it.
func (s *PopState) bury(q *pop.Queue, offset int64, times int32) error {
	b := s.b
	rec, err := s.record(q, offset)
	if err != nil || rec == nil {
		return err
	}
	var m message.Record
	if err := message.ParseRecord(rec, &m); err != nil {
		return err
	}
	topic, err := b.Topics.CreateDLQ(context.WithoutCancel(b.group.Context()), q.Group)
	if err != nil {
		return fmt.Errorf("the dead-letter topic could not be created: %w", err)
	}

	d := retryDraft(&m)
	d.replace(message.PropDelay, "-1")
	d.Topic = topic.TopicName
	d.QueueID = 0
	d.V2 = len(topic.TopicName) > message.MaxTopicBytesV1
	d.ReconsumeTimes = times
	d.StoreHost = b.storeHost

	put := b.putInternal
	if len(d.Properties) > message.MaxPropertiesBytes {
		// The message has no room for the properties that name its origin, and goes without them.
		d.Properties = m.Properties
		put = b.storeInternal
	}
	if no := put(&d); no != nil {
		return answerf(no.code, "%s", no.remark)
	}
	b.countBack(q.Group, &d, true)
	return nil
}
