package proxy

import (
	"bytes"
	"compress/gzip"
	"compress/zlib"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/durationpb"

	"rmq/internal/lab/labtest"
	"rmq/internal/wire/codec"
	v2 "rmq/internal/wire/v2"
	"rmq/message"
	"rmq/remoting/protocol"
)

// startLogged starts a broker and returns its log too.
func startLogged(t *testing.T, more ...string) (*running, *labtest.Text) {
	t.Helper()
	text := &labtest.Text{}
	place := newPlace(t, more...)
	place.log = slog.New(slog.NewTextHandler(text, nil))
	return place.start(t), text
}

// announce opens the stream of a client and sends its settings.
func (u *user) announce(ctx context.Context, s *v2.Settings) grpc.BidiStreamingClient[v2.TelemetryCommand, v2.TelemetryCommand] {
	u.t.Helper()
	stream, err := u.Telemetry(ctx)
	require.NoError(u.t, err)
	require.NoError(u.t, stream.Send(&v2.TelemetryCommand{Command: &v2.TelemetryCommand_Settings{Settings: s}}))
	_, err = stream.Recv()
	require.NoError(u.t, err)
	return stream
}

func producerOf(topic string) *v2.Settings {
	return &v2.Settings{ClientType: v2.ClientType_PRODUCER.Enum(), PubSub: &v2.Settings_Publishing{Publishing: &v2.Publishing{Topics: []*v2.Resource{named(topic)}}}}
}

// Proves that one port serves clients with TLS and without, and a heartbeat without a client id, with which the client for Go probes it.
func TestPortTakesBoth(t *testing.T) {
	t.Parallel()
	r := newPlace(t).start(t)
	plain := r.user(t, "p1")
	plain.send(note("t", "1", "plain"))
	conn, err := grpc.NewClient("passthrough:"+r.s.Addr().String(), grpc.WithTransportCredentials(credentials.NewTLS(&tls.Config{InsecureSkipVerify: true})))
	require.NoError(t, err)
	defer func() { require.NoError(t, conn.Close()) }()
	encrypted := &user{v2.NewMessagingServiceClient(conn), t, plain.ctx}
	encrypted.send(note("t", "2", "encrypted"))
	resp, err := encrypted.Heartbeat(t.Context(), &v2.HeartbeatRequest{})
	require.NoError(t, err)
	require.Equal(t, v2.Code_OK, resp.Status.Code)
}

// Proves that a broker whose port for gRPC is taken starts without it, and that its log names the key.
func TestPortTaken(t *testing.T) {
	t.Parallel()
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { require.NoError(t, taken.Close()) }()
	r, log := startLogged(t, "grpcServerPort", strconv.Itoa(taken.Addr().(*net.TCPAddr).Port))
	require.Nil(t, r.s)
	require.Contains(t, log.String(), "set grpcServerPort to a free one")
}

// Proves that the log names a client of gRPC that calls the port for remoting.
func TestWrongPort(t *testing.T) {
	t.Parallel()
	r, log := startLogged(t)
	conn, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", r.b.Config().ListenPort))
	require.NoError(t, err)
	defer func() { require.NoError(t, conn.Close()) }()
	_, err = io.WriteString(conn, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
	require.NoError(t, err)
	labtest.Eventually(t, eventually, "the log names the client", func() bool { return strings.Contains(log.String(), conn.LocalAddr().String()+" speaks gRPC") })
}

// Proves that an address gets no more connections than maxConnectionsPerAddress, and that a closed one makes room.
func TestConnectionLimit(t *testing.T) {
	t.Parallel()
	r, log := startLogged(t, "maxConnectionsPerAddress", "1")
	greeted := func() (net.Conn, bool) {
		conn, err := net.Dial("tcp", r.s.Addr().String())
		if err != nil { // the broker may hang up before Dial returns
			return nil, false
		}
		t.Cleanup(func() { _ = conn.Close() })
		require.NoError(t, conn.SetDeadline(time.Now().Add(eventually)))
		_, _ = io.WriteString(conn, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n") // the read has the outcome
		_, err = conn.Read(make([]byte, 1))
		return conn, err == nil
	}
	first, ok := greeted()
	require.True(t, ok)
	_, ok = greeted()
	require.False(t, ok)
	scrape := httptest.NewRecorder()
	r.s.broker.Metrics().ServeHTTP(scrape, httptest.NewRequestWithContext(t.Context(), "GET", "/metrics", nil))
	require.Regexp(t, `rmq_limited_total{[^}]*what="connections"} [1-9]`, scrape.Body.String())
	labtest.Eventually(t, eventually, "the log names the key", func() bool { return strings.Contains(log.String(), "maxConnectionsPerAddress allows") })
	require.NoError(t, first.Close())
	require.Eventually(t, func() bool {
		_, ok := greeted()
		return ok
	}, eventually, 100*time.Millisecond)
}

// Proves that the log has the reason for a refusal, once, because some clients hide it; and that it names a FIFO topic that a group
// reads without order.
func TestRefusalsAreLogged(t *testing.T) {
	t.Parallel()
	r, log := startLogged(t)
	fifo := protocol.NewTopicConfig("t", 1)
	fifo.Attributes = map[string]string{"message.type": "FIFO"}
	require.NoError(t, r.b.Metadata().Topics.Put(t.Context(), fifo))
	u := r.user(t, "c1")
	for range 2 {
		_, err := u.SendMessage(u.ctx, &v2.SendMessageRequest{Messages: []*v2.Message{note("t", "1", "a")}})
		require.NoError(t, err)
		u.receive("g", "t", 0, func(r *v2.ReceiveMessageRequest) { r.InvisibleDuration = nil })
		u.receive("g", "t", 0, nil)
	}
	for _, once := range []string{
		"method=SendMessage client=c1 code=MESSAGE_PROPERTY_CONFLICT_WITH_TYPE", "method=ReceiveMessage client=c1 code=ILLEGAL_INVISIBLE_TIME",
		"reads a FIFO topic without order",
	} {
		require.Equal(t, 1, strings.Count(log.String(), once), "%s in:\n%s", once, log)
	}
	require.NotContains(t, log.String(), "MESSAGE_NOT_FOUND")
}

// Proves that times beyond the limits are refused or cut, that a packed body counts with its unpacked size, and that a receipt is worth
// nothing to another group or for another topic.
func TestBeyondLimits(t *testing.T) {
	t.Parallel()
	r := newPlace(t, "maxMessageSize", "1000").start(t)
	u := r.user(t, "c1")
	got := map[string]*v2.Message{}
	for _, topic := range []string{"t", "other"} {
		require.NoError(t, r.b.Metadata().Topics.Put(t.Context(), protocol.NewTopicConfig(topic, 1)))
		u.send(note(topic, "1", "a"))
		got[topic] = u.all("g", topic, 1, nil)[0]
	}

	_, st := u.receive("g", "t", 0, func(r *v2.ReceiveMessageRequest) { r.InvisibleDuration = durationpb.New(maxInvisible + time.Second) })
	require.Equal(t, v2.Code_ILLEGAL_INVISIBLE_TIME, st.Code)
	for _, d := range []time.Duration{-time.Second, maxInvisible + time.Second} {
		_, code := u.hide("g", "t", got["t"], d)
		require.Equal(t, v2.Code_ILLEGAL_INVISIBLE_TIME, code, d)
	}
	c, no := r.s.client(metadata.NewIncomingContext(u.ctx, metadata.Pairs(headerClientID, "c1")))
	require.Nil(t, no)
	for asked, want := range map[time.Duration]time.Duration{time.Hour: pollTime, -time.Second: 0} {
		receive, no := r.s.receiving(t.Context(), c, &v2.ReceiveMessageRequest{
			Group: named("g"), MessageQueue: &v2.MessageQueue{Topic: named("t")}, AutoRenew: true, LongPollingTimeout: durationpb.New(asked),
		})
		require.Nil(t, no)
		require.Equal(t, want.Milliseconds(), receive.header.PollTime)
	}

	var packed bytes.Buffer
	z := gzip.NewWriter(&packed)
	_, err := z.Write(make([]byte, 1001))
	require.NoError(t, err)
	require.NoError(t, z.Close())
	m := note("t", "2", packed.String())
	m.SystemProperties.BodyEncoding = v2.Encoding_GZIP
	resp, err := u.SendMessage(u.ctx, &v2.SendMessageRequest{Messages: []*v2.Message{m}})
	require.NoError(t, err)
	require.Equal(t, v2.Code_MESSAGE_BODY_TOO_LARGE, resp.Status.Code)

	require.Equal(t, v2.Code_INVALID_RECEIPT_HANDLE, u.ack("stranger", "t", got["t"]))
	foreign, ok := parseReceipt(got["other"].SystemProperties.GetReceiptHandle())
	require.True(t, ok)
	foreign.popped += 1000 // both receives may have had the same millisecond
	handle := foreign.String()
	got["other"].SystemProperties.ReceiptHandle = &handle
	require.Equal(t, v2.Code_INVALID_RECEIPT_HANDLE, u.ack("g", "t", got["other"]))
	_, code := u.hide("g", "t", got["t"], time.Minute)
	require.Equal(t, v2.Code_OK, code, "the message is no longer open")
}

// Proves that operators see producers and consumers with their language and version, and with the address of their connection whatever
// their headers claim.
func TestClientsAreListed(t *testing.T) {
	t.Parallel()
	r := newPlace(t).start(t)
	u := r.user(t, "p1")
	const claimed = "192.0.2.1:1"
	u.ctx = metadata.AppendToOutgoingContext(u.ctx, "rpc-remote-address", claimed, "proxy_protocol_addr", claimed, "x-forwarded-for", claimed)
	u.announce(u.ctx, producerOf("t"))
	u.send(note("t", "1", "a"))
	ask := codec.NewRequest(codec.RequestGetProducerConnectionList)
	ask.Add("producerGroup", "t")
	var seen protocol.ProducerConnection
	require.NoError(t, codec.DecodeBody(u.remoting(r, ask).Body, &seen))
	require.Len(t, seen.ConnectionSet, 1)
	c := seen.ConnectionSet[0]
	require.Equal(t, []any{"p1", "JAVA", "V5_2_1"}, []any{c.ClientID, c.Language, codec.VersionName(c.Version)})
	require.Contains(t, c.ClientAddr, "127.0.0.1:")
	require.Contains(t, r.user(t, "c1").all("g", "t", 1, nil)[0].SystemProperties.BornHost, "127.0.0.1:")

	page := httptest.NewRecorder()
	r.b.Metrics().ServeHTTP(page, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	require.Regexp(t, `rocketmq_producer_connections\{.*language="java".*version="V5_2_1"\} 1`, page.Body.String())
	require.Regexp(t, `rocketmq_consumer_connections\{.*consumer_group="g".*language="java".*version="V5_2_1"\} 1`, page.Body.String())
}

// Proves that the question about a transaction has the unpacked body, and goes to the stream that is open, not to an earlier one.
func TestCheckOfPackedHalf(t *testing.T) {
	t.Parallel()
	r := newPlace(t, "transactionTimeOut", "100", "transactionCheckInterval", "100").start(t)
	u := r.user(t, "p1")
	earlier, cancel := context.WithCancel(u.ctx)
	u.announce(earlier, producerOf("t"))
	stream := u.announce(u.ctx, producerOf("t"))
	cancel()
	var packed bytes.Buffer
	z := zlib.NewWriter(&packed)
	_, err := z.Write([]byte("plain"))
	require.NoError(t, err)
	require.NoError(t, z.Close())
	m := note("t", "1", packed.String())
	m.SystemProperties.MessageType = v2.MessageType_TRANSACTION
	send := sendRequest("t", 0, m)
	send.Remove("f")
	send.AddInt("f", int64(message.FlagCompressed|message.FlagPrepared))
	u.remoting(r, send)
	question, err := stream.Recv()
	require.NoError(t, err)
	require.Equal(t, "plain", string(question.GetRecoverOrphanedTransactionCommand().GetMessage().GetBody()))
}

// Proves that a route leaves out a broker without a leader: the client for Java does not start while it cannot reach one.
func TestRouteWithoutDeadBroker(t *testing.T) {
	t.Parallel()
	r := newPlace(t).start(t).s.routeOf(&protocol.TopicRouteData{
		QueueDatas: []protocol.QueueData{{BrokerName: "dead"}, {BrokerName: "broker-a"}},
		BrokerDatas: []protocol.BrokerData{
			{BrokerName: "dead", BrokerAddrs: map[int64]string{1: "127.0.0.1:1"}}, {BrokerName: "broker-a", BrokerAddrs: map[int64]string{0: "127.0.0.1:2"}},
		},
	}, nil)
	require.Len(t, r.brokers, 1)
	require.Equal(t, "broker-a", r.brokers[0].BrokerName)
}
