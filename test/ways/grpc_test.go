package ways

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha1"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	v2 "rmq/internal/wire/v2"
	"rmq/remoting/protocol"
	"rmq/replication/modes"
)

// grpcClient starts as the official clients do: it asks for the route, and sends its settings.
type grpcClient struct {
	v2.MessagingServiceClient
	c      *cell
	ctx    context.Context
	topic  *v2.Resource
	queues []*v2.MessageQueue
}

func (c *cell) resource(name string) *v2.Resource {
	return &v2.Resource{ResourceNamespace: c.namespace, Name: name}
}

func newGRPCClient(c *cell, topic string) *grpcClient {
	transport := insecure.NewCredentials()
	if c.tls {
		transport = credentials.NewTLS(&tls.Config{InsecureSkipVerify: true})
	}
	conn, err := grpc.NewClient("passthrough:"+c.grpc, grpc.WithTransportCredentials(transport), grpc.WithNoProxy())
	require.NoError(c.t, err)
	c.t.Cleanup(func() { require.NoError(c.t, conn.Close()) })

	headers := []string{"x-mq-client-id", rand.Text(), "x-mq-language", "JAVA", "x-mq-client-version", "5.2.1"}
	if c.users {
		const date = "20260102T030405Z"
		mac := hmac.New(sha1.New, []byte(app.SecretKey))
		mac.Write([]byte(date))
		signature := fmt.Sprintf("MQv2-HMAC-SHA1 Credential=%s, SignedHeaders=x-mq-date-time, Signature=%X", app.AccessKey, mac.Sum(nil))
		headers = append(headers, "x-mq-date-time", date, "authorization", signature)
	}
	g := &grpcClient{
		MessagingServiceClient: v2.NewMessagingServiceClient(conn), c: c, ctx: metadata.AppendToOutgoingContext(c.ctx, headers...), topic: c.resource(topic),
	}

	called := netip.MustParseAddrPort(c.grpc)
	via := &v2.Address{Host: called.Addr().String(), Port: int32(called.Port())}
	route, err := g.QueryRoute(g.ctx, &v2.QueryRouteRequest{Topic: g.topic, Endpoints: &v2.Endpoints{Scheme: v2.AddressScheme_IPv4, Addresses: []*v2.Address{via}}})
	g.ok(route, err)
	g.queues = route.MessageQueues
	for _, q := range g.queues {
		var addrs []string
		for _, a := range q.Broker.Endpoints.Addresses {
			addrs = append(addrs, fmt.Sprint(a.Host, ":", a.Port))
		}
		if c.forwarder || !modes.Named(c.mode).Replicated() {
			require.Equal(c.t, []string{c.grpc}, addrs, "the client can reach no other address")
		}
	}
	return g
}

func (g *grpcClient) ok(resp interface{ GetStatus() *v2.Status }, err error) {
	g.c.t.Helper()
	require.NoError(g.c.t, err)
	require.Equal(g.c.t, v2.Code_OK.String(), resp.GetStatus().GetCode().String(), resp.GetStatus().GetMessage())
}

// announce sends the client's settings, and returns those of the server.
func (g *grpcClient) announce(s *v2.Settings) *v2.Settings {
	stream, err := g.Telemetry(g.ctx)
	require.NoError(g.c.t, err)
	require.NoError(g.c.t, stream.Send(&v2.TelemetryCommand{Command: &v2.TelemetryCommand_Settings{Settings: s}}))
	answer, err := stream.Recv()
	g.ok(answer, err)
	return answer.GetSettings()
}

func newGRPCProducer(c *cell) producer {
	g := newGRPCClient(c, c.topic)
	g.announce(&v2.Settings{ClientType: v2.ClientType_PRODUCER.Enum(), PubSub: &v2.Settings_Publishing{Publishing: &v2.Publishing{Topics: []*v2.Resource{g.topic}}}})
	return g
}

func (g *grpcClient) messageOf(n note, kind v2.MessageType) *v2.Message {
	p := &v2.SystemProperties{MessageId: "id-" + n.body, Keys: n.keys, BodyEncoding: v2.Encoding_IDENTITY, MessageType: kind}
	m := &v2.Message{Topic: g.topic, Body: []byte(n.body), SystemProperties: p}
	if n.tag != "" {
		p.Tag = &n.tag
	}
	if n.colour != "" {
		m.UserProperties = map[string]string{"colour": n.colour}
	}
	switch {
	case n.group != "":
		p.MessageGroup, p.MessageType = &n.group, v2.MessageType_FIFO
	case n.lite != "":
		p.LiteTopic, p.MessageType = &n.lite, v2.MessageType_LITE
	case n.priority > 0:
		p.Priority, p.MessageType = &n.priority, v2.MessageType_PRIORITY
	case !n.at.IsZero():
		p.DeliveryTimestamp, p.MessageType = timestamppb.New(n.at), v2.MessageType_DELAY
	}
	require.Contains(g.c.t, g.queues[0].AcceptMessageTypes, p.MessageType, "clients check the type themselves")
	return m
}

func (g *grpcClient) send(batch ...note) {
	req := &v2.SendMessageRequest{}
	for _, n := range batch {
		req.Messages = append(req.Messages, g.messageOf(n, v2.MessageType_NORMAL))
	}
	g.ok(g.SendMessage(g.ctx, req))
}

func (g *grpcClient) begin(n note) func(commit bool) {
	resp, err := g.SendMessage(g.ctx, &v2.SendMessageRequest{Messages: []*v2.Message{g.messageOf(n, v2.MessageType_TRANSACTION)}})
	g.ok(resp, err)
	return func(commit bool) {
		req := &v2.EndTransactionRequest{Topic: g.topic, TransactionId: resp.Entries[0].TransactionId, Resolution: v2.TransactionResolution_ROLLBACK}
		if commit {
			req.Resolution = v2.TransactionResolution_COMMIT
		}
		g.ok(g.EndTransaction(g.ctx, req))
	}
}

// receiving returns a simple consumer, which asks one broker of the route after the other.
func receiving(c *cell, w wish) consumer {
	g := newGRPCClient(c, w.topic)
	group := c.resource(w.group)
	kind, text := w.expression()
	filter := &v2.FilterExpression{Type: v2.FilterType_TAG, Expression: text}
	if kind == protocol.ExpressionSQL92 {
		filter.Type = v2.FilterType_SQL
	}
	clientType := v2.ClientType_SIMPLE_CONSUMER
	if w.lite != "" {
		clientType = v2.ClientType_LITE_SIMPLE_CONSUMER
	}
	subscription := &v2.Subscription{Group: group, Subscriptions: []*v2.SubscriptionEntry{{Topic: g.topic, Expression: filter}}}
	inForce := g.announce(&v2.Settings{ClientType: &clientType, PubSub: &v2.Settings_Subscription{Subscription: subscription}})
	require.Equal(c.t, w.ordered, inForce.GetSubscription().GetFifo())
	if w.lite != "" {
		g.ok(g.SyncLiteSubscription(g.ctx, &v2.SyncLiteSubscriptionRequest{Topic: g.topic, Group: group, LiteTopicSet: []string{w.lite}}))
	}

	brokers := slices.CompactFunc(slices.Clone(g.queues), func(a, b *v2.MessageQueue) bool { return a.Broker.Name == b.Broker.Name })
	turn := 0
	return func(n int32) (all []delivery) {
		turn++
		stream, err := g.ReceiveMessage(g.ctx, &v2.ReceiveMessageRequest{
			Group: group, MessageQueue: brokers[turn%len(brokers)], FilterExpression: filter, BatchSize: n,
			InvisibleDuration: durationpb.New(time.Hour), LongPollingTimeout: durationpb.New(shortWait),
		})
		require.NoError(c.t, err)
		for {
			part, err := stream.Recv()
			if errors.Is(err, io.EOF) {
				return all
			}
			require.NoError(c.t, err)
			if st := part.GetStatus(); st != nil && st.Code != v2.Code_MESSAGE_NOT_FOUND {
				g.ok(part, nil)
			}
			if m := part.GetMessage(); m != nil {
				all = append(all, g.deliveryOf(m, group))
			}
		}
	}
}

// deliveryOf converts a message. As the official clients do, it names the message's topic in the client's namespace.
func (g *grpcClient) deliveryOf(m *v2.Message, group *v2.Resource) delivery {
	p := m.SystemProperties
	topic := g.c.resource(m.Topic.Name)
	d := delivery{
		note: note{
			body: string(m.Body), tag: p.GetTag(), keys: p.Keys, colour: m.UserProperties["colour"],
			group: p.GetMessageGroup(), lite: p.GetLiteTopic(), priority: p.GetPriority(),
		},
		topic: m.Topic.Name, broker: strings.Fields(p.GetReceiptHandle())[5], queue: p.QueueId, attempt: p.GetDeliveryAttempt(),
	}
	if p.DeliveryTimestamp != nil {
		d.at = p.DeliveryTimestamp.AsTime()
	}
	d.ack = func() {
		entry := &v2.AckMessageEntry{MessageId: p.MessageId, ReceiptHandle: p.GetReceiptHandle()}
		g.ok(g.AckMessage(g.ctx, &v2.AckMessageRequest{Group: group, Topic: topic, Entries: []*v2.AckMessageEntry{entry}}))
	}
	d.fail = func() {
		g.ok(g.ChangeInvisibleDuration(g.ctx, &v2.ChangeInvisibleDurationRequest{Group: group, Topic: topic, ReceiptHandle: p.GetReceiptHandle()}))
	}
	return d
}
