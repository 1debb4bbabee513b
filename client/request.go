package client

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strconv"
	"time"

	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/message"
	"rmq/remoting/protocol"
)

// Properties by which a reply finds the request that it belongs to.
const (
	propCorrelation = "CORRELATION_ID"
	propReplyTo     = "REPLY_TO_CLIENT"
	propTTL         = "TTL"
	propMessageType = "MSG_TYPE"
	propCluster     = "CLUSTER"
	replyType       = "reply"
	replySuffix     = "_REPLY_TOPIC"
)

// ErrNoRequest is returned for a message that is not a request, so that no producer waits for a reply.
var ErrNoRequest = errors.New("the message is no request")

// Request sends m and returns the reply that a consumer gives with [Producer.Reply], or with a Java client. It waits
// until ctx ends, or for ProducerOptions.Timeout if ctx has no deadline. It returns the errors of [Producer.Send], and
// the error of ctx if no reply has come. A consumer may have handled the message all the same.
func (p *Producer) Request(ctx context.Context, m *Message, opts ...SendOption) (*MessageExt, error) {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, p.opt.Timeout)
		defer cancel()
	}
	s, err := p.prepare(m, opts)
	if err != nil {
		return nil, err
	}
	if err := p.meet(ctx, m.Topic); err != nil {
		return nil, err
	}

	deadline, _ := ctx.Deadline()
	id := s.id
	s.props = message.AppendProperty(s.props, propCorrelation, id)
	s.props = message.AppendProperty(s.props, propReplyTo, p.c.id)
	ttlMillis := max(time.Until(deadline).Milliseconds(), 1)
	s.props = message.AppendProperty(s.props, propTTL, strconv.FormatInt(ttlMillis, 10))

	// Register before the send: the reply may be quicker than the broker's answer.
	reply := make(chan *MessageExt, 1)
	p.c.waiting.Store(id, reply)
	defer p.c.waiting.Delete(id)

	// A result means that the message is stored, even if the error reports that a flush or a slave is late.
	if res, err := p.run(ctx, s); res == nil {
		return nil, err
	}
	select {
	case r := <-reply:
		return r, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("request %s: no reply: %w", id, context.Cause(ctx))
	}
}

// meet registers this client at the brokers of a topic before the first request, because replies come through them.
func (p *Producer) meet(ctx context.Context, topic string) error {
	p.mu.Lock()
	known := p.met[topic]
	p.mu.Unlock()
	if known {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, p.opt.Timeout)
	defer cancel()
	r, err := p.c.publishRoute(ctx, topic, p.opt.NewTopicQueues)
	if err != nil {
		return err
	}
	var masters []string
	for _, b := range r.data.BrokerDatas {
		if addr := p.c.routes.master(b.BrokerName); addr != "" {
			masters = append(masters, addr)
		}
	}
	p.c.toAll(ctx, masters, p.c.heartbeatTo)
	p.c.heartbeatSoon() // a reply may come through any broker

	p.mu.Lock()
	defer p.mu.Unlock()
	if p.met == nil {
		p.met = map[string]bool{}
	}
	p.met[topic] = true
	return nil
}

// Reply answers a request that a consumer got. It returns [ErrNoRequest] if m is not a request.
func (p *Producer) Reply(ctx context.Context, m *MessageExt, body []byte) error {
	id := m.Property(propCorrelation)
	to := m.Property(propReplyTo)
	cluster := m.Property(propCluster)
	if to == "" || cluster == "" {
		return fmt.Errorf("reply to message %s: %w", m.ID(), ErrNoRequest)
	}

	reply := &Message{Topic: cluster + replySuffix, Body: body}
	s, err := p.prepare(reply, nil)
	if err != nil {
		return err
	}
	s.reply = true
	replyProps := [][2]string{
		{propMessageType, replyType},
		{propCorrelation, id},
		{propReplyTo, to},
		{propTTL, m.Property(propTTL)},
	}
	for _, kv := range replyProps {
		s.props = message.AppendProperty(s.props, kv[0], kv[1])
	}
	_, err = p.run(ctx, s)
	return err
}

// takeReply hands a reply to the call of Request that waits for it. It drops a reply that comes too late.
func (c *Client) takeReply(conn *remoting.Conn, req *codec.Command) {
	var h codec.PushReplyHeader
	if err := codec.DecodeExt(req, &h); err != nil {
		conn.Reply(req, codec.NewResponse(req, protocol.ResponseSystemError, err.Error()))
		return
	}

	own := req.Clone()
	m := &MessageExt{
		Topic:      h.Topic,
		Queue:      MessageQueue{Topic: h.Topic, QueueID: h.QueueID},
		Body:       own.Body,
		Properties: message.Properties(h.Properties),
		Flag:       h.Flag,
		SysFlag:    message.SysFlag(h.SysFlag),
		BornTime:   time.UnixMilli(h.BornTimestamp),
		StoreTime:  time.UnixMilli(h.StoreTimestamp),
	}
	m.BornHost, _ = netip.ParseAddrPort(h.BornHost) // an invalid address stays zero
	m.StoreHost, _ = netip.ParseAddrPort(h.StoreHost)
	if m.SysFlag.Has(message.FlagCompressed) {
		m.unpack()
	}

	if w, ok := c.waiting.LoadAndDelete(m.Property(propCorrelation)); ok {
		w.(chan *MessageExt) <- m
	}
	conn.Reply(req, codec.NewResponse(req, protocol.ResponseSuccess, ""))
}
