package broker

import (
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/message"
	"rmq/remoting/protocol"
)

// How much one pull brings: limits by count and bytes, others for what lies too far back for the page
// cache, another for how many entries a filter looks at.
func TestPullLimits(t *testing.T) {
	dir := t.TempDir()
	b := startBroker(t, Options{Settings: settings(t, dir, "maxTransferCountOnMessageInMemory=3", "maxFilterMessageSize=100")})
	p := connect(t, b)
	for i := range 100 {
		p.send("T", 0, string(make([]byte, 1000)), "TAGS", strconv.Itoa(i))
	}
	p.dispatched()
	require.Len(t, p.pull("G", "T", 0, 0, "*", 0).records, 3)
	looked := p.pull("G", "T", 0, 0, "99", 0)
	require.Equal(t, protocol.ResponsePullRetryImmediately, looked.code)
	require.EqualValues(t, 32, looked.header.NextBeginOffset, "at least as many entries as messages were asked for")
	require.NoError(t, stopBroker(b))

	b = startBroker(t, Options{Settings: settings(t, dir, "accessMessageInMemoryMaxRatio=0", "maxTransferCountOnMessageInDisk=5")})
	require.Len(t, connect(t, b).pull("G", "T", 0, 0, "*", 0).records, 5)
	require.NoError(t, stopBroker(b))

	b = startBroker(t, Options{Settings: settings(t, dir, "accessMessageInMemoryMaxRatio=0", "maxTransferBytesOnMessageInDisk=2500", "maxTransferBytesOnMessageInMemory=1500")})
	p = connect(t, b)
	require.Len(t, p.pull("G", "T", 0, 0, "*", 0).records, 2, "of about 1100 bytes")
	for range 4 {
		p.send("U", 0, string(make([]byte, 1000)))
	}
	p.dispatched()
	require.Len(t, p.pull("G", "U", 0, 0, "*", 0).records, 1)
}

// Where slaves may be read, a group is sent to the broker that it names; far back, to the one for that.
func TestSuggestedBroker(t *testing.T) {
	dir := t.TempDir()
	for _, c := range []struct {
		conf []string
		want int64
	}{
		{nil, 0},
		{[]string{"accessMessageInMemoryMaxRatio=0"}, 1},
		{[]string{"accessMessageInMemoryMaxRatio=0", "slaveReadEnable=false"}, 0},
	} {
		b := startBroker(t, Options{Settings: settings(t, dir, c.conf...)})
		p := connect(t, b)
		p.send("T", 0, "a")
		p.send("T", 0, "b")
		p.dispatched()
		require.Equal(t, c.want, p.pull("G", "T", 0, 0, "*", 0).header.SuggestBrokerID, c.conf)
		require.NoError(t, stopBroker(b))
	}
}

// Without long polling a pull with nothing to bring waits for the short time whatever it asks for, and is
// not woken.
func TestShortPolling(t *testing.T) {
	t.Parallel()
	_, p := startSmall(t, "longPollingEnable=false", "shortPollingTimeMills=150")
	p.send("T", 0, "x")
	p.dispatched()
	began := time.Now()
	got := p.pull("G", "T", 0, 1, "*", time.Hour)
	require.Equal(t, protocol.ResponsePullNotFound, got.code)
	require.GreaterOrEqual(t, time.Since(began), 150*time.Millisecond)
}

// A query by key brings as many messages as it asks for within the limits, by its unique key all that
// the default allows.
func TestQueryLimits(t *testing.T) {
	p := connect(t, startBroker(t, Options{Settings: settings(t, t.TempDir(), "defaultQueryMaxNum=3", "maxMsgsNumBatch=5")}))
	for range 9 {
		p.send("T", 0, "x", "KEYS", "k", "UNIQ_KEY", "u")
	}
	p.dispatched()
	query := func(key, most string, more ...string) int {
		return len(parseRecords(t, p.ask(request(codec.RequestQueryMessage, append([]string{
			"topic", "T", "key", key, "maxNum", most, "beginTimestamp", "0", "endTimestamp", "9223372036854775807",
		}, more...)...), nil).Body))
	}
	require.Equal(t, 2, query("k", "2"))
	require.Equal(t, 5, query("k", "64"))
	require.Equal(t, 3, query("u", "64", "_UNIQUE_KEY_QUERY", "true"))
}

// The queue of each family has the capacity and the patience of its keys, none without fast failure.
func TestQueueLimits(t *testing.T) {
	conf := []string{
		"sendThreadPoolQueueCapacity=1", "pullThreadPoolQueueCapacity=2", "litePullThreadPoolQueueCapacity=3", "queryThreadPoolQueueCapacity=4",
		"clientManagerThreadPoolQueueCapacity=5", "consumerManagerThreadPoolQueueCapacity=6", "heartbeatThreadPoolQueueCapacity=7",
		"adminBrokerThreadPoolQueueCapacity=8", "waitTimeMillsInPullQueue=11000", "waitTimeMillsInLitePullQueue=12000",
		"waitTimeMillsInHeartbeatQueue=13000", "waitTimeMillsInAdminBrokerQueue=14000", "waitTimeMillsInTransactionQueue=15000",
		"endTransactionPoolQueueCapacity=9", "endTransactionThreadPoolNums=7", "sendMessageThreadPoolNums=40", "pullMessageThreadPoolNums=9",
	}
	b := startBroker(t, Options{Settings: settings(t, t.TempDir(), conf...)})
	for i, f := range []rpc.Family{rpc.FamilySend, rpc.FamilyPull, rpc.FamilyLitePull, rpc.FamilyQuery, rpc.FamilyClient, rpc.FamilyConsumer, rpc.FamilyHeartbeat, rpc.FamilyAdmin, rpc.FamilyTransaction} {
		require.Equal(t, i+1, b.mux.QueueState(f).Capacity, f)
	}
	for i, f := range []rpc.Family{rpc.FamilyPull, rpc.FamilyLitePull, rpc.FamilyHeartbeat, rpc.FamilyAdmin, rpc.FamilyTransaction} {
		require.Equal(t, time.Duration(11+i)*time.Second, b.mux.Executors[f].Limit(), f)
	}
	require.Equal(t, 40, b.mux.Executors[rpc.FamilySend].Workers)
	require.Equal(t, 9, b.mux.Executors[rpc.FamilyPull].Workers)
	require.Equal(t, 7, b.mux.Executors[rpc.FamilyTransaction].Workers)

	// Which changes at run time, also for work that is there.
	p := connect(t, b)
	p.ask(withBody(request(codec.RequestUpdateBrokerConfig), "pullThreadPoolQueueCapacity=20\npullMessageThreadPoolNums=1\nmaxMessageSize=10"), nil)
	require.Equal(t, 20, b.mux.QueueState(rpc.FamilyPull).Capacity)
	require.Equal(t, 1, b.mux.Executors[rpc.FamilyPull].Workers)
	p.send("T", 0, "0123456789")
	require.Contains(t, p.refused(sendRequest("T", 0, "0123456789a"), protocol.ResponseMessageIllegal), "maxMessageSize")
	p.ask(withBody(request(codec.RequestUpdateBrokerConfig), "maxMessageSize=11"), nil)
	p.send("T", 0, "0123456789a")

	b = startBroker(t, Options{Settings: settings(t, t.TempDir(), append(conf, "brokerFastFailureEnable=false")...)})
	for _, f := range []rpc.Family{rpc.FamilySend, rpc.FamilyPull, rpc.FamilyLitePull, rpc.FamilyHeartbeat, rpc.FamilyAdmin} {
		require.Zero(t, b.mux.Executors[f].Limit(), f)
	}
}

// Sends that find no room behind a slow disk wait for it as long as the key says, and are refused then.
func TestBusyDisk(t *testing.T) {
	fs := vfstest.NewFaulty(vfs.OS)
	b := startBroker(t, Options{Settings: settings(t, t.TempDir(), "memoryLimit=128M", "osPageCacheBusyTimeOutMills=20", "syncFlushTimeout=60000"), FS: fs})
	p := connect(t, b)
	p.send("T", 0, "x")
	gate := vfstest.NewGate()
	defer gate.Open()
	stalled := time.Now()
	fs.Add(vfstest.Rule{Op: vfs.OpWrite, Stall: gate})
	const n = 30 // MiB, of which 16 may wait
	body := string(make([]byte, 1<<20-100))
	answers := make(chan protocol.ResponseCode, n)
	for i := range n {
		if i%10 == 0 {
			p = connect(t, b)
		}
		require.NoError(t, p.conn.Start(&remoting.Call{Request: sendRequest("T", 0, body), Timeout: time.Minute, Done: func(c *remoting.Call) {
			if c.Err == nil {
				answers <- protocol.ResponseCode(c.Response.Code)
			}
		}}))
	}
	// The sends first wait for their turns. A slow machine then needs the rest of the second that makes a standstill.
	if first := <-answers; first != protocol.ResponseServiceNotAvailable || time.Since(stalled) < time.Second {
		require.Equal(t, protocol.ResponseSystemBusy, first, "while the disk is as slow as before")
	}
	gate.Open()
	stored, late := 0, 0
	for range n - 1 {
		switch code := <-answers; code {
		case protocol.ResponseSuccess:
			stored++
		case protocol.ResponseSystemBusy:
		case protocol.ResponseServiceNotAvailable:
			late++ // a slow machine has sent for more than a second: the disk stands still
		default:
			t.Fatal(code)
		}
	}
	require.Positive(t, stored+late)
	require.Eventually(t, func() bool { return p.call(sendRequest("T", 0, "again")).Code == 0 }, eventually, tick)
}

// A lite pull brings what a pull brings. The fast port serves everything but pulls.
func TestLitePull(t *testing.T) {
	b := startBroker(t, Options{Settings: settings(t, t.TempDir())})
	fast := dial(t, b, b.env.Conf().FastPort(), nil)
	fast.send("T", 0, "x")
	fast.dispatched()
	req := pullRequest("G", "T", 0, 0, "*", 0)
	req.Code = int32(codec.RequestLitePullMessage)
	require.Equal(t, []string{"x"}, parsePulled(t, connect(t, b).call(req)).bodies())
	for _, code := range []codec.RequestCode{codec.RequestLitePullMessage, codec.RequestPullMessage} {
		req.Code = int32(code)
		fast.require(fast.call(req), protocol.ResponseRequestCodeNotSupported)
	}
}

// Lite pulls can be switched off.
func TestNoLitePull(t *testing.T) {
	_, p := startSmall(t, "litePullMessageEnable=false")
	p.send("T", 0, "x")
	p.dispatched()
	req := pullRequest("G", "T", 0, 0, "*", 0)
	req.Code = int32(codec.RequestLitePullMessage)
	p.require(p.call(req), protocol.ResponseNoPermission)
	require.Equal(t, []string{"x"}, p.pull("G", "T", 0, 0, "*", 0).bodies())
}

// Producers and messages are told the region, and whether to trace, of the configuration.
func TestRegionAndTrace(t *testing.T) {
	p := connect(t, startBroker(t, Options{Settings: settings(t, t.TempDir(), "regionId=north", "traceOn=false")}))
	for _, resp := range []*codec.Command{p.send("T", 0, "x"), p.call(sendRequest("a b", 0, "x"))} {
		require.Equal(t, "north", resp.GetString("MSG_REGION"))
		require.Equal(t, "false", resp.GetString("TRACE_ON"))
	}
	p.dispatched()
	r := p.pull("G", "T", 0, 0, "*", 0).records[0]
	require.Equal(t, "north", string(r.Properties.Get("MSG_REGION")))
	require.Equal(t, "false", string(r.Properties.Get("TRACE_ON")))
}

// The version of the offsets of delay levels moves with every so many steps.
func TestDelayOffsetsVersion(t *testing.T) {
	b := startBroker(t, Options{Settings: settings(t, t.TempDir(), "delayOffsetUpdateVersionStep=2")})
	before := b.delay.Schedule.Data.Counter
	for i := range 5 {
		b.delay.Schedule.Advance(3, int64(i))
	}
	require.Equal(t, before+2, b.delay.Schedule.Data.Counter)
}

// Proves that by default a consumer gets as many messages as it asks for, up to a limit in bytes.
func TestLargePulls(t *testing.T) {
	_, p := startSmall(t)
	for range 1200 {
		p.send("T", 0, string(make([]byte, 1000)))
	}
	p.dispatched()
	pull := func(count int32) (records, size int) {
		req := request(codec.RequestPullMessage, "consumerGroup", "G", "topic", "T", "queueId", "0", "queueOffset", "0",
			"maxMsgNums", strconv.Itoa(int(count)), "sysFlag", "4", "subscription", "*", "commitOffset", "0",
			"suspendTimeoutMillis", "0", "subVersion", "0")
		body := p.call(req).Body
		for rest := body; len(rest) > 0; rest = rest[message.RecordSize(rest):] {
			records++
		}
		return records, len(body)
	}
	records, _ := pull(500)
	require.Equal(t, 500, records)
	_, size := pull(5000)
	require.InDelta(t, 1<<20-1000, size, 1000)
}
