package broker

import (
	"fmt"
	"math"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/broker/addon/receive"
	"rmq/internal/broker/addon/receive/pop"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// popped is one message as a client of RocketMQ 5 has it.
type popped struct {
	body, receipt string
	queue         int32
	offset        int64
	times         int32
}

func popRequest(group, topic string, invisible, poll time.Duration, more ...string) *codec.Command {
	req := codec.NewRequest(codec.RequestPopMessage)
	codec.EncodeExt(req, codec.PopMessageHeader{
		ConsumerGroup: group, Topic: topic, QueueID: -1, MaxMsgNums: 32, InvisibleTime: invisible.Milliseconds(), PollTime: poll.Milliseconds(), InitMode: 1,
	})
	for _, kv := range more {
		k, v, _ := strings.Cut(kv, "=")
		req.Remove(k)
		req.Add(k, v)
	}
	return req
}

// pop pops, and returns the messages with the receipts that clients make.
func (p *peer) pop(req *codec.Command) (all []popped) {
	resp := p.call(req)
	if resp.Code == int32(protocol.ResponsePollingTimeout) {
		return nil
	}
	require.Equal(p.tb, protocol.ResponseSuccess, protocol.ResponseCode(resp.Code), string(resp.Remark))
	var h codec.PopMessageResponse
	require.NoError(p.tb, codec.DecodeExt(resp, &h))
	starts := map[string]string{}
	for _, s := range strings.Split(h.StartOffsetInfo, ";") {
		f := strings.Fields(s)
		require.NotContains(p.tb, starts, f[1], "a queue may have one entry")
		starts[f[1]] = f[2]
	}
	for _, m := range parseRecords(p.tb, resp.Body) {
		receipt := fmt.Sprintf("%s %d %d %d 0 broker-a %d %d", starts[fmt.Sprint(m.QueueID)], h.PopTime, h.InvisibleTime, h.ReviveQid, m.QueueID, m.QueueOffset)
		all = append(all, popped{string(m.Body), receipt, m.QueueID, m.QueueOffset, m.ReconsumeTimes})
	}
	return all
}

func (p *peer) ack(group, topic string, m popped) protocol.ResponseCode {
	req := codec.NewRequest(codec.RequestAckMessage)
	codec.EncodeExt(req, codec.AckMessageHeader{ConsumerGroup: group, Topic: topic, QueueID: m.queue, Offset: m.offset, ExtraInfo: m.receipt})
	return protocol.ResponseCode(p.call(req).Code)
}

func (p *peer) hide(group, topic string, m popped, invisible time.Duration) protocol.ResponseCode {
	req := codec.NewRequest(codec.RequestChangeMessageInvisibleTime)
	codec.EncodeExt(req, codec.ChangeInvisibleTimeHeader{ConsumerGroup: group, Topic: topic, QueueID: m.queue, Offset: m.offset, ExtraInfo: m.receipt, InvisibleTime: invisible.Milliseconds()})
	return protocol.ResponseCode(p.call(req).Code)
}

// Proves that a popped message is out of sight for its time and then comes again, that an acknowledged one does not, that the receipt of
// an earlier delivery is worth nothing, and that a waiting pop gets a new message at once. After the last failure the message is among
// the dead letters.
func TestPop(t *testing.T) {
	b, p := startSmall(t)
	for i := range 5 {
		p.send("t", i%2, fmt.Sprint(i))
	}
	p.dispatched()
	got := p.pop(popRequest("g", "t", 300*time.Millisecond, 0))
	require.Len(t, got, 5)
	require.Empty(t, p.pop(popRequest("g", "t", time.Minute, 0)))
	for _, m := range got[1:] {
		require.Equal(t, protocol.ResponseSuccess, p.ack("g", "t", m))
		require.Equal(t, protocol.ResponseSuccess, p.ack("g", "t", m), "again")
	}
	again := p.pop(popRequest("g", "t", time.Minute, eventually))
	require.Len(t, again, 1)
	require.Equal(t, got[0].body, again[0].body)
	require.EqualValues(t, 1, again[0].times)
	require.Equal(t, protocol.ResponseNoMessage, p.ack("g", "t", got[0]))

	group := *b.meta.Groups.Get("g")
	group.RetryMaxTimes = 1
	require.NoError(t, b.meta.Groups.Put(&group))
	require.Equal(t, protocol.ResponseSuccess, p.hide("g", "t", again[0], 0))
	require.Eventually(t, func() bool {
		_, high, _ := b.store.QueueRange("%DLQ%g", 0)
		return high == 1
	}, eventually, 10*time.Millisecond)
	require.Equal(t, []string{got[0].body}, p.pull("x", "%DLQ%g", 0, 0, "*", 0).bodies())

	waiting := make(chan []popped)
	other := connect(t, b)
	go func() { waiting <- other.pop(popRequest("g", "t", time.Minute, eventually, "exp=b", "expType=TAG")) }()
	require.Eventually(t, func() bool {
		b.receive.PopHolds.Lock()
		defer b.receive.PopHolds.Unlock()
		return b.receive.PopHolds.Places == 1
	}, eventually, time.Millisecond)
	p.send("t", 0, "not this", "TAGS", "a")
	p.send("t", 0, "this", "TAGS", "b")
	last := <-waiting
	require.Len(t, last, 1)
	require.Equal(t, "this", last[0].body)
}

// Proves that a restart, also one after a crash of the process, neither shows what a client still has nor brings back what it has
// acknowledged, and that receipts stay good.
func TestPopAfterRestart(t *testing.T) {
	dir := t.TempDir()
	port := fmt.Sprint("listenPort=", ports(t))
	b := startBroker(t, Options{Settings: settings(t, dir, port)})
	p := connect(t, b)
	for i := range 10 {
		p.send("t", 0, fmt.Sprint(i))
	}
	p.dispatched()
	got := p.pop(popRequest("g", "t", time.Minute, 0, "maxMsgNums=6"))
	require.Len(t, got, 6)
	require.Equal(t, protocol.ResponseSuccess, p.ack("g", "t", got[0]))
	require.Equal(t, protocol.ResponseSuccess, p.ack("g", "t", got[3]))
	require.Equal(t, protocol.ResponseSuccess, p.hide("g", "t", got[4], 0))
	require.NoError(t, stopBroker(b))

	b = startBroker(t, Options{Settings: settings(t, dir, port)})
	p = connect(t, b)
	require.Equal(t, protocol.ResponseSuccess, p.ack("g", "t", got[1]))
	next := p.pop(popRequest("g", "t", time.Minute, 0))
	var bodies []string
	for _, m := range next {
		bodies = append(bodies, m.body)
	}
	require.Equal(t, []string{"4", "6", "7", "8", "9"}, bodies)
	for _, m := range append(next, got[2], got[5]) {
		require.Equal(t, protocol.ResponseSuccess, p.ack("g", "t", m))
	}
	offset, ok := b.clients.Offsets.Query([]byte("g"), []byte("t"), 0)
	require.True(t, ok)
	require.EqualValues(t, 10, offset)
}

// movedClock is a clock that a test moves on.
type movedClock struct{ by atomic.Int64 }

func (c *movedClock) now() time.Time { return time.Now().Add(time.Duration(c.by.Load())) }

func (c *movedClock) move(d time.Duration) { c.by.Add(int64(d)) }

// Proves that a message comes again also when the clock has gone back since it was given, as it may after a change of leader.
func TestPopAfterClockWentBack(t *testing.T) {
	var clock movedClock
	b := startBroker(t, Options{Settings: settings(t, t.TempDir()), Clock: clock.now})
	p := connect(t, b)
	p.send("t", 0, "x")
	p.dispatched()
	first := p.pop(popRequest("g", "t", time.Minute, 0))
	require.Len(t, first, 1)
	clock.move(-time.Hour)
	require.Equal(t, protocol.ResponseSuccess, p.hide("g", "t", first[0], 0))
	second := p.pop(popRequest("g", "t", time.Minute, eventually))
	require.Len(t, second, 1)
	require.Equal(t, protocol.ResponseNoMessage, p.ack("g", "t", first[0]))
	require.Equal(t, protocol.ResponseSuccess, p.ack("g", "t", second[0]))
}

// Proves that a push consumer keeps its messages, that it gets them again if it repeats its request because the answer was lost, and that they
// come again for others once its connection has ended.
func TestPopHeldByClient(t *testing.T) {
	var clock movedClock
	b := startBroker(t, Options{Settings: settings(t, t.TempDir()), Clock: clock.now})
	p := connect(t, b)
	p.send("t", 0, "x")
	p.dispatched()
	request := func(attempt string) *codec.Command {
		return popRequest("g", "t", 0, 0, "holdFor=c1", "attemptId="+attempt)
	}
	client := connect(t, b)
	require.Len(t, client.pop(request("a")), 1)
	clock.move(time.Millisecond)
	require.Empty(t, p.pop(popRequest("g", "t", 0, 0)))
	require.Empty(t, client.pop(request("b")))
	clock.move(time.Millisecond)
	client = connect(t, b) // on the same connection the repetition itself would be in doubt
	got := client.pop(request("a"))
	require.Len(t, got, 1)
	taken, err := receive.Receipt(got[0].receipt)
	require.NoError(t, err)
	require.Zero(t, got[0].times, "it counts once")
	clock.move(20 * time.Second)
	require.Empty(t, p.pop(popRequest("g", "t", 0, 0)), "clients may come back after a start")
	require.NoError(t, client.conn.Close())
	require.Eventually(t, func() bool {
		_, held, _ := b.receive.Pops.Table.Find(pop.Key{Group: "g", Topic: "t", ID: 0}).Held(0, taken)
		return !held
	}, eventually, time.Millisecond)
	clock.move(receive.PopDoubt + time.Second)
	require.Len(t, p.pop(popRequest("g", "t", 0, 0)), 1)
}

// Proves that no message stays with a client that lives and has never got it, as the answer went with the process of the broker: neither where
// the client repeats its request and gets the messages bit by bit, nor where it makes a new one.
func TestPopAnswerLost(t *testing.T) {
	for _, repeats := range []bool{true, false} {
		t.Run(fmt.Sprint("repeats=", repeats), func(t *testing.T) {
			var clock movedClock
			dir := t.TempDir()
			b := startBroker(t, Options{Settings: settings(t, dir), Clock: clock.now})
			p := connect(t, b)
			p.send("t", 0, "0")
			p.send("t", 1, "1")
			p.dispatched()
			p.beat("c1", "g", "t")
			require.Len(t, p.pop(popRequest("g", "t", 0, 0, "holdFor=c1", "attemptId=a")), 2)
			require.NoError(t, stopBroker(b))

			b = startBroker(t, Options{Settings: settings(t, dir), Clock: clock.now})
			p = connect(t, b)
			p.beat("c1", "g", "t")
			var bodies []string
			next := func(attempt string) {
				for _, m := range p.pop(popRequest("g", "t", 0, 0, "holdFor=c1", "attemptId="+attempt, "maxMsgNums=1")) {
					bodies = append(bodies, m.body)
					require.Equal(t, protocol.ResponseSuccess, p.ack("g", "t", m))
				}
			}
			if repeats {
				next("a")
				next("b")
			} else {
				next("b")
				require.Empty(t, bodies)
				clock.move(receive.PopDoubt + time.Second)
				next("c")
				next("d")
			}
			require.ElementsMatch(t, []string{"0", "1"}, bodies)
		})
	}
}

// Proves that where a new group begins is in the log before its first member waits for a message: another leader would begin at the end then, and
// pass over what has come since.
func TestPopBeginIsSaved(t *testing.T) {
	b, p := startSmall(t)
	require.NoError(t, b.meta.Topics.Put(t.Context(), protocol.NewTopicConfig("t", 1)))
	require.Empty(t, p.pop(popRequest("g", "t", time.Minute, 0)))
	require.NotNil(t, b.receive.Pops.Table.Find(pop.Key{Group: "g", Topic: "t", ID: 0}))
	require.False(t, b.receive.Pops.Saver.Dirty())
}

// Proves that one group may have members that pull and members that pop: each queue is read by one kind, and goes on where the other was.
func TestPopBesidePull(t *testing.T) {
	var clock movedClock
	b := startBroker(t, Options{Settings: settings(t, t.TempDir()), Clock: clock.now})
	p := connect(t, b)
	for i := range 6 {
		p.send("t", i%2, fmt.Sprint(i))
	}
	p.dispatched()
	require.Equal(t, []string{"0", "2", "4"}, p.pull("g", "t", 0, 0, "*", 0).bodies())
	got := p.pop(popRequest("g", "t", time.Minute, 0))
	require.Len(t, got, 3)
	for _, m := range got {
		require.EqualValues(t, 1, m.queue)
	}
	b.clients.Offsets.Commit([]byte("g"), []byte("t"), 0, 2)
	clock.move(receive.PopPulled + time.Second)
	rest := p.pop(popRequest("g", "t", time.Minute, 0))
	require.Len(t, rest, 1)
	require.Equal(t, "4", rest[0].body)
}

// Proves that a client can look at messages without taking them, that it is told as soon as there is one, and that it acknowledges many at
// once; and that it is told when some of them are no longer its own.
func TestPopOthers(t *testing.T) {
	b, p := startSmall(t)
	notice := func(poll time.Duration) codec.NotificationResponse {
		req := codec.NewRequest(codec.RequestNotification)
		codec.EncodeExt(req, codec.NotificationHeader{ConsumerGroup: "g", Topic: "t", QueueID: -1, PollTime: poll.Milliseconds(), ExpressionType: "TAG", Expression: "*"})
		resp := connect(t, b).call(req)
		var h codec.NotificationResponse
		require.NoError(t, codec.DecodeExt(resp, &h))
		return h
	}
	p.send("t", 0, "0")
	p.dispatched()
	require.True(t, notice(0).HasMsg)
	look := codec.NewRequest(codec.RequestPeekMessage)
	codec.EncodeExt(look, codec.PeekMessageHeader{ConsumerGroup: "g", Topic: "t", QueueID: -1, MaxMsgNums: 32})
	for range 2 {
		require.Len(t, p.pop(look.Clone()), 1)
	}
	require.Nil(t, b.receive.Pops.Table.Find(pop.Key{Group: "g", Topic: "t", ID: 0}))

	first := p.pop(popRequest("g", "t", time.Minute, 0))
	require.Len(t, first, 1)
	require.Empty(t, p.pop(look.Clone()))
	require.False(t, notice(0).HasMsg)
	told := make(chan codec.NotificationResponse)
	go func() { told <- notice(eventually) }()
	info := codec.NewRequest(codec.RequestPollingInfo)
	codec.EncodeExt(info, codec.PollingInfoHeader{ConsumerGroup: "g", Topic: "t", QueueID: -1})
	require.Eventually(t, func() bool { return p.call(info.Clone()).GetString("pollingNum") == "1" }, eventually, time.Millisecond)
	for i := range 9 {
		p.send("t", 0, fmt.Sprint(i+1))
	}
	require.True(t, (<-told).HasMsg)
	p.dispatched()

	// The last ack below must not fit the first pop, so the two need different times.
	firstTaken, err := receive.Receipt(first[0].receipt)
	require.NoError(t, err)
	require.Eventually(t, func() bool { return time.Now().UnixMilli() >= firstTaken+receive.ReceiptStep }, eventually, time.Millisecond)
	second := p.pop(popRequest("g", "t", time.Minute, 0))
	require.Len(t, second, 9)
	taken, err := receive.Receipt(second[0].receipt)
	require.NoError(t, err)
	batch := codec.NewRequest(codec.RequestBatchAckMessage)
	batch.Body = []byte(fmt.Sprintf(`{"brokerName":"broker-a","acks":[{"c":"g","t":"t","r":"0","so":1,"q":0,"rq":0,"pt":%d,"it":60000,"b":"/wE="}]}`, taken))
	require.Equal(t, protocol.ResponseSuccess, protocol.ResponseCode(p.call(batch.Clone()).Code))
	require.Equal(t, 1, b.receive.Pops.Table.Find(pop.Key{Group: "g", Topic: "t", ID: 0}).Open())
	batch.Body = []byte(fmt.Sprintf(`{"acks":[{"c":"g","t":"t","so":0,"q":0,"pt":%d,"b":"Aw=="}]}`, taken))
	require.Contains(t, p.require(p.call(batch), protocol.ResponseNoMessage), "1 of 2")
}

// Proves that a message comes again to a member that waits for its queue alone, although one that waits for another queue was there first.
func TestPopOfOneQueue(t *testing.T) {
	b, p := startSmall(t)
	p.send("t", 1, "x")
	p.dispatched()
	require.Len(t, p.pop(popRequest("g", "t", 300*time.Millisecond, 0)), 1)
	first, second := connect(t, b), connect(t, b)
	other := make(chan []popped)
	go func() { other <- first.pop(popRequest("g", "t", time.Minute, 2*eventually, "queueId=0")) }()
	require.Eventually(t, func() bool { return b.receive.PopHolds.Waiting("t", "g", 0) == 1 }, eventually, time.Millisecond)
	require.Len(t, second.pop(popRequest("g", "t", time.Minute, eventually, "queueId=1")), 1)
	p.send("t", 0, "y")
	require.Len(t, <-other, 1)
}

// Proves that the mode of a group is kept, also by a restart, and that queues are shared out as clients do it themselves.
func TestRequestMode(t *testing.T) {
	dir := t.TempDir()
	port := fmt.Sprint("listenPort=", ports(t))
	b := startBroker(t, Options{Settings: settings(t, dir, port)})
	p := connect(t, b)
	ask := func(code codec.RequestCode, body any) *codec.Command {
		req := codec.NewRequest(code)
		req.Body = codec.EncodeBody(body)
		return p.call(req)
	}
	assigned := func(client, strategy string) (all []codec.QueueAssignment) {
		resp := ask(codec.RequestQueryAssignment, codec.QueryAssignmentBody{Topic: "t", ConsumerGroup: "g", ClientID: client, StrategyName: strategy, MessageModel: codec.Clustering})
		require.Equal(t, int32(protocol.ResponseSuccess), resp.Code)
		var r codec.QueryAssignmentResponse
		require.NoError(t, codec.DecodeBody(resp.Body, &r))
		return r.Assignments
	}
	require.Empty(t, assigned("a", "AVG"), "there is no topic")
	require.NoError(t, b.meta.Topics.Put(t.Context(), protocol.NewTopicConfig("t", 5)))
	other := connect(t, b)
	p.beat("a", "g", "t")
	other.beat("b", "g", "t")
	queue := func(id int32, mode string) codec.QueueAssignment {
		return codec.QueueAssignment{Queue: protocol.MessageQueue{Topic: "t", BrokerName: "broker-a", QueueID: id}, Mode: mode}
	}
	require.Equal(t, []codec.QueueAssignment{queue(0, "PULL"), queue(1, "PULL"), queue(2, "PULL")}, assigned("a", "AVG"))
	require.Equal(t, []codec.QueueAssignment{queue(1, "PULL"), queue(3, "PULL")}, assigned("b", "AVG_BY_CIRCLE"))

	set := codec.RequestMode{Topic: "t", ConsumerGroup: "g", Mode: codec.ModePop, PopShareQueueNum: -1}
	require.Equal(t, int32(protocol.ResponseSuccess), ask(codec.RequestSetMessageRequestMode, set).Code)
	require.Equal(t, []codec.QueueAssignment{queue(-1, "POP")}, assigned("b", "AVG"))

	connect(t, b).beat("c", "g", "t")
	set.PopShareQueueNum = 1
	require.Equal(t, int32(protocol.ResponseSuccess), ask(codec.RequestSetMessageRequestMode, set).Code)
	require.Equal(t, []codec.QueueAssignment{queue(0, "POP"), queue(1, "POP"), queue(2, "POP"), queue(3, "POP")}, assigned("a", "AVG"))
	require.Equal(t, []codec.QueueAssignment{queue(4, "POP"), queue(0, "POP"), queue(1, "POP")}, assigned("c", "AVG"))
	set.PopShareQueueNum = 2
	require.Equal(t, int32(protocol.ResponseSuccess), ask(codec.RequestSetMessageRequestMode, set).Code)
	require.Equal(t, []codec.QueueAssignment{queue(-1, "POP")}, assigned("c", "AVG"), "all members share all queues")
	for _, bad := range []codec.RequestMode{{Topic: "t", ConsumerGroup: "g", Mode: "PUSH"}, {Topic: "%RETRY%g", ConsumerGroup: "g", Mode: "POP"}, {Topic: "t", ConsumerGroup: "none", Mode: "POP"}} {
		require.NotEqual(t, int32(protocol.ResponseSuccess), ask(codec.RequestSetMessageRequestMode, bad).Code)
	}
	require.NoError(t, stopBroker(b))
	b = startBroker(t, Options{Settings: settings(t, dir, port)})
	p = connect(t, b)
	require.Equal(t, []codec.QueueAssignment{queue(-1, "POP")}, assigned("b", "AVG"))
}

// Proves that a damaged message costs only itself, also while it waits to come again: those beside it come, and none comes in its place.
func TestPopDamaged(t *testing.T) {
	for _, damaged := range []string{"plain one", "plain two"} {
		dir := t.TempDir()
		b := startBroker(t, Options{Settings: settings(t, dir)})
		p := connect(t, b)
		for _, body := range []string{"plain zero", "plain one", "plain two"} {
			p.send("t", 0, body)
		}
		p.dispatched()
		for _, m := range p.pop(popRequest("g", "t", time.Minute, 0)) {
			require.Equal(t, protocol.ResponseSuccess, p.hide("g", "t", m, 0))
		}
		require.NoError(t, stopBroker(b))
		spoil(t, dir, damaged)

		b = startBroker(t, Options{Settings: settings(t, dir)})
		p = connect(t, b)
		p.send("t", 0, "plain three")
		got := map[string]bool{}
		for len(got) < 3 {
			for _, m := range p.pop(popRequest("g", "t", time.Minute, eventually)) {
				require.False(t, got[m.body], m.body)
				got[m.body] = true
			}
		}
		require.NotContains(t, got, damaged)
	}
}

// Proves that an administrator can set the offset of a group that consumes in order, whatever its members have.
func TestPopOrderedReset(t *testing.T) {
	b, p := startSmall(t)
	for i := range 3 {
		p.send("t", 0, fmt.Sprint(i))
	}
	p.dispatched()
	ordered := func() (bodies []string) {
		for _, m := range p.pop(popRequest("g", "t", time.Minute, 0, "order=true")) {
			bodies = append(bodies, m.body)
		}
		return bodies
	}
	require.Equal(t, []string{"0", "1", "2"}, ordered())
	require.Empty(t, ordered())
	b.clients.Offsets.Reset("g", "t", 0, 1)
	require.Equal(t, []string{"1", "2"}, ordered())
}

// Proves that the largest values of a client mean "for ever": for retries, and for the invisible time.
func TestPopLargestValues(t *testing.T) {
	b, p := startSmall(t)
	group := protocol.NewSubscriptionGroupConfig("g")
	group.RetryMaxTimes = math.MaxInt32
	require.NoError(t, b.meta.Groups.Put(group))
	p.send("t", 0, "0")
	p.dispatched()
	got := p.pop(popRequest("g", "t", time.Minute, 0))
	require.Len(t, got, 1)
	require.Equal(t, protocol.ResponseSuccess, p.hide("g", "t", got[0], 0))

	forEver := fmt.Sprint("invisibleTime=", int64(math.MaxInt64))
	require.Len(t, p.pop(popRequest("g", "t", 0, eventually, forEver)), 1, "it is not a dead letter")
	require.Empty(t, p.pop(popRequest("g", "t", time.Minute, 0)))
}

// Proves that a master and its successor never share a receipt, whenever they pop.
func TestReceiptsDifferByMaster(t *testing.T) {
	t.Parallel()
	s := startReplicaSet(t, "pair")
	residues := func() map[int64]bool {
		all := map[int64]bool{}
		p := s.root()
		for range 20 {
			p.send("t", 0, "x")
			for _, m := range p.pop(popRequest("g", "t", time.Minute, time.Second)) {
				taken, err := receive.Receipt(m.receipt)
				require.NoError(t, err)
				all[taken%receive.ReceiptStep] = true
			}
		}
		require.Len(t, all, 1)
		return all
	}
	before := residues()
	s.changeLeader(s.follower())
	require.NotEqual(t, before, residues())
}
