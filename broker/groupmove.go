package broker

import (
	"cmp"
	"context"
	"slices"

	"rmq/broker/lite"
	"rmq/broker/pop"
	"rmq/remoting/protocol"
)

// An administrator moves a group by a reset, a skip or a clone. The progress of the group is in one of three places:
//
//	members pull         the table of offsets
//	members pop          package pop, by queue; the table of offsets has a copy of the first open offset
//	lite topics          package pop, by lite topic
//
// Every such command goes through [Broker.moveGroup], and then through [Broker.persistProgress].

// groupMove is a change of the progress of a group in one queue.
type groupMove struct {
	group   string
	topic   string
	queueID int32
	to      pop.Position
	// backOnly leaves the messages alone that the group has not consumed.
	backOnly bool
	// handOut makes the next pull return the new offset, because a member may have the old one in memory.
	handOut bool
}

// target returns the new position of a group that is at from, and whether that is a change.
func (m *groupMove) target(from pop.Position) (to pop.Position, moves bool) {
	if !m.backOnly {
		return m.to, true
	}
	if m.to.Low() >= from.Next {
		return from, false
	}
	return pop.Position{Next: min(m.to.Low(), from.Low())}, true
}

// moveGroup applies m, and returns the first offset that the group has not consumed now.
func (b *Broker) moveGroup(m *groupMove) (offset int64, err error) {
	if binding, ok := b.liteBinding(m.group, m.topic); ok {
		if m.queueID != lite.Queue {
			return m.to.Low(), nil // the other queues have no messages
		}
		// A position beyond the end would skip messages that are yet to come.
		_, end, _ := b.store.QueueRange(m.topic, lite.Queue)
		m.to = pop.Position{Next: min(m.to.Low(), end)}
		return m.to.Next, b.lites.moveAll(binding, func(_ lite.ID, from pop.Position) (pop.Position, bool) {
			return m.target(from)
		})
	}

	to, moves := m.target(b.positionOf(m.group, m.topic, m.queueID))
	if moves {
		b.moveQueue(m, to)
	}
	return to.Low(), nil
}

// positionOf returns the progress of a group that pulls or pops a queue.
func (b *Broker) positionOf(group, topic string, queueID int32) pop.Position {
	if q := b.pops.current(group, topic, queueID); q != nil {
		return q.Position()
	}
	return pop.Position{Next: b.progressOf(group, topic, queueID).next}
}

// moveQueue sets the progress of a group that pulls or pops a queue. Held pops notice it at their next sweep.
func (b *Broker) moveQueue(m *groupMove, to pop.Position) {
	pops := b.pops.current(m.group, m.topic, m.queueID) != nil
	k := pop.Key{Group: m.group, Topic: m.topic, ID: m.queueID}
	q := b.pops.table.Find(k)
	if q == nil && len(to.Open) > 0 {
		q = b.pops.table.Make(k, to.Low())
	}
	if q != nil {
		q.Turn.Lock()
		defer q.Turn.Unlock()
		b.pops.placing.Lock()
		defer b.pops.placing.Unlock()
		q.Place(to)
	}

	b.Offsets.Reset(m.group, m.topic, m.queueID, to.Low())
	if pops || !m.handOut {
		// A reset that stayed pending in the log would move the group once more after a crash.
		b.Offsets.TakeReset([]byte(m.group), []byte(m.topic), m.queueID)
		return
	}
	// The group's held pulls would otherwise get the new offset only when they time out.
	b.holds.wakeQueue(m.topic, m.queueID, func(held *heldPull) bool {
		return held.group.GroupName == m.group
	})
}

// liteBinding reports whether a group consumes the lite topics of a topic.
func (b *Broker) liteBinding(group, topic string) (binding lite.Binding, ok bool) {
	g := b.Groups.Get(group)
	return lite.Binding{Group: group, Topic: topic}, g != nil && g.LiteParent() == topic
}

// liteMoveBatch is the number of lite topics whose new positions share a write.
const liteMoveBatch = 20_000

// moveAll moves a group in every lite topic of its parent, including those that no member subscribes to now.
func (s *liteTopics) moveAll(
	b lite.Binding,
	target func(id lite.ID, from pop.Position) (to pop.Position, moves bool),
) error {
	x, err := s.wholeIndex(b.Topic)
	if err != nil {
		return err
	}

	defer s.forgetLag(b.Group)
	moved := 0
	x.Each(func(id lite.ID, last int64) {
		from := s.positionOf(b, id)
		to, moves := target(id, from)
		// All positions after the last message mean the same.
		sameNext := min(from.Next, last+1) == min(to.Next, last+1)
		same := sameNext && len(from.Open)+len(to.Open) == 0
		if err != nil || !moves || same {
			return
		}

		q := s.b.pops.table.Enter(liteKey(b, id))
		q.Place(to)
		q.Turn.Unlock()
		q.Rest()
		s.offer(q)
		moved++
		if moved%liteMoveBatch == 0 {
			err = s.b.pops.save()
		}
	})
	return err
}

// wholeIndex returns the index of a parent once it has every acknowledged message.
func (s *liteTopics) wholeIndex(topic string) (*lite.Index, error) {
	x := s.index(topic)
	if x == nil {
		return nil, remarkf("the group is bound to the topic %s, which has no lite topics: "+
			"see mqadmin updateTopic -a +message.type=LITE", topic)
	}
	if s.catchUp(x) != nil {
		return nil, answerf(protocol.ResponseSystemBusy,
			"the index of the lite topics of %s is behind: ask again", topic)
	}
	return x, nil
}

// positionOf returns the progress of a group in one lite topic.
func (s *liteTopics) positionOf(b lite.Binding, id lite.ID) pop.Position {
	k := liteKey(b, id)
	if q := s.b.pops.table.Find(k); q != nil {
		return q.Position()
	}
	next, _ := s.b.pops.table.Position(k)
	return pop.Position{Next: next}
}

// firstUnconsumed returns the oldest offset of the parent that a group has not consumed in any lite topic.
func (s *liteTopics) firstUnconsumed(b lite.Binding) (int64, error) {
	x, err := s.wholeIndex(b.Topic)
	if err != nil {
		return 0, err
	}
	first := x.Next()
	x.Each(func(id lite.ID, last int64) {
		low, _ := s.b.pops.table.Position(liteKey(b, id))
		if low > last || low >= first {
			return
		}
		found, failure := x.Read(id, low, 1)
		err = cmp.Or(err, failure)
		if len(found) > 0 {
			first = min(first, found[0].Offset)
		}
	})
	return first, err
}

// cloneGroup gives dest the progress that src has in a topic.
func (b *Broker) cloneGroup(src, dest string, topic *protocol.TopicConfig) error {
	name := topic.TopicName
	move := func(queueID int32, to pop.Position) error {
		_, err := b.moveGroup(&groupMove{
			group:   dest,
			topic:   name,
			queueID: queueID,
			to:      to,
			handOut: b.Consumers.Find(dest) != nil,
		})
		return err
	}

	from, fromLite := b.liteBinding(src, name)
	to, toLite := b.liteBinding(dest, name)
	switch {
	case fromLite && toLite:
		return b.lites.moveAll(to, func(id lite.ID, _ pop.Position) (pop.Position, bool) {
			return b.lites.positionOf(from, id), true
		})
	case fromLite:
		first, err := b.lites.firstUnconsumed(from)
		if err != nil {
			return err
		}
		return move(lite.Queue, pop.Position{Next: first})
	}

	committed := b.Offsets.Offsets(src, name)
	for id := range max(topic.ReadQueueNums, topic.WriteQueueNums) {
		_, begun := committed[id]
		if !begun && b.pops.current(src, name, id) == nil {
			continue
		}
		if err := move(id, b.positionOf(src, name, id)); err != nil {
			return err
		}
	}
	return nil
}

// forgetGroup removes the progress of a group in all topics.
func (b *Broker) forgetGroup(group string) {
	// The state of pops goes first, because it copies its progress to the offsets.
	b.pops.table.Remove(func(k pop.Key) bool {
		return k.Group == group
	})
	b.Offsets.RemoveGroup(group)
}

// persistProgress returns when the progress and the subscriptions of all groups survive a power cut. Clients get less
// in some modes, but a response to an administrator guarantees it in all. If only other nodes lack the changes, the
// error is one for which [stored] is true.
func (b *Broker) persistProgress() error {
	errs := []error{
		b.pops.saver.save(),
		b.lites.saver.save(),
		b.Offsets.Save(),
	}
	if !b.tables.writing.Load() {
		return errNotWriting // another node leads by now, and may lack the changes
	}
	ctx, cancel := context.WithTimeout(context.Background(), b.conf().SlaveTimeout)
	defer cancel()
	errs = append(errs, b.tables.persist(ctx))

	failed := slices.IndexFunc(errs, func(err error) bool {
		return unlessStored(err) != nil
	})
	if failed >= 0 {
		return errs[failed]
	}
	return cmp.Or(errs...)
}
