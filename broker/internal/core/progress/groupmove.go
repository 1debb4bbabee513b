package progress

import (
	"rmq/broker/internal/addon/receive/lite"
	"rmq/broker/internal/addon/receive/pop"
	"rmq/remoting/protocol"
)

// An administrator moves a group by a reset, a skip or a clone. The progress of the group is in one of three places:
//
//	members pull         the table of offsets
//	members pop          package pop, by queue; the table of offsets has a copy of the first open offset
//	lite topics          package pop, by lite topic
//
// Every such command goes through [Service.MoveGroup], and then through PersistProgress.

// GroupMove is a change of the progress of a group in one queue.
type GroupMove struct {
	Group   string
	Topic   string
	QueueID int32
	To      pop.Position
	// BackOnly leaves the messages alone that the group has not consumed.
	BackOnly bool
	// HandOut makes the next pull return the new offset, because a member may have the old one in memory.
	HandOut bool
}

// target returns the new position of a group that is at from, and whether that is a change.
func (m *GroupMove) target(from pop.Position) (to pop.Position, moves bool) {
	if !m.BackOnly {
		return m.To, true
	}
	if m.To.Low() >= from.Next {
		return from, false
	}
	return pop.Position{Next: min(m.To.Low(), from.Low())}, true
}

// MoveGroup applies m, and returns the first offset that the group has not consumed now.
func (svc *Service) MoveGroup(m *GroupMove) (offset int64, err error) {
	if binding, ok := svc.LiteBinding(m.Group, m.Topic); ok {
		if m.QueueID != lite.Queue {
			return m.To.Low(), nil // the other queues have no messages
		}
		// A position beyond the end would skip messages that are yet to come.
		_, end, _ := svc.Store.QueueRange(m.Topic, lite.Queue)
		m.To = pop.Position{Next: min(m.To.Low(), end)}
		return m.To.Next, svc.receive.Lites.MoveAll(binding, func(_ lite.ID, from pop.Position) (pop.Position, bool) {
			return m.target(from)
		})
	}

	to, moves := m.target(svc.positionOf(m.Group, m.Topic, m.QueueID))
	if moves {
		svc.moveQueue(m, to)
	}
	return to.Low(), nil
}

// positionOf returns the progress of a group that pulls or pops a queue.
func (svc *Service) positionOf(group, topic string, queueID int32) pop.Position {
	if q := svc.receive.Pops.Current(group, topic, queueID); q != nil {
		return q.Position()
	}
	return pop.Position{Next: svc.storedProgress(group, topic, queueID).Next}
}

// moveQueue sets the progress of a group that pulls or pops a queue. Held pops notice it at their next sweep.
func (svc *Service) moveQueue(m *GroupMove, to pop.Position) {
	pops := svc.receive.Pops.Current(m.Group, m.Topic, m.QueueID) != nil
	k := pop.Key{Group: m.Group, Topic: m.Topic, ID: m.QueueID}
	q := svc.receive.Pops.Table.Find(k)
	if q == nil && len(to.Open) > 0 {
		q = svc.receive.Pops.Table.Make(k, to.Low())
	}
	if q != nil {
		q.Turn.Lock()
		defer q.Turn.Unlock()
		svc.receive.Pops.Placing.Lock()
		defer svc.receive.Pops.Placing.Unlock()
		q.Place(to)
	}

	svc.clients.Begin(m.Group, m.Topic) // or its other queues would count as added later
	svc.clients.Offsets.Reset(m.Group, m.Topic, m.QueueID, to.Low())
	if pops || !m.HandOut {
		// A reset that stayed pending in the log would move the group once more after a crash.
		svc.clients.Offsets.TakeReset([]byte(m.Group), []byte(m.Topic), m.QueueID)
		return
	}
	// The group's held pulls would otherwise get the new offset only when they time out.
	svc.pull.WakeGroup(m.Group, m.Topic, m.QueueID)
}

// LiteBinding reports whether a group consumes the lite topics of a topic.
func (svc *Service) LiteBinding(group, topic string) (binding lite.Binding, ok bool) {
	g := svc.meta.Groups.Get(group)
	return lite.Binding{Group: group, Topic: topic}, g != nil && g.LiteParent() == topic
}

// cloneGroup gives dest the progress that src has in a topic.
func (svc *Service) cloneGroup(src, dest string, topic *protocol.TopicConfig) error {
	name := topic.TopicName
	move := func(queueID int32, to pop.Position) error {
		_, err := svc.MoveGroup(&GroupMove{
			Group:   dest,
			Topic:   name,
			QueueID: queueID,
			To:      to,
			HandOut: svc.clients.Consumers.Find(dest) != nil,
		})
		return err
	}

	from, fromLite := svc.LiteBinding(src, name)
	to, toLite := svc.LiteBinding(dest, name)
	switch {
	case fromLite && toLite:
		return svc.receive.Lites.MoveAll(to, func(id lite.ID, _ pop.Position) (pop.Position, bool) {
			return svc.receive.Lites.PositionOf(from, id), true
		})
	case fromLite:
		first, err := svc.receive.Lites.FirstUnconsumed(from)
		if err != nil {
			return err
		}
		return move(lite.Queue, pop.Position{Next: first})
	}

	committed := svc.clients.Offsets.Offsets(src, name)
	for id := range max(topic.ReadQueueNums, topic.WriteQueueNums) {
		_, hasOffset := committed[id]
		_, hasStart := svc.clients.StartOf(src, name, id)
		if !hasOffset && !hasStart && svc.receive.Pops.Current(src, name, id) == nil {
			continue
		}
		if err := move(id, svc.positionOf(src, name, id)); err != nil {
			return err
		}
	}
	return nil
}

// ForgetGroup removes the progress of a group in all topics.
func (svc *Service) ForgetGroup(group string) {
	// The state of pops goes first, because it copies its progress to the offsets.
	svc.receive.Pops.Table.Remove(func(k pop.Key) bool {
		return k.Group == group
	})
	svc.clients.Offsets.RemoveGroup(group)
}
