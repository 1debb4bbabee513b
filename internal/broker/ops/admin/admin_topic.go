package admin

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"rmq/engine"
	"rmq/internal/broker/core/metadata"
	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/disk/evidence"
	"rmq/internal/disk/format"
	"rmq/internal/server/attribute"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/unused"
	"rmq/message"
	"rmq/remoting/protocol"
	"rmq/replication"
)

// maxTopicQueues bounds the queues of a topic.
const maxTopicQueues = names.MaxQueueID

// wantedTopic validates the configuration that a client requests for a topic. It sets c.Attributes to the topic's
// current attributes with changes applied, and returns c.
func (svc *Service) wantedTopic(
	c *protocol.TopicConfig,
	changes map[string]string,
) (*protocol.TopicConfig, error) {
	if err := names.ValidateTopic(c.TopicName); err != nil {
		return nil, err
	}

	negativeQueues := c.ReadQueueNums < 0 || c.WriteQueueNums < 0
	tooManyQueues := c.ReadQueueNums > maxTopicQueues || c.WriteQueueNums > maxTopicQueues
	switch {
	case svc.meta.Topics.IsSystem(c.TopicName):
		return nil, reject.Invalidf("The topic[%s] is conflict with system topic.", c.TopicName)
	case c.Perm < 0 || c.Perm > protocol.PermInherit|protocol.PermWrite|protocol.PermRead:
		return nil, reject.Invalidf("the perm %d of topic %s is not in 0 to 7: add up 2 for writing, 4 for reading",
			c.Perm, c.TopicName)
	case negativeQueues || tooManyQueues:
		return nil, reject.Invalidf("the queue numbers %d and %d of topic %s are not in 0 to %d",
			c.ReadQueueNums, c.WriteQueueNums, c.TopicName, maxTopicQueues)
	case c.TopicFilterType != "SINGLE_TAG" && c.TopicFilterType != "MULTI_TAG":
		return nil, reject.Invalidf("the filter type %q of topic %s is neither SINGLE_TAG nor MULTI_TAG",
			c.TopicFilterType, c.TopicName)
	}

	// current stays nil only for a new topic.
	var current map[string]string
	if old := svc.meta.Topics.Get(c.TopicName); old != nil {
		current = old.Attributes
		if current == nil {
			current = map[string]string{}
		}
	}
	attributes, err := metadata.AlterAttributes(current, changes)
	if err == nil {
		c.Attributes = attributes
		if current == nil {
			svc.meta.Topics.SetQueueType(c)
		}
		err = svc.meta.CheckRetention(current, c)
	}
	if err == nil && metadata.StoresBatches(c) && slices.ContainsFunc(svc.lead.Peers(), func(p replication.Peer) bool { return p.Stock }) {
		err = errors.New("an Apache slave would not deliver the messages of queue.type=BatchCQ: use SimpleCQ, or replace that slave")
	}
	if err != nil {
		return nil, reject.Errorf(protocol.ResponseSystemError, "topic %s: %s", c.TopicName, err)
	}
	for _, notice := range unused.OfTopic(c) {
		svc.Log.Warn("unused attribute", "topic", c.TopicName, "notice", notice)
	}
	return c, nil
}

// updateTopic answers 17.
func (svc *Service) updateTopic(_ *rpc.Exchange, h *codec.CreateTopicHeader) error {
	changes, err := attribute.ParseChanges(h.Attributes)
	if err != nil {
		return reject.Errorf(protocol.ResponseSystemError, "topic %s: %s", h.Topic, err)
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
	c, err := svc.wantedTopic(requested, changes)
	if err != nil {
		return err
	}
	return svc.putTopics(c)
}

// putTopics stores configurations that wantedTopic has validated. It waits for createWait at most.
func (svc *Service) putTopics(configs ...*protocol.TopicConfig) error {
	ctx, cancel := metadata.CreateContext()
	defer cancel()
	defer svc.mux.StepAside(rpc.FamilyAdmin).Return()
	return svc.meta.Topics.Put(ctx, configs...)
}

// updateTopicList answers 18: all of the topics, or none.
func (svc *Service) updateTopicList(x *rpc.Exchange, _ *rpc.NoHeader) error {
	var b codec.TopicConfigList
	if err := codec.DecodeBody(x.Req.Body, &b); err != nil {
		return fmt.Errorf("topics: %w", err)
	}
	for i, c := range b.TopicConfigList {
		if c == nil {
			return reject.Invalidf("topic %d of the list is null", i)
		}
		if _, err := svc.wantedTopic(c, c.Attributes); err != nil {
			return err
		}
	}
	return svc.putTopics(b.TopicConfigList...)
}

// topicHeader is the header of requests about one topic.
type topicHeader struct {
	Topic string `ext:"topic,required"`
}

// allTopics answers 21: the whole table, or a page of it for callers that ask for one.
func (svc *Service) allTopics(x *rpc.Exchange, h *codec.GetAllTopicConfigHeader) error {
	rows := page(h.TopicSeq, h.MaxTopicNum)
	body, total := svc.meta.Topics.AppendTable(nil, rows)
	if total == 0 {
		return reject.Errorf(protocol.ResponseSystemError, "No topic in this broker")
	}
	n := int32(total)
	return x.Table(body, codec.GetAllTopicConfigResponse{TotalTopicNum: &n})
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
func (svc *Service) topicConfig(x *rpc.Exchange, h *codec.GetTopicConfigHeader) error {
	c := svc.meta.Topics.Get(h.Topic)
	if c == nil {
		return reject.Errorf(protocol.ResponseTopicNotExist, "No topic in this broker. topic: %s", h.Topic)
	}
	return x.Body(codec.TopicConfigAndMapping{TopicConfig: *c})
}

// topicOrRefuse returns the configuration of a topic, or TOPIC_NOT_EXIST.
func (svc *Service) topicOrRefuse(topic string) (*protocol.TopicConfig, error) {
	if c := svc.meta.Topics.Get(topic); c != nil {
		return c, nil
	}
	return nil, reject.Errorf(protocol.ResponseTopicNotExist, "topic[%s] not exist", topic)
}

// queueOf returns a queue of this broker as clients name it.
func (svc *Service) queueOf(topic string, id int32) protocol.MessageQueue {
	return protocol.MessageQueue{
		Topic:      topic,
		BrokerName: svc.Conf().BrokerName,
		QueueID:    id,
	}
}

// topicStats answers 202.
func (svc *Service) topicStats(x *rpc.Exchange, h *codec.TopicStatsHeader) error {
	c, err := svc.topicOrRefuse(h.Topic)
	if err != nil {
		return err
	}

	t := protocol.TopicStatsTable{
		OffsetTable: map[protocol.MessageQueue]protocol.TopicOffset{},
		TopicPutTPS: svc.Stats.TPS("TOPIC_PUT_NUMS", h.Topic),
	}
	for id := range max(c.ReadQueueNums, c.WriteQueueNums) {
		low, high, _ := svc.store.Backend.QueueRange(h.Topic, id)
		t.OffsetTable[svc.queueOf(h.Topic, id)] = protocol.TopicOffset{
			MinOffset:           low,
			MaxOffset:           high,
			LastUpdateTimestamp: svc.store.StoreTimeOr(h.Topic, id, high-1, 0),
		}
		if h.Storage {
			t.Bytes += svc.queueBytes(h.Topic, id)
		}
	}
	if h.Storage {
		t.RetentionMillis = svc.meta.Retention(h.Topic).Milliseconds()
	}
	return x.Body(t)
}

// queueBytes returns the size of the messages of a queue. It estimates that of a long queue from
// samples, so that its cost is bounded.
func (svc *Service) queueBytes(topic string, id int32) int64 {
	const (
		samples       = 8
		sampleEntries = 128
	)
	low, high, _ := svc.store.Local().QueueRange(topic, id)
	step := max((high-low)/samples, sampleEntries)
	var bytes, count float64
	for from := low; from < high; from += step {
		entries, _ := svc.store.Local().Entries(topic, id, from, int(min(high-from, sampleEntries))) // retention may interfere
		for i, e := range entries {
			if i == 0 || e.Offset != entries[i-1].Offset {
				bytes += svc.shareOf(topic, id, from+int64(i), entries[i:])
			}
			count++
		}
	}
	size := int64(math.Round(bytes / max(count, 1) * float64(high-low)))
	if svc.store.Tier != nil {
		size += svc.store.Tier.ColdBytes(topic, id)
	}
	return size
}

// shareOf returns the bytes of the record of the first of entries, which is at offset. Of an inner batch it counts the part of
// those members that are among entries.
func (svc *Service) shareOf(topic string, id int32, offset int64, entries []format.CQEntry) float64 {
	e := entries[0]
	listed := 1
	for listed < len(entries) && entries[listed].Offset == e.Offset {
		listed++
	}
	if listed == 1 && len(entries) > 1 {
		return float64(e.Size)
	}
	var r engine.ReadResult
	defer r.Release()
	members := listed
	query := engine.ReadQuery{Topic: topic, QueueID: id, Offset: offset, MaxCount: 1, WholeBatches: true}
	if e.Size <= 2*message.MaxFrameBytes && svc.store.Local().Read(&r, &query) == nil {
		r.Each(func(rec []byte) { members = max(message.Count(rec), listed) })
	}
	return float64(e.Size) * float64(listed) / float64(members)
}

// systemTopics answers 305.
func (svc *Service) systemTopics(x *rpc.Exchange, _ *rpc.NoHeader) error {
	return x.Body(codec.TopicList{TopicList: svc.meta.Topics.SystemTopics()})
}

// consumedByWho answers 300: groups online that subscribe to a topic, groups with offsets in it, and the groups of
// its lite topics.
func (svc *Service) consumedByWho(x *rpc.Exchange, h *topicHeader) error {
	online := svc.clients.Consumers.GroupsOn(h.Topic)
	withOffsets := svc.clients.Offsets.GroupsOf(h.Topic)
	groups := slices.Concat(online, withOffsets, svc.progress.LiteGroups()[h.Topic])
	slices.Sort(groups)
	return x.Body(codec.GroupList{GroupList: slices.Compact(groups)})
}

// consumeTimeSpan answers 303.
func (svc *Service) consumeTimeSpan(x *rpc.Exchange, h *codec.QueryConsumeTimeSpanHeader) error {
	c, err := svc.topicOrRefuse(h.Topic)
	if err != nil {
		return err
	}

	now := svc.Clock().UnixMilli()
	var b codec.ConsumeTimeSpanBody
	for id := range c.WriteQueueNums {
		low, high, _ := svc.store.Backend.QueueRange(h.Topic, id)
		s := codec.QueueTimeSpan{
			MessageQueue: svc.queueOf(h.Topic, id),
			MinTimeStamp: svc.store.StoreTimeOr(h.Topic, id, low, -1),
			MaxTimeStamp: svc.store.StoreTimeOr(h.Topic, id, high-1, -1),
		}

		at := svc.progress.ProgressOf(h.Group, h.Topic, id)
		consumed := at.Next
		s.ConsumeTimeStamp = s.MinTimeStamp
		if consumed > 0 {
			s.ConsumeTimeStamp = svc.store.StoreTimeOr(h.Topic, id, consumed-1, s.MinTimeStamp)
		}

		// The delay is the age of the oldest message that the group has not consumed.
		if oldest := svc.progress.StoreTimeFrom(h.Topic, id, at.Oldest); oldest > 0 {
			s.DelayTime = now - oldest
		}
		b.ConsumeTimeSpanSet = append(b.ConsumeTimeSpanSet, s)
	}
	return x.Body(b)
}

// maxQueueEntries bounds the entries of one answer to 321.
const maxQueueEntries = 4096

// queryConsumeQueue answers 321: the stored entries of a queue, and whether each matches a group's subscription.
func (svc *Service) queryConsumeQueue(x *rpc.Exchange, h *codec.QueryConsumeQueueHeader) error {
	low, high, ok := svc.store.Backend.QueueRange(h.Topic, h.QueueID)
	if !ok {
		return reject.Errorf(protocol.ResponseSystemError, "%d@%s is not exist!", h.QueueID, h.Topic)
	}
	b := codec.QueryConsumeQueueBody{MinQueueIndex: low, MaxQueueIndex: high}
	if h.Index < low || h.Index >= high {
		x.Resp.SetRemark(fmt.Sprintf("Index %d of %d@%s is not exist!", h.Index, h.QueueID, h.Topic))
		return nil
	}

	count := max(0, min(int(h.Count), maxQueueEntries))
	entries, err := svc.store.Backend.Entries(h.Topic, h.QueueID, h.Index, count)
	if err != nil {
		return err
	}

	if h.ConsumerGroup != "" {
		b.SubscriptionData = svc.clients.Consumers.Subscription(h.ConsumerGroup, h.Topic)
	}
	for _, e := range entries {
		b.QueueData = append(b.QueueData, codec.ConsumeQueueData{
			PhysicOffset: e.Offset,
			PhysicSize:   e.Size,
			TagsCode:     e.TagsHash,
			Eval:         wantsTag(b.SubscriptionData, e.TagsHash),
		})
	}
	return x.Body(b)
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
func (svc *Service) cleanUnusedTopics(_ *rpc.Exchange, _ *rpc.NoHeader) error {
	var unused []string
	last := ""
	for _, q := range svc.store.Queues() {
		if q.Topic == last {
			continue
		}
		if svc.meta.Topics.Get(q.Topic) != nil || svc.meta.Topics.IsSystem(q.Topic) {
			continue
		}
		last = q.Topic
		if _, hasMessages := svc.store.QueuesOf(q.Topic); hasMessages {
			evidence.DeleteTopic.Record(svc.Log, 1).Warn("queues of a topic that does not exist are removed",
				"why", "cleanUnusedTopic was requested", "topic", q.Topic)
		}
		unused = append(unused, q.Topic)
	}
	return svc.store.RemoveTopics(unused)
}

// cleanExpiredQueues answers 306: it removes the queues whose last message is no longer in the log.
func (svc *Service) cleanExpiredQueues(_ *rpc.Exchange, _ *rpc.NoHeader) error {
	return svc.store.RemoveExpiredQueues()
}

// deleteExpired answers 329: it deletes expired segments now, whatever the hour.
func (svc *Service) deleteExpired(_ *rpc.Exchange, _ *rpc.NoHeader) error {
	svc.store.DeleteExpired()
	return nil
}

// MessageTypeOf returns the declared message type of a topic, spelled as in metrics.
func MessageTypeOf(c *protocol.TopicConfig) string {
	switch {
	case c == nil:
	case c.TopicName == message.TopicSchedule:
		return "delay"
	case c.Attributes["message.type"] != "":
		return strings.ToLower(c.Attributes["message.type"])
	}
	return "normal"
}

// noTimeSpan is the empty answer to a query for a group's time spans, see once.
func noTimeSpan(x *rpc.Exchange) error {
	return x.Body(codec.ConsumeTimeSpanBody{
		ConsumeTimeSpanSet: []codec.QueueTimeSpan{},
	})
}
