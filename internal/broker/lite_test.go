package broker

import (
	"fmt"
	"math/rand/v2"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/broker/core/clients"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

const chats = "Chats"

// member is a consumer of lite topics, as Apache's proxy speaks for one.
type member struct {
	*peer
	group, id string
}

// liteMessage is a message as a member has it.
type liteMessage struct {
	lite, body, receipt string
	number              int64
	times               int32
}

func (p *peer) makeChats(attributes ...string) {
	p.require(p.call(topicRequest(chats, "attributes", strings.Join(append(attributes, "+message.type=LITE"), ","))), protocol.ResponseSuccess)
}

// say sends messages to a lite topic.
func (p *peer) say(lite string, bodies ...string) {
	for _, body := range bodies {
		p.send(chats, len(body)%4, body, message.PropLiteTopic, lite)
	}
}

// setGroup changes attributes of a group, given as key and value by turns.
func (p *peer) setGroup(name string, attributes ...string) *codec.Command {
	g := protocol.NewSubscriptionGroupConfig(name)
	g.RetryMaxTimes = 2
	g.Attributes = map[string]string{}
	for i := 0; i < len(attributes); i += 2 {
		g.Attributes[attributes[i]] = attributes[i+1]
	}
	req := codec.NewRequest(codec.RequestUpdateAndCreateSubscriptionGroup)
	req.Body = codec.EncodeBody(g)
	return p.call(req)
}

func (m member) change(action string, start *codec.OffsetOption, names ...string) *codec.Command {
	req := codec.NewRequest(codec.RequestLiteSubscriptionCtl)
	req.Body = codec.EncodeBody(codec.LiteSubscriptionBody{SubscriptionSet: []codec.LiteSubscription{
		{Action: action, ClientID: m.id, Group: m.group, Topic: chats, LiteTopicSet: names, OffsetOption: start},
	}})
	return m.call(req)
}

func (m member) subscribe(names ...string) {
	m.require(m.change(codec.LitePartialAdd, nil, names...), protocol.ResponseSuccess)
}

func (m member) popRequest(poll time.Duration) *codec.Command {
	req := codec.NewRequest(codec.RequestPopLiteMessage)
	codec.EncodeExt(req, codec.PopLiteHeader{
		ClientID: m.id, ConsumerGroup: m.group, Topic: chats, MaxMsgNum: 32, InvisibleTime: time.Hour.Milliseconds(), PollTime: poll.Milliseconds(),
	})
	return req
}

func (m member) messages(resp *codec.Command) (all []liteMessage) {
	if resp.Code == int32(protocol.ResponsePollingTimeout) {
		return nil
	}
	m.require(resp, protocol.ResponseSuccess)
	var h codec.PopLiteResponse
	require.NoError(m.tb, codec.DecodeExt(resp, &h))
	for _, r := range parseRecords(m.tb, resp.Body) {
		lite := string(r.Properties.Get(message.PropLiteTopic))
		require.Equal(m.tb, "%LMQ%$"+chats+"$"+lite, string(r.Properties.Get(message.PropLiteQueue)))
		number, err := strconv.ParseInt(string(r.Properties.Get(message.PropLiteOffset)), 10, 64)
		require.NoError(m.tb, err)
		receipt := fmt.Sprintf("0 %d %d %d 0 broker-a 0 %d", h.PopTime, h.InvisibleTime, h.ReviveQid, number)
		all = append(all, liteMessage{lite, string(r.Body), receipt, number, r.ReconsumeTimes})
	}
	require.Len(m.tb, strings.Split(h.OrderCountInfo, ";"), len(all))
	return all
}

// indexed waits until the broker can deliver all that was sent.
func (p *peer) indexed() {
	p.dispatched()
	require.NoError(p.tb, p.b.receive.Lites.Index(chats).CatchUp(p.tb.Context()))
	p.b.receive.Lites.Release() // the index announces a batch after it has counted it
}

// popNow returns what there is for the member.
func (m member) popNow() []liteMessage {
	m.indexed()
	return m.messages(m.call(m.popRequest(0)))
}

// await returns the next messages. It relies on the broker to wake the request.
func (m member) await() []liteMessage {
	got := m.messages(m.call(m.popRequest(eventually / 2)))
	require.NotEmpty(m.tb, got)
	return got
}

func (m member) ackCode(x liteMessage) protocol.ResponseCode {
	req := codec.NewRequest(codec.RequestAckMessage)
	codec.EncodeExt(req, codec.AckMessageHeader{ConsumerGroup: m.group, Topic: chats, Offset: x.number, ExtraInfo: x.receipt, LiteTopic: x.lite})
	return protocol.ResponseCode(m.call(req).Code)
}

// ackAll acknowledges messages and returns their bodies.
func (m member) ackAll(all []liteMessage) (bodies []string) {
	for _, x := range all {
		require.Equal(m.tb, protocol.ResponseSuccess, m.ackCode(x), x.body)
		bodies = append(bodies, x.body)
	}
	return bodies
}

func (m member) giveBack(all ...liteMessage) {
	for _, x := range all {
		req := codec.NewRequest(codec.RequestChangeMessageInvisibleTime)
		codec.EncodeExt(req, codec.ChangeInvisibleTimeHeader{ConsumerGroup: m.group, Topic: chats, Offset: x.number, ExtraInfo: x.receipt, LiteTopic: x.lite})
		m.require(m.call(req), protocol.ResponseSuccess)
	}
}

func startChats(t *testing.T, more ...string) (*Broker, member) {
	b := startBroker(t, Options{FS: vfstest.NewHeap(), Settings: settings(t, "/store", more...)})
	p := connect(t, b)
	p.makeChats()
	return b, member{p, "g", "c1"}
}

// Proves that a client gets its own lite topics and no others, each in order and one batch at a time, and that a failing message holds up
// its own lite topic alone, until it becomes a dead letter.
func TestLiteTopics(t *testing.T) {
	t.Parallel()
	b, m := startChats(t)
	m.require(m.setGroup("g", "+lite.bind.topic", chats), protocol.ResponseSuccess)
	m.say("a", "a0", "a1")
	m.say("other", "not for this client")
	m.subscribe("a", "b")
	first := m.popNow()
	require.Equal(t, []int64{0, 1}, []int64{first[0].number, first[1].number})

	m.say("a", "a2")
	m.say("b", "b0")
	require.Equal(t, []string{"b0"}, m.ackAll(m.await()), "a has a batch under way")
	require.Equal(t, []string{"a0"}, m.ackAll(first[:1]))
	require.Equal(t, protocol.ResponseSuccess, m.ackCode(first[0]), "a repeated acknowledgement")
	for times := range int32(2) {
		m.giveBack(first[len(first)-1])
		stale := first[len(first)-1]
		first = m.await()
		require.Equal(t, []liteMessage{{"a", "a1", first[0].receipt, 1, times + 1}}, first, "a2 must not overtake it")
		require.Equal(t, protocol.ResponseNoMessage, m.ackCode(stale))
	}
	m.giveBack(first...)
	require.Equal(t, []string{"a2"}, m.ackAll(m.await()))
	require.Equal(t, "a1", string(m.peer.await(message.DLQPrefix+"g", 0, 0).Body))

	m.require(m.change(codec.LitePartialRemove, nil, "a"), protocol.ResponseSuccess)
	m.say("a", "a3")
	require.Empty(t, m.popNow())
	second := member{connect(t, b), "g", "c2"}
	second.subscribe("a")
	require.Equal(t, []string{"a3"}, second.ackAll(second.await()), "the position belongs to the group")
}

// Proves that a client whose answer was lost gets the same messages when it repeats its attempt.
func TestLiteRepeatedAttempt(t *testing.T) {
	t.Parallel()
	_, m := startChats(t)
	m.subscribe("a")
	m.say("a", "a0")
	pop := func(attempt string, poll time.Duration) []liteMessage {
		return m.messages(m.call(with(with(m.popRequest(poll), "attemptId", attempt), "hold", "true")))
	}
	require.Len(t, pop("first", eventually/2), 1)
	require.Empty(t, pop("second", 0))
	again := pop("first", 0)
	require.Len(t, again, 1)
	require.Zero(t, again[0].times)
}

// Proves where each kind of start offset begins.
func TestLiteStartOffsets(t *testing.T) {
	t.Parallel()
	_, m := startChats(t)
	for i := range 5 {
		m.say("a", strconv.Itoa(i))
		m.say("noise", "x")
	}
	for _, c := range []struct {
		kind  string
		value int64
		want  string
	}{
		{codec.OffsetByPolicy, codec.PolicyLast, "01234"},
		{codec.OffsetByPolicy, codec.PolicyLast, ""},
		{codec.OffsetByPolicy, codec.PolicyMin, "01234"},
		{codec.OffsetByNumber, 3, "34"},
		{codec.OffsetByNumber, 99, ""},
		{codec.OffsetByTail, 1, "4"},
		{codec.OffsetByTail, 0, ""},
		{codec.OffsetByTail, 99, "01234"},
		{codec.OffsetByTime, 1, "01234"},
		{codec.OffsetByTime, time.Now().Add(time.Hour).UnixMilli(), ""},
	} {
		m.require(m.change(codec.LitePartialAdd, &codec.OffsetOption{Type: c.kind, Value: c.value}, "a"), protocol.ResponseSuccess)
		require.Equal(t, c.want, strings.Join(m.ackAll(m.popNow()), ""), "%s %d", c.kind, c.value)
	}
	m.group = "late"
	m.require(m.change(codec.LitePartialAdd, &codec.OffsetOption{Type: codec.OffsetByPolicy, Value: codec.PolicyMax}, "a"), protocol.ResponseSuccess)
	m.say("a", "5")
	require.Equal(t, []string{"5"}, m.ackAll(m.await()))
}

// Proves that the members of a wildcard group share all lite topics, those from before their first request too.
func TestLiteWildcard(t *testing.T) {
	t.Parallel()
	b, m := startChats(t)
	m.require(m.setGroup("g", "+lite.bind.topic", chats, "+lite.sub.wildcard", "*"), protocol.ResponseSuccess)
	m.say("a", "a0")
	require.Contains(t, m.require(m.change(codec.LitePartialAdd, nil, "a"), protocol.ResponseIllegalOperation), "all lite topics")
	held := m.popNow()
	require.Len(t, held, 1)
	m.say("a", "a1")
	m.say("b", "b0")
	second := member{connect(t, b), "g", "c2"}
	require.Equal(t, []string{"b0"}, second.ackAll(second.await()))
	m.ackAll(held)
	require.Equal(t, []string{"a1"}, second.ackAll(second.await()))
}

// Proves that the two attributes which replay a lite topic do so: after a takeover, and after the end of a subscription.
func TestLiteReplay(t *testing.T) {
	t.Parallel()
	b, m := startChats(t)
	m.require(m.setGroup("g", "+lite.bind.topic", chats, "+lite.sub.model", "Exclusive", "+lite.sub.reset.offset.exclusive", "true"), protocol.ResponseSuccess)
	m.say("a", "a0")
	m.subscribe("a")
	require.Equal(t, []string{"a0"}, m.ackAll(m.await()))
	second := member{connect(t, b), "g", "c2"}
	second.subscribe("a")
	require.Empty(t, m.popNow())
	require.Equal(t, []string{"a0"}, second.ackAll(second.await()))

	m.require(m.setGroup("g", "+lite.sub.reset.offset.unsubscribe", "true"), protocol.ResponseSuccess)
	second.require(second.change(codec.LitePartialRemove, nil, "a"), protocol.ResponseSuccess)
	second.subscribe("a")
	require.Equal(t, []string{"a0"}, second.ackAll(second.await()))
}

// Proves that each bad request gets a code and a line with the fix.
func TestLiteRefusals(t *testing.T) {
	t.Parallel()
	_, m := startChats(t, "enableLmqQuota=true", "maxLmqConsumeQueueNum=1", "maxLiteSubscriptionCount=3")
	refused := func(resp *codec.Command, code protocol.ResponseCode, words string) {
		t.Helper()
		require.Contains(t, m.require(resp, code), words)
	}
	send := func(lite string) *codec.Command {
		return m.call(sendRequest(chats, 0, "x", message.PropLiteTopic, lite))
	}
	refused(send("a$b"), protocol.ResponseMessageIllegal, "a-z")
	refused(send(strings.Repeat("x", 65)), protocol.ResponseMessageIllegal, "use 1 to 64")
	m.say("a", "x")
	m.indexed()
	refused(send("b"), protocol.ResponseLmqQuotaExceeded, "maxLmqConsumeQueueNum")
	m.say("a", "it exists")

	refused(m.setGroup("g", "+lite.sub.model", "Both"), protocol.ResponseInvalidParameter, "Shared, Exclusive")
	m.require(m.setGroup("g", "+lite.sub.client.quota", "2"), protocol.ResponseSuccess)
	refused(m.change(codec.LitePartialAdd, nil, "a"), protocol.ResponseInvalidParameter, "--attributes +lite.bind.topic=Chats")
	refused(m.call(m.popRequest(0)), protocol.ResponseInvalidParameter, "not bound")
	m.require(m.setGroup("g", "+lite.bind.topic", chats), protocol.ResponseSuccess)
	refused(m.change(codec.LitePartialAdd, nil, "a", "b", "c"), protocol.ResponseLiteSubscriptionQuotaExceeded, "lite.sub.client.quota")
	m.subscribe("a", "b")
	refused(member{m.peer, "g", "c2"}.change(codec.LiteCompleteAdd, nil, "a", "b"), protocol.ResponseLiteSubscriptionQuotaExceeded, "maxLiteSubscriptionCount")
	refused(m.change(codec.LitePartialAdd, nil, "a\nx"), protocol.ResponseInvalidParameter, "a-z")
	refused(m.change("ADD", nil), protocol.ResponseInvalidParameter, "PARTIAL_ADD")
	refused(m.change(codec.LitePartialAdd, &codec.OffsetOption{Type: "FIRST"}, "a"), protocol.ResponseInvalidParameter, "TAIL_N")
	refused(member{m.peer, "g", " "}.change(codec.LitePartialAdd, nil, "a"), protocol.ResponseInvalidParameter, "id of the client")
	refused(m.call(with(m.popRequest(0), "topic", "TBW102")), protocol.ResponseInvalidParameter, "+message.type=LITE")
	require.Equal(t, protocol.ResponseNoMessage, m.ackCode(liteMessage{lite: "never", receipt: "0 1 1 999 0 broker-a 0 0"}))
	refused(m.call(topicRequest(chats, "attributes", "+lite.topic.expiration=43201")), protocol.ResponseSystemError, "from -1 to 43200")
}

// Proves what the requests of tools answer, and that the lag of the group is the sum over its lite topics.
func TestLiteInfo(t *testing.T) {
	t.Parallel()
	b, m := startChats(t)
	m.subscribe("a", "b")
	m.say("a", "a0")
	m.ackAll(m.await())
	m.say("b", "b0")
	m.say("a", "a1", "a2")
	m.say("c", "c0")
	m.indexed()

	var all codec.BrokerLiteInfo
	m.ask(request(codec.RequestGetBrokerLiteInfo), &all)
	require.Equal(t, []int64{3, 2}, []int64{all.CurrentLmqNum, all.LiteSubscriptionCount})
	require.Equal(t, map[string][]string{chats: {"g"}}, all.GroupMeta)
	var parent codec.ParentTopicInfo
	m.ask(request(codec.RequestGetParentTopicInfo, "topic", chats), &parent)
	require.Equal(t, codec.ParentTopicInfo{Topic: chats, TTL: -1, Groups: []string{"g"}, LmqNum: 3, LiteTopicCount: 3}, parent)
	var one codec.LiteTopicInfo
	m.ask(request(codec.RequestGetLiteTopicInfo, "parentTopic", chats, "liteTopic", "a"), &one)
	require.EqualValues(t, 3, one.TopicOffset.MaxOffset)
	require.Equal(t, []codec.ClientGroup{{ClientID: "c1", Group: "g"}}, one.Subscriber)
	var client codec.LiteClientInfo
	m.ask(request(codec.RequestGetLiteClientInfo, "parentTopic", chats, "group", "g", "clientId", "c1", "maxCount", "1"), &client)
	require.EqualValues(t, 2, client.LiteTopicCount)
	require.Equal(t, []string{"a"}, client.LiteTopicSet)

	var group codec.LiteGroupInfo
	m.ask(request(codec.RequestGetLiteGroupInfo, "group", "g", "topK", "1"), &group)
	require.EqualValues(t, 3, group.TotalLagCount)
	require.Equal(t, []string{"a", "b"}, []string{group.LagCountTopK[0].LiteTopic, group.LagTimestampTopK[0].LiteTopic})
	m.ask(request(codec.RequestGetLiteGroupInfo, "group", "g", "liteTopic", "a"), &group)
	require.EqualValues(t, 1, group.LiteTopicOffsetWrapper.ConsumerOffset)
	require.Equal(t, clients.Progress{Next: 2, Pulled: 2, End: 5, Oldest: 1, Waiting: 1, Mode: codec.ProgressLite}, b.progress.ProgressOf("g", chats, 0))

	m.ask(request(codec.RequestTriggerLiteDispatch, "group", "g"), nil)
	require.Len(t, m.await(), 3)
}

// Proves that an expired lite topic leaves nothing behind, and that a deleted topic leaves nothing to a new one of its name.
func TestLiteTopicsEnd(t *testing.T) {
	t.Parallel()
	var later atomic.Int64
	disk := vfstest.NewHeap()
	b := startBroker(t, Options{FS: disk, Settings: settings(t, "/store"), Clock: func() time.Time { return time.Now().Add(time.Duration(later.Load())) }})
	m := member{connect(t, b), "g", "c1"}
	m.makeChats("+lite.topic.expiration=1")
	m.subscribe("a", "b")
	m.say("a", "a0")
	m.ackAll(m.await())
	m.say("b", "never acknowledged")
	m.giveBack(m.await()...)
	require.Eventually(t, func() bool {
		later.Add(int64(time.Second))
		return b.receive.Lites.Count() == 0 && len(b.receive.Pops.Table.All()) == 0 && len(b.receive.Pops.Table.Resting()) == 0
	}, eventually, 10*time.Millisecond)

	m.subscribe("a")
	m.say("a", "a1", "a2")
	m.indexed()
	again := m.await()
	require.Zero(t, again[0].number)
	require.Equal(t, []string{"a1", "a2"}, m.ackAll(again))

	m.ask(request(codec.RequestDeleteTopicInBroker, "topic", chats), nil)
	m.makeChats()
	m.say("a", "new")
	m.subscribe("a")
	require.Equal(t, []string{"new"}, m.ackAll(m.await()))
}

// Proves that power cuts between two answers, under synchronous flush, keep subscriptions, order and acknowledgements.
func TestLiteOutlivesPowerCuts(t *testing.T) {
	t.Parallel()
	const seed = 5
	rnd := rand.New(rand.NewPCG(seed, seed))
	disk := vfstest.NewHeap()
	start := func() (*Broker, member) {
		b := startBroker(t, Options{FS: disk, Settings: settings(t, "/store", "flushDiskType=SYNC_FLUSH")})
		return b, member{connect(t, b), "g", "c1"}
	}
	b, m := start()
	m.makeChats()
	names := []string{"a", "b", "c"}
	m.subscribe(names...)
	sent, acked := map[string]int{}, map[string]int{}
	var hands []liteMessage
	ackOne := func() {
		x := hands[0]
		require.Equal(t, fmt.Sprint(x.lite, acked[x.lite]), m.ackAll(hands[:1])[0], "seed %d", seed)
		acked[x.lite]++
		hands = hands[1:]
	}
	for step := range 120 {
		switch do := rnd.IntN(10); {
		case do < 5:
			name := names[rnd.IntN(len(names))]
			m.say(name, fmt.Sprint(name, sent[name]))
			sent[name]++
		case do < 7:
			hands = append(hands, m.popNow()...)
		case len(hands) > 0:
			ackOne()
		}
		if step%30 == 29 {
			image := disk.CrashImage(rnd.Uint64())
			require.NoError(t, stopBroker(b))
			disk = image
			b, m = start()
		}
	}
	for hands = append(hands, m.popNow()...); len(hands) > 0; hands = append(hands, m.popNow()...) {
		ackOne()
	}
	require.Equal(t, sent, acked)
}

// startChatsPair starts a master with a slave. promote stops the master once the slave has its log, and connects to the slave as the new one.
func startChatsPair(t *testing.T) (m member, promote func() *peer) {
	dir, ha := t.TempDir(), strconv.Itoa(ports(t))
	master := startBroker(t, Options{Settings: settings(t, path.Join(dir, "m"), "brokerRole=ASYNC_MASTER", "haListenPort="+ha)})
	slave := startBroker(t, Options{Settings: settings(t, path.Join(dir, "s"), "brokerRole=SLAVE", "brokerId=1", "haMasterAddress=127.0.0.1:"+ha)})
	m = member{connect(t, master), "g", "c1"}
	m.makeChats()
	return m, func() *peer {
		require.Eventually(t, func() bool { return slave.store.Dispatched() >= master.store.Max() }, eventually, time.Millisecond)
		require.NoError(t, stopBroker(master))
		p := connect(t, slave)
		p.ask(request(codec.RequestPromoteReplica, "acceptLoss", "true"), nil)
		require.Eventually(t, slave.lead.Writes, eventually, time.Millisecond)
		return p
	}
}

// Proves that a slave which becomes the master goes on with the subscriptions, the positions and the batch under way of its clients.
func TestLiteAtNewMaster(t *testing.T) {
	t.Parallel()
	m, promote := startChatsPair(t)
	m.subscribe("a")
	m.say("a", "a0", "a1")
	held := m.popNow()
	m.ackAll(held[:1])
	m.say("a", "a2")
	m.peer = promote()
	require.Empty(t, m.popNow(), "the client has a1")
	m.ackAll(held[1:])
	require.Equal(t, []string{"a2"}, m.ackAll(m.await()))
}

// Proves that the messages of a deleted topic do not return at a new master, whether or not its successor had messages before.
func TestLiteDeletedAtNewMaster(t *testing.T) {
	t.Parallel()
	for _, before := range [][]string{nil, {"before"}} {
		m, promote := startChatsPair(t)
		m.say("a", "old", "old", "old")
		m.ask(request(codec.RequestDeleteTopicInBroker, "topic", chats), nil)
		m.makeChats()
		m.say("a", before...)
		m.peer = promote()
		m.say("a", "after")
		m.subscribe("a")
		var got []string
		for !slices.Contains(got, "after") {
			got = append(got, m.ackAll(m.await())...)
		}
		require.Equal(t, append(before, "after"), got)
	}
}

// Proves that a pop takes the highest priority first, that priorities above the last queue share it, and that a group can turn this off.
func TestPriorities(t *testing.T) {
	t.Parallel()
	_, p := startSmall(t)
	p.require(p.call(topicRequest("P", "attributes", "+message.type=PRIORITY")), protocol.ResponseSuccess)
	for range 8 {
		for _, priority := range []string{"1", "0", "9", "2", "3"} {
			p.send("P", 0, priority, message.PropPriority, priority)
		}
	}
	require.Contains(t, p.require(p.call(sendRequest("P", 0, "x", message.PropPriority, "high")), protocol.ResponseMessageIllegal), "use a number")
	p.dispatched()
	order := func(group string) (bodies string) {
		for range 40 {
			bodies += p.pop(popRequest(group, "P", time.Hour, 0, "maxMsgNums=1", "initMode=0"))[0].body
		}
		return bodies
	}
	sorted := strings.Repeat("93", 8) + strings.Repeat("2", 8) + strings.Repeat("1", 8) + strings.Repeat("0", 8)
	require.Equal(t, sorted, order("g"))
	p.require(p.setGroup("any", "+priority.factor", "0"), protocol.ResponseSuccess)
	require.NotEqual(t, sorted, order("any")) // by chance once in 10^12 runs
}
