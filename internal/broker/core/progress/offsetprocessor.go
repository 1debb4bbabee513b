package progress

import (
	"math"
	"slices"
	"strings"

	"rmq/engine"
	"rmq/internal/broker/core/clients"
	"rmq/internal/broker/core/lead"
	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// queryOffset answers 14. For a group without a committed offset the answer decides where the group begins, see
// [clients.Service.StartFor]. After QUERY_NOT_FOUND the client begins according to its ConsumeFromWhere.
func (svc *Service) queryOffset(x *rpc.Exchange, h *codec.QueryOffsetHeader) error {
	offset, ok := svc.clients.Offsets.Query([]byte(h.ConsumerGroup), []byte(h.Topic), h.QueueID)
	if ok {
		return x.Ext(codec.OffsetResponse{Offset: offset})
	}
	if !svc.lead.Leads() && svc.clients.Offsets.Table.Len() == 0 {
		// This slave has not received the table yet. The group may have offsets, and would skip or repeat messages.
		return reject.Errorf(protocol.ResponseSystemError,
			"this broker does not lead and knows no consumer offsets yet: ask the master, or again later")
	}
	if h.SetZeroIfNotFound != nil && !*h.SetZeroIfNotFound {
		return reject.Errorf(protocol.ResponseQueryNotFound, "Not found, do not set to zero, maybe this group boot first")
	}
	if offset, ok := svc.clients.StartFor(h.ConsumerGroup, h.Topic, h.QueueID); ok {
		return x.Ext(codec.OffsetResponse{Offset: offset})
	}
	return reject.Errorf(protocol.ResponseQueryNotFound, "Not found, maybe this group consumer boot first")
}

// updateOffsetHeader is codec.UpdateOffsetHeader with pointers for the fields that may be missing.
type updateOffsetHeader struct {
	ConsumerGroup string `ext:"consumerGroup,required"`
	Topic         string `ext:"topic,required"`
	QueueID       *int32 `ext:"queueId"`
	CommitOffset  *int64 `ext:"commitOffset"`
	Reset         bool   `ext:"reset"`
}

// updateOffset answers 15.
func (svc *Service) updateOffset(x *rpc.Exchange, h *updateOffsetHeader) error {
	switch {
	case svc.meta.Groups.Get(h.ConsumerGroup) == nil:
		return reject.Errorf(protocol.ResponseSubscriptionGroupNotExist, "Group %s not exist!", h.ConsumerGroup)
	case svc.meta.Topics.Get(h.Topic) == nil:
		return reject.Errorf(protocol.ResponseTopicNotExist, "Topic %s not exist!", h.Topic)
	case h.QueueID == nil:
		return reject.Errorf(protocol.ResponseInvalidParameter, "QueueId is null, topic is %s", h.Topic)
	case *h.QueueID < 0 || *h.QueueID >= names.MaxQueueID:
		return reject.Errorf(protocol.ResponseInvalidParameter,
			"queueId %d is not in 0 to %d, topic is %s", *h.QueueID, names.MaxQueueID-1, h.Topic)
	case h.CommitOffset == nil:
		return reject.Errorf(protocol.ResponseInvalidParameter, "Offset is null, topic is %s", h.Topic)
	}

	// Apache's tools set offsets with plain commits, which a group that pops would not read.
	isLite := svc.IsLite(h.ConsumerGroup, h.Topic)
	pops := svc.lead.Leads() && svc.PopQueue(h.ConsumerGroup, h.Topic, *h.QueueID) != nil
	switch {
	case h.Reset, pops && !svc.isMember(x, h.ConsumerGroup):
		return svc.setOffset(h)
	case isLite && !svc.isMember(x, h.ConsumerGroup):
		// They copy the figures of 208, which are no positions for such a group.
		return reject.Errorf(protocol.ResponseIllegalOperation,
			"consumer group %s has a position in each lite topic of %s, and no offset: "+
				"use resetOffsetByTime, or cloneGroupOffset of rmq's mqadmin", h.ConsumerGroup, h.Topic)
	}

	// A commit shows that the owner of the queue's lock is alive, unless it was sent before its connection closed.
	select {
	case <-x.Conn.Done():
	default:
		svc.clients.Locks.Used(h.ConsumerGroup, h.Topic, *h.QueueID)
	}

	if topic := svc.meta.Topics.Get(h.Topic); topic != nil {
		if err := svc.clients.Admit(h.ConsumerGroup, topic, false); err != nil {
			return err
		}
	}
	svc.clients.Begin(h.ConsumerGroup, h.Topic)
	accepted := svc.clients.Offsets.Commit([]byte(h.ConsumerGroup), []byte(h.Topic), *h.QueueID, *h.CommitOffset)
	if !accepted {
		x.Resp.SetRemark("Offset has been previously reset")
	}
	return nil
}

// isMember reports whether a request comes from a member of a group.
func (svc *Service) isMember(x *rpc.Exchange, group string) bool {
	return slices.ContainsFunc(svc.clients.Consumers.Members(group), func(ch *clients.ClientChannel) bool {
		return ch.Conn == x.Conn
	})
}

// setOffset moves a group to the offset in an administrator's commit.
func (svc *Service) setOffset(h *updateOffsetHeader) error {
	term := svc.lead.Term()
	if !svc.lead.Writes() {
		return lead.ErrNotWriting
	}
	if *h.CommitOffset < 0 {
		return reject.Invalidf("the offset is %d, use 0 or more", *h.CommitOffset)
	}
	_, end, _ := svc.store.QueueRange(h.Topic, *h.QueueID)
	_, err := svc.MoveGroup(&GroupMove{
		Group:   h.ConsumerGroup,
		Topic:   h.Topic,
		QueueID: *h.QueueID,
		To:      clients.Position{Next: min(*h.CommitOffset, end)},
		HandOut: svc.clients.Consumers.Find(h.ConsumerGroup) != nil,
	})
	if err != nil {
		return err
	}
	return reject.UnlessStored(svc.PersistProgress(term))
}

// maxOffset answers 30: the offset of the next message, or 0 for a queue that does not exist.
func (svc *Service) maxOffset(x *rpc.Exchange, h *codec.QueueHeader) error {
	_, high, _ := svc.store.QueueRange(h.Topic, h.QueueID)
	return x.Ext(codec.OffsetResponse{Offset: high})
}

// minOffset answers 31.
func (svc *Service) minOffset(x *rpc.Exchange, h *codec.QueueHeader) error {
	low, _, _ := svc.store.QueueRange(h.Topic, h.QueueID)
	return x.Ext(codec.OffsetResponse{Offset: low})
}

// searchOffset answers 29.
func (svc *Service) searchOffset(x *rpc.Exchange, h *codec.SearchOffsetHeader) error {
	bound := engine.LowerBound
	if strings.EqualFold(h.BoundaryType, codec.BoundaryUpper) {
		bound = engine.UpperBound
	}
	offset, err := svc.store.OffsetByTime(h.Topic, h.QueueID, h.Timestamp, bound)
	if err != nil {
		return err
	}
	return x.Ext(codec.OffsetResponse{Offset: offset})
}

// earliestStoreTime answers 32.
func (svc *Service) earliestStoreTime(x *rpc.Exchange, h *codec.QueueHeader) error {
	low, _, _ := svc.store.Backend.QueueRange(h.Topic, h.QueueID)
	stored := svc.store.StoreTimeOr(h.Topic, h.QueueID, low, -1)
	return x.Ext(codec.EarliestStoreTimeResponse{Timestamp: stored})
}

// cloneOffset answers 314: it copies the progress of one group to another. Without a topic it copies that in all topics
// of the source. Apache intends the same, but does nothing in that case.
func (svc *Service) cloneOffset(_ *rpc.Exchange, h *codec.CloneGroupOffsetHeader) error {
	term := svc.lead.Term()
	if !svc.lead.Writes() {
		return lead.ErrNotWriting
	}
	topics := []string{h.Topic}
	if strings.TrimSpace(h.Topic) == "" {
		topics = svc.topicsOf(h.SrcGroup)
	}
	for _, topic := range topics {
		c := svc.meta.Topics.Get(topic)
		if c == nil {
			svc.Log.Warn("clone offsets: no such topic", "topic", topic)
			continue
		}
		if !h.Offline && !svc.Subscribes(h.SrcGroup, topic) {
			svc.Log.Warn("clone offsets: the consumer group is online and does not subscribe to the topic",
				"group", h.SrcGroup, "topic", topic)
			continue
		}
		if err := svc.cloneGroup(h.SrcGroup, h.DestGroup, c); err != nil {
			return err
		}
	}
	return svc.PersistProgress(term)
}

// topicsOf lists the topics in which a group has offsets, or positions in lite topics.
func (svc *Service) topicsOf(group string) []string {
	topics := svc.clients.Offsets.TopicsOf(group)
	if parent, ok := svc.parentOf(group); ok && !slices.Contains(topics, parent) {
		topics = append(topics, parent)
	}
	return topics
}

// Subscribes reports whether a group subscribes to a topic. It is also true if the group's subscriptions are unknown.
func (svc *Service) Subscribes(group, topic string) bool {
	g := svc.clients.Consumers.Find(group)
	return g == nil || len(g.Subscriptions()) == 0 || g.Subscription(topic) != nil
}

// correctionOffset answers 308: the lowest offset of any group in each queue of a topic, or math.MaxInt64 where
// compareGroup is behind all of them. The offsets of filterGroups are deleted first, as in Apache.
func (svc *Service) correctionOffset(x *rpc.Exchange, h *codec.QueryCorrectionOffsetHeader) error {
	for group := range strings.SplitSeq(h.FilterGroups, ",") {
		group = strings.TrimSpace(group)
		if group == "" {
			continue
		}
		term := svc.lead.Term()
		if !svc.lead.Writes() {
			return lead.ErrNotWriting
		}
		svc.ForgetGroup(group)
		if err := reject.UnlessStored(svc.PersistProgress(term)); err != nil {
			return err
		}
	}

	lowest := map[int32]int64{}
	for _, group := range svc.clients.Offsets.GroupsOf(h.Topic) {
		for id, offset := range svc.clients.Offsets.Offsets(group, h.Topic) {
			low, _, _ := svc.store.Backend.QueueRange(h.Topic, id)
			if offset < low {
				continue // the queue no longer has this offset
			}
			current, ok := lowest[id]
			if !ok || offset < current {
				lowest[id] = offset
			}
		}
	}

	for id, offset := range svc.clients.Offsets.Offsets(h.CompareGroup, h.Topic) {
		current, ok := lowest[id]
		if ok && current > offset {
			lowest[id] = math.MaxInt64
		}
	}
	return x.Body(codec.CorrectionOffsetBody{CorrectionOffsets: lowest})
}

// topicsByConsumer answers 343.
func (svc *Service) topicsByConsumer(x *rpc.Exchange, h *codec.GroupHeader) error {
	return x.Body(codec.TopicList{
		TopicList:  svc.topicsOf(h.Group),
		BrokerAddr: svc.Advertised(),
	})
}

// allOffsets answers 43, for slaves: the document as it would be saved now.
func (svc *Service) allOffsets(x *rpc.Exchange, _ *rpc.NoHeader) error {
	return x.Table(svc.clients.Offsets.Encode(), rpc.NoHeader{})
}
