// Package grpcclient is a client of the gRPC port for tests, checks and benchmarks, which choose each call and its moment.
package grpcclient

import (
	"context"
	"crypto/hmac"
	"crypto/sha1"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/durationpb"

	v2 "rmq/internal/wire/v2"
)

// Client calls the gRPC port as the official clients of RocketMQ 5 do. After a call has failed it turns to the next address. Safe for
// concurrent use.
type Client struct {
	ID      string
	Timeout time.Duration // of a call, beside its polling time; set it before the first call
	broker  string        // the name in its receives
	access  Access
	conns   []*grpc.ClientConn
	current atomic.Int64
}

// callTime is the deadline that official clients give a call.
const callTime = 3 * time.Second

// New makes a client. broker is the name of the broker that it receives from.
func New(id, broker string, addrs ...string) (*Client, error) {
	return Access{}.New(id, broker, addrs...)
}

// Access is what a protected port requires of a client.
type Access struct {
	TLS                  *tls.Config // nil: none
	AccessKey, SecretKey string      // "": calls are not signed
}

// New is [New] for a client with this access.
func (a Access) New(id, broker string, addrs ...string) (*Client, error) {
	c := &Client{ID: id, Timeout: callTime, broker: broker, access: a}
	const again = 20 * time.Millisecond
	soon := grpc.WithConnectParams(grpc.ConnectParams{
		Backoff:           backoff.Config{BaseDelay: again, Multiplier: 1, MaxDelay: again},
		MinConnectTimeout: callTime,
	})
	transport := insecure.NewCredentials()
	if a.TLS != nil {
		transport = credentials.NewTLS(a.TLS)
	}
	for _, addr := range addrs {
		conn, err := grpc.NewClient("passthrough:"+addr, grpc.WithTransportCredentials(transport), soon, grpc.WithNoProxy())
		if err != nil {
			c.Vanish()
			return nil, err
		}
		c.conns = append(c.conns, conn)
	}
	return c, nil
}

// Vanish closes the connections without a farewell.
func (c *Client) Vanish() {
	for _, conn := range c.conns {
		_ = conn.Close() // it may be closed already
	}
}

// named adds the headers of the client to the context of a call.
func (c *Client) named(ctx context.Context) context.Context {
	if a := c.access; a.AccessKey != "" {
		date := time.Now().UTC().Format("20060102T150405Z")
		mac := hmac.New(sha1.New, []byte(a.SecretKey))
		mac.Write([]byte(date))
		signature := fmt.Sprintf("MQv2-HMAC-SHA1 Credential=%s, SignedHeaders=x-mq-date-time, Signature=%X", a.AccessKey, mac.Sum(nil))
		ctx = metadata.AppendToOutgoingContext(ctx, "x-mq-date-time", date, "authorization", signature)
	}
	return metadata.AppendToOutgoingContext(ctx, "x-mq-client-id", c.ID, "x-mq-language", "JAVA", "x-mq-client-version", "5.2.1")
}

// statusError is a status other than OK.
type statusError struct{ *v2.Status }

func (r statusError) Error() string { return fmt.Sprintf("%s: %s", r.Code, r.Message) }

// CodeOf returns the status of a call, CODE_UNSPECIFIED if it had no answer.
func CodeOf(err error) v2.Code {
	var r statusError
	if errors.As(err, &r) {
		return r.Code
	}
	if err != nil {
		return v2.Code_CODE_UNSPECIFIED
	}
	return v2.Code_OK
}

// call makes one call that may take so long.
func (c *Client) call(ctx context.Context, most time.Duration, f func(context.Context, v2.MessagingServiceClient) (*v2.Status, error)) error {
	ctx, cancel := context.WithTimeout(c.named(ctx), most)
	defer cancel()
	i := c.current.Load()
	st, err := f(ctx, v2.NewMessagingServiceClient(c.conns[i%int64(len(c.conns))]))
	if err != nil {
		c.current.CompareAndSwap(i, i+1)
		return err
	}
	if st.GetCode() != v2.Code_OK {
		return statusError{st}
	}
	return nil
}

// Send sends one normal message.
func (c *Client) Send(ctx context.Context, topic, id string, body []byte) error {
	m := &v2.Message{Topic: &v2.Resource{Name: topic}, Body: body, SystemProperties: &v2.SystemProperties{
		MessageId: id, BodyEncoding: v2.Encoding_IDENTITY, MessageType: v2.MessageType_NORMAL,
	}}
	return c.call(ctx, c.Timeout, func(ctx context.Context, s v2.MessagingServiceClient) (*v2.Status, error) {
		resp, err := s.SendMessage(ctx, &v2.SendMessageRequest{Messages: []*v2.Message{m}})
		return resp.GetStatus(), err
	})
}

// Wish is what a consumer asks for.
type Wish struct {
	Group, Topic string
	Most         int32
	Poll         time.Duration
	Invisible    time.Duration // 0: the client keeps the messages while it lives, as a push consumer does
	Attempt      string
}

// Receive returns no error if no message has come within the polling time.
func (c *Client) Receive(ctx context.Context, w Wish) (all []*v2.Message, err error) {
	req := &v2.ReceiveMessageRequest{
		Group:              &v2.Resource{Name: w.Group},
		MessageQueue:       &v2.MessageQueue{Topic: &v2.Resource{Name: w.Topic}, Id: -1, Broker: &v2.Broker{Name: c.broker}},
		FilterExpression:   &v2.FilterExpression{Type: v2.FilterType_TAG, Expression: "*"},
		BatchSize:          w.Most,
		LongPollingTimeout: durationpb.New(w.Poll),
		InvisibleDuration:  durationpb.New(w.Invisible),
		AutoRenew:          w.Invisible == 0,
	}
	if w.Attempt != "" {
		req.AttemptId = &w.Attempt
	}
	err = c.call(ctx, w.Poll+c.Timeout, func(ctx context.Context, s v2.MessagingServiceClient) (st *v2.Status, err error) {
		stream, err := s.ReceiveMessage(ctx, req)
		for err == nil {
			var resp *v2.ReceiveMessageResponse
			resp, err = stream.Recv()
			if resp.GetStatus() != nil {
				st = resp.GetStatus()
			}
			if resp.GetMessage() != nil {
				all = append(all, resp.GetMessage())
			}
		}
		if errors.Is(err, io.EOF) {
			return st, nil
		}
		return nil, err
	})
	switch {
	case CodeOf(err) == v2.Code_MESSAGE_NOT_FOUND:
		return nil, nil
	case err != nil:
		return nil, err // clients take a receive as a whole
	}
	return all, nil
}

// Ack acknowledges messages with one call.
func (c *Client) Ack(ctx context.Context, w Wish, all ...*v2.Message) error {
	req := &v2.AckMessageRequest{Group: &v2.Resource{Name: w.Group}, Topic: &v2.Resource{Name: w.Topic}}
	for _, m := range all {
		req.Entries = append(req.Entries, &v2.AckMessageEntry{MessageId: m.SystemProperties.MessageId, ReceiptHandle: m.SystemProperties.GetReceiptHandle()})
	}
	return c.call(ctx, c.Timeout, func(ctx context.Context, s v2.MessagingServiceClient) (*v2.Status, error) {
		resp, err := s.AckMessage(ctx, req)
		return resp.GetStatus(), err
	})
}

// Renew makes a message invisible for d from now on, and gives it the receipt of the answer.
func (c *Client) Renew(ctx context.Context, w Wish, m *v2.Message, d time.Duration) error {
	req := &v2.ChangeInvisibleDurationRequest{
		Group: &v2.Resource{Name: w.Group}, Topic: &v2.Resource{Name: w.Topic}, ReceiptHandle: m.SystemProperties.GetReceiptHandle(), InvisibleDuration: durationpb.New(d),
	}
	return c.call(ctx, c.Timeout, func(ctx context.Context, s v2.MessagingServiceClient) (*v2.Status, error) {
		resp, err := s.ChangeInvisibleDuration(ctx, req)
		if err == nil {
			m.SystemProperties.ReceiptHandle = &resp.ReceiptHandle
		}
		return resp.GetStatus(), err
	})
}

// Announce sends the settings of a client over a stream, which stays open until the connection or ctx ends.
func (c *Client) Announce(ctx context.Context, s *v2.Settings) error {
	s.UserAgent = &v2.UA{Language: v2.Language_JAVA, Version: "5.2.1"}
	s.RequestTimeout = durationpb.New(c.Timeout)

	// The stream outlives this call, so only a timer can bound the wait for the port and its response.
	ctx, cancel := context.WithCancel(ctx)
	defer time.AfterFunc(announceTime, cancel).Stop()
	stream, err := v2.NewMessagingServiceClient(c.conns[0]).Telemetry(c.named(ctx), grpc.WaitForReady(true))
	if err != nil {
		return err
	}
	if err := stream.Send(&v2.TelemetryCommand{Command: &v2.TelemetryCommand_Settings{Settings: s}}); err != nil {
		return err
	}
	response, err := stream.Recv()
	if err == nil && response.GetSettings() == nil {
		err = fmt.Errorf("settings are rejected: %v", response)
	}
	return err
}

const announceTime = 30 * time.Second

// Settings are those of a consumer with this wish.
func (w Wish) Settings() *v2.Settings {
	kind := v2.ClientType_SIMPLE_CONSUMER
	if w.Invisible == 0 {
		kind = v2.ClientType_PUSH_CONSUMER
	}
	all := &v2.SubscriptionEntry{Topic: &v2.Resource{Name: w.Topic}, Expression: &v2.FilterExpression{Type: v2.FilterType_TAG, Expression: "*"}}
	return &v2.Settings{ClientType: &kind, PubSub: &v2.Settings_Subscription{Subscription: &v2.Subscription{
		Group: &v2.Resource{Name: w.Group}, Subscriptions: []*v2.SubscriptionEntry{all},
	}}}
}
