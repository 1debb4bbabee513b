package proxy

import (
	"bytes"
	"compress/zlib"
	"context"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/proto"

	"rmq/internal/wire/codec"
	v2 "rmq/internal/wire/v2"
	"rmq/message"
	"rmq/remoting/protocol"
)

// Each test here is about a fault that users of Apache's proxy have reported.

// remoting sends a request to the broker as a client of 4.x does.
func (u *user) remoting(r *running, req *codec.Command) *codec.Command {
	u.t.Helper()
	from := peer.NewContext(u.ctx, &peer.Peer{Addr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1}})
	c, no := r.s.client(metadata.NewIncomingContext(from, metadata.Pairs(headerClientID, "old")))
	require.Nil(u.t, no)
	resp, err := c.call(u.ctx, "", req)
	require.NoError(u.t, err)
	require.NoError(u.t, resp.Err())
	return resp
}

// all receives until it has had n messages.
func (u *user) all(group, topic string, n int, change func(r *v2.ReceiveMessageRequest)) (got []*v2.Message) {
	u.t.Helper()
	for len(got) < n {
		more, st := u.receive(group, topic, eventually/2, change)
		require.Equal(u.t, v2.Code_OK, st.Code, st.Message)
		got = append(got, more...)
	}
	return got
}

// Proves that a topic which was deleted and made again begins anew: nothing of the old one comes, and its receipts end no new message.
func TestTopicMadeAgain(t *testing.T) {
	t.Parallel()
	r := newPlace(t).start(t)
	u := r.user(t, "c1")
	u.send(note("t", "1", "old"))
	old := u.all("g", "t", 1, nil)
	del := codec.NewRequest(codec.RequestDeleteTopicInBroker)
	del.Add("topic", "t")
	u.remoting(r, del)
	require.NoError(t, r.b.Metadata().Topics.Put(t.Context(), protocol.NewTopicConfig("t", 1)))
	for i := range 3 {
		u.send(note("t", fmt.Sprint("new", i), "new"))
	}
	require.NotEqual(t, v2.Code_OK, u.ack("g", "t", old[0]))
	require.Equal(t, []string{"new", "new", "new"}, bodies(u.all("g", "t", 3, nil)))
}

// Proves that a consumer may wait for as short a time as it likes, or not say how long.
func TestShortWaits(t *testing.T) {
	t.Parallel()
	u := newPlace(t).start(t).user(t, "c1")
	u.send(note("t", "1", "a"))
	u.all("g", "t", 1, nil)
	began := time.Now()
	_, st := u.receive("g", "t", 100*time.Millisecond, nil)
	require.Equal(t, v2.Code_MESSAGE_NOT_FOUND, st.Code, st.Message)
	require.Less(t, time.Since(began), 5*time.Second)
	u.send(note("t", "2", "b"))
	require.Equal(t, []string{"b"}, bodies(u.all("g", "t", 1, func(r *v2.ReceiveMessageRequest) { r.LongPollingTimeout = nil })))
}

// Proves that a consumer of one message in thousands gets it at once, and does not wait for the next one.
func TestRareTag(t *testing.T) {
	t.Parallel()
	r := newPlace(t).start(t)
	require.NoError(t, r.b.Metadata().Topics.Put(t.Context(), protocol.NewTopicConfig("t", 1)))
	u := r.user(t, "c1")
	// The batch alone takes seconds of CPU under the race detector.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(u.ctx), 10*eventually)
	defer cancel()
	u.ctx = ctx
	var batch []*v2.Message
	for i := range popScanned {
		m := note("t", fmt.Sprint(i), "x")
		m.SystemProperties.Tag = proto.String("often")
		batch = append(batch, m)
	}
	resp, err := u.SendMessage(u.ctx, &v2.SendMessageRequest{Messages: batch})
	require.NoError(t, err)
	require.Equal(t, v2.Code_OK, resp.Status.Code)
	m := note("t", "rare", "rare")
	m.SystemProperties.Tag = proto.String("rare")
	u.send(m)
	began := time.Now()
	got, st := u.receive("g", "t", eventually/2, func(r *v2.ReceiveMessageRequest) {
		r.FilterExpression = &v2.FilterExpression{Type: v2.FilterType_TAG, Expression: "rare"}
	})
	require.Equal(t, []string{"rare"}, bodies(got), st.Message)
	require.Less(t, time.Since(began), eventually/4)
}

// popScanned is more than a broker looks at in one go.
const popScanned = 5000

// Proves that the outcome of a transaction counts after a restart of the server too, and that the answer comes after it is known.
func TestOutcomeAfterRestart(t *testing.T) {
	t.Parallel()
	place := newPlace(t)
	r := place.start(t)
	u := r.user(t, "p1")
	m := note("t", "1", "half")
	m.SystemProperties.MessageType = v2.MessageType_TRANSACTION
	id := u.send(m).TransactionId
	r.stop(t)
	u = place.start(t).user(t, "p1")
	end := &v2.EndTransactionRequest{Topic: named("t"), MessageId: "1", TransactionId: id, Resolution: v2.TransactionResolution_COMMIT}
	resp, err := u.EndTransaction(u.ctx, end)
	require.NoError(t, err)
	require.Equal(t, v2.Code_OK, resp.Status.Code, resp.Status.Message)
	require.Equal(t, []string{"half"}, bodies(u.all("g", "t", 1, nil)))
	end.TransactionId = "unknown"
	resp, err = u.EndTransaction(u.ctx, end)
	require.NoError(t, err)
	require.Equal(t, v2.Code_INVALID_TRANSACTION_ID, resp.Status.Code)
}

// Proves that clients which cannot unpack a body get it unpacked: producers of 4.x pack the large ones.
func TestPackedBody(t *testing.T) {
	t.Parallel()
	r := newPlace(t).start(t)
	u := r.user(t, "c1")
	var packed bytes.Buffer
	z := zlib.NewWriter(&packed)
	_, err := z.Write([]byte("plain"))
	require.NoError(t, err)
	require.NoError(t, z.Close())
	send := sendRequest("t", 0, note("t", "1", packed.String()))
	send.Remove("f")
	send.AddInt("f", int64(message.FlagCompressed))
	u.remoting(r, send)
	got := u.all("g", "t", 1, nil)
	require.Equal(t, []any{"plain", v2.Encoding_IDENTITY}, []any{string(got[0].Body), got[0].SystemProperties.BodyEncoding})
}

// Proves that operators see these clients with their language and version, and that a group without anything to do has no lag.
func TestSeenByOperators(t *testing.T) {
	t.Parallel()
	r := newPlace(t).start(t)
	u := r.user(t, "c1")
	u.send(note("t", "1", "a"))
	lag := func() (n int64) {
		ask := codec.NewRequest(codec.RequestGetConsumeStats)
		ask.Add("consumerGroup", "g")
		ask.Add("topic", "t")
		var stats protocol.ConsumeStats
		require.NoError(t, codec.DecodeBody(u.remoting(r, ask).Body, &stats))
		for _, q := range stats.OffsetTable {
			n += q.BrokerOffset - q.ConsumerOffset
		}
		return n
	}
	got := u.all("g", "t", 1, nil)
	require.EqualValues(t, 1, lag())
	require.Equal(t, v2.Code_OK, u.ack("g", "t", got[0]))
	require.Zero(t, lag())
	ask := codec.NewRequest(codec.RequestGetConsumerConnectionList)
	ask.Add("consumerGroup", "g")
	var seen protocol.ConsumerConnection
	require.NoError(t, codec.DecodeBody(u.remoting(r, ask).Body, &seen))
	require.Len(t, seen.ConnectionSet, 1)
	c := seen.ConnectionSet[0]
	require.Equal(t, []any{"c1", "JAVA", "V5_2_1"}, []any{c.ClientID, c.Language, codec.VersionName(c.Version)})
}

// Proves that a group gets the first messages of queues that are added to its topic.
func TestNewQueues(t *testing.T) {
	t.Parallel()
	r := newPlace(t).start(t)
	require.NoError(t, r.b.Metadata().Topics.Put(t.Context(), protocol.NewTopicConfig("t", 1)))
	u := r.user(t, "c1")
	u.send(note("t", "1", "first"))
	u.all("g", "t", 1, nil)
	require.NoError(t, r.b.Metadata().Topics.Put(t.Context(), protocol.NewTopicConfig("t", 8)))
	var want []string
	for id := range int32(8) {
		body := fmt.Sprint("queue ", id)
		u.remoting(r, sendRequest("t", id, note("t", body, body)))
		want = append(want, body)
	}
	require.Equal(t, want, bodies(u.all("g", "t", 8, nil)))
}

// Proves that a simple consumer, which asks one broker at a time, gets what another one has at once, and what comes there while it waits.
func TestTwoBrokers(t *testing.T) {
	t.Parallel()
	a, b := newPlace(t).start(t), newPlace(t, "brokerName", "broker-b").start(t)
	a.routeTo(t, "t", a, b)
	u, producer := a.user(t, "c1"), b.user(t, "p1")
	_, st := u.receive("g", "t", 0, nil)
	require.Equal(t, v2.Code_MESSAGE_NOT_FOUND, st.Code, st.Message)
	began := time.Now()
	for _, body := range []string{"there", "comes later"} {
		if body == "there" {
			producer.send(note("t", body, body))
		} else {
			time.AfterFunc(100*time.Millisecond, func() { producer.send(note("t", body, body)) })
		}
		got, st := u.receive("g", "t", eventually/2, nil)
		require.Equal(t, []string{body}, bodies(got), st.Message)
		require.Equal(t, v2.Code_OK, u.ack("g", "t", got[0]))
	}
	require.Less(t, time.Since(began), eventually/2)
}

// Proves that a client of a kind that is not supported is told why, and does not wait for an answer to its settings.
func TestUnsupportedClient(t *testing.T) {
	t.Parallel()
	u := newPlace(t).start(t).user(t, "c1")
	stream, err := u.Telemetry(u.ctx)
	require.NoError(t, err)
	settings := &v2.Settings{ClientType: v2.ClientType_PULL_CONSUMER.Enum()}
	require.NoError(t, stream.Send(&v2.TelemetryCommand{Command: &v2.TelemetryCommand_Settings{Settings: settings}}))
	_, err = stream.Recv()
	require.ErrorContains(t, err, "PULL_CONSUMER is not supported")
}

// Proves that a message whose invisible time is set to the same end twice still comes again.
func TestSameInvisibleTimeTwice(t *testing.T) {
	t.Parallel()
	u := newPlace(t).start(t).user(t, "c1")
	u.send(note("t", "1", "a"))
	got := u.all("g", "t", 1, nil)
	for range 2 {
		handle, code := u.hide("g", "t", got[0], time.Second)
		require.Equal(t, v2.Code_OK, code)
		got[0].SystemProperties.ReceiptHandle = &handle
	}
	require.Equal(t, []string{"a"}, bodies(u.all("g", "t", 1, nil)))
}

// Proves that a producer which names no topic in advance gets its settings, and can send.
func TestProducerWithoutTopics(t *testing.T) {
	t.Parallel()
	u := newPlace(t).start(t).user(t, "p1")
	stream, err := u.Telemetry(u.ctx)
	require.NoError(t, err)
	settings := &v2.Settings{
		ClientType: v2.ClientType_PRODUCER.Enum(),
		PubSub:     &v2.Settings_Publishing{Publishing: &v2.Publishing{}},
	}
	require.NoError(t, stream.Send(&v2.TelemetryCommand{Command: &v2.TelemetryCommand_Settings{Settings: settings}}))
	got, err := stream.Recv()
	require.NoError(t, err)
	require.Positive(t, got.GetSettings().GetPublishing().GetMaxBodySize())
	u.send(note("t", "1", "body"))
}

// Proves that a consumer gets an empty value and the name of the producer's host as they were sent.
func TestEmptyValueAndBornHost(t *testing.T) {
	t.Parallel()
	u := newPlace(t).start(t).user(t, "c1")
	m := note("t", "1", "a")
	m.UserProperties = map[string]string{"empty": "", "full": "x"}
	m.SystemProperties.BornHost = "shop-7"
	u.send(m)
	got := u.all("g", "t", 1, nil)[0]
	require.Equal(t, m.UserProperties, got.UserProperties)
	require.Equal(t, "shop-7", got.SystemProperties.BornHost)
}

// Proves that no message of a request overtakes one of its message group that has failed.
func TestFailureWithinBatch(t *testing.T) {
	t.Parallel()
	r := newPlace(t).start(t)
	r.makeTopic(t, "t", "FIFO")
	u := r.user(t, "c1")
	var batch []*v2.Message
	for _, group := range []string{"a", "b", "a"} {
		m := note("t", "1", group)
		m.SystemProperties.MessageGroup = &group
		batch = append(batch, m)
	}
	batch[0].SystemProperties.MessageType = v2.MessageType_TRANSACTION // which the topic does not take
	resp, err := u.SendMessage(u.ctx, &v2.SendMessageRequest{Messages: batch})
	require.NoError(t, err)
	require.Equal(t, v2.Code_MESSAGE_PROPERTY_CONFLICT_WITH_TYPE, resp.Entries[2].Status.Code)
	require.Equal(t, []string{"b"}, bodies(u.all("g", "t", 1, nil)))
}

// Proves that a producer stays registered for the topic of a transaction when it repeats settings that do not name it.
func TestRepeatedSettingsKeepTransactions(t *testing.T) {
	t.Parallel()
	r := newPlace(t).start(t)
	u := r.user(t, "p1")
	u.announce(u.ctx, producerOf("other"))
	m := note("t", "1", "half")
	m.SystemProperties.MessageType = v2.MessageType_TRANSACTION
	u.send(m)
	u.announce(u.ctx, producerOf("other"))

	r.s.mu.Lock()
	defer r.s.mu.Unlock()
	for _, c := range r.s.clients {
		require.Contains(t, string(c.heartbeat().Body), `"groupName":"t"`)
	}
}

// Proves that message groups do not wait for a broker at which their topic was deleted, and do wait for one that still has it.
func TestGroupsLeaveDeletedTopic(t *testing.T) {
	t.Parallel()
	a := newPlace(t).start(t)
	b := newPlace(t, "brokerName", "broker-b").start(t)
	a.routeTo(t, "kept", a, b)
	before := a.s.routes.of["kept"].value
	now := &route{brokers: before.brokers[:1], read: before.read}
	now.inherit(before)
	group := "g"
	for now.queueOf(group).broker.BrokerName != "broker-b" {
		group += "g"
	}

	c := &client{s: a.s}
	require.Equal(t, "broker-b", a.s.queueOf(t.Context(), c, now, "kept", group).broker.BrokerName)
	require.Equal(t, "broker-a", a.s.queueOf(t.Context(), c, now, "deleted", group).broker.BrokerName)
}
