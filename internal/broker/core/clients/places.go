package clients

import (
	"rmq/internal/base/memory"
	"rmq/internal/broker/core/names"
	"rmq/message"
	"rmq/remoting/protocol"
)

// Admit charges the places of a group in all queues of a topic when it first comes there, or returns why there is no memory for
// them. So a group that has begun is never rejected for them. A node that does not lead takes what its leader has.
func (svc *Service) Admit(group string, topic *protocol.TopicConfig, pops bool) error {
	if svc.Memory.Limit == 0 {
		return nil
	}
	g := svc.Offsets.of(group, topic.TopicName)
	if g == nil {
		if !svc.lead.Leads() || names.IsSystemGroup(group) || topic.TopicName == message.RetryPrefix+group {
			return nil
		}
		queues := max(topic.ReadQueueNums, topic.WriteQueueNums)
		price := memory.Place.Bytes
		if pops {
			price += memory.PopPlace.Bytes
		}
		// The members of a group come together, and must not each be charged.
		svc.admitting.Lock()
		defer svc.admitting.Unlock()
		if svc.Offsets.of(group, topic.TopicName) == nil {
			what := "consumer group " + group + " in the topic " + topic.TopicName
			if err := svc.Memory.Admit(memory.Subscription, int64(queues)*price, what); err != nil {
				return err
			}
		}
		g = svc.Offsets.group(group, topic.TopicName)
		g.queues.Grow(int(queues))
	}
	if pops && !g.pops.Load() {
		g.pops.Store(true)
	}
	return nil
}

// Count implements [feature.Feature].
func (svc *Service) Count(b *memory.Bill) {
	popped := 0
	svc.Offsets.Table.Each(func(_ string, g *GroupOffsets) bool {
		b.Add(memory.Subscription, 1)
		b.Add(memory.Place, g.queues.Len())
		if g.pops.Load() {
			popped += g.queues.Len()
		}
		return true
	})
	// After a start, and at a replica, only the table of pops shows who pops.
	b.Add(memory.PopPlace, max(popped, svc.PopPlaces()))
}
