package proxy

import (
	"context"

	"rmq/message"
	"rmq/proxy/v2"
	"rmq/remoting/protocol"
)

// settle sends a request about a received message to its broker.
func (s *Server) settle(
	ctx context.Context,
	c *client,
	group, topic, handle string,
	request func(r *receipt) *protocol.Command,
) (*receipt, *protocol.Command, *v2.Status) {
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
	resp, st := s.callLeader(ctx, c, topic, r.broker, true, req)

	// A broker leaves the route when the topic is deleted there. Only its own answer ends the client's retries.
	if addr := s.lastLeader(r.broker); resp == nil && addr != "" && isUnrouted(st) {
		if answer, err := c.call(ctx, addr, req); err == nil {
			return r, answer, statusOf(answer, nil)
		}
	}
	return r, resp, st
}

// AckMessage implements v2.MessagingServiceServer.
func (s *Server) AckMessage(ctx context.Context, req *v2.AckMessageRequest) (*v2.AckMessageResponse, error) {
	c, no := s.client(ctx)
	if no == nil && len(req.GetEntries()) == 0 {
		no = statusf(v2.Code_BAD_REQUEST, "the request names no message")
	}
	if no != nil {
		return &v2.AckMessageResponse{Status: no}, nil
	}

	topic, group := c.names(ctx, req.Topic, req.Group)
	resp := &v2.AckMessageResponse{}

	// One request for all messages has only one outcome. If it fails, each message is acknowledged on its own.
	together := s.ackTogether(ctx, c, group, topic, req.Entries)
	ack := func(r *receipt) *protocol.Command {
		return r.ack(group, topic, false)
	}
	for _, e := range req.Entries {
		if together {
			resp.Status = statusOK
			resp.Entries = append(resp.Entries, &v2.AckMessageResultEntry{
				MessageId:     e.MessageId,
				ReceiptHandle: e.ReceiptHandle,
				Status:        statusOK,
			})
			continue
		}

		_, _, st := s.settle(ctx, c, group, topic, e.ReceiptHandle, ack)
		resp.Entries = append(resp.Entries, &v2.AckMessageResultEntry{
			MessageId:     e.MessageId,
			ReceiptHandle: e.ReceiptHandle,
			Status:        st,
		})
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

	// One request names one broker, and this one covers only plain messages of the topic itself.
	body := protocol.BatchAckBody{}
	for _, e := range all {
		r, ok := parseReceipt(e.ReceiptHandle)
		if !ok || r.back || r.lite != "" {
			return false
		}
		if body.BrokerName != "" && r.broker != body.BrokerName {
			return false
		}
		body.BrokerName = r.broker
		body.Acks = append(body.Acks, protocol.BatchAck{
			ConsumerGroup: group,
			Topic:         topic,
			StartOffset:   r.offset,
			QueueID:       r.queue,
			PopTime:       r.popped,
			BitSet:        firstBit,
		})
	}

	ack := protocol.NewRequest(protocol.RequestBatchAckMessage)
	ack.Body = protocol.EncodeBody(body)
	_, st := s.callLeader(ctx, c, topic, body.BrokerName, true, ack)
	return st.Code == v2.Code_OK
}

// firstBit is a bit set with only its first bit, in Base64. It names the message at StartOffset.
const firstBit = "AQ=="

// ChangeInvisibleDuration implements v2.MessagingServiceServer. The answer always has a receipt, because clients take
// it even when the request has failed.
func (s *Server) ChangeInvisibleDuration(
	ctx context.Context,
	req *v2.ChangeInvisibleDurationRequest,
) (*v2.ChangeInvisibleDurationResponse, error) {
	answer := &v2.ChangeInvisibleDurationResponse{ReceiptHandle: req.GetReceiptHandle()}
	d := req.GetInvisibleDuration().AsDuration()
	c, no := s.client(ctx)
	if no == nil && (d < 0 || d > maxInvisible) {
		no = badInvisible(d, 0)
	}
	if no != nil {
		answer.Status = no
		return answer, nil
	}

	topic, group := c.names(ctx, req.GetTopic(), req.GetGroup())
	change := func(r *receipt) *protocol.Command {
		return r.change(group, topic, d.Milliseconds(), req.GetSuspend())
	}
	r, resp, st := s.settle(ctx, c, group, topic, req.GetReceiptHandle(), change)
	answer.Status = st

	var h protocol.ChangeInvisibleTimeResponse
	if st.Code == v2.Code_OK && protocol.DecodeExt(resp, &h) == nil {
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
	c, no := s.client(ctx)
	if no != nil {
		return &v2.ForwardMessageToDeadLetterQueueResponse{Status: no}, nil
	}

	topic, group := c.names(ctx, req.GetTopic(), req.GetGroup())
	giveUp := func(r *receipt) *protocol.Command {
		return r.ack(group, topic, true)
	}
	_, _, st := s.settle(ctx, c, group, topic, req.GetReceiptHandle(), giveUp)
	return &v2.ForwardMessageToDeadLetterQueueResponse{Status: st}, nil
}
