package proxy

import (
	"context"

	"rmq/internal/base/run"
	"rmq/internal/wire/codec"
	v2 "rmq/internal/wire/v2"
	"rmq/message"
)

// settle sends a request about a received message to its broker.
func (s *Server) settle(
	ctx context.Context,
	c *client,
	group, topic, handle string,
	request func(r *receipt) *codec.Command,
) (*receipt, *codec.Command, *v2.Status) {
	r, ok := parseReceipt(handle)
	if !ok {
		return nil, nil, statusf(v2.Code_INVALID_RECEIPT_HANDLE, "%.100q is no receipt handle of this broker", handle)
	}

	req := request(r)
	if r.back {
		// The client names the original topic, but the message came from the retry topic.
		topic = message.RetryPrefix + group
		req.Remove("topic")
		req.Add("topic", topic)
	}
	resp, st := s.atHolder(ctx, c, topic, r.broker, func(addr string) (*codec.Command, error) {
		return c.call(ctx, addr, req)
	})
	return r, resp, st
}

// atHolder is atLeader for a request about a received message.
func (s *Server) atHolder(
	ctx context.Context,
	c *client,
	topic, broker string,
	ask func(addr string) (*codec.Command, error),
) (*codec.Command, *v2.Status) {
	resp, st := s.atLeader(ctx, c, topic, broker, true, ask)
	if resp != nil || !isUnrouted(st) {
		return resp, st
	}

	// A broker leaves the route when the topic is deleted there. Only its own answer ends the client's retries.
	if addr := s.lastLeader(broker); addr != "" {
		if answer, err := ask(addr); err == nil {
			return answer, statusOf(answer, nil)
		}
	}
	return nil, st
}

// ack acknowledges one message, if possible in one request with those of the client's other calls.
func (s *Server) ack(ctx context.Context, c *client, group, topic, handle string) *v2.Status {
	r, ok := parseReceipt(handle)
	if !ok || !r.isPlain() {
		_, _, st := s.settle(ctx, c, group, topic, handle, func(r *receipt) *codec.Command {
			return r.ack(group, topic, false)
		})
		return st
	}

	_, st := s.atHolder(ctx, c, topic, r.broker, func(addr string) (*codec.Command, error) {
		send := func(req *codec.Command) (*codec.Command, error) {
			return c.call(ctx, addr, req)
		}
		if addr != "" {
			// Another node may be Apache's, which needs more of a receipt than batchAck sends.
			return send(r.ack(group, topic, false))
		}
		return c.acks.ack(ctx, ackKey{group, topic}, r, send)
	})
	return st
}

// AckMessage implements v2.MessagingServiceServer.
func (s *Server) AckMessage(ctx context.Context, req *v2.AckMessageRequest) (*v2.AckMessageResponse, error) {
	c, no := s.changer(ctx)
	if no == nil {
		defer c.changing.Done()
	}
	if no == nil && len(req.GetEntries()) == 0 {
		no = statusf(v2.Code_BAD_REQUEST, "the request names no message")
	}
	if no != nil {
		return &v2.AckMessageResponse{Status: no}, nil
	}

	topic, group := c.names(ctx, req.Topic, req.Group)
	resp := &v2.AckMessageResponse{}

	// One request for all messages has only one outcome. If it fails, each message is acknowledged on its own.
	accepted := s.ackTogether(ctx, c, group, topic, req.Entries)
	resp.Entries = make([]*v2.AckMessageResultEntry, len(req.Entries))
	for i, e := range req.Entries {
		resp.Entries[i] = &v2.AckMessageResultEntry{MessageId: e.MessageId, ReceiptHandle: e.ReceiptHandle, Status: statusOK}
	}
	if !accepted {
		run.Each(len(resp.Entries), func(i int) { resp.Entries[i].Status = s.ack(ctx, c, group, topic, resp.Entries[i].ReceiptHandle) })
	}
	for _, e := range resp.Entries {
		st := e.Status
		switch {
		case resp.Status == nil:
			resp.Status = st
		case resp.Status.Code != st.Code:
			resp.Status = statusf(v2.Code_MULTIPLE_RESULTS, "the messages have different results")
		}
	}
	return resp, nil
}

// ackTogether acknowledges several messages with one request. If it returns false, each message needs a request of its
// own to get its outcome.
func (s *Server) ackTogether(
	ctx context.Context,
	c *client,
	group, topic string,
	all []*v2.AckMessageEntry,
) bool {
	if len(all) < 2 {
		return false
	}

	receipts := make([]*receipt, len(all))
	for i, e := range all {
		r, ok := parseReceipt(e.ReceiptHandle)
		receipts[i] = r
		// One request names one broker.
		if !ok || !r.isPlain() || r.broker != receipts[0].broker {
			return false
		}
	}

	_, st := s.callLeader(ctx, c, topic, receipts[0].broker, true, batchAck(group, topic, receipts))
	return st.Code == v2.Code_OK
}

// ChangeInvisibleDuration implements v2.MessagingServiceServer. The answer always has a receipt, because clients take
// it even when the request has failed.
func (s *Server) ChangeInvisibleDuration(
	ctx context.Context,
	req *v2.ChangeInvisibleDurationRequest,
) (*v2.ChangeInvisibleDurationResponse, error) {
	answer := &v2.ChangeInvisibleDurationResponse{ReceiptHandle: req.GetReceiptHandle()}
	d := req.GetInvisibleDuration().AsDuration()
	c, no := s.changer(ctx)
	if no == nil {
		defer c.changing.Done()
	}
	if no == nil && (d < 0 || d > maxInvisible) {
		no = badInvisible(d, 0)
	}
	if no != nil {
		answer.Status = no
		return answer, nil
	}

	topic, group := c.names(ctx, req.GetTopic(), req.GetGroup())
	change := func(r *receipt) *codec.Command {
		return r.change(group, topic, d.Milliseconds(), req.GetSuspend())
	}
	r, resp, st := s.settle(ctx, c, group, topic, req.GetReceiptHandle(), change)
	answer.Status = st

	var h codec.ChangeInvisibleTimeResponse
	if st.Code == v2.Code_OK && codec.DecodeExt(resp, &h) == nil {
		r.popped = h.PopTime
		r.invisible = h.InvisibleTime
		answer.ReceiptHandle = r.String()
	}
	return answer, nil
}

// ForwardMessageToDeadLetterQueue implements v2.MessagingServiceServer.
func (s *Server) ForwardMessageToDeadLetterQueue(
	ctx context.Context,
	req *v2.ForwardMessageToDeadLetterQueueRequest,
) (*v2.ForwardMessageToDeadLetterQueueResponse, error) {
	c, no := s.changer(ctx)
	if no != nil {
		return &v2.ForwardMessageToDeadLetterQueueResponse{Status: no}, nil
	}
	defer c.changing.Done()

	topic, group := c.names(ctx, req.GetTopic(), req.GetGroup())
	giveUp := func(r *receipt) *codec.Command {
		return r.ack(group, topic, true)
	}
	_, _, st := s.settle(ctx, c, group, topic, req.GetReceiptHandle(), giveUp)
	return &v2.ForwardMessageToDeadLetterQueueResponse{Status: st}, nil
}
