package broker

import (
	"bytes"
	"compress/zlib"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/config"
	"rmq/internal/base/freeport"
	"rmq/internal/broker/core/conf"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/message"
	"rmq/remoting/protocol"
)

// ports finds a listenPort: the fast port is two below, that of replication up to two above.
func ports(tb testing.TB) int {
	tb.Helper()
	const n = 5
	portsInUse.Lock()
	defer portsInUse.Unlock()
	for range 1000 {
		first, err := freeport.Take(tb.Context(), n)
		require.NoError(tb, err)
		if slices.ContainsFunc(portsInUse.firsts, func(p int) bool { return p > first-n && p < first+n }) {
			continue
		}
		portsInUse.firsts = append(portsInUse.firsts, first)
		release := func() {
			portsInUse.Lock()
			defer portsInUse.Unlock()
			portsInUse.firsts = slices.DeleteFunc(portsInUse.firsts, func(p int) bool { return p == first })
		}
		tb.Cleanup(release)
		portsInUse.firsts = portsInUse.firsts[max(0, len(portsInUse.firsts)-maxPortSets):]
		return first + 2
	}
	require.Fail(tb, "all ports belong to running tests")
	return 0
}

// portsInUse keeps the ports of a test from the others, also while its broker is down for a restart.
var portsInUse struct {
	sync.Mutex
	firsts []int
}

// maxPortSets leaves room in the block of this process. Only a test that starts brokers in a loop reaches it.
const maxPortSets = 40

// settings are those of a small broker on the loopback.
func settings(tb testing.TB, dir string, more ...string) *conf.Settings {
	tb.Helper()
	values := map[string]string{
		"storePathRootDir": dir, "brokerIP1": "127.0.0.1", "bindAddress": "127.0.0.1", "brokerName": "broker-a",
		"mappedFileSizeCommitLog": strconv.Itoa(4 << 20), "mappedFileSizeConsumeQueue": "20000", "maxHashSlotNum": "1000", "maxIndexNum": "4000",
		"maxMessageSize":   "1048576",
		"syncFlushTimeout": "30000", "slaveTimeout": "30000", // this machine or its disk may be busy
		"diskMaxUsedSpaceRatio": "95", // or rather full, which would be a condition
	}
	for _, kv := range more {
		k, v, _ := strings.Cut(kv, "=")
		values[k] = v
	}
	if values["listenPort"] == "" {
		values["listenPort"] = strconv.Itoa(ports(tb))
	}
	if port, err := strconv.Atoi(values["listenPort"]); err == nil && values["haListenPort"] == "" {
		values["haListenPort"] = strconv.Itoa(port + 2)
	}
	var flags []config.Setting
	for k, v := range values {
		flags = append(flags, config.Setting{Key: k, Value: v, From: config.FromFlag(k)})
	}
	s, _, err := conf.LoadConfig(conf.LoadOptions{Flags: flags, Strict: true, Getenv: func(string) string { return "" }})
	require.NoError(tb, err)
	return s
}

// startBroker runs a broker until the test ends.
func startBroker(tb testing.TB, o Options) *Broker {
	tb.Helper()
	if o.Logger == nil && testing.Verbose() {
		o.Logger = slog.New(slog.NewTextHandler(tb.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
	}
	o.coreOnly = strings.HasPrefix(tb.Name(), "TestCoreAlone/")
	b, err := New(o)
	require.NoError(tb, err)
	require.NoError(tb, b.Start(tb.Context()))
	tb.Cleanup(func() { require.NoError(tb, stopBroker(b)) })
	return b
}

// startSmall runs a broker on the disk with these settings, and connects to it.
func startSmall(t *testing.T, settingsOf ...string) (*Broker, *peer) {
	t.Helper()
	b := startBroker(t, Options{Settings: settings(t, t.TempDir(), settingsOf...)})
	return b, connect(t, b)
}

func stopBroker(b *Broker) error {
	ctx, cancel := context.WithTimeout(context.Background(), eventually)
	defer cancel()
	return b.Shutdown(ctx)
}

// peer is a client of one broker.
type peer struct {
	tb   testing.TB
	b    *Broker
	conn *remoting.Conn
}

// connect dials the main port.
func connect(tb testing.TB, b *Broker) *peer {
	tb.Helper()
	return dial(tb, b, b.env.Conf().ListenPort, nil)
}

func dial(tb testing.TB, b *Broker, port int, h remoting.Handler) *peer {
	tb.Helper()
	cl, err := remoting.NewClient(context.Background(), remoting.ClientOptions{Handler: h, CallTimeout: eventually, DialTimeout: eventually})
	require.NoError(tb, err)
	tb.Cleanup(func() { require.NoError(tb, cl.Close()) })
	conn, err := cl.Conn(tb.Context(), fmt.Sprintf("127.0.0.1:%d", port))
	require.NoError(tb, err)
	return &peer{tb, b, conn}
}

// call sends a request and returns the answer.
func (p *peer) call(req *codec.Command) *codec.Command {
	p.tb.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), eventually)
	defer cancel()
	resp, err := p.conn.Call(ctx, req)
	require.NoError(p.tb, err)
	return resp
}

// sendRequest is a message as a stock client sends it.
func sendRequest(topic string, queue int, body string, props ...string) *codec.Command {
	req := codec.NewRequest(codec.RequestSendMessageV2)
	var p message.Properties
	for i := 0; i < len(props); i += 2 {
		p = message.AppendProperty(p, props[i], props[i+1])
	}
	for _, kv := range [][2]string{
		{"a", "PG"}, {"b", topic}, {"c", "TBW102"}, {"d", "4"}, {"e", strconv.Itoa(queue)}, {"f", "0"}, {"g", "1700000000000"},
		{"h", "0"}, {"i", string(p)}, {"j", "0"}, {"k", "false"}, {"m", "false"},
	} {
		req.Add(kv[0], kv[1])
	}
	req.Body = []byte(body)
	return req
}

// with replaces a header field.
func with(req *codec.Command, key, value string) *codec.Command {
	req.Remove(key)
	req.Add(key, value)
	return req
}

// send stores a message.
func (p *peer) send(topic string, queue int, body string, props ...string) *codec.Command {
	p.tb.Helper()
	resp := p.call(sendRequest(topic, queue, body, props...))
	p.require(resp, protocol.ResponseSuccess)
	return resp
}

// require checks the code of an answer, and returns its remark.
func (p *peer) require(resp *codec.Command, code protocol.ResponseCode) string {
	p.tb.Helper()
	require.Equal(p.tb, code.String(), protocol.ResponseCode(resp.Code).String(), "remark: %s", resp.Remark)
	return string(resp.Remark)
}

// pullRequest asks for records with a subscription of its own.
func pullRequest(group, topic string, queue int, offset int64, tags string, suspend time.Duration) *codec.Command {
	req := codec.NewRequest(codec.RequestPullMessage)
	flag := codec.PullSubscription
	if suspend > 0 {
		flag |= codec.PullSuspend
	}
	req.Add("consumerGroup", group)
	req.Add("topic", topic)
	req.AddInt("queueId", int64(queue))
	req.AddInt("queueOffset", offset)
	req.AddInt("maxMsgNums", 32)
	req.AddInt("sysFlag", int64(flag))
	req.AddInt("commitOffset", 0)
	req.AddInt("suspendTimeoutMillis", suspend.Milliseconds())
	req.Add("subscription", tags)
	req.AddInt("subVersion", 0)
	return req
}

// pulled is an answer to a pull.
type pulled struct {
	code    protocol.ResponseCode
	remark  string
	header  codec.PullResponse
	records []message.Record
}

func parsePulled(tb testing.TB, resp *codec.Command) pulled {
	tb.Helper()
	p := pulled{code: protocol.ResponseCode(resp.Code), remark: string(resp.Remark)}
	require.NoError(tb, codec.ParsePullResponse(resp, &p.header))
	p.records = parseRecords(tb, resp.Body)
	return p
}

func parseRecords(tb testing.TB, b []byte) (all []message.Record) {
	tb.Helper()
	for len(b) > 0 {
		var r message.Record
		require.NoError(tb, message.ParseRecord(b, &r))
		require.NoError(tb, r.CheckCRC())
		r.Properties = r.Properties.WithoutChecksum()
		all = append(all, r)
		b = b[r.Size:]
	}
	return all
}

func (p *peer) pull(group, topic string, queue int, offset int64, tags string, suspend time.Duration) pulled {
	p.tb.Helper()
	return parsePulled(p.tb, p.call(pullRequest(group, topic, queue, offset, tags, suspend)))
}

// dispatched waits until everything sent can be read by queue offset.
func (p *peer) dispatched() {
	p.tb.Helper()
	require.NoError(p.tb, p.b.store.WaitDispatchedPos(p.tb.Context(), p.b.store.Max()))
}

// bodies are those of the records.
func (p pulled) bodies() (out []string) {
	for _, r := range p.records {
		out = append(out, string(r.Body))
	}
	return out
}

// A message goes to the store and comes back with all that a stock consumer reads of it, under the id
// that its producer got.
func TestSendAndPull(t *testing.T) {
	p := connect(t, startBroker(t, Options{Settings: settings(t, t.TempDir())}))
	resp := p.send("T", 1, "hello", "KEYS", "k1", "TAGS", "A", "UNIQ_KEY", "7F000001", "WAIT", "true")
	require.Equal(t, "1", resp.GetString("queueId"))
	require.Equal(t, "0", resp.GetString("queueOffset"))
	require.Equal(t, "7F000001", resp.GetString("transactionId"))
	require.Equal(t, "DefaultRegion", resp.GetString("MSG_REGION"))
	require.Equal(t, "true", resp.GetString("TRACE_ON"))
	id := resp.GetString("msgId")
	p.dispatched()

	got := p.pull("G", "T", 1, 0, "*", 0)
	require.Equal(t, protocol.ResponseSuccess, got.code)
	require.Equal(t, "FOUND", got.remark)
	require.Equal(t, codec.PullResponse{NextBeginOffset: 1, MaxOffset: 1}, got.header)
	require.Len(t, got.records, 1)
	r := got.records[0]
	require.Equal(t, id, r.ID().String())
	require.Equal(t, "hello", string(r.Body))
	require.Equal(t, int64(1700000000000), r.BornTimestamp)
	require.Equal(t, p.conn.LocalAddr(), message.Host(r.BornHost))
	require.Equal(t, "KEYS\x01k1\x02TAGS\x01A\x02UNIQ_KEY\x017F000001\x02WAIT\x01true\x02CLUSTER\x01DefaultCluster\x02MSG_REGION\x01DefaultRegion\x02TRACE_ON\x01true\x02", string(r.Properties))

	// Without an id of its own a message gets one, and one is enough.
	resp = p.send("T", 1, "no id", "CLUSTER", "other", "TRACE_ON", "false", "POP_CK", "x")
	require.Regexp(t, "^7F000001[0-9A-F]{24}$", resp.GetString("transactionId"))
	p.dispatched()
	r = p.pull("G", "T", 1, 1, "*", 0).records[0]
	require.Equal(t, "UNIQ_KEY\x01"+resp.GetString("transactionId")+"\x02CLUSTER\x01DefaultCluster\x02MSG_REGION\x01DefaultRegion\x02TRACE_ON\x01true\x02", string(r.Properties))

	// A queue that does not exist: the broker chooses one.
	resp = p.send("T", -1, "anywhere")
	require.Contains(t, []string{"0", "1", "2", "3"}, resp.GetString("queueId"))
}

// The three forms of a send store the same.
func TestSendForms(t *testing.T) {
	p := connect(t, startBroker(t, Options{Settings: settings(t, t.TempDir())}))
	p.send("T", 0, "v2")
	v1 := codec.NewRequest(codec.RequestSendMessage)
	for _, kv := range [][2]string{
		{"producerGroup", "PG"}, {"topic", "T"}, {"defaultTopic", "TBW102"}, {"defaultTopicQueueNums", "4"}, {"queueId", "0"},
		{"sysFlag", "0"}, {"bornTimestamp", "1"}, {"flag", "7"}, {"properties", "A\x01b"},
	} {
		v1.Add(kv[0], kv[1])
	}
	v1.Body = []byte("v1")
	p.require(p.call(v1), protocol.ResponseSuccess)
	binary := sendRequest("T", 0, "binary")
	binary.Serialize = protocol.Binary
	p.require(p.call(binary), protocol.ResponseSuccess)
	p.dispatched()
	got := p.pull("G", "T", 0, 0, "*", 0)
	require.Equal(t, []string{"v2", "v1", "binary"}, got.bodies())
	require.Equal(t, int32(7), got.records[1].Flag)
	require.Equal(t, "b", string(got.records[1].Properties.Get("A")))
}

// Proves that a message without a body is refused, alone and in a batch, and that one which is stored already is given out
// with a body that old Java clients can unpack.
func TestNoBody(t *testing.T) {
	b, p := startSmall(t)
	p.send("T", 0, "before")
	require.Contains(t, p.require(p.call(sendRequest("T", 0, "")), protocol.ResponseMessageIllegal), "no body")
	batch, err := message.AppendBatchItem(nil, 0, []byte("x"), nil)
	require.NoError(t, err)
	batch, err = message.AppendBatchItem(batch, 0, nil, nil)
	require.NoError(t, err)
	require.Contains(t, p.require(p.call(with(sendRequest("T", 0, string(batch)), "m", "true")), protocol.ResponseMessageIllegal), "item 1: it has no body")

	host := netip.MustParseAddrPort("[::1]:7")
	for _, m := range []message.Message{
		{BornHost: host, StoreHost: b.env.StoreHost, Properties: message.AppendProperty(message.Properties(nil), "TAGS", "A")},
		{BornHost: b.env.StoreHost, StoreHost: host, SysFlag: message.FlagCompressed | message.FlagLZ4},
	} {
		m.Topic = "T"
		rec, err := message.AppendRecord(nil, &m)
		require.NoError(t, err)
		_, err = b.store.Append(t.Context(), rec)
		require.NoError(t, err)
	}
	p.send("T", 0, "after")
	p.dispatched()
	got := p.pull("G", "T", 0, 0, "*", 0)
	require.Len(t, got.records, 4)
	for _, r := range got.records[1:3] {
		require.True(t, r.SysFlag.Has(message.FlagCompressed))
		require.Zero(t, r.SysFlag.Compression())
		unpack, err := zlib.NewReader(bytes.NewReader(r.Body))
		require.NoError(t, err)
		body, err := io.ReadAll(unpack)
		require.NoError(t, err)
		require.Empty(t, body)
	}
	require.Equal(t, "A", string(got.records[1].Properties.Get("TAGS")))
	require.Equal(t, []string{"before", "after"}, []string{got.bodies()[0], got.bodies()[3]})
}

// A batch is stored as one message each, with an id each, whatever code it came under.
func TestSendBatch(t *testing.T) {
	p := connect(t, startBroker(t, Options{Settings: settings(t, t.TempDir())}))
	p.send("T", 0, "first")
	var body []byte
	for _, s := range []string{"one", "two", "three"} {
		var err error
		body, err = message.AppendBatchItem(body, 0, []byte(s), message.AppendProperty(message.Properties(nil), "TAGS", s))
		require.NoError(t, err)
	}
	req := with(sendRequest("T", 0, string(body), "WAIT", "true"), "m", "true")
	req.Code = int32(codec.RequestSendBatchMessage)
	resp := p.call(req)
	p.require(resp, protocol.ResponseSuccess)
	require.Equal(t, "1", resp.GetString("queueOffset"))
	_, has := resp.Get("transactionId")
	require.False(t, has)
	p.dispatched()
	got := p.pull("G", "T", 0, 1, "*", 0)
	require.Equal(t, []string{"one", "two", "three"}, got.bodies())
	var ids []string
	for _, r := range got.records {
		ids = append(ids, r.ID().String())
		require.Equal(t, string(r.Body), string(r.Properties.Get("TAGS")))
		require.Equal(t, "DefaultCluster", string(r.Properties.Get("CLUSTER")))
	}
	require.Equal(t, strings.Join(ids, ","), resp.GetString("msgId"))

	long := strings.Repeat("x", 120)
	p.require(p.call(with(sendRequest("%RETRY%"+long, 0, string(body)), "m", "true")), protocol.ResponseMessageIllegal)
	p.require(p.call(with(sendRequest("T", 0, "garbage"), "m", "true")), protocol.ResponseMessageIllegal)
	p.require(p.call(with(sendRequest("T", 0, ""), "m", "true")), protocol.ResponseMessageIllegal)
}
