package client

import (
	"fmt"

	"rmq/message"
)

// QueueSelector chooses among the queues of a topic, which come in the same order every time: by broker
// name, then number. The slice belongs to the client. An error ends the send. If the topic loses the chosen queue,
// the selector is called again, for an asynchronous send on another goroutine and with a copy of the message.
type QueueSelector func(queues []MessageQueue, m *Message) (MessageQueue, error)

// SendOption changes how one message is sent.
type SendOption func(*sendPlan)

// sendPlan has the options of one send.
type sendPlan struct {
	selector QueueSelector // nil: queues in turn
	attempts int           // that may be made
}

// planOf returns the plan for m with these options.
func (p *Producer) planOf(m *Message, opts []SendOption) sendPlan {
	var plan sendPlan
	if len(opts) > 0 {
		set := &sendPlan{} // it escapes, so only a send with options pays for it
		for _, o := range opts {
			o(set)
		}
		plan = *set
	}
	plan.attempts = 1
	if plan.selector == nil {
		plan.attempts += max(p.opt.Retries, 0)
		if m.LiteTopic != "" {
			plan.selector = liteSelector // retries go to the same broker
		}
	}
	return plan
}

// among returns the queue of a route that s chooses for m.
func (s QueueSelector) among(r *topicRoute, m *Message) (MessageQueue, error) {
	q, err := s(r.publish, m)
	if err != nil {
		return q, fmt.Errorf("queue of topic %s: %w", m.Topic, err)
	}
	return q, nil
}

// ToQueue sends to one queue. There is no retry elsewhere.
func ToQueue(q MessageQueue) SendOption {
	return BySelector(func([]MessageQueue, *Message) (MessageQueue, error) {
		return q, nil
	})
}

// BySelector sends to the queue that s chooses. There is no retry elsewhere, so that messages stay in order.
func BySelector(s QueueSelector) SendOption {
	return func(p *sendPlan) {
		p.selector = s
	}
}

// ByShardingKey keeps messages with the same Message.ShardingKey in one queue, hence in order, as long
// as the topic has the same queues (SelectMessageQueueByHash over a String: Java producers choose the same).
func ByShardingKey() SendOption {
	return BySelector(hashSelector)
}

// hashSelector chooses a queue by Java's hash of the sharding key.
func hashSelector(queues []MessageQueue, m *Message) (MessageQueue, error) {
	if m.ShardingKey == "" {
		return MessageQueue{}, &LimitError{
			"ShardingKey",
			"is empty",
			"set Message.ShardingKey, or leave ByShardingKey away",
		}
	}
	hash := int32(message.TagHash([]byte(m.ShardingKey)))
	i := int(hash) % len(queues)
	return queues[max(i, -i)], nil
}

// liteSelector chooses the broker of a lite topic. A broker keeps all lite topics in one queue, so the result is
// always its first queue. That lets them share batches.
func liteSelector(queues []MessageQueue, m *Message) (MessageQueue, error) {
	q := queues[message.QueueOfKey(m.LiteTopic, len(queues))]
	q.QueueID = 0
	return q, nil
}

// inTurn picks the queues of a route round-robin (TopicPublishInfo.selectOneMessageQueue). It prefers a usable
// broker other than avoid, then any broker other than avoid.
func (r *topicRoute) inTurn(avoid string, usable func(brokerName string) bool) MessageQueue {
	var second *MessageQueue
	for range r.publish {
		q := &r.publish[r.turn.Add(1)%uint32(len(r.publish))]
		switch {
		case q.BrokerName == avoid:
		case usable(q.BrokerName):
			return *q
		case second == nil:
			second = q
		}
	}
	if second != nil {
		return *second
	}
	return r.publish[r.turn.Add(1)%uint32(len(r.publish))]
}
