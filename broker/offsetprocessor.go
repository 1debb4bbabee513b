package broker

import (
	"math"
	"slices"
	"strings"

	"rmq/broker/pop"
	"rmq/engine"
	"rmq/remoting/protocol"
)

// queryOffset answers 14. For a group without a committed offset the answer decides where the group begins. It is 0
// while the queue is empty or its very first message is still there and recent, so that a new group reads a new topic
// from its start. Otherwise it is QUERY_NOT_FOUND, and the client begins according to its ConsumeFromWhere.
func (p *processors) queryOffset(x *exchange, h *protocol.QueryOffsetHeader) error {
	offset, ok := p.Offsets.Query([]byte(h.ConsumerGroup), []byte(h.Topic), h.QueueID)
	if ok {
		return x.ext(protocol.OffsetResponse{Offset: offset})
	}
	if !p.leads.Load() && p.Offsets.table.len() == 0 {
		// This slave has not received the table yet. The group may have offsets, and would skip or repeat messages.
		return answerf(protocol.ResponseSystemError,
			"this broker does not lead and knows no consumer offsets yet: ask the master, or again later")
	}
	if h.SetZeroIfNotFound != nil && !*h.SetZeroIfNotFound {
		return answerf(protocol.ResponseQueryNotFound, "Not found, do not set to zero, maybe this group boot first")
	}
	if p.beginsAtZero(h.Topic, h.QueueID) {
		low, _, _ := p.store.QueueRange(h.Topic, h.QueueID)
		return x.ext(protocol.OffsetResponse{Offset: low})
	}
	return answerf(protocol.ResponseQueryNotFound, "Not found, maybe this group consumer boot first")
}

// updateOffsetHeader is protocol.UpdateOffsetHeader with pointers for the fields that may be missing.
type updateOffsetHeader struct {
	ConsumerGroup string `ext:"consumerGroup,required"`
	Topic         string `ext:"topic,required"`
	QueueID       *int32 `ext:"queueId"`
	CommitOffset  *int64 `ext:"commitOffset"`
	Reset         bool   `ext:"reset"`
}

// updateOffset answers 15.
func (p *processors) updateOffset(x *exchange, h *updateOffsetHeader) error {
	switch {
	case p.Groups.Get(h.ConsumerGroup) == nil:
		return answerf(protocol.ResponseSubscriptionGroupNotExist, "Group %s not exist!", h.ConsumerGroup)
	case p.Topics.Get(h.Topic) == nil:
		return answerf(protocol.ResponseTopicNotExist, "Topic %s not exist!", h.Topic)
	case h.QueueID == nil:
		return answerf(protocol.ResponseInvalidParameter, "QueueId is null, topic is %s", h.Topic)
	case *h.QueueID < 0 || *h.QueueID >= maxQueueID:
		return answerf(protocol.ResponseInvalidParameter,
			"queueId %d is not in 0 to %d, topic is %s", *h.QueueID, maxQueueID-1, h.Topic)
	case h.CommitOffset == nil:
		return answerf(protocol.ResponseInvalidParameter, "Offset is null, topic is %s", h.Topic)
	}

	// Apache's tools set offsets with plain commits, which a group that pops would not read.
	_, isLite := p.liteBinding(h.ConsumerGroup, h.Topic)
	pops := p.leads.Load() && p.pops.current(h.ConsumerGroup, h.Topic, *h.QueueID) != nil
	switch {
	case h.Reset, pops && !p.isMember(x, h.ConsumerGroup):
		return p.setOffset(h)
	case isLite && !p.isMember(x, h.ConsumerGroup):
		// They copy the figures of 208, which are no positions for such a group.
		return answerf(protocol.ResponseIllegalOperation,
			"the group %s has a position in each lite topic of %s, and no offset: "+
				"use resetOffsetByTime, or cloneGroupOffset of rmq's mqadmin", h.ConsumerGroup, h.Topic)
	}

	// A commit shows that the owner of the queue's lock is alive, unless it was sent before its connection closed.
	select {
	case <-x.conn.Done():
	default:
		p.Locks.used(h.ConsumerGroup, h.Topic, *h.QueueID)
	}

	accepted := p.Offsets.Commit([]byte(h.ConsumerGroup), []byte(h.Topic), *h.QueueID, *h.CommitOffset)
	if !accepted {
		x.resp.SetRemark("Offset has been previously reset")
	}
	return nil
}

// isMember reports whether a request comes from a member of a group.
func (p *processors) isMember(x *exchange, group string) bool {
	return slices.ContainsFunc(p.Consumers.Members(group), func(ch *clientChannel) bool {
		return ch.Conn == x.conn
	})
}

// setOffset moves a group to the offset in an administrator's commit.
func (p *processors) setOffset(h *updateOffsetHeader) error {
	if !p.tables.writing.Load() {
		return errNotWriting
	}
	if *h.CommitOffset < 0 {
		return remarkf("the offset is %d, use 0 or more", *h.CommitOffset)
	}
	_, end, _ := p.store.QueueRange(h.Topic, *h.QueueID)
	_, err := p.moveGroup(&groupMove{
		group:   h.ConsumerGroup,
		topic:   h.Topic,
		queueID: *h.QueueID,
		to:      pop.Position{Next: min(*h.CommitOffset, end)},
		handOut: p.Consumers.Find(h.ConsumerGroup) != nil,
	})
	if err != nil {
		return err
	}
	return unlessStored(p.persistProgress())
}

// maxOffset answers 30: the offset of the next message, or 0 for a queue that does not exist.
func (p *processors) maxOffset(x *exchange, h *protocol.QueueHeader) error {
	_, high, _ := p.store.QueueRange(h.Topic, h.QueueID)
	return x.ext(protocol.OffsetResponse{Offset: high})
}

// minOffset answers 31.
func (p *processors) minOffset(x *exchange, h *protocol.QueueHeader) error {
	low, _, _ := p.store.QueueRange(h.Topic, h.QueueID)
	return x.ext(protocol.OffsetResponse{Offset: low})
}

// searchOffset answers 29.
func (p *processors) searchOffset(x *exchange, h *protocol.SearchOffsetHeader) error {
	bound := engine.LowerBound
	if strings.EqualFold(h.BoundaryType, protocol.BoundaryUpper) {
		bound = engine.UpperBound
	}
	offset, err := p.offsetByTime(h.Topic, h.QueueID, h.Timestamp, bound)
	if err != nil {
		return err
	}
	return x.ext(protocol.OffsetResponse{Offset: offset})
}

// offsetByTime searches a queue by store time. For a queue without messages it returns the queue's end.
func (b *Broker) offsetByTime(topic string, queueID int32, millis int64, bound engine.TimeBound) (int64, error) {
	low, high, ok := b.store.QueueRange(topic, queueID)
	if !ok || low >= high {
		return high, nil
	}
	return b.store.OffsetByTime(topic, queueID, millis, bound)
}

// earliestStoreTime answers 32.
func (p *processors) earliestStoreTime(x *exchange, h *protocol.QueueHeader) error {
	low, _, _ := p.store.QueueRange(h.Topic, h.QueueID)
	stored := p.storeTime(h.Topic, h.QueueID, low, -1)
	return x.ext(protocol.EarliestStoreTimeResponse{Timestamp: stored})
}

// storeTime returns the store time of a message, or otherwise if there is no message.
func (b *Broker) storeTime(topic string, queueID int32, offset, otherwise int64) int64 {
	low, high, ok := b.store.QueueRange(topic, queueID)
	if !ok || offset < low || offset >= high {
		return otherwise
	}
	t, err := b.store.StoreTime(topic, queueID, offset)
	if err != nil {
		return otherwise // the message has just been removed
	}
	return t
}

// cloneOffset answers 314: it copies the progress of one group to another. Without a topic it copies that in all topics
// of the source. Apache intends the same, but does nothing in that case.
func (p *processors) cloneOffset(_ *exchange, h *protocol.CloneGroupOffsetHeader) error {
	if !p.tables.writing.Load() {
		return errNotWriting
	}
	topics := []string{h.Topic}
	if strings.TrimSpace(h.Topic) == "" {
		topics = p.topicsOf(h.SrcGroup)
	}
	for _, topic := range topics {
		c := p.Topics.Get(topic)
		if c == nil {
			p.log.Warn("clone offsets: no such topic", "topic", topic)
			continue
		}
		if !h.Offline && !p.subscribes(h.SrcGroup, topic) {
			p.log.Warn("clone offsets: the group is online and does not subscribe to the topic",
				"group", h.SrcGroup, "topic", topic)
			continue
		}
		if err := p.cloneGroup(h.SrcGroup, h.DestGroup, c); err != nil {
			return err
		}
	}
	return p.persistProgress()
}

// topicsOf lists the topics in which a group has offsets, or positions in lite topics.
func (b *Broker) topicsOf(group string) []string {
	topics := b.Offsets.TopicsOf(group)
	if parent, ok := b.parentOf(group); ok && !slices.Contains(topics, parent) {
		topics = append(topics, parent)
	}
	return topics
}

// subscribes reports whether a group subscribes to a topic. It is also true if the group's subscriptions are unknown.
func (b *Broker) subscribes(group, topic string) bool {
	g := b.Consumers.Find(group)
	return g == nil || len(g.Subscriptions()) == 0 || g.Subscription(topic) != nil
}

// correctionOffset answers 308: the lowest offset of any group in each queue of a topic, or math.MaxInt64 where
// compareGroup is behind all of them. The offsets of filterGroups are deleted first, as in Apache.
func (p *processors) correctionOffset(x *exchange, h *protocol.QueryCorrectionOffsetHeader) error {
	for group := range strings.SplitSeq(h.FilterGroups, ",") {
		group = strings.TrimSpace(group)
		if group == "" {
			continue
		}
		if !p.tables.writing.Load() {
			return errNotWriting
		}
		p.forgetGroup(group)
		if err := unlessStored(p.persistProgress()); err != nil {
			return err
		}
	}

	lowest := map[int32]int64{}
	for _, group := range p.Offsets.GroupsOf(h.Topic) {
		for id, offset := range p.Offsets.Offsets(group, h.Topic) {
			low, _, _ := p.store.QueueRange(h.Topic, id)
			if offset < low {
				continue // the queue no longer has this offset
			}
			current, ok := lowest[id]
			if !ok || offset < current {
				lowest[id] = offset
			}
		}
	}

	for id, offset := range p.Offsets.Offsets(h.CompareGroup, h.Topic) {
		current, ok := lowest[id]
		if ok && current > offset {
			lowest[id] = math.MaxInt64
		}
	}
	return x.body(protocol.CorrectionOffsetBody{CorrectionOffsets: lowest})
}

// topicsByConsumer answers 343.
func (p *processors) topicsByConsumer(x *exchange, h *protocol.GroupHeader) error {
	return x.body(protocol.TopicList{
		TopicList:  p.topicsOf(h.Group),
		BrokerAddr: p.advertised(),
	})
}

// allOffsets answers 43, for slaves: the document as it would be saved now.
func (p *processors) allOffsets(x *exchange, _ *noHeader) error {
	return x.table(p.Offsets.encode(), noHeader{})
}

// allDelayOffsets answers 45, for slaves.
func (p *processors) allDelayOffsets(x *exchange, _ *noHeader) error {
	x.resp.Body = p.schedule.Text()
	return nil
}
