package clients

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"rmq/internal/broker/core/metadata"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// membership identifies a client's membership in a group, or its lock on a queue in that group.
type membership struct {
	producer bool
	group    string
	queue    protocol.MessageQueue
}

// leavings has the memberships that one connection has ended.
type leavings struct {
	mu   sync.Mutex
	left map[membership]leaving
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
func (svc *Service) leaves(x *rpc.Exchange, m membership) {
	cs := svc.leavings.Of(rpc.StateOf(x.Conn))
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.left == nil || len(cs.left) >= maxLeft {
		cs.left = map[membership]leaving{}
	}
	cs.left[m] = leaving{
		opaque: x.Req.Opaque,
		at:     time.Now(),
	}
}

// hasLeft reports whether a later request than this one has ended a membership. The opaque grows with each request and
// wraps around. Some clients do not count it up, so it is compared only while a request may still be under way.
func (svc *Service) hasLeft(x *rpc.Exchange, m membership) bool {
	cs := svc.leavings.Of(rpc.StateOf(x.Conn))
	cs.mu.Lock()
	defer cs.mu.Unlock()
	l, ok := cs.left[m]
	if !ok {
		return false
	}
	leftLater := x.Req.Opaque-l.opaque < 0
	return leftLater && time.Since(l.at) < maxLate
}

// heartbeat answers 34: it registers the client in the groups that it names, and creates their retry topics.
func (svc *Service) heartbeat(x *rpc.Exchange, _ *rpc.NoHeader) error {
	var d codec.HeartbeatData
	if err := codec.DecodeBody(x.Req.Body, &d); err != nil {
		return fmt.Errorf("heartbeat: %w", err)
	}

	ch := ClientChannel{
		Conn:     x.Conn,
		ClientID: d.ClientID,
		User:     svc.meta.Users.Guard.Sender(x.Req),
		Language: x.Req.Language,
		Version:  x.Req.Version,
	}
	if x.Req.GetString(codec.ExtProtocol) == codec.ClientGRPC {
		ch.Protocol = codec.ClientGRPC
	}

	signed := x.Req.Clone()

	// Register first and check hasLeft afterwards: the client may leave while this heartbeat is being served.
	for i := range d.ConsumerDataSet {
		consumer := &d.ConsumerDataSet[i]
		consumer.NameEnums()
		member := ch
		member.admitted = &admission{heartbeat: signed}
		for j := range consumer.SubscriptionDataSet {
			member.admitted.topics = append(member.admitted.topics, consumer.SubscriptionDataSet[j].Topic)
		}
		svc.consumerHeartbeat(member, consumer, d.WithoutSub)
		group := consumer.GroupName
		if svc.hasLeft(x, membership{group: group}) {
			svc.Consumers.Unregister(x.Conn, group, svc.Consumers.notifies(group))
		}
	}
	for _, g := range d.ProducerDataSet {
		svc.Producers.Register(ch, g.GroupName)
		if svc.hasLeft(x, membership{producer: true, group: g.GroupName}) {
			svc.Producers.Unregister(x.Conn, g.GroupName)
		}
	}

	// If the connection closed before it was registered, no later event would remove it.
	select {
	case <-x.Conn.Done():
		svc.closed(x.Conn)
	default:
	}
	return x.Ext(codec.HeartbeatResponse{SupportsV2: true, SubChange: true})
}

// consumerHeartbeat registers one group of a heartbeat. A group that does not exist and may not be
// created is left out.
func (svc *Service) consumerHeartbeat(ch ClientChannel, d *codec.ConsumerData, withoutSub bool) {
	if d.ConsumeType == codec.ConsumeActively && svc.Conf().RejectPullConsumers {
		return
	}

	// A lite group that this heartbeat creates is bound to the topic of its first subscription.
	var attributes map[string]string
	if d.MessageModel == codec.LiteSelective && len(d.SubscriptionDataSet) > 0 {
		topic := d.SubscriptionDataSet[0].Topic
		attributes = map[string]string{codec.AttrLiteTopic: topic}
	}
	if svc.meta.Groups.Get(d.GroupName) == nil { // the group and its retry topic are about to be saved
		defer svc.mux.StepAside(rpc.FamilyHeartbeat).Return()
	}
	group := svc.meta.Groups.FindWith(d.GroupName, attributes)
	if group == nil {
		return
	}
	if err := reject.UnlessStored(svc.meta.Groups.Saver.Save()); err != nil {
		svc.Log.Error("consumer groups cannot be saved, trying again", "group", d.GroupName, "err", err)
	}

	svc.noteUser(&ch, group.GroupName)
	h := ConsumerHeartbeat{
		Group:  group.GroupName,
		notify: group.NotifyConsumerIDsChangedEnable,
		Traits: ConsumerTraits{
			ConsumeType:      d.ConsumeType,
			MessageModel:     d.MessageModel,
			ConsumeFromWhere: d.ConsumeFromWhere,
		},
	}

	// The retry topic is ordered if any subscribed topic is.
	order := false
	if !withoutSub {
		h.Subscriptions = make([]*protocol.SubscriptionData, len(d.SubscriptionDataSet))
	}
	for i := range d.SubscriptionDataSet {
		s := &d.SubscriptionDataSet[i]
		if h.Subscriptions != nil {
			h.Subscriptions[i] = s
		}
		if t := svc.meta.Topics.Get(s.Topic); t != nil && t.Order {
			order = true
		}
	}

	// Only the leader creates the retry topic. The client sends its heartbeats there too.
	if svc.lead.Leads() {
		ctx, cancel := metadata.CreateContext()
		defer cancel()
		aside := svc.mux.StepAside(rpc.FamilyHeartbeat)
		_, err := svc.meta.Topics.CreateRetry(ctx, group.GroupName, group.RetryQueueNums, order, d.UnitMode)
		aside.Return()
		if err != nil {
			svc.Log.Error("the retry topic of a consumer group cannot be saved, trying again",
				"group", group.GroupName, "err", err)
		}
	}

	own := h.Subscriptions
	if !withoutSub {
		h.Subscriptions = append(h.Subscriptions, svc.subscriptionsOfOthers(&ch, h.Group)...)
	}
	svc.Consumers.Register(ch, &h)
	svc.Locks.found(h.Group, ch.ClientID)

	// A pull held under the old subscription could move the group past messages that only the new one selects.
	// If s was not stored, the group already had it or has a newer one.
	for _, s := range own {
		topic := svc.meta.Topics.Get(s.Topic)
		if topic != nil && svc.Consumers.Subscription(h.Group, s.Topic) == s {
			svc.OnResubscribed(h.Group, topic)
		}
	}
}

// unregisterClient answers 35.
func (svc *Service) unregisterClient(x *rpc.Exchange, h *codec.UnregisterClientHeader) error {
	if h.ProducerGroup != "" {
		svc.leaves(x, membership{producer: true, group: h.ProducerGroup})
		svc.Producers.Unregister(x.Conn, h.ProducerGroup)
	}
	if h.ConsumerGroup != "" {
		svc.leaves(x, membership{group: h.ConsumerGroup})
		// Only its own connection can speak for a client.
		if ch := svc.Consumers.Member(h.ConsumerGroup, h.ClientID); ch != nil && ch.Conn == x.Conn && x.Req.GetString(codec.ExtRelease) != "" {
			svc.OnGoodbye(x.Conn, h.ConsumerGroup, h.ClientID)
		}
		svc.Consumers.Unregister(x.Conn, h.ConsumerGroup, svc.Consumers.notifies(h.ConsumerGroup))
	}
	return nil
}

// consumerList answers 38: the client ids of a group's members.
func (svc *Service) consumerList(x *rpc.Exchange, h *codec.ConsumerGroupHeader) error {
	ids := svc.Consumers.ClientIDs(h.ConsumerGroup)
	if len(ids) == 0 {
		return reject.Errorf(protocol.ResponseSystemError, "no consumer for this group, %s", h.ConsumerGroup)
	}
	return x.Body(codec.GetConsumerListResponseBody{ConsumerIDList: ids})
}

// lockBatch answers 41.
func (svc *Service) lockBatch(x *rpc.Exchange, _ *rpc.NoHeader) error {
	var b codec.LockBatchBody
	if err := codec.DecodeBody(x.Req.Body, &b); err != nil {
		return fmt.Errorf("queues to lock: %w", err)
	}

	// A client that has gone may have unlocked the queues through another connection since.
	select {
	case <-x.Conn.Done():
		return errors.New("the client has gone")
	default:
	}

	// Undo the locks that a later request on this connection has already released.
	held := svc.Locks.TryLockBatch(b.ConsumerGroup, b.MQSet, b.ClientID)
	held = slices.DeleteFunc(held, func(q protocol.MessageQueue) bool {
		released := svc.hasLeft(x, membership{group: b.ConsumerGroup, queue: q})
		if released {
			svc.Locks.UnlockBatch(b.ConsumerGroup, []protocol.MessageQueue{q}, b.ClientID)
		}
		return released
	})

	defer svc.mux.StepAside(rpc.FamilyAdmin).Return()
	saveErr := svc.Locks.save()
	held = svc.Locks.confirm(b.ConsumerGroup, held, b.ClientID, saveErr)
	return x.Body(codec.LockBatchResponseBody{LockOKMQSet: held})
}

// unlockBatch answers 42.
func (svc *Service) unlockBatch(x *rpc.Exchange, _ *rpc.NoHeader) error {
	var b codec.LockBatchBody
	if err := codec.DecodeBody(x.Req.Body, &b); err != nil {
		return fmt.Errorf("queues to unlock: %w", err)
	}
	for _, q := range b.MQSet {
		svc.leaves(x, membership{group: b.ConsumerGroup, queue: q})
	}
	svc.Locks.UnlockBatch(b.ConsumerGroup, b.MQSet, b.ClientID)
	defer svc.mux.StepAside(rpc.FamilyAdmin).Return()
	_ = svc.Locks.save() // a failed save is logged and retried
	return nil
}
