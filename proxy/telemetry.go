package proxy

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"rmq/message"
	"rmq/proxy/v2"
	"rmq/remoting/protocol"
)

// Settings that the server gives to clients.
const (
	producerAttempts = 3
	receiveBatch     = 32
	pollTime         = 20 * time.Second
)

// telemetry is the stream that a client keeps open. The goroutine of the call writes, another one reads.
type telemetry struct {
	out  chan *v2.TelemetryCommand
	done chan struct{} // closed when the stream has ended
}

// outgoing is the number of commands that may wait for a client.
const outgoing = 64

// send queues a command. It returns false if the stream has ended, or if the client does not read.
func (t *telemetry) send(cmd *v2.TelemetryCommand) bool {
	select {
	case <-t.done:
		return false
	case t.out <- cmd:
		return true
	default:
		return false
	}
}

// Telemetry implements v2.MessagingServiceServer.
func (s *Server) Telemetry(stream grpc.BidiStreamingServer[v2.TelemetryCommand, v2.TelemetryCommand]) error {
	c, no := s.client(stream.Context())
	if no != nil {
		// Some clients wait for ever for the answer to their settings. Only an error of the stream ends that.
		return streamError(no)
	}

	t := &telemetry{
		out:  make(chan *v2.TelemetryCommand, outgoing),
		done: make(chan struct{}),
	}
	defer close(t.done)
	c.mu.Lock()
	c.stream = t // a second stream of a client replaces the first
	c.mu.Unlock()
	defer func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.stream == t {
			c.stream = nil
			c.seen = time.Now()
		}
	}()

	failed := make(chan error, 1)
	started := s.group.TryGo("telemetry", func(context.Context) error {
		failed <- c.read(stream, t)
		return nil
	})
	if !started {
		return status.Error(codes.Unavailable, "the broker is shutting down")
	}

	for {
		select {
		case cmd := <-t.out:
			if err := stream.Send(cmd); err != nil {
				return err
			}
		case err := <-failed:
			return err
		}
	}
}

// streamError converts a refusal to the error that ends a stream.
func streamError(no *v2.Status) error {
	code := codes.InvalidArgument
	if no.Code == v2.Code_UNAUTHORIZED {
		code = codes.Unauthenticated
	}
	return status.Error(code, no.Message)
}

// read answers the settings that the client sends, until the stream ends. It ignores other commands.
func (c *client) read(
	stream grpc.BidiStreamingServer[v2.TelemetryCommand, v2.TelemetryCommand],
	t *telemetry,
) (err error) {
	// The interceptors do not cover this goroutine.
	defer c.s.recovered("Telemetry", &err)
	for {
		cmd, err := stream.Recv()
		if err != nil {
			return nil // the client has hung up
		}
		settings := cmd.GetSettings()
		if settings == nil {
			continue
		}

		if no := c.configure(stream.Context(), settings); no != nil {
			c.s.log.Warn("a client of RocketMQ 5 was refused", "client", c.id, "peer", c.from, "why", no.Message)
			return streamError(no)
		}
		t.send(&v2.TelemetryCommand{
			Status:  statusOK,
			Command: &v2.TelemetryCommand_Settings{Settings: c.s.answer(settings)},
		})
	}
}

// configure adopts the settings of a client and registers it with the brokers.
func (c *client) configure(ctx context.Context, s *v2.Settings) *v2.Status {
	switch {
	case s.GetPublishing() == nil && s.GetSubscription() == nil:
		return statusf(v2.Code_UNRECOGNIZED_CLIENT_TYPE,
			"the settings are of neither a producer nor a consumer: %s is not supported", s.GetClientType())
	case s.GetSubscription() != nil:
		if no := c.checkLite(ctx, s); no != nil {
			return no
		}
	}

	c.adopt(s)
	st := c.everywhere(ctx, c.heartbeat)
	if st.Code == v2.Code_FORBIDDEN || st.Code == v2.Code_UNAUTHORIZED {
		return st
	}
	// A broker that is down now gets a heartbeat when the client connects to it.
	return nil
}

// answer returns the settings that are in force for a client that has sent these.
func (s *Server) answer(sent *v2.Settings) *v2.Settings {
	a := proto.CloneOf(sent)
	a.Metric = &v2.Metric{}
	if p := a.GetPublishing(); p != nil {
		p.MaxBodySize = int32(s.broker.Config().MaxMessageSize)
		p.ValidateMessageType = true
		pauses := &v2.ExponentialBackoff{
			Initial:    durationpb.New(10 * time.Millisecond),
			Max:        durationpb.New(time.Second),
			Multiplier: 2,
		}
		a.BackoffPolicy = &v2.RetryPolicy{
			MaxAttempts: producerAttempts,
			Strategy:    &v2.RetryPolicy_ExponentialBackoff{ExponentialBackoff: pauses},
		}
		return a
	}

	sub := a.GetSubscription()
	group := s.groupConfig(nameOf(sub.GetGroup()))
	a.BackoffPolicy = backoff(group)
	isNode := a.GetUserAgent().GetLanguage() == v2.Language_NODE_JS
	if isNode && a.BackoffPolicy.GetCustomizedBackoff() != nil {
		// The client for Node does not support a list of pauses. It would give ordered messages up after the first
		// failure.
		policy := &protocol.ExponentialRetryPolicy{
			Initial:    1000,
			Max:        7_200_000,
			Multiplier: 2,
		}
		a.BackoffPolicy.Strategy = exponential(policy)
	}

	sub.Fifo = proto.Bool(group.ConsumeMessageOrderly)
	sub.ReceiveBatchSize = proto.Int32(receiveBatch)
	sub.LongPollingTimeout = durationpb.New(pollTime)
	if isLite(a.GetClientType()) {
		limitLite(sub, group)
	}
	return a
}

// groupConfig returns the configuration of a group, or that of a new group if it has none.
func (s *Server) groupConfig(name string) *protocol.SubscriptionGroupConfig {
	if g := s.broker.Groups.Get(name); g != nil {
		return g
	}
	return protocol.NewSubscriptionGroupConfig(name)
}

// backoff returns the pauses of a group's consumers before each retry.
func backoff(g *protocol.SubscriptionGroupConfig) *v2.RetryPolicy {
	p := &v2.RetryPolicy{MaxAttempts: g.MaxDeliveries()}
	if g.GroupRetryPolicy.Type == "EXPONENTIAL" {
		e := g.GroupRetryPolicy.ExponentialRetryPolicy
		if e == nil {
			e = &protocol.ExponentialRetryPolicy{
				Initial:    5000,
				Max:        7_200_000,
				Multiplier: 2,
			}
		}
		p.Strategy = exponential(e)
		return p
	}

	// A group without pauses of its own gets the default delay levels.
	next := []*durationpb.Duration{}
	c := g.GroupRetryPolicy.CustomizedRetryPolicy
	if c != nil && len(c.Next) > 0 {
		for _, n := range c.Next {
			pause := time.Duration(n) * time.Millisecond
			next = append(next, durationpb.New(pause))
		}
	} else {
		levels, _ := message.ParseDelayLevels(message.DefaultDelayLevels) // a constant, which parses
		for _, d := range levels {
			next = append(next, durationpb.New(d))
		}
	}
	p.Strategy = &v2.RetryPolicy_CustomizedBackoff{
		CustomizedBackoff: &v2.CustomizedBackoff{Next: next},
	}
	return p
}

// exponential converts a retry policy, whose times are in ms, to the form that clients get.
func exponential(e *protocol.ExponentialRetryPolicy) *v2.RetryPolicy_ExponentialBackoff {
	pause := func(n int64) *durationpb.Duration {
		return durationpb.New(time.Duration(n) * time.Millisecond)
	}
	return &v2.RetryPolicy_ExponentialBackoff{
		ExponentialBackoff: &v2.ExponentialBackoff{
			Initial:    pause(e.Initial),
			Max:        pause(e.Max),
			Multiplier: float32(e.Multiplier),
		},
	}
}

// heartbeat builds the request that registers the client with a broker. It returns nil if there is nothing to register.
func (c *client) heartbeat() *protocol.Command {
	data := protocol.HeartbeatData{ClientID: c.id}
	s, group := c.current()
	switch {
	case s.GetPublishing() != nil:
		// Each topic counts as a producer group, so the check of a transaction goes to the producers of its topic.
		for _, t := range s.GetPublishing().GetTopics() {
			producer := protocol.ProducerData{GroupName: nameOf(t)}
			data.ProducerDataSet = append(data.ProducerDataSet, producer)
		}
		if len(data.ProducerDataSet) == 0 {
			return nil
		}
	case s.GetSubscription() != nil:
		d := protocol.ConsumerData{
			GroupName:        nameOf(s.GetSubscription().GetGroup()),
			ConsumeType:      protocol.ConsumePassively,
			MessageModel:     protocol.Clustering,
			ConsumeFromWhere: protocol.ConsumeFromLastOffset,
		}
		kind := s.GetClientType()
		if kind == v2.ClientType_SIMPLE_CONSUMER || kind == v2.ClientType_LITE_SIMPLE_CONSUMER {
			d.ConsumeType = protocol.ConsumeActively
		}
		if isLite(kind) {
			d.MessageModel = protocol.LiteSelective
		}
		for _, e := range s.GetSubscription().GetSubscriptions() {
			sub := subscriptionOf(nameOf(e.Topic), e.Expression, c.since())
			d.SubscriptionDataSet = append(d.SubscriptionDataSet, sub)
		}
		data.ConsumerDataSet = []protocol.ConsumerData{d}
	case nameOf(group) != "":
		// The settings are missing, see joins. Register the consumer without subscriptions.
		data.WithoutSub = true
		data.ConsumerDataSet = []protocol.ConsumerData{{
			GroupName:        nameOf(group),
			ConsumeType:      protocol.ConsumePassively,
			MessageModel:     protocol.Clustering,
			ConsumeFromWhere: protocol.ConsumeFromLastOffset,
		}}
	default:
		return nil
	}

	req := protocol.NewRequest(protocol.RequestHeartBeat)
	req.Add(protocol.ExtProtocol, protocol.ClientGRPC)
	req.Body = protocol.EncodeBody(data)
	return req
}

// subscriptionOf converts a subscription to the form that brokers take. Of two, the one with the higher version counts.
func subscriptionOf(topic string, e *v2.FilterExpression, version int64) protocol.SubscriptionData {
	s := protocol.SubscriptionData{
		Topic:          topic,
		SubString:      e.GetExpression(),
		ExpressionType: protocol.ExpressionTag,
		TagsSet:        []string{},
		CodeSet:        []int32{},
		SubVersion:     version,
	}
	if e.GetType() == v2.FilterType_SQL {
		s.ExpressionType = protocol.ExpressionSQL92
		return s
	}
	if s.SubString == "" || s.SubString == "*" {
		s.SubString = "*"
		return s
	}

	for tag := range strings.SplitSeq(s.SubString, "||") {
		tag = strings.TrimSpace(tag)
		if tag != "" && !slices.Contains(s.TagsSet, tag) {
			s.TagsSet = append(s.TagsSet, tag)
			hash := message.TagHash([]byte(tag))
			s.CodeSet = append(s.CodeSet, int32(hash))
		}
	}
	return s
}

// Heartbeat implements v2.MessagingServiceServer.
func (s *Server) Heartbeat(ctx context.Context, req *v2.HeartbeatRequest) (*v2.HeartbeatResponse, error) {
	c, no := s.client(ctx)
	if no.GetCode() == v2.Code_CLIENT_ID_REQUIRED {
		// The Go client probes for a server with a heartbeat that has no client id.
		return &v2.HeartbeatResponse{Status: statusOK}, nil
	}
	if no != nil {
		return &v2.HeartbeatResponse{Status: no}, nil
	}

	if nameOf(req.GetGroup()) != "" {
		c.joins(ctx, req.GetGroup())
	}
	return &v2.HeartbeatResponse{Status: c.everywhere(ctx, c.heartbeat)}, nil
}

// NotifyClientTermination implements v2.MessagingServiceServer.
func (s *Server) NotifyClientTermination(
	ctx context.Context,
	_ *v2.NotifyClientTerminationRequest,
) (*v2.NotifyClientTerminationResponse, error) {
	c, no := s.client(ctx)
	if no != nil {
		return &v2.NotifyClientTerminationResponse{Status: no}, nil
	}
	c.leaveLite(ctx)
	c.leave()
	return &v2.NotifyClientTerminationResponse{Status: statusOK}, nil
}

// tell queues a command on the client's telemetry stream.
func (c *client) tell(cmd *v2.TelemetryCommand) error {
	c.mu.Lock()
	t := c.stream
	c.mu.Unlock()
	if t == nil || !t.send(cmd) {
		return errors.New("the client keeps no stream open, or does not read it")
	}
	return nil
}
