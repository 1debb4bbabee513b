package proxy

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// awayTime is the time for which a broker that has left the route of a topic keeps its message groups. Their sends fail
// meanwhile, because in another queue new messages would overtake those that wait at that broker. After this time the
// broker counts as removed.
const awayTime = 10 * time.Minute

// awayBroker is a broker that had the topic, and is down or has no leader now.
type awayBroker struct {
	brokerQueues
	since time.Time
}

// inherit notes which brokers of the previous route are missing from r. old may be nil. r is not shared yet.
func (r *route) inherit(old *route) {
	// The route of a topic that did not exist had the brokers of its template, which do not count.
	if old == nil || old.missing {
		return
	}

	before := slices.Clone(old.away)
	for _, b := range old.brokers {
		before = append(before, awayBroker{b, r.read})
	}
	for _, b := range before {
		back := slices.ContainsFunc(r.brokers, func(now brokerQueues) bool {
			return now.BrokerName == b.BrokerName
		})
		if !back && r.read.Sub(b.since) < awayTime {
			r.away = append(r.away, b)
		}
	}
}

// isAway reports whether the broker of this name has left the route less than awayTime before it was read.
func (r *route) isAway(name string) bool {
	return slices.ContainsFunc(r.away, func(b awayBroker) bool {
		return b.BrokerName == name
	})
}

// queueOf returns the queue of a message group. The result does not change while a broker is away.
// The route must have a writable queue.
func (r *route) queueOf(group string) queueRef {
	whole := r
	if len(r.away) > 0 {
		whole = &route{brokers: slices.Clone(r.brokers)}
		for _, b := range r.away {
			whole.brokers = append(whole.brokers, b.brokerQueues)
		}
		slices.SortFunc(whole.brokers, func(a, b brokerQueues) int {
			return strings.Compare(a.BrokerName, b.BrokerName)
		})
	}
	return whole.queue(message.QueueOfKey(group, whole.writable()))
}

// queueOf is [route.queueOf] without the brokers that have left the route because the topic was deleted there. They
// keep no messages that others could overtake.
func (s *Server) queueOf(ctx context.Context, c *client, r *route, topic, group string) queueRef {
	for {
		q := r.queueOf(group)
		name := q.broker.BrokerName
		if !r.isAway(name) || !s.lacks(ctx, c, q.broker, topic) {
			return q
		}

		without := *r
		without.away = slices.DeleteFunc(slices.Clone(r.away), func(b awayBroker) bool {
			return b.BrokerName == name
		})
		s.routes.mu.Lock()
		if e := s.routes.of[topic]; e != nil && e.value == r {
			e.value = &without
		}
		s.routes.mu.Unlock()
		r = &without
	}
}

// lacks reports whether a broker confirms that it does not have a topic.
func (s *Server) lacks(ctx context.Context, c *client, b *brokerQueues, topic string) bool {
	if b.BrokerName == s.broker.Config().BrokerName {
		return s.broker.Metadata().Topics.Get(topic) == nil
	}
	header := codec.GetTopicConfigHeader{Topic: topic}
	err := s.query(ctx, c, b.addr, codec.RequestGetTopicConfig, header, &codec.TopicConfigAndMapping{})
	rejected, ok := errors.AsType[*protocol.RemoteError](err)
	return ok && rejected.Code == protocol.ResponseTopicNotExist
}
