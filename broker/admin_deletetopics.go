package broker

import (
	"errors"
	"fmt"
	"strings"

	"rmq/broker/lite"
	"rmq/broker/pop"
	"rmq/remoting/protocol"
)

// deleteTopic answers 215. The topic's records stay in the log until they expire, see [deletions].
func (p *processors) deleteTopic(_ *exchange, h *topicHeader) error {
	return p.deleteTopics(h.Topic)
}

// deleteTopicList answers DELETE_TOPIC_LIST. It deletes none if one of them must not be deleted.
func (p *processors) deleteTopicList(x *exchange, _ *noHeader) error {
	var b protocol.TopicList
	if err := protocol.DecodeBody(x.req.Body, &b); err != nil {
		return fmt.Errorf("topics: %w", err)
	}
	return p.deleteTopics(b.TopicList...)
}

// deleteTopics goes through each table once, and saves it once, however many topics there are.
func (p *processors) deleteTopics(topics ...string) error {
	// Check every name before anything is deleted.
	for _, topic := range topics {
		if strings.TrimSpace(topic) == "" {
			return remark("The specified topic is blank.")
		}
		if p.Topics.IsSystem(topic) {
			return remarkf("The topic[%s] is conflict with system topic.", topic)
		}
	}
	if no := p.pops.notReady(); no != nil {
		return answerf(no.code, "%s", no.remark)
	}

	gone := make(map[string]bool, len(topics))
	var configs []*protocol.TopicConfig
	var used []string // the topics that may have messages
	for _, topic := range topics {
		gone[topic] = true
		c := p.Topics.Get(topic)
		if c != nil {
			configs = append(configs, c)
			p.lites.expireAll(c)
		}
		if _, hasMessages := p.deletions.store.QueuesOf(topic); c != nil || hasMessages {
			used = append(used, topic)
		}
	}

	// The deletion of the messages is saved first. A crash after it leaves an empty topic, not messages that return.
	ctx, cancel := createContext()
	defer cancel()
	_, err := p.Topics.deleteAll(ctx, topics, func() error {
		p.deletions.delete(used)
		p.deletions.awaitEnd()
		p.forgetConsumers(gone)
		return p.deletions.commit()
	})

	// Held pulls are woken, since no message will arrive for them.
	for _, c := range configs {
		for id := range c.ReadQueueNums {
			p.holds.wakeQueue(c.TopicName, id, everyPull)
		}
		p.Stats.topics.remove(c.TopicName)
	}
	return errors.Join(err, p.persistProgress())
}

// forgetConsumers drops the offsets, deliveries, subscriptions and statistics that groups have in deleted topics.
func (b *Broker) forgetConsumers(gone map[string]bool) {
	b.Offsets.removeIf(func(g *groupOffsets) bool {
		return gone[g.topic]
	})
	b.pops.table.Remove(func(k pop.Key) bool {
		return gone[k.Topic]
	})
	b.lites.drop(func(binding lite.Binding) bool {
		return gone[binding.Topic]
	})
	b.Stats.removeGroups(func(topic, _ string) bool {
		return gone[topic]
	})
}

// removeQueues removes the queues of topics from the store, in one step if the store can do that.
func (p *processors) removeQueues(topics []string) error {
	type batchRemover interface {
		RemoveTopics(topics []string) error
	}
	if s, ok := p.store.(batchRemover); ok {
		return s.RemoveTopics(topics)
	}

	var errs []error
	for _, topic := range topics {
		errs = append(errs, p.store.RemoveTopic(topic))
	}
	return errors.Join(errs...)
}
