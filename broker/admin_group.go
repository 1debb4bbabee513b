package broker

import (
	"fmt"
	"slices"
	"strings"

	"rmq/broker/lite"
	"rmq/remoting/protocol"
)

// checkGroup validates the configuration that a client requests for a group. c.Attributes holds the requested changes
// on entry, and the group's resulting attributes on return.
func (p *processors) checkGroup(c *protocol.SubscriptionGroupConfig) error {
	if err := validateGroup(c.GroupName); err != nil {
		return err
	}
	if c.RetryQueueNums < 0 || c.RetryQueueNums > maxTopicQueues {
		return remarkf("retryQueueNums %d of group %s is not in 0 to %d", c.RetryQueueNums, c.GroupName, maxTopicQueues)
	}

	var current map[string]string
	if old := p.Groups.Get(c.GroupName); old != nil {
		current = old.Attributes
	}
	attributes, err := alterGroupAttributes(current, c.Attributes)
	c.Attributes = attributes
	return err
}

// updateGroup answers 200.
func (p *processors) updateGroup(x *exchange, _ *noHeader) error {
	var c protocol.SubscriptionGroupConfig
	if err := protocol.DecodeBody(x.req.Body, &c); err != nil {
		return fmt.Errorf("group: %w", err)
	}
	if err := p.checkGroup(&c); err != nil {
		return err
	}
	return p.Groups.Put(&c)
}

// updateGroupList answers 225: all of the groups, or none.
func (p *processors) updateGroupList(x *exchange, _ *noHeader) error {
	var b protocol.SubscriptionGroupList
	if err := protocol.DecodeBody(x.req.Body, &b); err != nil {
		return fmt.Errorf("groups: %w", err)
	}
	for i, c := range b.GroupConfigList {
		if c == nil {
			return remarkf("group %d of the list is null", i)
		}
		if err := p.checkGroup(c); err != nil {
			return err
		}
	}
	return p.Groups.Put(b.GroupConfigList...)
}

// allGroups answers 201: the whole table, or a page of it for callers that ask for one.
func (p *processors) allGroups(x *exchange, h *protocol.GetAllSubscriptionGroupHeader) error {
	rows := page(h.GroupSeq, h.MaxGroupNum)
	body, total := p.Groups.appendTable(nil, rows)
	n := int32(total)
	return x.table(body, protocol.GetAllSubscriptionGroupResponse{TotalGroupNum: &n})
}

// groupConfig answers 352.
func (p *processors) groupConfig(x *exchange, h *protocol.GroupHeader) error {
	c := p.Groups.Get(h.Group)
	if c == nil {
		return noGroup(h.Group)
	}
	return x.body(c)
}

// noGroup returns the refusal of a request about a group that does not exist.
func noGroup(group string) error {
	return answerf(protocol.ResponseSubscriptionGroupNotExist, "No group in this broker. group: %s", group)
}

// deleteGroup answers 207. A member that is still online creates the group again with its next heartbeat.
func (p *processors) deleteGroup(_ *exchange, h *protocol.DeleteSubscriptionGroupHeader) error {
	_, err := p.Groups.Delete(h.GroupName)
	p.lites.drop(func(b lite.Binding) bool {
		return b.Group == h.GroupName
	})
	if h.CleanOffset || h.RemoveOffset {
		p.forgetGroup(h.GroupName)
	}
	p.Stats.RemoveGroup(h.GroupName)
	if err != nil {
		return err
	}
	return unlessStored(p.persistProgress())
}

// barred returns a refusal if a group may not read a topic now. A request that was held calls it, because an
// administrator may have stopped the group since the request came.
func (b *Broker) barred(group, topic string) *refusal {
	g := b.Groups.Get(group)
	t := b.Topics.Get(topic)
	switch {
	case g == nil && !b.leads.Load():
		// The request has created the group here, and the leader's table has replaced that since.
	case g == nil:
		return refuse(protocol.ResponseSubscriptionGroupNotExist, "the group "+group+" has been deleted")
	case !g.ConsumeEnable, b.Groups.Forbidden(group, topic), t != nil && t.Perm&protocol.PermRead == 0:
		return refuse(protocol.ResponseNoPermission, "the group "+group+" may no longer read the topic "+topic)
	}
	return nil
}

// groupForbidden answers 353.
func (p *processors) groupForbidden(x *exchange, h *protocol.GroupForbiddenHeader) error {
	if p.Groups.Get(h.Group) == nil {
		return noGroup(h.Group)
	}
	if h.Readable != nil {
		if err := p.Groups.SetForbidden(h.Group, h.Topic, !*h.Readable); err != nil {
			return err
		}
	}
	readable := !p.Groups.Forbidden(h.Group, h.Topic)
	return x.body(protocol.GroupForbidden{
		Group:    h.Group,
		Topic:    h.Topic,
		Readable: readable,
	})
}

// consumerConnections answers 203. Tools recognize an offline group by CONSUMER_NOT_ONLINE.
func (p *processors) consumerConnections(x *exchange, h *protocol.ConsumerGroupHeader) error {
	g := p.Consumers.Find(h.ConsumerGroup)
	members := p.Consumers.Members(h.ConsumerGroup)
	if g == nil || len(members) == 0 {
		return answerf(protocol.ResponseConsumerNotOnline, "the consumer group[%s] not online", h.ConsumerGroup)
	}

	t := g.Traits()
	b := protocol.ConsumerConnection{
		ConsumeType:       t.ConsumeType,
		MessageModel:      t.MessageModel,
		ConsumeFromWhere:  t.ConsumeFromWhere,
		SubscriptionTable: map[string]protocol.SubscriptionData{},
	}
	for topic, s := range g.Subscriptions() {
		b.SubscriptionTable[topic] = *s
	}
	for _, ch := range members {
		b.ConnectionSet = append(b.ConnectionSet, ch.connection())
	}
	return x.body(b)
}

// producerConnections answers 204.
func (p *processors) producerConnections(x *exchange, h *protocol.ProducerGroupHeader) error {
	members := p.Producers.Members(h.ProducerGroup)
	if len(members) == 0 {
		return answerf(protocol.ResponseSystemError, "the producer group[%s] not exist", h.ProducerGroup)
	}
	var b protocol.ProducerConnection
	for _, ch := range members {
		b.ConnectionSet = append(b.ConnectionSet, ch.connection())
	}
	return x.body(b)
}

// allProducers answers 328.
func (p *processors) allProducers(x *exchange, _ *noHeader) error {
	b := protocol.ProducerTableInfo{
		Data: map[string][]protocol.ProducerInfo{},
	}
	for _, group := range p.Producers.Groups() {
		for _, ch := range p.Producers.Members(group) {
			b.Data[group] = append(b.Data[group], protocol.ProducerInfo{
				ClientID:            ch.ClientID,
				RemoteIP:            ch.Conn.RemoteAddr().String(),
				Language:            ch.Language,
				Version:             ch.Version,
				LastUpdateTimestamp: ch.seen.UnixMilli(),
				Protocol:            ch.Protocol,
			})
		}
	}
	return x.body(b)
}

// subscription answers 345.
func (p *processors) subscription(x *exchange, h *protocol.QuerySubscriptionHeader) error {
	return x.body(protocol.QuerySubscriptionResponseBody{
		Group:            h.Group,
		Topic:            h.Topic,
		SubscriptionData: p.Consumers.Subscription(h.Group, h.Topic),
	})
}

// consumeStats answers 208.
func (p *processors) consumeStats(x *exchange, h *protocol.GetConsumeStatsHeader) error {
	b := protocol.ConsumeStats{
		OffsetTable: map[protocol.MessageQueue]protocol.OffsetWrapper{},
	}
	var topics []string
	switch {
	case h.TopicList != "":
		topics = strings.Split(h.TopicList, ";")
	case h.Topic != "":
		topics = []string{h.Topic}
	default:
		topics = p.consumedBy(h.ConsumerGroup)
	}

	for _, topic := range topics {
		c := p.Topics.Get(topic)
		if c == nil {
			continue
		}
		if h.TopicList == "" && h.Topic != "" && !p.subscribes(h.ConsumerGroup, topic) {
			continue
		}
		p.addConsumeStats(&b, h.ConsumerGroup, topic, c.ReadQueueNums, false)
	}
	return x.body(b)
}

// addConsumeStats adds a group's progress in the queues of a topic to b: in all, or in those with a lag.
func (p *processors) addConsumeStats(
	b *protocol.ConsumeStats,
	group, topic string,
	queues int32,
	behindOnly bool,
) {
	for id := range queues {
		at := p.progressOf(group, topic, id)
		behind := at.end > at.next
		if behindOnly && !behind {
			continue
		}
		w := protocol.OffsetWrapper{
			BrokerOffset:   at.end,
			ConsumerOffset: at.next,
			PullOffset:     at.pulled,
			LastTimestamp:  max(p.storeTime(topic, id, at.next-1, 0), 0),
			Mode:           at.mode,
			Retrying:       at.retrying,
		}
		if behind {
			w.OldestTimestamp = p.storeTimeFrom(topic, id, at.oldest)
		}
		b.OffsetTable[p.queueOf(topic, id)] = w
	}
	b.ConsumeTPS += p.Stats.TPS("GROUP_GET_NUMS", topic+topicGroupSeparator+group)
}

// brokerConsumeStats answers 317: 208 for all groups.
func (p *processors) brokerConsumeStats(x *exchange, h *protocol.BrokerLagHeader) error {
	b := protocol.ConsumeStatsList{BrokerAddr: p.advertised()}

	// Collect the topics of all groups in one pass: consumedBy may scan all offsets for each group.
	topics := map[string][]string{} // by group
	p.eachConsumed(func(group, topic string) bool {
		topics[group] = append(topics[group], topic)
		return true
	})

	groups, _, _ := p.Groups.Snapshot()
	for _, group := range groups {
		list := []protocol.ConsumeStats{}
		consumed := slices.Sorted(slices.Values(topics[group.GroupName]))
		for _, topic := range consumed {
			c := p.Topics.Get(topic)
			if c == nil {
				continue
			}
			if h.IsOrder && !c.Order {
				continue
			}

			s := protocol.ConsumeStats{
				OffsetTable: map[protocol.MessageQueue]protocol.OffsetWrapper{},
			}
			p.addConsumeStats(&s, group.GroupName, topic, c.ReadQueueNums, h.BehindOnly)
			for _, w := range s.OffsetTable {
				b.TotalDiff += w.BrokerOffset - w.ConsumerOffset
				b.TotalInflightDiff += w.PullOffset - w.ConsumerOffset
			}
			list = append(list, s)
		}

		ofGroup := map[string][]protocol.ConsumeStats{group.GroupName: list}
		b.ConsumeStatsList = append(b.ConsumeStatsList, ofGroup)
	}
	return x.body(b)
}

// messageState answers GET_MESSAGE_STATE.
func (p *processors) messageState(x *exchange, h *protocol.MessageStateHeader) error {
	consumed, err := p.isConsumed(h.ConsumerGroup, h.Topic, h.QueueID, h.Offset)
	if err != nil {
		return err
	}
	return x.ext(protocol.MessageStateResponse{Consumed: consumed})
}
