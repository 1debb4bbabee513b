package proxy

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/sha1"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"rmq/internal/base/config"
	"rmq/internal/base/freeport"
	"rmq/internal/broker"
	"rmq/internal/broker/core/conf"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	v2 "rmq/internal/wire/v2"
	"rmq/message"
	"rmq/remoting/protocol"
)

const eventually = 20 * time.Second

// place is a broker that can be started again on the same store and ports.
type place struct {
	dir  string
	port int
	more []config.Setting
	log  *slog.Logger // nil: none, or that of the test
}

// newPlace finds room for a broker with these settings, given as key and value by turns.
func newPlace(t *testing.T, more ...string) *place {
	t.Helper()
	first, err := freeport.Take(t.Context(), 6)
	require.NoError(t, err)
	p := &place{dir: t.TempDir(), port: first + 2}
	for i := 0; i < len(more); i += 2 {
		p.more = append(p.more, config.Setting{Key: more[i], Value: more[i+1], From: config.FromFlag(more[i])})
	}
	return p
}

// running is a started broker with its port for gRPC.
type running struct {
	b *broker.Broker
	s *Server
}

func (p *place) start(t *testing.T) *running {
	t.Helper()
	flags := append([]config.Setting{}, p.more...)
	for key, value := range map[string]string{
		"storePathRootDir": p.dir, "brokerIP1": "127.0.0.1", "bindAddress": "127.0.0.1", "brokerName": "broker-a", "listenPort": strconv.Itoa(p.port),
		"haListenPort": strconv.Itoa(p.port + 1), "grpcServerPort": strconv.Itoa(p.port + 2), "mappedFileSizeCommitLog": "4M", "maxHashSlotNum": "1000", "maxIndexNum": "4000",
	} {
		if !slices.ContainsFunc(p.more, func(s config.Setting) bool { return s.Key == key }) {
			flags = append(flags, config.Setting{Key: key, Value: value, From: config.FromFlag(key)})
		}
	}
	settings, _, err := conf.LoadConfig(conf.LoadOptions{Flags: flags, Strict: true, Getenv: func(string) string { return "" }})
	require.NoError(t, err)
	log := slog.New(slog.DiscardHandler)
	if testing.Verbose() {
		log = slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
	}
	log = cmp.Or(p.log, log)
	b, err := broker.New(broker.Options{Settings: settings, Logger: log})
	require.NoError(t, err)
	require.NoError(t, b.Start(t.Context()))
	s, err := Start(t.Context(), b, log)
	require.NoError(t, err)
	r := &running{b, s}
	t.Cleanup(func() { r.stop(t) })
	return r
}

func (r *running) stop(t *testing.T) {
	ctx, cancel := context.WithTimeout(context.Background(), eventually)
	defer cancel()
	if r.s != nil {
		require.NoError(t, r.s.Shutdown())
		r.s = nil
	}
	require.NoError(t, r.b.Shutdown(ctx))
}

// user is a client that speaks the interface as the official ones do.
type user struct {
	v2.MessagingServiceClient
	t   *testing.T
	ctx context.Context
}

func (r *running) user(t *testing.T, id string, options ...grpc.DialOption) *user {
	t.Helper()
	options = append([]grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials())}, options...)
	conn, err := grpc.NewClient("passthrough:"+r.s.Addr().String(), options...)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, conn.Close()) })
	ctx, cancel := context.WithTimeout(t.Context(), eventually)
	t.Cleanup(cancel)
	ctx = metadata.AppendToOutgoingContext(ctx, headerClientID, id, headerLanguage, "JAVA", headerVersion, "5.2.1")
	return &user{v2.NewMessagingServiceClient(conn), t, ctx}
}

// withUsers are the settings of a broker with access control.
var withUsers = []string{"authenticationEnabled", "true", "authorizationEnabled", "true", "initAuthenticationUser", `{"username":"admin","password":"secret-1"}`}

// signed makes u sign its calls.
func (u *user) signed(name, secret string) *user {
	const date = "20260102T030405Z"
	mac := hmac.New(sha1.New, []byte(secret))
	mac.Write([]byte(date))
	u.ctx = metadata.AppendToOutgoingContext(u.ctx, headerDate, date, headerAuthorization,
		fmt.Sprintf("MQv2-HMAC-SHA1 Credential=%s/cn/RocketMQ, SignedHeaders=x-mq-date-time, Signature=%X", name, mac.Sum(nil)))
	return u
}

// routeTo creates a topic with one queue at the brokers, and gives r its route as a name server would.
func (r *running) routeTo(t *testing.T, name string, brokers ...*running) {
	topic := protocol.NewTopicConfig(name, 1)
	known := &route{topic: topic, read: time.Now().Add(time.Hour)}
	for _, at := range brokers {
		require.NoError(t, at.b.Metadata().Topics.Put(t.Context(), topic))
		c := at.b.Config()
		b := brokerQueues{QueueData: protocol.QueueData{BrokerName: c.BrokerName, ReadQueueNums: 1, WriteQueueNums: 1, Perm: topic.Perm}}
		if at != r {
			b.addr = fmt.Sprint("127.0.0.1:", c.ListenPort)
		}
		known.brokers = append(known.brokers, b)
	}
	r.s.routes.noteLeaders(known)
	r.s.routes.mu.Lock()
	defer r.s.routes.mu.Unlock()
	*r.s.routes.entry(name) = memoEntry[*route]{value: known, read: known.read}
}

func named(name string) *v2.Resource { return &v2.Resource{Name: name} }

func note(topic, id, body string) *v2.Message {
	return &v2.Message{Topic: named(topic), Body: []byte(body), SystemProperties: &v2.SystemProperties{MessageId: id, BodyEncoding: v2.Encoding_IDENTITY}}
}

// send sends one message and returns its entry.
func (u *user) send(m *v2.Message) *v2.SendResultEntry {
	resp, err := u.SendMessage(u.ctx, &v2.SendMessageRequest{Messages: []*v2.Message{m}})
	require.NoError(u.t, err)
	require.Equal(u.t, v2.Code_OK, resp.Status.Code, resp.Status.Message)
	require.Len(u.t, resp.Entries, 1)
	return resp.Entries[0]
}

// Proves that a client finds a topic that does not exist yet, gets an answer to its settings, and that its messages are stored: one
// entry for each message of a batch, and one queue for all of a message group.
func TestSend(t *testing.T) {
	t.Parallel()
	u := newPlace(t).start(t).user(t, "producer")
	route, err := u.QueryRoute(u.ctx, &v2.QueryRouteRequest{Topic: named("new"), Endpoints: &v2.Endpoints{Addresses: []*v2.Address{{Host: "a", Port: 1}}}})
	require.NoError(t, err)
	require.Equal(t, v2.Code_OK, route.Status.Code, route.Status.Message)
	require.Len(t, route.MessageQueues, firstQueues)
	require.Equal(t, "a", route.MessageQueues[0].Broker.Endpoints.Addresses[0].Host)

	stream, err := u.Telemetry(u.ctx)
	require.NoError(t, err)
	settings := &v2.Settings{ClientType: v2.ClientType_PRODUCER.Enum(), PubSub: &v2.Settings_Publishing{Publishing: &v2.Publishing{Topics: []*v2.Resource{named("new")}}}}
	require.NoError(t, stream.Send(&v2.TelemetryCommand{Command: &v2.TelemetryCommand_Settings{Settings: settings}}))
	got, err := stream.Recv()
	require.NoError(t, err)
	require.EqualValues(t, 4<<20, got.GetSettings().GetPublishing().GetMaxBodySize())
	require.NotNil(t, got.GetSettings().GetBackoffPolicy().GetExponentialBackoff())

	resp, err := u.SendMessage(u.ctx, &v2.SendMessageRequest{Messages: []*v2.Message{note("new", "1", "a"), note("new", "2", "b"), note("new", "3", "c")}})
	require.NoError(t, err)
	require.Len(t, resp.Entries, 3)
	for i, e := range resp.Entries {
		require.Equal(t, strconv.Itoa(i+1), e.MessageId)
	}
	for i := range 5 {
		m := note("new", "group"+strconv.Itoa(i), "x")
		m.SystemProperties.MessageGroup = proto.String("order-1")
		if last := u.send(m).Offset; i > 0 {
			require.GreaterOrEqual(t, last, int64(i), "another queue")
		}
	}
	m := note("new", "later", "x")
	m.SystemProperties.DeliveryTimestamp = timestamppb.New(time.Now().Add(time.Hour))
	require.NotEmpty(t, u.send(m).RecallHandle)
}

// Proves that a message that cannot be stored as it is meant is refused with the code that says why.
func TestRefusedMessages(t *testing.T) {
	t.Parallel()
	u := newPlace(t, "maxMessageSize", "1000").start(t).user(t, "producer")
	for name, c := range map[string]struct {
		code   v2.Code
		change func(m *v2.Message)
	}{
		"no body":   {v2.Code_MESSAGE_BODY_EMPTY, func(m *v2.Message) { m.Body = nil }},
		"long body": {v2.Code_MESSAGE_BODY_TOO_LARGE, func(m *v2.Message) { m.Body = make([]byte, 1001) }},
		"no id":     {v2.Code_ILLEGAL_MESSAGE_ID, func(m *v2.Message) { m.SystemProperties.MessageId = "" }},
		"id, more":  {v2.Code_ILLEGAL_MESSAGE_ID, func(m *v2.Message) { m.SystemProperties.MessageId = "1\x02TAGS\x01a" }},
		"tag":       {v2.Code_ILLEGAL_MESSAGE_TAG, func(m *v2.Message) { m.SystemProperties.Tag = proto.String("a|b") }},
		"key":       {v2.Code_ILLEGAL_MESSAGE_KEY, func(m *v2.Message) { m.SystemProperties.Keys = []string{" "} }},
		"group":     {v2.Code_ILLEGAL_MESSAGE_GROUP, func(m *v2.Message) { m.SystemProperties.MessageGroup = proto.String("a\x01b") }},
		"property":  {v2.Code_ILLEGAL_MESSAGE_PROPERTY_KEY, func(m *v2.Message) { m.UserProperties = map[string]string{"UNIQ_KEY": "x"} }},
		"long properties": {v2.Code_MESSAGE_PROPERTIES_TOO_LARGE, func(m *v2.Message) {
			m.UserProperties = map[string]string{"a": strings.Repeat("x", maxPropertiesBytes+1)}
		}},
		"far away": {v2.Code_ILLEGAL_DELIVERY_TIME, func(m *v2.Message) {
			m.SystemProperties.DeliveryTimestamp = timestamppb.New(time.Now().AddDate(1, 0, 0))
		}},
		"not packed":           {v2.Code_MESSAGE_CORRUPTED, func(m *v2.Message) { m.SystemProperties.BodyEncoding = v2.Encoding_GZIP }},
		"lite topic":           {v2.Code_MESSAGE_PROPERTY_CONFLICT_WITH_TYPE, func(m *v2.Message) { m.SystemProperties.LiteTopic = proto.String("x") }},
		"name of a lite topic": {v2.Code_ILLEGAL_LITE_TOPIC, func(m *v2.Message) { m.SystemProperties.LiteTopic = proto.String("x y") }},
		"priority":             {v2.Code_BAD_REQUEST, func(m *v2.Message) { m.SystemProperties.Priority = proto.Int32(-1) }},
		"no system fields":     {v2.Code_ILLEGAL_MESSAGE_ID, func(m *v2.Message) { m.SystemProperties = nil }},
	} {
		m := note("t", "1", "body")
		c.change(m)
		resp, err := u.SendMessage(u.ctx, &v2.SendMessageRequest{Messages: []*v2.Message{m}})
		require.NoError(t, err, name)
		require.Equal(t, c.code, resp.Status.Code, "%s: %s", name, resp.Status.Message)
	}
	nobody := &user{u.MessagingServiceClient, t, t.Context()}
	resp, err := nobody.SendMessage(nobody.ctx, &v2.SendMessageRequest{})
	require.NoError(t, err)
	require.Equal(t, v2.Code_CLIENT_ID_REQUIRED, resp.Status.Code)
}

// Proves that message groups have the queues that Apache's proxy gives them. The values were computed with Guava.
func TestQueueOfMessageGroup(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		group string
		hash  int32
		of8   int
		of16  int
	}{{"order-1", -1207111310, 3, 3}, {"order-2", -1207111309, 2, 11}, {"user-4711", 291394725, 7, 7}, {"Kunde-ä", 1297575100, 4, 12}, {"a", 97, 0, 0}} {
		require.EqualValues(t, c.hash, message.TagHash([]byte(c.group)))
		require.Equal(t, []int{c.of8, c.of16}, []int{message.QueueOfKey(c.group, 8), message.QueueOfKey(c.group, 16)}, c.group)
	}
}

// Proves that with access control a call needs the signature of a user, who can do no more than over remoting.
func TestSigned(t *testing.T) {
	t.Parallel()
	r := newPlace(t, withUsers...).start(t)
	signed := func(name, secret string) *user { return r.user(t, name).signed(name, secret) }
	signed("admin", "secret-1").send(note("t", "1", "a"))
	require.NoError(t, r.b.Metadata().Users.Change(func(t *acl.Table) (*acl.Table, error) {
		return t.CreateUser(codec.UserInfo{Username: "guest", Password: "secret-2"})
	}))
	for _, c := range []struct {
		u    *user
		code v2.Code
	}{{r.user(t, "x"), v2.Code_UNAUTHORIZED}, {signed("admin", "secret-2"), v2.Code_UNAUTHORIZED}, {signed("nobody", ""), v2.Code_UNAUTHORIZED}, {signed("guest", "secret-2"), v2.Code_UNAUTHORIZED}} {
		resp, err := c.u.SendMessage(c.u.ctx, &v2.SendMessageRequest{Messages: []*v2.Message{note("t", "1", "a")}})
		require.NoError(t, err)
		require.Equal(t, c.code, resp.Status.Code, resp.Status.Message)
		require.NotEmpty(t, resp.Status.Message)
	}
}

// Proves that the id of a transaction keeps a message id with blanks.
func TestHalfWithBlanks(t *testing.T) {
	want := &half{broker: "broker-a", id: "7F", offset: 3, key: "a b"}
	got, ok := parseHalf(want.String())
	require.True(t, ok)
	require.Equal(t, want, got)
}
