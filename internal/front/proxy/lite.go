package proxy

import (
	"context"
	"math"

	"google.golang.org/protobuf/proto"

	"rmq/internal/wire/codec"
	v2 "rmq/internal/wire/v2"
	"rmq/message"
	"rmq/remoting/protocol"
)

// isLite reports whether clients of this type consume lite topics.
func isLite(t v2.ClientType) bool {
	return t == v2.ClientType_LITE_PUSH_CONSUMER || t == v2.ClientType_LITE_SIMPLE_CONSUMER
}

// checkLite refuses a consumer whose kind does not fit its group. For a consumer of lite topics it sends an empty
// subscription to the brokers, which check it.
func (c *client) checkLite(ctx context.Context, r *role, group *protocol.SubscriptionGroupConfig) *v2.Status {
	if !isLite(r.settings.GetClientType()) {
		if topic := codec.LiteParent(group); topic != "" {
			return statusf(v2.Code_ILLEGAL_CONSUMER_GROUP,
				"consumer group %s consumes the lite topics of %s: use a LitePushConsumer, or another consumer group",
				r.group(), topic)
		}
		return nil
	}
	topics := r.consumes()
	if len(topics) == 0 {
		return nil // its first subscription names the topic
	}

	st := c.subscribeLite(ctx, &codec.LiteSubscription{
		Action: codec.LitePartialAdd,
		Group:  r.group(),
		Topic:  topics[0],
	})
	if st.Code == v2.Code_OK || st.Code >= v2.Code_TOO_MANY_REQUESTS {
		return nil // a broker that is down is no reason to refuse the client
	}
	return st
}

// limitLite adds the limits of lite topics to the settings of a consumer.
func limitLite(s *v2.Subscription, group *protocol.SubscriptionGroupConfig) {
	quota := codec.LiteQuota(group)
	if quota < 0 || quota > math.MaxInt32 {
		quota = math.MaxInt32
	}
	s.LiteSubscriptionQuota = proto.Int32(int32(quota))
	s.MaxLiteTopicSize = proto.Int32(message.MaxLiteTopicBytes)
}

// SyncLiteSubscription implements v2.MessagingServiceServer.
func (s *Server) SyncLiteSubscription(
	ctx context.Context,
	req *v2.SyncLiteSubscriptionRequest,
) (*v2.SyncLiteSubscriptionResponse, error) {
	return &v2.SyncLiteSubscriptionResponse{Status: s.syncLite(ctx, req)}, nil
}

// syncLite does the work of SyncLiteSubscription, and returns the status for its answer.
func (s *Server) syncLite(ctx context.Context, req *v2.SyncLiteSubscriptionRequest) *v2.Status {
	c, no := s.client(ctx)
	if no != nil {
		return no
	}
	for _, name := range req.GetLiteTopicSet() {
		if err := message.CheckLiteTopic(name); err != nil {
			return statusf(v2.Code_ILLEGAL_LITE_TOPIC, "%v", err)
		}
	}
	topic, group := c.names(ctx, req.GetTopic(), req.GetGroup())
	return c.subscribeLite(ctx, &codec.LiteSubscription{
		Action:       req.GetAction().String(),
		Group:        group,
		Topic:        topic,
		LiteTopicSet: req.GetLiteTopicSet(),
		OffsetOption: offsetOption(req.GetOffsetOption()),
		Version:      req.GetVersion(),
	})
}

// offsetOption converts the place at which a subscription begins. It returns nil if the client has chosen none.
func offsetOption(o *v2.OffsetOption) *codec.OffsetOption {
	switch o := o.GetOffsetType().(type) {
	case *v2.OffsetOption_Policy_:
		return &codec.OffsetOption{Type: codec.OffsetByPolicy, Value: int64(o.Policy)}
	case *v2.OffsetOption_Offset:
		return &codec.OffsetOption{Type: codec.OffsetByNumber, Value: o.Offset}
	case *v2.OffsetOption_TailN:
		return &codec.OffsetOption{Type: codec.OffsetByTail, Value: o.TailN}
	case *v2.OffsetOption_Timestamp:
		return &codec.OffsetOption{Type: codec.OffsetByTime, Value: o.Timestamp}
	}
	return nil
}

// subscribeLite sends a change to every broker of the topic, and returns the first failure.
// Each broker needs it: a lite topic moves to another one when the route changes.
func (c *client) subscribeLite(ctx context.Context, change *codec.LiteSubscription) *v2.Status {
	s := c.s
	g := s.groupConfig(ctx, c, change.Group, change.Topic)
	if codec.LiteParent(g) != "" && codec.LiteParent(g) != change.Topic {
		return statusf(v2.Code_ILLEGAL_TOPIC, "consumer group %s is bound to the topic %s, not to %.255s",
			change.Group, codec.LiteParent(g), change.Topic)
	}
	r, err := s.find(ctx, c, change.Topic, routeAge)
	if err != nil {
		return routeRefusal(change.Topic, err)
	}

	change.ClientID = c.id
	body := codec.EncodeBody(codec.LiteSubscriptionBody{
		SubscriptionSet: []codec.LiteSubscription{*change},
	})
	outcome := statusOK
	for i := range r.brokers {
		b := &r.brokers[i]
		if b.Perm&protocol.PermRead == 0 {
			continue
		}
		req := codec.NewRequest(codec.RequestLiteSubscriptionCtl)
		req.Body = body
		_, st := s.callLeader(ctx, c, change.Topic, b.BrokerName, true, req)
		if outcome.Code == v2.Code_OK {
			outcome = st
		}
	}
	return outcome
}

// leaveLite ends the subscriptions of a client that stops.
func (c *client) leaveLite(ctx context.Context) {
	r := c.current()
	topics := r.consumes()
	if !isLite(r.settings.GetClientType()) || len(topics) == 0 {
		return
	}
	// If this fails, the broker drops them after some minutes.
	c.subscribeLite(ctx, &codec.LiteSubscription{
		Action: codec.LiteCompleteRemove,
		Group:  r.group(),
		Topic:  topics[0],
	})
}

// liteRequest builds the pop for a client's lite topics.
func (r *receiving) liteRequest(h *codec.PopMessageHeader) *codec.Command {
	push := h.Hold != ""
	return codec.RequestWith(codec.RequestPopLiteMessage, codec.PopLiteHeader{
		ClientID:      r.c.id,
		ConsumerGroup: r.group,
		Topic:         r.topic,
		MaxMsgNum:     h.MaxMsgNums,
		InvisibleTime: h.InvisibleTime,
		PollTime:      h.PollTime,
		BornTime:      h.BornTime,
		AttemptID:     h.AttemptID,
		Hold:          push,
		MaxBytes:      h.MaxBytes,
		// A push consumer keeps the order within a batch only if its group is orderly.
		OneEach: push && !h.Order,
	})
}

// lose notifies the client that another member of its group has taken a lite topic.
func (c *client) lose(name string) {
	notice := &v2.NotifyUnsubscribeLiteCommand{LiteTopic: name}
	cmd := &v2.TelemetryCommand{
		Command: &v2.TelemetryCommand_NotifyUnsubscribeLiteCommand{
			NotifyUnsubscribeLiteCommand: notice,
		},
	}
	if err := c.tell(cmd); err != nil {
		c.s.log.Debug("a consumer was not notified that it has lost a lite topic",
			"client", c.id, "err", err)
	}
}
