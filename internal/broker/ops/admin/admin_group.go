package admin

import (
	"fmt"
	"slices"
	"strings"

	"rmq/internal/broker/core/metadata"
	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/unused"
	"rmq/remoting/protocol"
)

// checkGroup validates the configuration that a client requests for a group. c.Attributes holds the requested changes
// on entry, and the group's resulting attributes on return.
func (svc *Service) checkGroup(c *protocol.SubscriptionGroupConfig) error {
	if err := names.ValidateGroup(c.GroupName); err != nil {
		return err
	}
	if c.RetryQueueNums < 0 || c.RetryQueueNums > maxTopicQueues {
		return reject.Invalidf("retryQueueNums %d of consumer group %s is not in 0 to %d",
			c.RetryQueueNums, c.GroupName, maxTopicQueues)
	}

	var current map[string]string
	if old := svc.meta.Groups.Get(c.GroupName); old != nil {
		current = old.Attributes
	}
	attributes, err := metadata.AlterGroupAttributes(current, c.Attributes)
	c.Attributes = attributes
	for _, notice := range unused.OfGroup(attributes) {
		svc.Log.Warn("unused attribute", "group", c.GroupName, "notice", notice)
	}
	return err
}

// updateGroup answers 200.
func (svc *Service) updateGroup(x *rpc.Exchange, _ *rpc.NoHeader) error {
	var c protocol.SubscriptionGroupConfig
	if err := codec.DecodeBody(x.Req.Body, &c); err != nil {
		return fmt.Errorf("consumer group: %w", err)
	}
	if err := svc.checkGroup(&c); err != nil {
		return err
	}
	return svc.meta.Groups.Put(&c)
}

// updateGroupList answers 225: all of the groups, or none.
func (svc *Service) updateGroupList(x *rpc.Exchange, _ *rpc.NoHeader) error {
	var b codec.SubscriptionGroupList
	if err := codec.DecodeBody(x.Req.Body, &b); err != nil {
		return fmt.Errorf("consumer groups: %w", err)
	}
	for i, c := range b.GroupConfigList {
		if c == nil {
			return reject.Invalidf("consumer group %d of the list is null", i)
		}
		if err := svc.checkGroup(c); err != nil {
			return err
		}
	}
	return svc.meta.Groups.Put(b.GroupConfigList...)
}

// allGroups answers 201: the whole table, or a page of it for callers that ask for one.
func (svc *Service) allGroups(x *rpc.Exchange, h *codec.GetAllSubscriptionGroupHeader) error {
	rows := page(h.GroupSeq, h.MaxGroupNum)
	body, total := svc.meta.Groups.AppendTable(nil, rows)
	n := int32(total)
	return x.Table(body, codec.GetAllSubscriptionGroupResponse{TotalGroupNum: &n})
}

// groupConfig answers 352.
func (svc *Service) groupConfig(x *rpc.Exchange, h *codec.GroupHeader) error {
	c := svc.meta.Groups.Get(h.Group)
	if c == nil {
		return metadata.NoGroup(h.Group)
	}
	return x.Body(c)
}

// deleteGroup answers 207. A member that is still online creates the group again with its next heartbeat.
func (svc *Service) deleteGroup(_ *rpc.Exchange, h *codec.DeleteSubscriptionGroupHeader) error {
	term := svc.lead.Term()
	_, err := svc.meta.Groups.Delete(h.GroupName)
	if lites := svc.progress.Lites; lites != nil {
		lites.Unsubscribe(h.GroupName)
	}
	if h.CleanOffset || h.RemoveOffset {
		svc.progress.ForgetGroup(h.GroupName)
	}
	svc.Stats.RemoveGroup(h.GroupName)
	if err != nil {
		return err
	}
	return reject.UnlessStored(svc.progress.PersistProgress(term))
}

// groupForbidden answers 353.
func (svc *Service) groupForbidden(x *rpc.Exchange, h *codec.GroupForbiddenHeader) error {
	if svc.meta.Groups.Get(h.Group) == nil {
		return metadata.NoGroup(h.Group)
	}
	if h.Readable != nil {
		if err := svc.meta.Groups.SetForbidden(h.Group, h.Topic, !*h.Readable); err != nil {
			return err
		}
	}
	readable := !svc.meta.Groups.Forbidden(h.Group, h.Topic)
	return x.Body(codec.GroupForbidden{
		Group:    h.Group,
		Topic:    h.Topic,
		Readable: readable,
	})
}

// consumerConnections answers 203. Tools recognize an offline group by CONSUMER_NOT_ONLINE.
func (svc *Service) consumerConnections(x *rpc.Exchange, h *codec.ConsumerGroupHeader) error {
	g := svc.clients.Consumers.Find(h.ConsumerGroup)
	members := svc.clients.Consumers.Members(h.ConsumerGroup)
	if g == nil || len(members) == 0 {
		return reject.Errorf(protocol.ResponseConsumerNotOnline, "the consumer group[%s] not online", h.ConsumerGroup)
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
		b.ConnectionSet = append(b.ConnectionSet, ch.Connection())
	}
	return x.Body(b)
}

// producerConnections answers 204.
func (svc *Service) producerConnections(x *rpc.Exchange, h *codec.ProducerGroupHeader) error {
	members := svc.clients.Producers.Members(h.ProducerGroup)
	if len(members) == 0 {
		return reject.Errorf(protocol.ResponseSystemError, "the producer group[%s] not exist", h.ProducerGroup)
	}
	var b protocol.ProducerConnection
	for _, ch := range members {
		b.ConnectionSet = append(b.ConnectionSet, ch.Connection())
	}
	return x.Body(b)
}

// allProducers answers 328.
func (svc *Service) allProducers(x *rpc.Exchange, _ *rpc.NoHeader) error {
	b := codec.ProducerTableInfo{
		Data: map[string][]codec.ProducerInfo{},
	}
	for _, group := range svc.clients.Producers.Groups() {
		for _, ch := range svc.clients.Producers.Members(group) {
			b.Data[group] = append(b.Data[group], codec.ProducerInfo{
				ClientID:            ch.ClientID,
				RemoteIP:            ch.Conn.RemoteAddr().String(),
				Language:            ch.Language,
				Version:             ch.Version,
				LastUpdateTimestamp: ch.Seen.UnixMilli(),
				Protocol:            ch.Protocol,
			})
		}
	}
	return x.Body(b)
}

// subscription answers 345.
func (svc *Service) subscription(x *rpc.Exchange, h *codec.QueryConsumeTimeSpanHeader) error {
	return x.Body(codec.QuerySubscriptionResponseBody{
		Group:            h.Group,
		Topic:            h.Topic,
		SubscriptionData: svc.clients.Consumers.Subscription(h.Group, h.Topic),
	})
}

// consumeStats answers 208.
func (svc *Service) consumeStats(x *rpc.Exchange, h *codec.GetConsumeStatsHeader) error {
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
		topics = svc.progress.ConsumedBy(h.ConsumerGroup)
	}

	for _, topic := range topics {
		c := svc.meta.Topics.Get(topic)
		if c == nil {
			continue
		}
		if h.TopicList == "" && h.Topic != "" && !svc.progress.Subscribes(h.ConsumerGroup, topic) {
			continue
		}
		svc.addConsumeStats(&b, h.ConsumerGroup, topic, c.ReadQueueNums, false)
	}
	return x.Body(b)
}

// addConsumeStats adds a group's progress in the queues of a topic to b: in all, or in those with a lag.
func (svc *Service) addConsumeStats(
	b *protocol.ConsumeStats,
	group, topic string,
	queues int32,
	behindOnly bool,
) {
	for id := range queues {
		at := svc.progress.ProgressOf(group, topic, id)
		behind := at.End > at.Next
		if behindOnly && !behind {
			continue
		}
		w := protocol.OffsetWrapper{
			BrokerOffset:   at.End,
			ConsumerOffset: at.Next,
			PullOffset:     at.Pulled,
			LastTimestamp:  max(svc.store.StoreTimeOr(topic, id, at.Next-1, 0), 0),
			Mode:           at.Mode,
			Retrying:       at.Retrying,
		}
		if behind {
			w.OldestTimestamp = svc.progress.StoreTimeFrom(topic, id, at.Oldest)
		}
		b.OffsetTable[svc.queueOf(topic, id)] = w
	}
	b.ConsumeTPS += svc.Stats.TPS("GROUP_GET_NUMS", topic+names.TopicGroupSeparator+group)
}

// brokerConsumeStats answers 317: 208 for all groups.
func (svc *Service) brokerConsumeStats(x *rpc.Exchange, h *codec.BrokerLagHeader) error {
	b := codec.ConsumeStatsList{BrokerAddr: svc.Advertised()}

	// Collect the topics of all groups in one pass: ConsumedBy may scan all offsets for each group.
	topics := map[string][]string{} // by group
	svc.progress.EachConsumed(func(group, topic string) bool {
		topics[group] = append(topics[group], topic)
		return true
	})

	groups, _, _ := svc.meta.Groups.Snapshot()
	for _, group := range groups {
		list := []protocol.ConsumeStats{}
		consumed := slices.Sorted(slices.Values(topics[group.GroupName]))
		for _, topic := range consumed {
			c := svc.meta.Topics.Get(topic)
			if c == nil {
				continue
			}
			if h.IsOrder && !c.Order {
				continue
			}

			s := protocol.ConsumeStats{
				OffsetTable: map[protocol.MessageQueue]protocol.OffsetWrapper{},
			}
			svc.addConsumeStats(&s, group.GroupName, topic, c.ReadQueueNums, h.BehindOnly)
			for _, w := range s.OffsetTable {
				b.TotalDiff += w.BrokerOffset - w.ConsumerOffset
				b.TotalInflightDiff += w.PullOffset - w.ConsumerOffset
			}
			list = append(list, s)
		}

		ofGroup := map[string][]protocol.ConsumeStats{group.GroupName: list}
		b.ConsumeStatsList = append(b.ConsumeStatsList, ofGroup)
	}
	return x.Body(b)
}

// messageState answers GET_MESSAGE_STATE.
func (svc *Service) messageState(x *rpc.Exchange, h *codec.MessageStateHeader) error {
	consumed, err := svc.progress.IsConsumed(h.ConsumerGroup, h.Topic, h.QueueID, h.Offset)
	if err != nil {
		return err
	}
	return x.Ext(codec.MessageStateResponse{Consumed: consumed})
}
