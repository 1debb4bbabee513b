package admin

import (
	"errors"
	"fmt"
	"strings"

	"rmq/internal/broker/core/metadata"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// deleteTopic answers 215. The topic's records stay in the log until they expire, see [deletions].
func (svc *Service) deleteTopic(_ *rpc.Exchange, h *topicHeader) error {
	return svc.deleteTopics(h.Topic)
}

// deleteTopicList answers DELETE_TOPIC_LIST. It deletes none if one of them must not be deleted.
func (svc *Service) deleteTopicList(x *rpc.Exchange, _ *rpc.NoHeader) error {
	var b codec.TopicList
	if err := codec.DecodeBody(x.Req.Body, &b); err != nil {
		return fmt.Errorf("topics: %w", err)
	}
	return svc.deleteTopics(b.TopicList...)
}

// deleteTopics goes through each table once, and saves it once, however many topics there are.
func (svc *Service) deleteTopics(topics ...string) error {
	// Check every name before anything is deleted.
	for _, topic := range topics {
		if strings.TrimSpace(topic) == "" {
			return reject.Invalid("The specified topic is blank.")
		}
		if svc.meta.Topics.IsSystem(topic) {
			return reject.Invalidf("The topic[%s] is conflict with system topic.", topic)
		}
	}

	term := svc.lead.Term()
	svc.logPending(topics)

	gone := make(map[string]bool, len(topics))
	var configs []*protocol.TopicConfig
	var used []string // the topics that may have messages
	for _, topic := range topics {
		gone[topic] = true
		c := svc.meta.Topics.Get(topic)
		if c != nil {
			configs = append(configs, c)
		}
		if _, hasMessages := svc.store.QueuesOf(topic); c != nil || hasMessages {
			used = append(used, topic)
		}
	}

	// The deletion of the messages is saved first. A crash after it leaves an empty topic, not messages that return.
	ctx, cancel := metadata.CreateContext()
	defer cancel()
	_, err := svc.meta.Topics.DeleteAll(ctx, topics, func() error {
		svc.meta.Deletions.Delete(used)
		svc.meta.Deletions.AwaitEnd()
		svc.progress.ForgetConsumers(gone)
		return svc.meta.Deletions.Commit()
	})

	// Held pulls are woken, since no message will arrive for them.
	for _, c := range configs {
		svc.pull.WakeTopic(c)
		svc.Stats.Topics.Remove(c.TopicName)
	}
	return errors.Join(err, svc.progress.PersistProgress(term))
}
