package proxy

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"rmq/internal/wire/codec"
	v2 "rmq/internal/wire/v2"
	"rmq/message"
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
	out      chan *v2.TelemetryCommand
	settings chan *v2.TelemetryCommand // the answers to settings; unbuffered
	done     chan struct{}             // closed when the stream has ended

	nonce   atomic.Int64 // of the last question
	pending sync.Map     // by nonce: chan *v2.TelemetryCommand for the answer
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
		out:      make(chan *v2.TelemetryCommand, outgoing),
		settings: make(chan *v2.TelemetryCommand),
		done:     make(chan struct{}),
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
		return errStopping
	}

	for {
		var cmd *v2.TelemetryCommand
		select {
		case cmd = <-t.out:
		case cmd = <-t.settings:
		case err := <-failed:
			return err
		case <-s.ending.Done():
			return errStopping
		}
		if err := stream.Send(cmd); err != nil {
			return err
		}
	}
}

// errStopping ends a stream at a stop. Clients open another one, at the next node if they know any.
var errStopping = status.Error(codes.Unavailable, "the broker is shutting down")

// streamError converts a refusal to the error that ends a stream.
func streamError(no *v2.Status) error {
	code := codes.InvalidArgument
	if no.Code == v2.Code_UNAUTHORIZED {
		code = codes.Unauthenticated
	}
	return status.Error(code, no.Message)
}

// read answers the settings that the client sends, and passes on its answers to commands, until the stream ends.
func (c *client) read(
	stream grpc.BidiStreamingServer[v2.TelemetryCommand, v2.TelemetryCommand],
	t *telemetry,
) (err error) {
	// The interceptors do not cover this goroutine.
	defer c.s.recovered("Telemetry", &err)
	for {
		cmd, err := stream.Recv()
		if unread, ok := errors.AsType[*rejection](err); ok {
			return streamError(unread.status)
		}
		if err != nil {
			return nil // the client has hung up
		}
		settings := cmd.GetSettings()
		if settings == nil {
			t.answered(cmd)
			continue
		}

		inForce, no := c.configure(stream.Context(), settings)
		if no != nil {
			c.s.log.Warn("a client of RocketMQ 5 was rejected", "client", c.id, "peer", c.from, "why", no.Message)
			return streamError(no)
		}
		// Settings may be large, so the next ones are read only when these are on their way.
		select {
		case t.settings <- &v2.TelemetryCommand{Status: statusOK, Command: &v2.TelemetryCommand_Settings{Settings: inForce}}:
		case <-t.done:
			return nil
		}
	}
}

// configure adopts the settings of a client and registers it with the brokers. It returns the settings that are in
// force, or a refusal.
func (c *client) configure(ctx context.Context, sent *v2.Settings) (*v2.Settings, *v2.Status) {
	if sent.GetPublishing() == nil && sent.GetSubscription() == nil {
		return nil, statusf(v2.Code_UNRECOGNIZED_CLIENT_TYPE,
			"the settings are of neither a producer nor a consumer: %s is not supported", sent.GetClientType())
	}

	if !c.makeRoom(sent) {
		return nil, statusf(v2.Code_TOO_MANY_REQUESTS,
			"the settings have %d bytes, more than the memory of the broker allows: name fewer topics, or raise memoryLimit",
			proto.Size(sent))
	}

	r := c.roleOf(ctx, sent)
	var group *protocol.SubscriptionGroupConfig
	if sent.GetSubscription() != nil {
		group = c.s.groupConfig(ctx, c, r.group(), r.consumes()...)
		if no := c.checkLite(ctx, &r, group); no != nil {
			return nil, no
		}
	}

	c.adopt(r)
	if st := c.register(ctx); isDenial(st) {
		return nil, st
	}
	return c.s.answer(sent, group), nil
}

// answer returns the settings that are in force for a client that has sent these. group is nil for a producer.
func (s *Server) answer(sent *v2.Settings, group *protocol.SubscriptionGroupConfig) *v2.Settings {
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

// backoff returns the pauses of a group's consumers before each retry.
func backoff(g *protocol.SubscriptionGroupConfig) *v2.RetryPolicy {
	p := &v2.RetryPolicy{MaxAttempts: codec.MaxDeliveries(g)}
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
	c.leave(ctx)
	return &v2.NotifyClientTerminationResponse{Status: statusOK}, nil
}

var errNoStream = errors.New("it keeps no stream open, or does not read it")

// tell queues a command on the client's telemetry stream.
func (c *client) tell(cmd *v2.TelemetryCommand) error {
	c.mu.Lock()
	t := c.stream
	c.mu.Unlock()
	if t == nil || !t.send(cmd) {
		return errNoStream
	}
	return nil
}
