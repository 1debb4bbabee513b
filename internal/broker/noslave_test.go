package broker

import (
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/broker/addon/delay"
	"rmq/internal/broker/core/produce"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// startAlone runs a SYNC_MASTER whose slave is away: it stores everything, and says of each append that no other node has it.
func startAlone(t *testing.T, o Options, more ...string) (*Broker, *peer) {
	t.Helper()
	o.Settings = settings(t, t.TempDir(), append([]string{"brokerRole=SYNC_MASTER", "haListenPort=" + strconv.Itoa(ports(t)), "recallMessageEnable=true"}, more...)...)
	b := startBroker(t, o)
	return b, connect(t, b)
}

// onlyOnce requires that a queue gets n messages, and that nothing is left to deliver from a delay level then.
func onlyOnce(t *testing.T, b *Broker, topic string, n int64, level int) {
	t.Helper()
	require.Eventually(t, func() bool {
		_, high, _ := b.store.QueueRange(topic, 0)
		progress := b.delay.Schedule.Progress()[level]
		return high >= n && progress[0] == progress[1]
	}, eventually, time.Millisecond)
	_, high, _ := b.store.QueueRange(topic, 0)
	require.Equal(t, n, high, "messages of %s", topic)
}

// Proves that without a slave each delayed message is delivered once, also those after the first batch.
func TestDelayedWithoutSlave(t *testing.T) {
	t.Parallel()
	b, p := startAlone(t, Options{}, "messageDelayLevel=1s")
	const count = delay.DeliverBatch + 10
	for range count {
		p.require(p.call(sendRequest("T", 0, "late", "DELAY", "1")), protocol.ResponseSlaveNotAvailable)
	}
	onlyOnce(t, b, "T", count, 1)
}

// Proves that without a slave a consumer hears that its message was taken back, gets it once for each attempt, and finds it once among
// the dead letters.
func TestRetryWithoutSlave(t *testing.T) {
	t.Parallel()
	b, p := startAlone(t, Options{}, "messageDelayLevel=1s 1s 1s")
	g := protocol.NewSubscriptionGroupConfig("G")
	g.RetryMaxTimes = 1
	require.NoError(t, b.meta.Groups.Put(g))
	p.require(p.call(sendRequest("T", 0, "bad")), protocol.ResponseSlaveNotAvailable)
	r := p.await("T", 0, 0)
	p.require(p.call(sendBackRequest(&r, "G", 0)), protocol.ResponseSuccess)
	r = p.await("%RETRY%G", 0, 0)
	onlyOnce(t, b, "%RETRY%G", 1, produce.FirstRetryLevel)
	p.require(p.call(sendBackRequest(&r, "G", 0)), protocol.ResponseSuccess)
	p.await("%DLQ%G", 0, 0)
	onlyOnce(t, b, "%DLQ%G", 1, produce.FirstRetryLevel)
	require.EqualValues(t, 2, b.env.Stats.Group([]byte("G"), []byte("T")).SendBack.Nums())
}

// Proves that without a slave a recall is confirmed and works, and that the timed message beside it comes once.
func TestRecallWithoutSlave(t *testing.T) {
	var shift atomic.Int64
	clock := func() time.Time { return time.Now().Add(time.Duration(shift.Load())) }
	b, p := startAlone(t, Options{Clock: clock})
	due := strconv.FormatInt(clock().Add(time.Hour).UnixMilli(), 10)
	sent := p.call(sendRequest("T", 0, "recalled", "TIMER_DELIVER_MS", due, message.PropUniqKey, "U1"))
	p.call(sendRequest("T", 0, "kept", "TIMER_DELIVER_MS", due, message.PropUniqKey, "U2"))
	req := codec.NewRequest(codec.RequestRecallMessage)
	codec.EncodeExt(req, &codec.RecallMessageHeader{Group: "G", Topic: "T", Handle: sent.GetString("recallHandle")})
	p.ask(req, nil)
	require.Eventually(t, func() bool { return b.delay.Timer.State().Read == 3 }, eventually, time.Millisecond, "the timer has seen the recall")
	shift.Store(int64(time.Hour))
	b.delay.Timer.Arrive() // it sleeps by another clock
	require.Equal(t, "kept", string(p.await("T", 0, 0).Body))
	waits(t, b, nil)
	onlyOnce(t, b, "T", 1, 1)
}

// Proves that administration works without a slave, and that messages stored on one node count as sent.
func TestAdminWithoutSlave(t *testing.T) {
	b, p := startAlone(t, Options{})
	p.ask(topicRequest("T"), nil)
	p.require(p.call(sendRequest("T", 0, "x")), protocol.ResponseSlaveNotAvailable)
	require.EqualValues(t, 1, b.env.Stats.Topic([]byte("T")).Put.Nums())
	group := codec.NewRequest(codec.RequestUpdateAndCreateSubscriptionGroup)
	group.Body = codec.EncodeBody(protocol.NewSubscriptionGroupConfig("G"))
	p.ask(group, nil)
	p.ask(request(codec.RequestUpdateAndGetGroupForbidden, "group", "G", "topic", "T", "readable", "false"), nil)
	user := codec.NewRequest(codec.RequestAuthCreateUser)
	codec.EncodeExt(user, &codec.UserHeader{Username: "u"})
	user.Body = []byte(`{"username":"u","password":"secret","userType":"Normal"}`)
	p.ask(user, nil)
	p.ask(configUpdate("brokerPermission=4"), nil)
	p.ask(request(codec.RequestDeleteSubscriptionGroup, "groupName", "G"), nil)
	p.ask(request(codec.RequestDeleteTopicInBroker, "topic", "T"), nil)
	require.Nil(t, b.meta.Topics.Get("T"))
}
