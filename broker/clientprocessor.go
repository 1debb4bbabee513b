package broker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"rmq/remoting/protocol"
)

// createWait bounds how long the creation of a topic may take, registration included.
const createWait = 3 * time.Second

// createContext returns a context that ends after createWait.
func createContext() (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.Background(), createWait)
}

// membership identifies a client's membership in a group, or its lock on a queue in that group.
type membership struct {
	producer bool
	group    string
	queue    protocol.MessageQueue
}

// leaving records the request that ended a membership.
type leaving struct {
	opaque int32
	at     time.Time
}

const (
	maxLeft = 1024        // memberships whose end is remembered for one connection
	maxLate = time.Minute // no request is under way for longer
)

// leaves records that this request takes the client out of a group, or unlocks a queue. An earlier request to join or
// to lock may still be waiting for the disk or for other nodes; hasLeft recognizes it.
func (x *exchange) leaves(m membership) {
	cs := x.conn.State().(*connState)
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.left == nil || len(cs.left) >= maxLeft {
		cs.left = map[membership]leaving{}
	}
	cs.left[m] = leaving{
		opaque: x.req.Opaque,
		at:     time.Now(),
	}
}

// hasLeft reports whether a later request than this one has ended a membership. The opaque grows with each request and
// wraps around. Some clients do not count it up, so it is compared only while a request may still be under way.
func (x *exchange) hasLeft(m membership) bool {
	cs := x.conn.State().(*connState)
	cs.mu.Lock()
	defer cs.mu.Unlock()
	l, ok := cs.left[m]
	if !ok {
		return false
	}
	leftLater := x.req.Opaque-l.opaque < 0
	return leftLater && time.Since(l.at) < maxLate
}

// heartbeat answers 34: it registers the client in the groups that it names, and creates their retry topics.
func (p *processors) heartbeat(x *exchange, _ *noHeader) error {
	var d protocol.HeartbeatData
	if err := protocol.DecodeBody(x.req.Body, &d); err != nil {
		return fmt.Errorf("heartbeat: %w", err)
	}

	ch := clientChannel{
		Conn:     x.conn,
		ClientID: d.ClientID,
		User:     p.Users.guard.Sender(x.req),
		Language: x.req.Language,
		Version:  x.req.Version,
	}
	if x.req.GetString(protocol.ExtProtocol) == protocol.ClientGRPC {
		ch.Protocol = protocol.ClientGRPC
	}

	// Register first and check hasLeft afterwards: the client may leave while this heartbeat is being served.
	for i := range d.ConsumerDataSet {
		consumer := &d.ConsumerDataSet[i]
		consumer.NameEnums()
		p.consumerHeartbeat(ch, consumer, d.WithoutSub)
		group := consumer.GroupName
		if x.hasLeft(membership{group: group}) {
			p.Consumers.Unregister(x.conn, group, p.Consumers.notifies(group))
		}
	}
	for _, g := range d.ProducerDataSet {
		p.Producers.Register(ch, g.GroupName)
		if x.hasLeft(membership{producer: true, group: g.GroupName}) {
			p.Producers.Unregister(x.conn, g.GroupName)
		}
	}

	// If the connection closed before it was registered, no later event would remove it.
	select {
	case <-x.conn.Done():
		p.managers.Closed(x.conn)
	default:
	}
	return x.ext(protocol.HeartbeatResponse{SupportsV2: true, SubChange: true})
}

// consumerHeartbeat registers one group of a heartbeat. A group that does not exist and may not be
// created is left out.
func (p *processors) consumerHeartbeat(ch clientChannel, d *protocol.ConsumerData, withoutSub bool) {
	if d.ConsumeType == protocol.ConsumeActively && p.conf().RejectPullConsumers {
		return
	}

	// A lite group that this heartbeat creates is bound to the topic of its first subscription.
	var attributes map[string]string
	if d.MessageModel == protocol.LiteSelective && len(d.SubscriptionDataSet) > 0 {
		topic := d.SubscriptionDataSet[0].Topic
		attributes = map[string]string{protocol.AttrLiteTopic: topic}
	}
	group := p.Groups.findWith(d.GroupName, attributes)
	if group == nil {
		return
	}
	if err := unlessStored(p.Groups.saver.save()); err != nil {
		p.log.Error("consumer groups cannot be saved, trying again", "group", d.GroupName, "err", err)
	}

	h := consumerHeartbeat{
		group:  group.GroupName,
		notify: group.NotifyConsumerIDsChangedEnable,
		traits: ConsumerTraits{
			ConsumeType:      d.ConsumeType,
			MessageModel:     d.MessageModel,
			ConsumeFromWhere: d.ConsumeFromWhere,
		},
	}

	// The retry topic is ordered if any subscribed topic is.
	order := false
	if !withoutSub {
		h.subscriptions = make([]*protocol.SubscriptionData, len(d.SubscriptionDataSet))
	}
	for i := range d.SubscriptionDataSet {
		s := &d.SubscriptionDataSet[i]
		if h.subscriptions != nil {
			h.subscriptions[i] = s
		}
		if t := p.Topics.Get(s.Topic); t != nil && t.Order {
			order = true
		}
	}

	// Only the leader creates the retry topic. The client sends its heartbeats there too.
	if p.leads.Load() {
		ctx, cancel := createContext()
		defer cancel()
		_, err := p.Topics.CreateRetry(ctx, group.GroupName, group.RetryQueueNums, order, d.UnitMode)
		if err != nil {
			p.log.Error("the retry topic of a group cannot be saved, trying again",
				"group", group.GroupName, "err", err)
		}
	}

	p.Consumers.Register(ch, &h)
	p.Locks.found(h.group, ch.ClientID)

	// A pull held under the old subscription could move the group past messages that only the new one selects.
	// If s was not stored, the group already had it or has a newer one.
	for _, s := range h.subscriptions {
		topic := p.Topics.Get(s.Topic)
		if topic != nil && p.Consumers.Subscription(h.group, s.Topic) == s {
			p.holds.resubscribed(h.group, topic)
		}
	}
}

// unregisterClient answers 35.
func (p *processors) unregisterClient(x *exchange, h *protocol.UnregisterClientHeader) error {
	if h.ProducerGroup != "" {
		x.leaves(membership{producer: true, group: h.ProducerGroup})
		p.Producers.Unregister(x.conn, h.ProducerGroup)
	}
	if h.ConsumerGroup != "" {
		x.leaves(membership{group: h.ConsumerGroup})
		p.Consumers.Unregister(x.conn, h.ConsumerGroup, p.Consumers.notifies(h.ConsumerGroup))
	}
	return nil
}

// checkClientConfig answers 46: whether a subscription can be served.
func (p *processors) checkClientConfig(x *exchange, _ *noHeader) error {
	var b protocol.CheckClientConfigBody
	if err := protocol.DecodeBody(x.req.Body, &b); err != nil {
		return fmt.Errorf("client config: %w", err)
	}

	s := b.SubscriptionData
	if s == nil || isTag(s.ExpressionType) {
		return nil
	}
	if _, no := p.selector(s.ExpressionType, []byte(s.SubString)); no != nil {
		return answerf(no.code, "%s", no.remark)
	}
	return nil
}

// consumerList answers 38: the client ids of a group's members.
func (p *processors) consumerList(x *exchange, h *protocol.ConsumerGroupHeader) error {
	ids := p.Consumers.ClientIDs(h.ConsumerGroup)
	if len(ids) == 0 {
		return answerf(protocol.ResponseSystemError, "no consumer for this group, %s", h.ConsumerGroup)
	}
	return x.body(protocol.GetConsumerListResponseBody{ConsumerIDList: ids})
}

// lockBatch answers 41.
func (p *processors) lockBatch(x *exchange, _ *noHeader) error {
	var b protocol.LockBatchBody
	if err := protocol.DecodeBody(x.req.Body, &b); err != nil {
		return fmt.Errorf("queues to lock: %w", err)
	}

	// A client that has gone may have unlocked the queues through another connection since.
	select {
	case <-x.conn.Done():
		return errors.New("the client has gone")
	default:
	}

	// Undo the locks that a later request on this connection has already released.
	held := p.Locks.TryLockBatch(b.ConsumerGroup, b.MQSet, b.ClientID)
	held = slices.DeleteFunc(held, func(q protocol.MessageQueue) bool {
		released := x.hasLeft(membership{group: b.ConsumerGroup, queue: q})
		if released {
			p.Locks.UnlockBatch(b.ConsumerGroup, []protocol.MessageQueue{q}, b.ClientID)
		}
		return released
	})

	saveErr := p.Locks.save()
	held = p.Locks.confirm(b.ConsumerGroup, held, b.ClientID, saveErr)
	return x.body(protocol.LockBatchResponseBody{LockOKMQSet: held})
}

// unlockBatch answers 42.
func (p *processors) unlockBatch(x *exchange, _ *noHeader) error {
	var b protocol.LockBatchBody
	if err := protocol.DecodeBody(x.req.Body, &b); err != nil {
		return fmt.Errorf("queues to unlock: %w", err)
	}
	for _, q := range b.MQSet {
		x.leaves(membership{group: b.ConsumerGroup, queue: q})
	}
	p.Locks.UnlockBatch(b.ConsumerGroup, b.MQSet, b.ClientID)
	_ = p.Locks.save() // a failed save is logged and retried
	return nil
}
