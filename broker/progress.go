package broker

import (
	"errors"
	"slices"
	"time"

	"rmq/broker/lite"
	"rmq/broker/pop"
	"rmq/engine"
	"rmq/message"
	"rmq/remoting/protocol"
)

// progress is the progress of a group in a queue, in the form of tools, the console and metrics.
//
// Tools subtract offsets to count messages. A group that pops acknowledges in any order, so its next and pulled are no
// positions. They are where the group would be if it had consumed as many messages in order:
//
//	           acknowledged           in flight        waiting
//	──────────────────────────────┬───────────────┬───────────────┐
//	                             next           pulled           end
type progress struct {
	next   int64 // the first message that it has not consumed
	pulled int64 // the first that it has not pulled
	end    int64 // after the last message

	oldest  int64 // the position of the oldest message that it has not consumed
	waiting int64 // the position of the oldest that is not in flight either

	mode     string // see [protocol.OffsetWrapper.Mode]
	retrying int64  // with a mode: messages that have failed and come again
}

// progressOf returns the progress of a group in a queue. Without a committed offset it counts from where the group
// began or would begin, because a group that hangs at its first message lags too. Requests for a committed offset
// never get that answer.
func (b *Broker) progressOf(group, topic string, queueID int32) progress {
	g := []byte(group)
	t := []byte(topic)
	_, end, _ := b.store.QueueRange(topic, queueID)
	c := b.Groups.Get(group)
	if c != nil && c.LiteParent() == topic {
		return b.lites.progressOf(c, queueID, end)
	}
	if q := b.pops.current(group, topic, queueID); q != nil {
		open := q.Tally(b.clock().UnixMilli())
		next := open.Next - open.Open
		return progress{
			next:     next,
			pulled:   next + open.InFlight,
			end:      max(end, open.Next), // the group may have popped since end was read
			oldest:   open.Low,
			waiting:  open.Visible,
			mode:     protocol.ProgressPop,
			retrying: open.Retrying,
		}
	}

	next, committed := b.Offsets.Query(g, t, queueID)
	if !committed {
		next = b.beginOf(group, topic, queueID)
	}
	pulled, _ := b.Offsets.PullOffset(g, t, queueID)
	return progress{
		next:    next,
		pulled:  max(next, pulled),
		end:     end,
		oldest:  next,
		waiting: max(next, pulled),
	}
}

// current returns the state of a group in a queue that it pops. It returns nil if the group has never popped the queue,
// or if the table of offsets is newer: members have pulled since, or a reset is pending.
func (s *PopState) current(group, topic string, id int32) *pop.Queue {
	q := s.table.Find(pop.Key{Group: group, Topic: topic, ID: id})
	if q == nil || s.isPulled(group, topic, id, s.b.clock()) || s.b.Offsets.HasReset(group, topic, id) {
		return nil
	}
	committed, _ := s.b.Offsets.Query([]byte(group), []byte(topic), id)
	if committed > q.Low() {
		return nil
	}
	return q
}

// isConsumed reports whether a group is done with one message.
func (b *Broker) isConsumed(group, topic string, queueID int32, offset int64) (bool, error) {
	if binding, ok := b.liteBinding(group, topic); ok {
		rec, err := b.recordAt(topic, queueID, offset)
		if rec == nil {
			return false, err
		}
		at := b.lites.positionOf(binding, lite.IDOf(liteTopicOf(rec)))
		return offset < at.Next && !slices.Contains(at.Open, offset), nil
	}
	if q := b.pops.current(group, topic, queueID); q != nil {
		return q.Acknowledged(offset), nil
	}
	return offset < b.progressOf(group, topic, queueID).next, nil
}

// storeTimeFrom returns the store time of the oldest message from offset on, 0 if there is none.
func (b *Broker) storeTimeFrom(topic string, queueID int32, offset int64) int64 {
	low, _, _ := b.store.QueueRange(topic, queueID)
	return b.storeTime(topic, queueID, max(offset, low), 0)
}

// consumeTimestampDefault is the default age of the first message for members that begin at a time. They may be set to
// another age, but heartbeats do not carry it.
const consumeTimestampDefault = 30 * time.Minute

// beginOf returns the first offset of a group in a queue without a committed one.
func (b *Broker) beginOf(group, topic string, queueID int32) int64 {
	low, high, _ := b.store.QueueRange(topic, queueID)
	members := b.Consumers.Find(group)
	if members != nil && members.Broadcast() {
		return high // each member keeps its own offsets
	}
	if !b.leads.Load() && b.Offsets.table.len() == 0 {
		return high // a slave that has not had the table yet
	}

	// Prefer what is certain: a beginning at the first message, then the first pull. The members' setting comes last.
	pulled := b.Offsets.firstPull(group, topic, queueID)
	var from string
	if members != nil {
		from = members.Traits().ConsumeFromWhere
	}
	switch {
	case members != nil && members.Subscription(topic) == nil && pulled < 0:
		return high // the members have chosen other queues
	case from == protocol.ConsumeFromFirstOffset || b.beginsAtZero(topic, queueID):
		return low
	case pulled >= 0:
		return pulled
	case members == nil:
		return low // it is not known where they would begin: count all there is
	case from == protocol.ConsumeFromTimestamp:
		since := b.clock().Add(-consumeTimestampDefault).UnixMilli()
		at, err := b.offsetByTime(topic, queueID, since, engine.LowerBound)
		if err == nil {
			return at
		}
	}
	return high
}

// beginsAtZero reports whether a new group reads a queue from its first message, whatever its members are set to. That
// is so if the queue has had no message yet, or if its very first one still exists and is not [Broker.farBack].
// Messages of a deleted topic of the same name do not count, so the first offset need not be 0.
func (b *Broker) beginsAtZero(topic string, queueID int32) bool {
	low, high, ok := b.store.QueueRange(topic, queueID)
	t := b.Topics.Get(topic)
	begins := b.deletions.firstOffset(topic, queueID)
	readable := t != nil && queueID >= 0 && queueID < t.ReadQueueNums
	unused := high <= begins
	if unused && b.leads.Load() && readable {
		// Without an offset the client would request the end of the queue, and skip a message that arrives before that.
		return true
	}
	if !ok || low > begins || low == high {
		return false
	}
	first, err := b.store.Entries(topic, queueID, low, 1)
	if err != nil || len(first) == 0 {
		return errors.Is(err, engine.ErrRepairing) // when in doubt the group gets too much
	}
	return !b.farBack(first[0].Offset)
}

// subscribed returns the topics that the members of a group subscribe to. ok is false if they are unknown: the group
// has no members, or they choose their queues themselves.
func (b *Broker) subscribed(g *ConsumerGroupInfo) (topics []string, ok bool) {
	if g == nil || len(g.Subscriptions()) == 0 {
		return nil, false
	}
	if g.Broadcast() {
		return nil, true // each member keeps its own offsets
	}
	for topic := range g.Subscriptions() {
		if b.Topics.Get(topic) != nil {
			topics = append(topics, topic)
		}
	}

	// Clients of the gRPC port pop the retry topic without a subscription. It counts once it has had a message.
	retry := message.RetryPrefix + g.Group
	_, end, _ := b.store.QueueRange(retry, 0)
	if end > 0 && g.Subscription(retry) == nil && b.pops.current(g.Group, retry, 0) != nil {
		topics = append(topics, retry)
	}
	return topics, true
}

// parentOf returns the topic whose lite topics a group consumes, if this broker has both. Such a group has no offsets.
func (b *Broker) parentOf(group string) (topic string, ok bool) {
	g := b.Groups.Get(group)
	if g == nil {
		return "", false
	}
	return g.LiteParent(), b.Topics.Get(g.LiteParent()) != nil
}

// consumedBy returns the topics that a group subscribes to or, if those are unknown, the topics that it has consumed.
func (b *Broker) consumedBy(group string) []string {
	if parent, ok := b.parentOf(group); ok {
		return []string{parent}
	}
	topics, ok := b.subscribed(b.Consumers.Find(group))
	if ok {
		return topics
	}
	b.Offsets.table.each(func(_ string, g *groupOffsets) bool {
		if g.group == group && b.hasConsumed(g) {
			topics = append(topics, g.topic)
		}
		return true
	})
	return topics
}

// hasConsumed reports whether a group has pulled or committed anything in a topic that still exists.
func (b *Broker) hasConsumed(g *groupOffsets) bool {
	return g.begun() && b.Topics.Get(g.topic) != nil
}

// eachConsumed calls f with each group and each topic of consumedBy, until f returns false.
func (b *Broker) eachConsumed(f func(group, topic string) bool) {
	more := true
	subscribes := map[string]bool{}
	for parent, groups := range b.liteGroups() {
		for _, group := range groups {
			subscribes[group] = true
			more = more && f(group, parent)
		}
	}
	b.Consumers.each(func(g *ConsumerGroupInfo) {
		if subscribes[g.Group] {
			return
		}
		topics, ok := b.subscribed(g)
		subscribes[g.Group] = ok
		for _, topic := range topics {
			more = more && f(g.Group, topic)
		}
	})

	// For the groups whose subscriptions are unknown, go by their offsets.
	b.Offsets.table.each(func(_ string, g *groupOffsets) bool {
		if more && !subscribes[g.group] && b.hasConsumed(g) {
			more = f(g.group, g.topic)
		}
		return more
	})
}

// noteBegin records the first pull of a group that has committed nothing. Only members count, not a tool that inspects
// a queue.
func (b *Broker) noteBegin(group, topic []byte, queueID int32, offset int64) {
	g := b.Consumers.FindBytes(group)
	if g == nil || g.Broadcast() {
		return
	}
	if len(g.Subscriptions()) == 0 || g.SubscriptionBytes(topic) != nil {
		b.Offsets.noteFirstPull(group, topic, queueID, offset)
	}
}

// noteFirstPull keeps the lowest offset that a group has pulled before its first commit. After a restart its members
// may pull from a later offset, although they have consumed nothing.
func (m *ConsumerOffsetManager) noteFirstPull(group, topic []byte, queueID int32, offset int64) {
	q := m.slot(group, topic, queueID)
	if q == nil {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.first < 0 || offset < q.first {
		q.first = offset
	}
}

// firstPull returns the offset that noteFirstPull has kept, below 0 if there is none.
func (m *ConsumerOffsetManager) firstPull(group, topic string, queueID int32) int64 {
	q := m.find([]byte(group), []byte(topic), queueID)
	if q == nil {
		return -1
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.first
}

// begun reports whether a group has pulled or committed anything in the topic.
func (g *groupOffsets) begun() (yes bool) {
	furthest := func(q *queueOffset) int64 {
		return max(q.committed, q.first)
	}
	g.each(furthest, func(int, int64) {
		yes = true
	})
	return yes
}
