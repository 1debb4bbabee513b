package proxy

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"rmq/internal/wire/codec"
	v2 "rmq/internal/wire/v2"
	"rmq/remoting/protocol"
)

func (r *running) makeTopic(t *testing.T, name, kind string) {
	c := protocol.NewTopicConfig(name, 4)
	c.Attributes = map[string]string{protocol.AttrMessageType: kind}
	require.NoError(t, r.b.Metadata().Topics.Put(t.Context(), c))
}

type commands = grpc.BidiStreamingClient[v2.TelemetryCommand, v2.TelemetryCommand]

// start sends the settings of a consumer of the topic Chats, and returns its stream and the answer.
func (u *user) start(kind v2.ClientType, group string) (commands, *v2.Settings, error) {
	stream, err := u.Telemetry(u.ctx)
	require.NoError(u.t, err)
	subscription := &v2.Subscription{Group: named(group), Subscriptions: []*v2.SubscriptionEntry{{Topic: named("Chats")}}}
	settings := &v2.Settings{ClientType: &kind, PubSub: &v2.Settings_Subscription{Subscription: subscription}}
	require.NoError(u.t, stream.Send(&v2.TelemetryCommand{Command: &v2.TelemetryCommand_Settings{Settings: settings}}))
	answer, err := stream.Recv()
	return stream, answer.GetSettings(), err
}

func (u *user) sync(action v2.LiteSubscriptionAction, topic string, names ...string) v2.Code {
	resp, err := u.SyncLiteSubscription(u.ctx, &v2.SyncLiteSubscriptionRequest{Action: action, Topic: named(topic), Group: named("g"), LiteTopicSet: names})
	require.NoError(u.t, err)
	return resp.Status.Code
}

func (u *user) say(lite, body string) {
	m := note("Chats", body, body)
	m.SystemProperties.LiteTopic = &lite
	u.send(m)
}

func asPush(r *v2.ReceiveMessageRequest) { r.AutoRenew = true }

// Proves that a push consumer of a new group gets each of its lite topics in order, though it would work on a batch in parallel, and that
// clients of the wrong kind, topic or name are refused.
func TestLiteConsumer(t *testing.T) {
	t.Parallel()
	r := newPlace(t).start(t)
	r.makeTopic(t, "Chats", protocol.TypeLite)
	u := r.user(t, "c1")
	_, settings, err := u.start(v2.ClientType_LITE_PUSH_CONSUMER, "g")
	require.NoError(t, err)
	require.EqualValues(t, 2000, settings.GetSubscription().GetLiteSubscriptionQuota())
	u.say("other", "x")
	u.say("a", "a0")
	u.say("a", "a1")
	require.Equal(t, v2.Code_OK, u.sync(v2.LiteSubscriptionAction_PARTIAL_ADD, "Chats", "a"))
	for number, body := range []string{"a0", "a1"} {
		got, _ := u.receive("g", "Chats", eventually/2, asPush)
		require.Equal(t, []string{body}, bodies(got))
		p := got[0].SystemProperties
		require.Equal(t, []any{"a", v2.MessageType_LITE, int64(number)}, []any{p.GetLiteTopic(), p.MessageType, p.GetQueueOffset()})
		require.Empty(t, got[0].UserProperties)
		require.Equal(t, v2.Code_OK, u.ack("g", "Chats", got[0]))
	}

	_, err = r.b.Metadata().Groups.Delete("g")
	require.NoError(t, err)
	_, err = u.Heartbeat(u.ctx, &v2.HeartbeatRequest{Group: named("g")})
	require.NoError(t, err)
	require.Equal(t, "Chats", codec.LiteParent(r.b.Metadata().Groups.Get("g")), "a heartbeat makes the group as it was")

	require.Equal(t, v2.Code_ILLEGAL_TOPIC, u.sync(v2.LiteSubscriptionAction_PARTIAL_ADD, "Other", "a"))
	require.Equal(t, v2.Code_ILLEGAL_LITE_TOPIC, u.sync(v2.LiteSubscriptionAction_PARTIAL_ADD, "Chats", "a/b"))
	_, _, err = r.user(t, "c2").start(v2.ClientType_PUSH_CONSUMER, "g")
	require.ErrorContains(t, err, "use a LitePushConsumer")
	require.NoError(t, r.b.Metadata().Groups.Put(protocol.NewSubscriptionGroupConfig("ordinary")))
	_, _, err = r.user(t, "c3").start(v2.ClientType_LITE_PUSH_CONSUMER, "ordinary")
	require.ErrorContains(t, err, "+lite.bind.topic=Chats")
}

// Proves that a member of an exclusive group is notified when another takes its lite topic, and again if it still claims it.
func TestLiteTakeover(t *testing.T) {
	t.Parallel()
	r := newPlace(t).start(t)
	r.makeTopic(t, "Chats", protocol.TypeLite)
	g := protocol.NewSubscriptionGroupConfig("g")
	g.Attributes = map[string]string{codec.AttrLiteTopic: "Chats", codec.AttrLiteModel: "Exclusive"}
	require.NoError(t, r.b.Metadata().Groups.Put(g))
	old, taker := r.user(t, "old"), r.user(t, "taker")
	stream, _, err := old.start(v2.ClientType_LITE_PUSH_CONSUMER, "g")
	require.NoError(t, err)
	require.Equal(t, v2.Code_OK, old.sync(v2.LiteSubscriptionAction_PARTIAL_ADD, "Chats", "a"))
	require.Equal(t, v2.Code_OK, taker.sync(v2.LiteSubscriptionAction_PARTIAL_ADD, "Chats", "a"))
	require.Equal(t, v2.Code_OK, old.sync(v2.LiteSubscriptionAction_COMPLETE_ADD, "Chats", "a"))
	for range 2 {
		notice, err := stream.Recv()
		require.NoError(t, err)
		require.Equal(t, "a", notice.GetNotifyUnsubscribeLiteCommand().GetLiteTopic())
	}
	old.say("a", "a0")
	got, _ := old.receive("g", "Chats", 100*time.Millisecond, asPush)
	require.Empty(t, got)
	got, _ = taker.receive("g", "Chats", eventually/2, asPush)
	require.Equal(t, []string{"a0"}, bodies(got))
}

// Proves that a message keeps its priority, and is stored in the queue of that number.
func TestPriority(t *testing.T) {
	t.Parallel()
	r := newPlace(t).start(t)
	r.makeTopic(t, "P", protocol.TypePriority)
	u := r.user(t, "c")
	m := note("P", "1", "x")
	m.SystemProperties.Priority = proto.Int32(2)
	u.send(m)
	got, _ := u.receive("g", "P", eventually/2, nil)
	require.Len(t, got, 1)
	p := got[0].SystemProperties
	require.Equal(t, []any{int32(2), int32(2), v2.MessageType_PRIORITY}, []any{p.GetPriority(), p.QueueId, p.MessageType})
}
