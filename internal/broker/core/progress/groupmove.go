package progress

import (
	"cmp"
	"context"
	"slices"

	"rmq/internal/broker/core/clients"
	"rmq/internal/broker/core/lead"
	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/reject"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// An administrator moves a group by a reset, a skip or a clone. The progress of the group is in one of three places:
//
//	members pull         the table of offsets
//	members pop          [Pops], by queue; the table of offsets has a copy of the first open offset
//	lite topics          [Lites], by lite topic
//
// Every such command goes through [Service.MoveGroup], and then through PersistProgress.

// GroupMove is a change of the progress of a group in one queue.
type GroupMove struct {
	Group   string
	Topic   string
	QueueID int32
	To      clients.Position
	// BackOnly leaves the messages alone that the group has not consumed.
	BackOnly bool
	// HandOut makes the next pull return the new offset, because a member may have the old one in memory.
	HandOut bool
}

// target returns the new position of a group that is at from, and whether that is a change.
func (m *GroupMove) target(from clients.Position) (to clients.Position, moves bool) {
	if !m.BackOnly {
		return m.To, true
	}
	if m.To.Low() >= from.Next {
		return from, false
	}
	return clients.Position{Next: min(m.To.Low(), from.Low())}, true
}

// MoveGroup applies m, and returns the first offset that the group has not consumed now.
func (svc *Service) MoveGroup(m *GroupMove) (offset int64, err error) {
	if svc.IsLite(m.Group, m.Topic) {
		if m.QueueID != names.LiteQueue {
			return m.To.Low(), nil // the other queues have no messages
		}
		// A position beyond the end would skip messages that are yet to come.
		_, end, _ := svc.store.QueueRange(m.Topic, names.LiteQueue)
		m.To = clients.Position{Next: min(m.To.Low(), end)}
		return m.To.Next, svc.Lites.Move(m.Group, m.Topic, m.target)
	}

	to, moves := m.target(svc.positionOf(m.Group, m.Topic, m.QueueID))
	if moves {
		svc.moveQueue(m, to)
	}
	return to.Low(), nil
}

// positionOf returns the progress of a group that pulls or pops a queue.
func (svc *Service) positionOf(group, topic string, queueID int32) clients.Position {
	if q := svc.PopQueue(group, topic, queueID); q != nil {
		return q.Position()
	}
	return clients.Position{Next: svc.storedProgress(group, topic, queueID).Next}
}

// moveQueue sets the progress of a group that pulls or pops a queue. Held pops notice it at their next sweep.
func (svc *Service) moveQueue(m *GroupMove, to clients.Position) {
	pops := svc.PopQueue(m.Group, m.Topic, m.QueueID) != nil
	commit := func() { svc.commitMove(m, to, pops) }
	if svc.Pops == nil {
		commit()
		return
	}
	svc.Pops.Place(m.Group, m.Topic, m.QueueID, to, commit)
}

// commitMove sets the offset of a group that is moved.
func (svc *Service) commitMove(m *GroupMove, to clients.Position, pops bool) {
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

// IsLite reports whether a group consumes the lite topics of a topic.
func (svc *Service) IsLite(group, topic string) bool { return svc.liteGroup(group, topic) != nil }

// liteGroup returns the settings of a group if it consumes the lite topics of a topic, or nil.
func (svc *Service) liteGroup(group, topic string) *protocol.SubscriptionGroupConfig {
	if g := svc.meta.Groups.Get(group); svc.Lites != nil && g != nil && codec.LiteParent(g) == topic {
		return g
	}
	return nil
}

// cloneGroup gives dest the progress that src has in a topic.
func (svc *Service) cloneGroup(src, dest string, topic *protocol.TopicConfig) error {
	name := topic.TopicName
	move := func(queueID int32, to clients.Position) error {
		_, err := svc.MoveGroup(&GroupMove{
			Group:   dest,
			Topic:   name,
			QueueID: queueID,
			To:      to,
			HandOut: svc.clients.Consumers.Find(dest) != nil,
		})
		return err
	}

	switch fromLite := svc.IsLite(src, name); {
	case fromLite && svc.IsLite(dest, name):
		return svc.Lites.Clone(src, dest, name)
	case fromLite:
		first, err := svc.Lites.FirstUnconsumed(src, name)
		if err != nil {
			return err
		}
		return move(names.LiteQueue, clients.Position{Next: first})
	}

	committed := svc.clients.Offsets.Offsets(src, name)
	for id := range max(topic.ReadQueueNums, topic.WriteQueueNums) {
		_, hasOffset := committed[id]
		_, hasStart := svc.clients.StartOf(src, name, id)
		if !hasOffset && !hasStart && svc.PopQueue(src, name, id) == nil {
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
	if svc.Pops != nil {
		svc.Pops.ForgetGroup(group)
	}
	svc.clients.Offsets.RemoveGroup(group)
}

// ForgetConsumers drops the offsets, deliveries, subscriptions and statistics that groups have in deleted topics.
func (svc *Service) ForgetConsumers(gone map[string]bool) {
	svc.clients.Offsets.RemoveIf(func(g *clients.GroupOffsets) bool {
		return gone[g.Topic]
	})
	for _, t := range svc.trackers() {
		t.ForgetTopics(gone)
	}
	svc.Stats.RemoveGroups(func(topic, _ string) bool {
		return gone[topic]
	})
}

// PersistProgress returns when the progress and the subscriptions of all groups survive a power cut. Clients get less
// in some modes, but a response to an administrator guarantees it in all. If only other nodes lack the changes, the
// error is one for which [reject.Stored] is true. term is that from before the caller's changes.
func (svc *Service) PersistProgress(term *lead.Term) error {
	var errs []error
	for _, t := range svc.trackers() {
		errs = append(errs, t.Save())
	}
	errs = append(errs, svc.clients.Offsets.Save())
	if no := svc.lead.LostSince(term); no != nil {
		return no
	}
	ctx, cancel := context.WithTimeout(context.Background(), svc.Conf().SlaveTimeout)
	defer cancel()
	errs = append(errs, svc.tables.Persist(ctx))

	failed := slices.IndexFunc(errs, func(err error) bool {
		return reject.UnlessStored(err) != nil
	})
	if failed >= 0 {
		return errs[failed]
	}
	return cmp.Or(errs...)
}
