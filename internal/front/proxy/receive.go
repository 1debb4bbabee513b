package proxy

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"

	"rmq/internal/base/run"
	"rmq/internal/wire/codec"
	v2 "rmq/internal/wire/v2"
	"rmq/message"
	"rmq/remoting/protocol"
)

// Limits of a consumer's requests.
const (
	minInvisible = 10 * time.Second
	maxInvisible = 12 * time.Hour
	answerTime   = 500 * time.Millisecond // kept free for the answer, before the deadline of a call
	graceTime    = 5 * time.Second        // for the answer of a broker after the polling time
)

// ReceiveMessage implements v2.MessagingServiceServer.
func (s *Server) ReceiveMessage(
	req *v2.ReceiveMessageRequest,
	stream grpc.ServerStreamingServer[v2.ReceiveMessageResponse],
) error {
	c, no := s.client(stream.Context())
	if no != nil {
		return sendStatus(stream, no)
	}
	defer c.stay()()
	r, no := s.receiving(stream.Context(), c, req)
	if no != nil {
		return sendStatus(stream, no)
	}

	ctx, cancel := context.WithCancel(stream.Context())
	defer cancel()
	defer context.AfterFunc(s.ending, cancel)()
	if no := r.awaitRoom(ctx); no != nil {
		return sendStatus(stream, no)
	}

	if back := r.sentBack(ctx); back != nil {
		resp, st := s.pop(ctx, back)
		if st.Code == v2.Code_OK {
			return back.deliver(stream, resp)
		}
	}

	r, resp, st := s.popAround(ctx, r, req.GetAutoRenew())
	if st.Code != v2.Code_OK && (s.ending.Err() != nil || c.hasLeft()) {
		return sendStatus(stream, statusf(v2.Code_MESSAGE_NOT_FOUND, "the broker or the client is shutting down"))
	}
	if st.Code == v2.Code_TOPIC_NOT_FOUND && s.broker.Config().AutoCreateTopic {
		// The first message will create the topic. Until then there is nothing to consume.
		run.Sleep(ctx, min(time.Until(r.end), time.Second), nil)
		st = statusf(v2.Code_MESSAGE_NOT_FOUND, "the topic %s has no message yet", r.topic)
		return sendStatus(stream, st)
	}
	if st.Code != v2.Code_OK {
		return sendStatus(stream, st)
	}
	return r.deliver(stream, resp)
}

// pop sends a receive to the leader of its broker.
func (s *Server) pop(ctx context.Context, r *receiving) (*codec.Command, *v2.Status) {
	ask := func(addr string) (*codec.Command, error) {
		return r.fetch(ctx, addr)
	}
	return s.atLeader(ctx, r.c, r.topic, r.broker, true, ask)
}

// aroundPeriod is the time between two looks at the other brokers of a topic while a client waits. It also bounds each
// look.
const aroundPeriod = time.Second

// popAround pops at the broker that the client has chosen and, while that one has nothing, at the others. A push
// consumer polls all brokers at once. A simple consumer polls one after the other, and would wait at the first while
// the next has messages. popAround returns the receive for the broker that has answered.
func (s *Server) popAround(
	ctx context.Context,
	r *receiving,
	push bool,
) (*receiving, *codec.Command, *v2.Status) {
	var others []*receiving
	if !push {
		others = s.elsewhere(ctx, r)
	}
	if len(others) == 0 {
		resp, st := s.pop(ctx, r)
		return r, resp, st
	}

	// The first round waits nowhere. Later ones wait at the chosen broker, for one aroundPeriod at most.
	r.setPollTime(0)
	for {
		resp, st := s.pop(ctx, r)
		if st.Code != v2.Code_MESSAGE_NOT_FOUND {
			return r, resp, st
		}

		for i := 0; i < len(others); i++ {
			o := others[i]
			resp, err := o.look(ctx, min(time.Until(r.end), aroundPeriod))
			switch st := statusOf(resp, err); st.Code {
			case v2.Code_OK:
				return o, resp, st
			case v2.Code_MESSAGE_NOT_FOUND:
			default:
				// Drop a broker that fails, so that it costs this receive no more time.
				others = slices.Delete(others, i, i+1)
				i--
			}
		}

		if ctx.Err() != nil || !time.Now().Before(r.end) {
			return r, resp, st
		}
		r.setPollTime(min(time.Until(r.end), aroundPeriod))
	}
}

// elsewhere returns a copy of r for each other broker at which the topic can be read.
func (s *Server) elsewhere(ctx context.Context, r *receiving) (all []*receiving) {
	route, err := s.find(ctx, r.c, r.topic, routeAge)
	if err != nil {
		return nil // the broker that the client has chosen may answer all the same
	}

	for i := range route.brokers {
		b := &route.brokers[i]
		if b.BrokerName != r.broker && b.Perm&protocol.PermRead != 0 {
			o := *r
			o.broker = b.BrokerName
			o.addr = b.addr
			all = append(all, &o)
		}
	}
	return all
}

// look pops the messages that r's broker has now. It waits up to most for the answer, and at least answerTime/2.
func (r *receiving) look(ctx context.Context, most time.Duration) (*codec.Command, error) {
	ctx, cancel := context.WithTimeout(ctx, max(most, answerTime/2))
	defer cancel()
	r.setPollTime(0)
	return r.fetch(ctx, r.addr)
}

// setPollTime sets how long the broker may wait for a message in the next request.
func (r *receiving) setPollTime(d time.Duration) {
	r.header.PollTime = max(d, 0).Milliseconds()
	r.header.BornTime = time.Now().UnixMilli()
}

// sentBackPeriod is the time between two looks of a client for messages that members of 4.x have sent back.
const sentBackPeriod = time.Second

// sentBack returns a receive for the retry topic of the group, which has the messages that its remoting members have
// sent back. It returns nil if it is not time to look, or if there is no such topic.
func (r *receiving) sentBack(ctx context.Context) *receiving {
	topic := message.RetryPrefix + r.group
	if r.lite || strings.HasPrefix(r.topic, message.RetryPrefix) {
		return nil
	}
	if !r.c.s.hasRetryTopic(ctx, r.c, r.broker, topic) || !r.c.due(sentBackPeriod) {
		return nil
	}

	back := *r
	back.topic = topic
	back.end = time.Now()
	back.header.Topic = topic
	back.header.PollTime = 0
	back.header.ExpressionType = protocol.ExpressionTag
	back.header.Expression = "*"
	return &back
}

// hasRetryTopic reports whether the broker of this name has the retry topic of a group.
func (s *Server) hasRetryTopic(ctx context.Context, c *client, broker, topic string) bool {
	if broker == s.broker.Config().BrokerName {
		return s.broker.Metadata().Topics.Get(topic) != nil
	}
	// The cache of routes does not keep that a topic has none, which is the usual case here.
	r, _ := s.retryTopics.get(ctx, s.group, topic, routeAge, func(ctx context.Context, _ *route) (*route, error) {
		r, err := s.find(ctx, c, topic, routeAge)
		return r, silence(err)
	})
	return r != nil && slices.ContainsFunc(r.brokers, func(b brokerQueues) bool {
		return b.BrokerName == broker
	})
}

// receiving is one receive of a client.
type receiving struct {
	c         *client
	conn      *connection
	namespace string
	group     string
	topic     string
	broker    string
	addr      string    // the node that got the last request
	end       time.Time // of the wait for a message, for the whole receive
	header    codec.PopMessageHeader
	lite      bool // the messages come from the client's lite topics
}

// receiving checks a client's request and translates it into a pop.
func (s *Server) receiving(
	ctx context.Context,
	c *client,
	req *v2.ReceiveMessageRequest,
) (*receiving, *v2.Status) {
	queue := req.GetMessageQueue()
	r := &receiving{
		c:         c,
		conn:      s.connectionOf(ctx),
		namespace: cmp.Or(queue.GetTopic().GetResourceNamespace(), req.GetGroup().GetResourceNamespace()),
		broker:    cmp.Or(queue.GetBroker().GetName(), s.broker.Config().BrokerName),
	}
	r.topic, r.group = c.names(ctx, queue.GetTopic(), req.GetGroup())
	if r.group == "" || r.topic == "" {
		return nil, statusf(v2.Code_BAD_REQUEST, "the request names no consumer group or no topic")
	}
	if len(r.group) > maxNameBytes {
		return nil, statusf(v2.Code_ILLEGAL_CONSUMER_GROUP, "the name of the consumer group has %d bytes: use a shorter one",
			len(r.group))
	}
	invisible := req.GetInvisibleDuration().AsDuration()
	outOfRange := invisible < minInvisible || invisible > maxInvisible
	if outOfRange && !req.GetAutoRenew() {
		return nil, badInvisible(invisible, minInvisible)
	}

	// After a restart the client's settings are missing, so the group's configuration also decides about lite topics.
	c.joins(ctx, r.group)
	settings := c.current().settings
	group := s.groupConfig(ctx, c, r.group, r.topic)
	r.lite = isLite(settings.GetClientType()) || codec.LiteParent(group) != ""
	poll := pollingTime(ctx, req, settings)
	r.end = time.Now().Add(poll)

	r.header = codec.PopMessageHeader{
		ConsumerGroup:  r.group,
		Topic:          r.topic,
		QueueID:        -1,
		MaxMsgNums:     min(max(req.GetBatchSize(), 1), receiveBatch),
		InvisibleTime:  invisible.Milliseconds(),
		PollTime:       poll.Milliseconds(),
		BornTime:       time.Now().UnixMilli(),
		InitMode:       1,
		ExpressionType: protocol.ExpressionTag,
		Expression:     "*",
		Order:          group.ConsumeMessageOrderly,
		OrderOfGroup:   true,
		AttemptID:      req.GetAttemptId(),
	}
	e := req.GetFilterExpression()
	if !isBlank(e.GetExpression()) {
		r.header.Expression = e.Expression
		if e.Type == v2.FilterType_SQL {
			r.header.ExpressionType = protocol.ExpressionSQL92
		}
	}

	t := s.broker.Metadata().Topics.Get(r.topic)
	fifo := t != nil && t.Attributes["message.type"] == "FIFO"
	if fifo && !r.header.Order && s.told.Due("order "+r.group+" "+r.topic) {
		s.log.Warn("a consumer group reads a FIFO topic without order: "+
			"for messages in order, use mqadmin updateSubGroup with -o true",
			"group", r.group, "topic", r.topic)
	}

	// With automatic renewal the program may work on a message for as long as it likes.
	if req.GetAutoRenew() {
		r.header.Hold = c.id
	}
	return r, nil
}

// badInvisible refuses an invisible time that is below least or above maxInvisible. Programs look for Apache's words.
func badInvisible(d, least time.Duration) *v2.Status {
	size := "large"
	if d < least {
		size = "small"
	}
	return statusf(v2.Code_ILLEGAL_INVISIBLE_TIME, "the invisibleTime is too %s: it is %s, use %s to %s",
		size, d, least, maxInvisible)
}

// pollingTime returns how long a receive may wait for a message. It ends early enough for the answer to reach the client
// before its deadline.
func pollingTime(ctx context.Context, req *v2.ReceiveMessageRequest, settings *v2.Settings) time.Duration {
	poll := pollTime
	reserve := answerTime
	if req.LongPollingTimeout != nil {
		poll = min(req.LongPollingTimeout.AsDuration(), poll)
	} else {
		// Clients up to 5.0.3 send only a deadline: the polling time and their request timeout together.
		reserve = max(settings.GetRequestTimeout().AsDuration()/2, reserve)
	}
	if end, ok := ctx.Deadline(); ok {
		poll = min(poll, time.Until(end)-reserve)
	}
	return max(poll, 0)
}
