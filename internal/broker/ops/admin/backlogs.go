package admin

import (
	"rmq/engine"
	"rmq/internal/broker/core/names"
	"rmq/internal/disk/format"
	"rmq/remoting/protocol"
)

// Backlogs implements [engine.Options.Backlogs]. It yields what a count of pending messages finds, except untracked ones. A
// follower yields the same from its copy of the metadata, because it may lead next.
func (svc *Service) Backlogs(yield func(engine.Backlog) bool) {
	if svc.Conf().CleanUnconsumed {
		return
	}
	if !svc.Serving.Load() || svc.progress.Loading() {
		yield(engine.Backlog{Reader: "the consumer groups, whose progress is not loaded yet"})
		return
	}

	more := true
	add := func(reader, topic string, queue int32, offset int64) {
		more = more && yield(engine.Backlog{Reader: reader, Topic: topic, Queue: queue, Offset: offset})
	}
	svc.unread(add)
	if svc.store.Tier == nil {
		svc.undelivered(add)
	}
}

// backlogFunc takes the fields of an [engine.Backlog].
type backlogFunc func(reader, topic string, queue int32, offset int64)

// unread adds the backlogs of consumer groups, and the dead letters that none reads.
func (svc *Service) unread(add backlogFunc) {
	c := svc.newCensus(nil)
	readers := c.readers()
	for _, t := range c.configs() {
		topic := t.TopicName
		isDead := names.IsDLQTopic(topic) || topic == format.GivenUpTopic
		// A segment is deleted only after its upload, and a bucket serves all but lite topics.
		inBucket := svc.store.Tier != nil && t.MessageType() != protocol.TypeLite
		if inBucket || len(readers[topic]) == 0 && !isDead {
			continue
		}
		for id := range c.queues(t) {
			if len(readers[topic]) == 0 {
				add("a reader of dead letters", topic, id, 0)
			}
			for _, group := range readers[topic] {
				if members := svc.clients.Consumers.Find(group); members == nil || !members.Broadcast() {
					add("consumer group "+group, topic, id, svc.progress.OldestOf(group, topic, id))
				}
			}
		}
	}
}

// undelivered adds the messages that wait outside their topics. It has timers and transactions leave the oldest segment, since
// they may wait for days.
func (svc *Service) undelivered(add backlogFunc) {
	c := svc.newCensus(nil)
	for _, group := range c.groups() {
		c.spans = c.spans[:0]
		c.noteRetries(group)
		for _, s := range c.spans {
			add("consumer group "+group, s.topic, s.queue, s.from)
		}
	}
	oldestEnd := svc.store.Min() + svc.store.Options().SegmentBytes
	for _, w := range svc.progress.Waiting {
		for _, b := range w.Vacate(oldestEnd) {
			add(b.Reader, b.Topic, b.Queue, b.Offset)
		}
	}
}
