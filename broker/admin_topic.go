package broker

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"rmq/message"
	"rmq/remoting/protocol"
)

// maxTopicQueues bounds the queues of a topic.
const maxTopicQueues = maxQueueID

// wantedTopic validates the configuration that a client requests for a topic. It sets c.Attributes to the topic's
// current attributes with changes applied, and returns c.
func (p *processors) wantedTopic(
	c *protocol.TopicConfig,
	changes map[string]string,
) (*protocol.TopicConfig, error) {
	if err := validateTopic(c.TopicName); err != nil {
		return nil, err
	}

	negativeQueues := c.ReadQueueNums < 0 || c.WriteQueueNums < 0
	tooManyQueues := c.ReadQueueNums > maxTopicQueues || c.WriteQueueNums > maxTopicQueues
	switch {
	case p.Topics.IsSystem(c.TopicName):
		return nil, remarkf("The topic[%s] is conflict with system topic.", c.TopicName)
	case c.Perm < 0 || c.Perm > protocol.PermInherit|protocol.PermWrite|protocol.PermRead:
		return nil, remarkf("the perm %d of topic %s is not in 0 to 7: add up 2 for writing, 4 for reading",
			c.Perm, c.TopicName)
	case negativeQueues || tooManyQueues:
		return nil, remarkf("the queue numbers %d and %d of topic %s are not in 0 to %d",
			c.ReadQueueNums, c.WriteQueueNums, c.TopicName, maxTopicQueues)
	case c.TopicFilterType != "SINGLE_TAG" && c.TopicFilterType != "MULTI_TAG":
		return nil, remarkf("the filter type %q of topic %s is neither SINGLE_TAG nor MULTI_TAG",
			c.TopicFilterType, c.TopicName)
	}

	// current stays nil only for a new topic.
	var current map[string]string
	if old := p.Topics.Get(c.TopicName); old != nil {
		current = old.Attributes
		if current == nil {
			current = map[string]string{}
		}
	}
	attributes, err := alterAttributes(current, changes)
	if err != nil {
		return nil, answerf(protocol.ResponseSystemError, "topic %s: %s", c.TopicName, err)
	}
	c.Attributes = attributes
	return c, nil
}

// updateTopic answers 17.
func (p *processors) updateTopic(_ *exchange, h *protocol.CreateTopicHeader) error {
	changes, err := parseAttributes(h.Attributes)
	if err != nil {
		return answerf(protocol.ResponseSystemError, "topic %s: %s", h.Topic, err)
	}

	requested := &protocol.TopicConfig{
		TopicName:       h.Topic,
		ReadQueueNums:   h.ReadQueueNums,
		WriteQueueNums:  h.WriteQueueNums,
		Perm:            h.Perm,
		TopicFilterType: h.TopicFilterType,
		TopicSysFlag:    h.TopicSysFlag,
		Order:           h.Order,
	}
	c, err := p.wantedTopic(requested, changes)
	if err != nil {
		return err
	}
	return p.putTopics(c)
}

// putTopics stores configurations that wantedTopic has validated. It waits for createWait at most.
func (p *processors) putTopics(configs ...*protocol.TopicConfig) error {
	ctx, cancel := createContext()
	defer cancel()
	return p.Topics.Put(ctx, configs...)
}

// updateTopicList answers 18: all of the topics, or none.
func (p *processors) updateTopicList(x *exchange, _ *noHeader) error {
	var b protocol.TopicConfigList
	if err := protocol.DecodeBody(x.req.Body, &b); err != nil {
		return fmt.Errorf("topics: %w", err)
	}
	for i, c := range b.TopicConfigList {
		if c == nil {
			return remarkf("topic %d of the list is null", i)
		}
		if _, err := p.wantedTopic(c, c.Attributes); err != nil {
			return err
		}
	}
	return p.putTopics(b.TopicConfigList...)
}

// topicHeader is the header of requests about one topic.
type topicHeader struct {
	Topic string `ext:"topic,required"`
}

// allTopics answers 21: the whole table, or a page of it for callers that ask for one.
func (p *processors) allTopics(x *exchange, h *protocol.GetAllTopicConfigHeader) error {
	rows := page(h.TopicSeq, h.MaxTopicNum)
	body, total := p.Topics.appendTable(nil, rows)
	if total == 0 {
		return answerf(protocol.ResponseSystemError, "No topic in this broker")
	}
	n := int32(total)
	return x.table(body, protocol.GetAllTopicConfigResponse{TotalTopicNum: &n})
}

// table answers with an encoded table as the body and ext as the header.
func (x *exchange) table(body []byte, ext any) error {
	if len(body) > maxBodyBytes {
		return answerf(protocol.ResponseSystemError,
			"the table has %d bytes, a frame has room for %d: ask for it in pages", len(body), maxBodyBytes)
	}
	x.resp.Body = body
	return x.ext(ext)
}

// page returns a function that selects the requested rows of a table: up to most rows, starting at seq. If both are
// nil it selects the whole table.
func page(seq, most *int32) func(total int) (from, to int) {
	return func(total int) (from, to int) {
		to = total
		if seq != nil {
			from = min(max(int(*seq), 0), total)
		}
		if most != nil && *most > 0 {
			to = min(to, from+int(*most))
		}
		return from, to
	}
}

// topicConfig answers 351.
func (p *processors) topicConfig(x *exchange, h *protocol.GetTopicConfigHeader) error {
	c := p.Topics.Get(h.Topic)
	if c == nil {
		return answerf(protocol.ResponseTopicNotExist, "No topic in this broker. topic: %s", h.Topic)
	}
	return x.body(protocol.TopicConfigAndMapping{TopicConfig: *c})
}

// topicOrRefuse returns the configuration of a topic, or TOPIC_NOT_EXIST.
func (p *processors) topicOrRefuse(topic string) (*protocol.TopicConfig, error) {
	if c := p.Topics.Get(topic); c != nil {
		return c, nil
	}
	return nil, answerf(protocol.ResponseTopicNotExist, "topic[%s] not exist", topic)
}

// queueOf returns a queue of this broker as clients name it.
func (p *processors) queueOf(topic string, id int32) protocol.MessageQueue {
	return protocol.MessageQueue{
		Topic:      topic,
		BrokerName: p.conf().BrokerName,
		QueueID:    id,
	}
}

// topicStats answers 202.
func (p *processors) topicStats(x *exchange, h *protocol.TopicStatsHeader) error {
	c, err := p.topicOrRefuse(h.Topic)
	if err != nil {
		return err
	}

	t := protocol.TopicStatsTable{
		OffsetTable: map[protocol.MessageQueue]protocol.TopicOffset{},
		TopicPutTPS: p.Stats.TPS("TOPIC_PUT_NUMS", h.Topic),
	}
	for id := range max(c.ReadQueueNums, c.WriteQueueNums) {
		low, high, _ := p.store.QueueRange(h.Topic, id)
		t.OffsetTable[p.queueOf(h.Topic, id)] = protocol.TopicOffset{
			MinOffset:           low,
			MaxOffset:           high,
			LastUpdateTimestamp: p.storeTime(h.Topic, id, high-1, 0),
		}
		if h.Storage {
			t.Bytes += p.queueBytes(h.Topic, id, low, high)
		}
	}
	if h.Storage {
		t.RetentionMillis = p.conf().FileReservedTime.Milliseconds()
	}
	return x.body(t)
}

// queueBytes returns the size of the messages of a queue from low to high. It estimates that of a long queue from
// samples, so that its cost is bounded.
func (p *processors) queueBytes(topic string, id int32, low, high int64) int64 {
	const (
		samples       = 8
		sampleEntries = 128
	)
	step := max((high-low)/samples, sampleEntries)
	var bytes, count float64
	for from := low; from < high; from += step {
		entries, _ := p.store.Entries(topic, id, from, int(min(high-from, sampleEntries))) // retention may interfere
		for _, e := range entries {
			bytes += float64(e.Size)
			count++
		}
	}
	return int64(math.Round(bytes / max(count, 1) * float64(high-low)))
}

// systemTopics answers 305.
func (p *processors) systemTopics(x *exchange, _ *noHeader) error {
	return x.body(protocol.TopicList{TopicList: p.Topics.SystemTopics()})
}

// consumedByWho answers 300: groups online that subscribe to a topic, groups with offsets in it, and the groups of
// its lite topics.
func (p *processors) consumedByWho(x *exchange, h *topicHeader) error {
	online := p.Consumers.GroupsOn(h.Topic)
	withOffsets := p.Offsets.GroupsOf(h.Topic)
	groups := slices.Concat(online, withOffsets)
	if p.lites.index(h.Topic) != nil {
		groups = append(groups, p.liteGroups()[h.Topic]...)
	}
	slices.Sort(groups)
	return x.body(protocol.GroupList{GroupList: slices.Compact(groups)})
}

// consumeTimeSpan answers 303.
func (p *processors) consumeTimeSpan(x *exchange, h *protocol.QueryConsumeTimeSpanHeader) error {
	c, err := p.topicOrRefuse(h.Topic)
	if err != nil {
		return err
	}

	now := p.clock().UnixMilli()
	var b protocol.ConsumeTimeSpanBody
	for id := range c.WriteQueueNums {
		low, high, _ := p.store.QueueRange(h.Topic, id)
		s := protocol.QueueTimeSpan{
			MessageQueue: p.queueOf(h.Topic, id),
			MinTimeStamp: p.storeTime(h.Topic, id, low, -1),
			MaxTimeStamp: p.storeTime(h.Topic, id, high-1, -1),
		}

		at := p.progressOf(h.Group, h.Topic, id)
		consumed := at.next
		s.ConsumeTimeStamp = s.MinTimeStamp
		if consumed > 0 {
			s.ConsumeTimeStamp = p.storeTime(h.Topic, id, consumed-1, s.MinTimeStamp)
		}

		// The delay is the age of the oldest message that the group has not consumed.
		if oldest := p.storeTimeFrom(h.Topic, id, at.oldest); oldest > 0 {
			s.DelayTime = now - oldest
		}
		b.ConsumeTimeSpanSet = append(b.ConsumeTimeSpanSet, s)
	}
	return x.body(b)
}

// maxQueueEntries bounds the entries of one answer to 321.
const maxQueueEntries = 4096

// queryConsumeQueue answers 321: the stored entries of a queue, and whether each matches a group's subscription.
func (p *processors) queryConsumeQueue(x *exchange, h *protocol.QueryConsumeQueueHeader) error {
	low, high, ok := p.store.QueueRange(h.Topic, h.QueueID)
	if !ok {
		return answerf(protocol.ResponseSystemError, "%d@%s is not exist!", h.QueueID, h.Topic)
	}
	b := protocol.QueryConsumeQueueBody{MinQueueIndex: low, MaxQueueIndex: high}
	if h.Index < low || h.Index >= high {
		x.resp.SetRemark(fmt.Sprintf("Index %d of %d@%s is not exist!", h.Index, h.QueueID, h.Topic))
		return nil
	}

	count := max(0, min(int(h.Count), maxQueueEntries))
	entries, err := p.store.Entries(h.Topic, h.QueueID, h.Index, count)
	if err != nil {
		return err
	}

	if h.ConsumerGroup != "" {
		b.SubscriptionData = p.Consumers.Subscription(h.ConsumerGroup, h.Topic)
	}
	for _, e := range entries {
		b.QueueData = append(b.QueueData, protocol.ConsumeQueueData{
			PhysicOffset: e.Offset,
			PhysicSize:   e.Size,
			TagsCode:     e.TagsHash,
			Eval:         wantsTag(b.SubscriptionData, e.TagsHash),
		})
	}
	return x.body(b)
}

// wantsTag reports whether a subscription matches a tag. A nil subscription matches every tag.
func wantsTag(s *protocol.SubscriptionData, tagsHash int64) bool {
	if s == nil || len(s.CodeSet) == 0 {
		return true
	}
	if s.SubString == "" || s.SubString == "*" {
		return true
	}
	return slices.ContainsFunc(s.CodeSet, func(code int32) bool {
		return int64(code) == tagsHash
	})
}

// cleanUnusedTopics answers 316: it removes the queues of topics that no longer exist.
func (p *processors) cleanUnusedTopics(_ *exchange, _ *noHeader) error {
	var unused []string
	last := ""
	for _, q := range p.store.Queues() {
		if q.Topic == last {
			continue
		}
		if p.Topics.Get(q.Topic) != nil || p.Topics.IsSystem(q.Topic) {
			continue
		}
		last = q.Topic
		p.log.Info("queues of a topic that does not exist are removed", "topic", q.Topic)
		unused = append(unused, q.Topic)
	}
	return p.removeQueues(unused)
}

// cleanExpiredQueues answers 306: it removes the queues whose last message is no longer in the log.
func (p *processors) cleanExpiredQueues(_ *exchange, _ *noHeader) error {
	return p.store.RemoveExpiredQueues()
}

// deleteExpired answers 329: it deletes expired segments now, whatever the hour.
func (p *processors) deleteExpired(_ *exchange, _ *noHeader) error {
	p.store.DeleteExpired()
	return nil
}

// messageTypeOf returns the declared message type of a topic, spelled as in metrics.
func messageTypeOf(c *protocol.TopicConfig) string {
	switch {
	case c == nil:
	case c.TopicName == message.TopicSchedule:
		return "delay"
	case c.Attributes["message.type"] != "":
		return strings.ToLower(c.Attributes["message.type"])
	}
	return "normal"
}
