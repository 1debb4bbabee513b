package proxy

import (
	"context"
	"crypto/tls"
	"net"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/protobuf/types/known/durationpb"

	"rmq/internal/lab/labtest"
	"rmq/internal/server/certs/certtest"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	v2 "rmq/internal/wire/v2"
	"rmq/message"
	"rmq/remoting/protocol"
)

// from makes a client connect from an address of the loopback network.
func from(ip string) grpc.DialOption {
	return grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
		d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(ip)}}
		return d.DialContext(ctx, "tcp", addr)
	})
}

// allow creates the user shop, who may send to all topics from the addresses.
func (r *running) allow(t *testing.T, addrs ...string) {
	require.NoError(t, r.b.Metadata().Users.Change(func(t *acl.Table) (*acl.Table, error) {
		t, err := t.CreateUser(codec.UserInfo{Username: "shop", Password: "secret-2"})
		if err != nil {
			return nil, err
		}
		entry := codec.PolicyEntryInfo{Resource: "Topic:*", Actions: []string{"Pub"}, SourceIPs: addrs, Decision: "Allow"}
		return t.PutACL(codec.ACLInfo{Subject: "User:shop", Policies: []codec.PolicyInfo{{Entries: []codec.PolicyEntryInfo{entry}}}})
	}))
}

func (u *user) trySend(topic string) *v2.Status {
	resp, err := u.SendMessage(u.ctx, &v2.SendMessageRequest{Messages: []*v2.Message{note(topic, "1", "a")}})
	require.NoError(u.t, err)
	return resp.Status
}

// Proves that each call is judged by its own address and password, whatever an earlier call with the same client id had.
func TestClientChanges(t *testing.T) {
	labtest.NeedsLinux(t, "all of 127.0.0.0/8 on loopback")
	t.Parallel()
	r := newPlace(t, withUsers...).start(t)
	r.allow(t, "127.0.0.77")
	require.Equal(t, v2.Code_OK, r.user(t, "p1", from("127.0.0.77")).signed("shop", "secret-2").trySend("t").Code)
	require.Equal(t, v2.Code_UNAUTHORIZED, r.user(t, "p1", from("127.0.0.78")).signed("shop", "secret-2").trySend("t").Code)

	require.NoError(t, r.b.Metadata().Users.Change(func(t *acl.Table) (*acl.Table, error) {
		return t.UpdateUser(codec.UserInfo{Username: "shop", Password: "secret-3"})
	}))
	st := r.user(t, "p1", from("127.0.0.77")).signed("shop", "secret-3").trySend("t")
	require.Equal(t, v2.Code_OK, st.Code, st.Message)
}

// Proves that another broker judges a forwarded request by the client's address. Where brokers cannot prove who they are, it wants both
// addresses allowed, so that nobody gains by naming one.
func TestForwardedAddress(t *testing.T) {
	labtest.NeedsLinux(t, "all of 127.0.0.0/8 on loopback")
	t.Parallel()
	const node = `{"accessKey":"node","secretKey":"node-secret-1"}`
	for _, c := range []struct {
		node    string
		allowed []string
		want    v2.Code
	}{
		{node, []string{"127.0.0.77"}, v2.Code_OK},
		{node, []string{"127.0.0.1"}, v2.Code_UNAUTHORIZED},
		{"", []string{"127.0.0.77"}, v2.Code_UNAUTHORIZED},
		{"", []string{"127.0.0.1"}, v2.Code_UNAUTHORIZED},
		{"", []string{"127.0.0.1", "127.0.0.77"}, v2.Code_OK},
	} {
		keys := append([]string{"innerClientAuthenticationCredentials", c.node}, withUsers...)
		a := newPlace(t, keys...).start(t)
		b := newPlace(t, append(keys, "brokerName", "broker-b")...).start(t)
		a.allow(t)
		b.allow(t, c.allowed...)
		a.routeTo(t, "t", b)
		st := a.user(t, "p1", from("127.0.0.77")).signed("shop", "secret-2").trySend("t")
		require.Equal(t, c.want, st.Code, "%v: %s", c, st.Message)
	}
}

// Proves that a port with a certificate of its own offers HTTP/2, that it reaches its broker where TLS is enforced, and that the log
// names a client without TLS.
func TestPortEnforcesTLS(t *testing.T) {
	t.Parallel()
	cert, key := certtest.NewCA(t).Issue(t, "node", time.Hour)
	r, log := startLogged(t, "tls.server.mode", "enforcing", "tls.server.certPath", cert, "tls.server.keyPath", key)
	u := r.user(t, "c1", grpc.WithTransportCredentials(credentials.NewTLS(&tls.Config{InsecureSkipVerify: true})))
	u.send(note("t", "1", "a"))
	require.Len(t, u.all("g", "t", 1, nil), 1)

	plain := r.user(t, "c2")
	_, err := plain.Heartbeat(plain.ctx, &v2.HeartbeatRequest{})
	require.Error(t, err)
	labtest.Eventually(t, eventually, "the log has the fix", func() bool { return strings.Contains(log.String(), "turn TLS on in the client") })
}

// Proves which topic and group a client with a namespace gets: those with the prefix, unless the topic exists only without it.
func TestNamespace(t *testing.T) {
	t.Parallel()
	r := newPlace(t).start(t)
	for _, topic := range []string{"shop%Both", "Both", "Plain"} {
		require.NoError(t, r.b.Metadata().Topics.Put(t.Context(), protocol.NewTopicConfig(topic, 1)))
	}
	u := r.user(t, "c1")
	for name, want := range map[string][2]string{"Both": {"shop%Both", "shop%g"}, "Plain": {"Plain", "g"}, "New": {"shop%New", "shop%g"}} {
		topic := &v2.Resource{ResourceNamespace: "shop", Name: name}
		group := &v2.Resource{ResourceNamespace: "shop", Name: "g"}
		m := note("", "1", name)
		m.Topic = topic
		u.send(m)
		got := u.all("", "", 1, func(r *v2.ReceiveMessageRequest) {
			r.Group = group
			r.MessageQueue.Topic = topic
		})[0]
		require.Equal(t, name, got.Topic.Name)
		require.Equal(t, v2.Code_OK, u.ack(want[1], want[0], got), "%s is not %v", name, want)
	}
}

// Proves that a client which sends only a deadline is answered half its request timeout before that.
func TestPollingTimeOfOldClients(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
	defer cancel()
	poll := pollingTime(ctx, &v2.ReceiveMessageRequest{}, &v2.Settings{RequestTimeout: durationpb.New(10 * time.Second)})
	require.LessOrEqual(t, poll, 10*time.Second)
	require.Positive(t, poll)
}

// Proves that administrators get the subscriptions of a consumer, and can let it consume a message.
func TestInspectConsumer(t *testing.T) {
	t.Parallel()
	r := newPlace(t).start(t)
	u := r.user(t, "c1")
	u.send(note("Chats", "1", "again"))
	handle, _ := parseReceipt(u.all("other", "Chats", 1, nil)[0].SystemProperties.GetReceiptHandle())
	stream, _, err := r.user(t, "c2").start(v2.ClientType_PUSH_CONSUMER, "g")
	require.NoError(t, err)

	ask := codec.NewRequest(codec.RequestGetConsumerRunningInfo)
	codec.EncodeExt(ask, codec.GetConsumerRunningInfoHeader{ConsumerGroup: "g", ClientID: "c2"})
	var info codec.ConsumerRunningInfo
	require.NoError(t, codec.DecodeBody(u.remoting(r, ask).Body, &info))
	require.Equal(t, "Chats", info.SubscriptionSet[0].Topic)

	for code, want := range map[v2.Code]codec.CMResult{v2.Code_OK: codec.CMSuccess, v2.Code_FAILED_TO_CONSUME_MESSAGE: codec.CMLater} {
		var listener sync.WaitGroup
		listener.Go(func() {
			cmd, err := stream.Recv()
			require.NoError(t, err)
			verify := cmd.GetVerifyMessageCommand()
			require.Equal(t, "again", string(verify.Message.Body))
			require.NoError(t, stream.Send(&v2.TelemetryCommand{
				Status:  &v2.Status{Code: code},
				Command: &v2.TelemetryCommand_VerifyMessageResult{VerifyMessageResult: &v2.VerifyMessageResult{Nonce: verify.Nonce}},
			}))
		})
		id := message.ID{Host: netip.MustParseAddrPort("127.0.0.1:1"), Pos: handle.pos}
		ask = codec.NewRequest(codec.RequestConsumeMessageDirectly)
		codec.EncodeExt(ask, codec.ConsumeMessageDirectlyHeader{ConsumerGroup: "g", ClientID: "c2", MsgID: id.String()})
		var result codec.ConsumeMessageDirectlyResult
		require.NoError(t, codec.DecodeBody(u.remoting(r, ask).Body, &result))
		require.Equal(t, want, result.ConsumeResult)
		listener.Wait()
	}
}

// Proves that a producer is asked about the transactions of its predecessor by a broker that it has not sent to.
func TestCheckByOtherBroker(t *testing.T) {
	t.Parallel()
	a := newPlace(t).start(t)
	b := newPlace(t, "brokerName", "broker-b", "transactionTimeOut", "100", "transactionCheckInterval", "100", "transactionCheckMax", "1000").start(t)
	a.routeTo(t, "t", b)
	m := note("t", "1", "open")
	m.SystemProperties.MessageType = v2.MessageType_TRANSACTION
	a.user(t, "before").send(m)

	u := a.user(t, "after")
	stream, err := u.Telemetry(u.ctx)
	require.NoError(t, err)
	require.NoError(t, stream.Send(&v2.TelemetryCommand{Command: &v2.TelemetryCommand_Settings{Settings: producerOf("t")}}))
	for {
		cmd, err := stream.Recv()
		require.NoError(t, err)
		if check := cmd.GetRecoverOrphanedTransactionCommand(); check != nil {
			require.Equal(t, "open", string(check.Message.Body))
			return
		}
	}
}

// Proves that checks do not count while a producer is registered and has no stream.
func TestChecksWithoutStream(t *testing.T) {
	t.Parallel()
	a := newPlace(t, "transactionTimeOut", "1", "transactionCheckInterval", "50").start(t)
	u := a.user(t, "shop")
	open := func(ctx context.Context) v2.MessagingService_TelemetryClient {
		stream, err := u.Telemetry(ctx)
		require.NoError(t, err)
		require.NoError(t, stream.Send(&v2.TelemetryCommand{Command: &v2.TelemetryCommand_Settings{Settings: producerOf("t")}}))
		return stream
	}
	ctx, hangUp := context.WithCancel(u.ctx)
	_, err := open(ctx).Recv()
	require.NoError(t, err)
	hangUp()
	m := note("t", "1", "open")
	m.SystemProperties.MessageType = v2.MessageType_TRANSACTION
	u.send(m)
	direct, err := remoting.NewClient(t.Context(), remoting.ClientOptions{})
	require.NoError(t, err)
	defer func() { require.NoError(t, direct.Close()) }()
	require.Eventually(t, func() bool {
		req := codec.NewRequest(codec.RequestGetMaxOffset)
		codec.EncodeExt(req, codec.QueueHeader{Topic: "RMQ_SYS_TRANS_HALF_TOPIC"})
		resp, err := direct.Call(t.Context(), a.b.Config().ClientAddr(), req)
		var copies codec.OffsetResponse
		return err == nil && codec.DecodeExt(resp, &copies) == nil && copies.Offset > 25
	}, time.Minute, 10*time.Millisecond, "it is checked more than 15 times")

	for stream := open(u.ctx); ; {
		cmd, err := stream.Recv()
		require.NoError(t, err)
		if cmd.GetRecoverOrphanedTransactionCommand() != nil {
			return
		}
	}
}

// Proves that calls which clients repeat until they get a final answer get one when another broker has deleted the topic.
func TestSettleAfterDeletionElsewhere(t *testing.T) {
	t.Parallel()
	a := newPlace(t).start(t)
	b := newPlace(t, "brokerName", "broker-b").start(t)
	a.routeTo(t, "t", b)
	u := a.user(t, "c1")
	u.send(note("t", "1", "a"))
	m := u.all("g", "t", 1, func(r *v2.ReceiveMessageRequest) { r.MessageQueue.Broker.Name = "broker-b" })[0]

	del := codec.NewRequest(codec.RequestDeleteTopicInBroker)
	del.Add("topic", "t")
	u.remoting(b, del)
	a.routeTo(t, "t")
	require.Equal(t, v2.Code_INVALID_RECEIPT_HANDLE, u.ack("g", "t", m))
	resp, err := u.ForwardMessageToDeadLetterQueue(u.ctx, &v2.ForwardMessageToDeadLetterQueueRequest{
		Group: named("g"), Topic: named("t"), ReceiptHandle: m.SystemProperties.GetReceiptHandle(),
	})
	require.NoError(t, err)
	require.Equal(t, v2.Code_OK, resp.Status.Code, resp.Status.Message)
}
