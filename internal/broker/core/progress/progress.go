package progress

import (
	"time"

	"rmq/engine"
	"rmq/internal/broker/core/clients"
	"rmq/internal/broker/core/names"
	"rmq/internal/wire/codec"
	"rmq/message"
)

// ProgressOf returns the progress of a group in a queue. Without a committed offset it counts from where the group
// began or would begin, because a group that hangs at its first message lags too. Requests for a committed offset
// never get that answer. Messages that retention has removed do not count as lag.
func (svc *Service) ProgressOf(group, topic string, queueID int32) clients.Progress {
	low, _, _ := svc.store.QueueRange(topic, queueID)
	p := svc.storedProgress(group, topic, queueID)
	p.Next = max(p.Next, min(low, p.End))
	p.Pulled = max(p.Pulled, p.Next)
	return p
}

// OldestOf returns the offset of the oldest message of a queue that a group has not consumed. Unlike ProgressOf it is exact for
// any number of lite topics.
func (svc *Service) OldestOf(group, topic string, queueID int32) int64 {
	if c := svc.liteGroup(group, topic); c != nil && queueID == names.LiteQueue {
		return svc.Lites.OldestOf(c)
	}
	return svc.storedProgress(group, topic, queueID).Oldest
}

// storedProgress is ProgressOf without regard to retention.
func (svc *Service) storedProgress(group, topic string, queueID int32) clients.Progress {
	g := []byte(group)
	t := []byte(topic)
	_, end, _ := svc.store.QueueRange(topic, queueID)
	if c := svc.liteGroup(group, topic); c != nil {
		return svc.Lites.ProgressOf(c, queueID, end)
	}
	if q := svc.PopQueue(group, topic, queueID); q != nil {
		return q.Progress(end)
	}

	next, committed := svc.clients.Offsets.Query(g, t, queueID)
	if !committed {
		next = svc.beginOf(group, topic, queueID)
	}
	pulled, _ := svc.clients.Offsets.PullOffset(g, t, queueID)
	return clients.Progress{
		Next:    next,
		Pulled:  max(next, pulled),
		End:     end,
		Oldest:  next,
		Waiting: max(next, pulled),
	}
}

// IsConsumed reports whether a group is done with one message.
func (svc *Service) IsConsumed(group, topic string, queueID int32, offset int64) (bool, error) {
	if svc.IsLite(group, topic) {
		return svc.Lites.IsConsumed(group, topic, queueID, offset)
	}
	if q := svc.PopQueue(group, topic, queueID); q != nil {
		return q.Acknowledged(offset), nil
	}
	return offset < svc.storedProgress(group, topic, queueID).Next, nil
}

// StoreTimeFrom returns the store time of the oldest message from offset on, 0 if there is none.
func (svc *Service) StoreTimeFrom(topic string, queueID int32, offset int64) int64 {
	low, _, _ := svc.store.Backend.QueueRange(topic, queueID)
	offset = max(offset, low)
	if svc.store.Cold(topic, queueID, offset) {
		// A scrape must not wait for the bucket: it carries the alert that the bucket is away.
		if near := svc.store.Tier.TimeNear(topic, queueID, offset); near > 0 {
			return near
		}
		offset, _, _ = svc.store.Local().QueueRange(topic, queueID)
	}
	return svc.store.StoreTimeOr(topic, queueID, offset, 0)
}

// consumeTimestampDefault is the default age of the first message for members that begin at a time. They may be set to
// another age, but heartbeats do not carry it.
const consumeTimestampDefault = 30 * time.Minute

// beginOf returns the first offset of a group in a queue without a committed one.
func (svc *Service) beginOf(group, topic string, queueID int32) int64 {
	low, high, _ := svc.store.QueueRange(topic, queueID)
	members := svc.clients.Consumers.Find(group)
	if members != nil && members.Broadcast() {
		return high // each member keeps its own offsets
	}
	if !svc.lead.Leads() && svc.clients.Offsets.Table.Len() == 0 {
		return high // a slave that has not had the table yet
	}

	// Prefer what is certain. The members' setting comes last.
	start, fixed := svc.clients.StartOf(group, topic, queueID)
	var from string
	if members != nil {
		from = members.Traits().ConsumeFromWhere
	}
	switch {
	case members != nil && members.Subscription(topic) == nil && !fixed:
		return high // the members have chosen other queues
	case from == codec.ConsumeFromFirstOffset:
		return low
	case fixed:
		return start
	case svc.clients.BeginsAtZero(topic, queueID):
		return low
	case members == nil:
		return low // it is not known where they would begin: count all there is
	case from == codec.ConsumeFromTimestamp:
		since := svc.StoreClock.Now().Add(-consumeTimestampDefault).UnixMilli()
		search := svc.store.OffsetByTime
		if svc.store.Cold(topic, queueID, low) {
			search = svc.store.Local().OffsetByTime // a scrape must not wait for the bucket
		}
		at, err := search(topic, queueID, since, engine.LowerBound)
		if err == nil {
			return at
		}
	}
	return high
}

// subscribed returns the topics that the members of a group subscribe to. ok is false if they are unknown: the group
// has no members, or they choose their queues themselves.
func (svc *Service) subscribed(g *clients.ConsumerGroupInfo) (topics []string, ok bool) {
	if g == nil || len(g.Subscriptions()) == 0 {
		return nil, false
	}
	if g.Broadcast() {
		return nil, true // each member keeps its own offsets
	}
	for topic := range g.Subscriptions() {
		if svc.meta.Topics.Get(topic) != nil {
			topics = append(topics, topic)
		}
	}

	// Clients of the gRPC port pop the retry topic without a subscription. It counts once it has had a message.
	retry := message.RetryPrefix + g.Group
	_, end, _ := svc.store.QueueRange(retry, 0)
	if end > 0 && g.Subscription(retry) == nil && svc.PopQueue(g.Group, retry, 0) != nil {
		topics = append(topics, retry)
	}
	return topics, true
}

// parentOf returns the topic whose lite topics a group consumes, if this broker has both. Such a group has no offsets.
func (svc *Service) parentOf(group string) (topic string, ok bool) {
	g := svc.meta.Groups.Get(group)
	if g == nil {
		return "", false
	}
	return codec.LiteParent(g), svc.meta.Topics.Get(codec.LiteParent(g)) != nil
}

// ConsumedBy returns the topics that a group subscribes to or, if those are unknown, the topics that it has consumed.
func (svc *Service) ConsumedBy(group string) []string {
	if parent, ok := svc.parentOf(group); ok {
		return []string{parent}
	}
	topics, ok := svc.subscribed(svc.clients.Consumers.Find(group))
	if ok {
		return topics
	}
	svc.clients.Offsets.Table.Each(func(_ string, g *clients.GroupOffsets) bool {
		if g.Group == group && svc.hasConsumed(g) {
			topics = append(topics, g.Topic)
		}
		return true
	})
	return topics
}

// hasConsumed reports whether a group has pulled or committed anything in a topic that still exists.
func (svc *Service) hasConsumed(g *clients.GroupOffsets) bool {
	return g.Begun() && svc.meta.Topics.Get(g.Topic) != nil
}

// EachConsumed calls f with each group and each topic of ConsumedBy, until f returns false.
func (svc *Service) EachConsumed(f func(group, topic string) bool) {
	more := true
	subscribes := map[string]bool{}
	for parent, groups := range svc.LiteGroups() {
		for _, group := range groups {
			subscribes[group] = true
			more = more && f(group, parent)
		}
	}
	svc.clients.Consumers.Each(func(g *clients.ConsumerGroupInfo) {
		if subscribes[g.Group] {
			return
		}
		topics, ok := svc.subscribed(g)
		subscribes[g.Group] = ok
		for _, topic := range topics {
			more = more && f(g.Group, topic)
		}
	})

	// For the groups whose subscriptions are unknown, go by their offsets.
	svc.clients.Offsets.Table.Each(func(_ string, g *clients.GroupOffsets) bool {
		if more && !subscribes[g.Group] && svc.hasConsumed(g) {
			more = f(g.Group, g.Topic)
		}
		return more
	})
}
