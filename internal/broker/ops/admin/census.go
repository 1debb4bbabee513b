package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"rmq/engine"
	"rmq/internal/broker/core/clients"
	"rmq/internal/broker/core/names"
	"rmq/internal/disk/format"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/retire"
	"rmq/message"
	"rmq/remoting/protocol"
)

// census is one count of the pending messages of some topics, or of a broker.
//
// Messages move during the count, also in a circle:
//
//	half message ─► timer or delay level ─► queue ─► delay level ⇄ retry queue
//
// Each is stored in its next place before it is finished in the last. So a census first notes the progress in all places,
// and only then reads where they end. It may count a message twice, but misses none.
type census struct {
	svc         *Service
	topics      map[string]bool // empty: all
	readsBucket bool            // else messages that must be read from there are unknown

	backlogs []backlog
	spans    []span
	counts   map[retire.Row]int64 // by a row without its number
	result   retire.Pending
}

// backlog is the end of a queue that has only the messages of its own topic. Offsets are enough to count it.
type backlog struct {
	topic, group string
	queue        int32
	kind         retire.Kind
	from         int64
}

// span is the range [from, to) of a queue that topics share. Its records must be read.
type span struct {
	topic    string
	queue    int32
	kind     retire.Kind
	from, to int64
}

var (
	errCountTime = errors.New("not counted in time")
	errInBucket  = errors.New("not read from the bucket")
	errLoading   = errors.New("this master is still loading them")
)

func (svc *Service) newCensus(topics []string) *census {
	c := &census{svc: svc, topics: map[string]bool{}, counts: map[retire.Row]int64{}}
	for _, topic := range topics {
		c.topics[topic] = true
	}
	return c
}

func (c *census) wants(topic string) bool {
	return len(c.topics) == 0 || c.topics[topic]
}

// take counts until ctx ends.
func (c *census) take(ctx context.Context) *retire.Pending {
	c.noteTopics(ctx)
	c.noteUndelivered(ctx)

	if err := c.svc.store.WaitDispatchedPos(ctx, c.svc.store.Appended()); err != nil {
		c.unknown("the newest messages", errCountTime)
	}
	for _, b := range c.backlogs {
		low, high, _ := c.svc.store.QueueRange(b.topic, b.queue)
		c.add(b.topic, b.group, b.kind, high-max(b.from, low))
	}
	for _, s := range c.spans {
		if err := c.read(ctx, s); err != nil {
			c.unknown(fmt.Sprintf("%s messages in queue %d of %s", s.kind, s.queue, s.topic), err)
		}
	}
	return c.finish()
}

// noteTopics notes the progress of consumer groups.
func (c *census) noteTopics(ctx context.Context) {
	svc := c.svc
	if svc.progress.Loading() {
		c.unknown("unacknowledged pops", errLoading)
	}
	for _, g := range c.groups() {
		c.noteRetries(g)
	}

	open := !svc.meta.Closed()
	c.result.Writable = open && len(c.topics) == 0
	readers := c.readers()
	for _, t := range c.configs() {
		if ctx.Err() != nil {
			c.unknown("topic "+t.TopicName+" and others", errCountTime)
			return
		}
		c.result.Writable = c.result.Writable || open && t.Perm&protocol.PermWrite != 0
		c.noteTopic(t, readers[t.TopicName])
	}
}

// groups returns the consumer groups that read their retry topics, which those of lite topics do not.
func (c *census) groups() (groups []string) {
	all, _, _ := c.svc.meta.Groups.Snapshot()
	for _, g := range all {
		if codec.LiteParent(g) == "" {
			groups = append(groups, g.GroupName)
		}
	}
	return groups
}

// configs returns the wanted topics that exist.
func (c *census) configs() (all []*protocol.TopicConfig) {
	if len(c.topics) == 0 {
		return c.svc.meta.Topics.All()
	}
	for topic := range c.topics {
		if t := c.svc.meta.Topics.Get(topic); t != nil {
			all = append(all, t)
		}
	}
	return all
}

// readers returns the consumer groups of the wanted topics. Offsets count even if the members that are online
// subscribe to other topics: those that read this one may be down.
func (c *census) readers() map[string][]string {
	readers := map[string][]string{}
	add := func(group, topic string) {
		if c.wants(topic) && !names.IsSystemGroup(group) && c.svc.meta.Groups.Get(group) != nil {
			readers[topic] = append(readers[topic], group)
		}
	}
	for topic, groups := range c.svc.progress.LiteGroups() {
		for _, group := range groups {
			add(group, topic)
		}
	}
	c.svc.clients.Consumers.Each(func(g *clients.ConsumerGroupInfo) {
		for topic := range g.Subscriptions() {
			add(g.Group, topic)
		}
	})
	c.svc.clients.Offsets.Table.Each(func(_ string, g *clients.GroupOffsets) bool {
		if g.Begun() {
			add(g.Group, g.Topic)
		}
		return true
	})
	for topic, groups := range readers {
		slices.Sort(groups)
		readers[topic] = slices.Compact(groups)
	}
	return readers
}

// queues returns the number of queues of a topic, with those that have kept messages after the topic was made smaller.
func (c *census) queues(t *protocol.TopicConfig) int32 {
	n := max(t.ReadQueueNums, t.WriteQueueNums)
	stored, _ := c.svc.store.QueuesOf(t.TopicName)
	for id := range stored {
		n = max(n, id+1)
	}
	return n
}

// noteTopic notes the progress of groups in the queues of a topic.
func (c *census) noteTopic(t *protocol.TopicConfig, groups []string) {
	topic := t.TopicName
	unowned := retire.Untracked
	switch {
	case strings.HasPrefix(topic, message.RetryPrefix):
		return // see noteRetries
	case names.IsDLQTopic(topic), topic == format.GivenUpTopic:
		unowned = retire.Dead
	case len(groups) == 0 && len(c.topics) == 0 && c.svc.meta.Topics.IsSystem(topic):
		return
	}

	for id := range c.queues(t) {
		_, high, _ := c.svc.store.QueueRange(topic, id)
		c.result.Arrived += high
		if len(groups) == 0 {
			c.backlogs = append(c.backlogs, backlog{topic: topic, queue: id, kind: unowned})
		}
		for _, group := range groups {
			c.noteQueue(group, topic, id)
		}
	}
}

func (c *census) noteQueue(group, topic string, id int32) {
	b := backlog{topic: topic, group: group, queue: id, kind: retire.Untracked}
	if members := c.svc.clients.Consumers.Find(group); members == nil || !members.Broadcast() {
		at := c.svc.progress.ProgressOf(group, topic, id)
		b.kind = retire.Unread
		b.from = at.Next
		if at.Mode == codec.ProgressPop {
			c.add(topic, group, retire.Unacked, at.Pulled-at.Next)
			b.from = at.Pulled
		}
	}
	c.backlogs = append(c.backlogs, b)
}

// noteRetries notes the progress of a group in its retry topic. Without an offset it has read none of that.
func (c *census) noteRetries(group string) {
	t := c.svc.meta.Topics.Get(message.RetryPrefix + group)
	if t == nil {
		return
	}
	for id := range c.queues(t) {
		from, _ := c.svc.clients.Offsets.Query([]byte(group), []byte(t.TopicName), id)
		if q := c.svc.progress.PopQueue(group, t.TopicName, id); q != nil {
			from = q.Low()
		}
		c.spans = append(c.spans, span{topic: t.TopicName, queue: id, kind: retire.Retry, from: from, to: math.MaxInt64})
	}
}

// noteUndelivered notes the progress of transactions, timers and delay levels.
func (c *census) noteUndelivered(ctx context.Context) {
	for _, w := range c.svc.progress.Waiting {
		p := w.Pending(ctx)
		if p.Loading != "" {
			c.unknown(p.Loading, errLoading)
		}
		for _, s := range p.Spans {
			c.spans = append(c.spans, span{topic: s.Topic, queue: s.Queue, kind: s.Kind, from: s.From, to: s.To})
		}
		for topic, n := range p.Timed {
			if c.wants(topic) && c.svc.meta.Topics.Get(topic) != nil {
				c.add(topic, "", retire.Timed, n)
			}
		}
	}
}

// read counts the records of a span.
func (c *census) read(ctx context.Context, s span) error {
	low, high, _ := c.svc.store.QueueRange(s.topic, s.queue)
	s.from = max(s.from, low)
	s.to = min(s.to, high)
	for s.from < s.to {
		next, err := c.readBatch(ctx, s)
		if err != nil {
			return fmt.Errorf("up to %d from offset %d: %w", s.to-s.from, s.from, err)
		}
		s.from = next
	}
	return nil
}

// readBatch counts the first records of a span, and returns the offset after them.
func (c *census) readBatch(ctx context.Context, s span) (next int64, err error) {
	const (
		batchRecords = 256
		batchBytes   = 1 << 20
	)
	switch {
	case ctx.Err() != nil:
		return 0, errCountTime
	case !c.readsBucket && c.svc.store.Cold(s.topic, s.queue, s.from):
		return 0, errInBucket
	}

	var r engine.ReadResult
	defer r.Release()
	err = c.svc.store.Read(&r, &engine.ReadQuery{
		Topic:       s.topic,
		QueueID:     s.queue,
		Offset:      s.from,
		MaxCount:    int(min(s.to-s.from, batchRecords)),
		MaxBytes:    batchBytes,
		Consecutive: true,
	})
	if err != nil || r.NextOffset <= s.from {
		return 0, cmp.Or(err, errors.New(r.Status.String()))
	}
	r.Each(func(rec []byte) {
		var m message.Record
		if err = cmp.Or(err, message.ParseRecord(rec, &m)); err == nil {
			c.addRecord(&m, s.kind)
		}
	})
	return r.NextOffset, err
}

// addRecord counts a message that waits outside its topic.
func (c *census) addRecord(m *message.Record, kind retire.Kind) {
	if c.svc.meta.Deletions.Covers(m) || m.Properties.Get(message.PropTimerRecall) != nil {
		return
	}
	place := string(names.Destination(m))
	group, isRetry := strings.CutPrefix(place, message.RetryPrefix)
	own := cmp.Or(string(m.Properties.Get(names.PropRetryTopic)), place)
	switch {
	case isRetry && (c.wants(own) || c.wants(place)):
		c.add(own, group, retire.Retry, 1)
	case c.wants(place):
		c.add(place, "", kind, 1)
	}
}
