package broker

import (
	"context"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/broker/brokertest"
	"rmq/internal/broker/core/clients"
	"rmq/internal/broker/core/pull"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/message"
	"rmq/remoting/protocol"
)

// start sends a pull and hands its answer over when it comes.
func (p *peer) start(req *codec.Command) <-chan pulled {
	p.tb.Helper()
	out := make(chan pulled, 1)
	require.NoError(p.tb, p.conn.Start(&remoting.Call{Request: req, Timeout: time.Minute, Done: func(c *remoting.Call) {
		if c.Err == nil {
			out <- parsePulled(p.tb, c.Response.Clone())
		}
	}}))
	return out
}

// held waits until so many pulls are held.
func (p *peer) held(n int) {
	p.tb.Helper()
	require.Eventually(p.tb, func() bool { return p.b.heldPulls() == n }, eventually, time.Millisecond)
}

// Every result of a read is told as a stock client expects it.
func TestPullStatus(t *testing.T) {
	p := connect(t, startBroker(t, Options{Settings: settings(t, t.TempDir())}))
	for _, tag := range []string{"A", "B", "A", "B"} {
		p.send("T", 0, tag, "TAGS", tag)
	}
	p.dispatched()
	for name, c := range map[string]struct {
		queue  int
		offset int64
		tags   string
		code   protocol.ResponseCode
		remark string
		next   int64
		found  []string
	}{
		"all":              {0, 0, "*", protocol.ResponseSuccess, "FOUND", 4, []string{"A", "B", "A", "B"}},
		"none given":       {0, 1, "", protocol.ResponseSuccess, "FOUND", 4, []string{"B", "A", "B"}},
		"one tag":          {0, 0, "A", protocol.ResponseSuccess, "FOUND", 4, []string{"A", "A"}},
		"two tags":         {0, 1, " A || B ", protocol.ResponseSuccess, "FOUND", 4, []string{"B", "A", "B"}},
		"no such tag":      {0, 0, "C", protocol.ResponsePullRetryImmediately, "NO_MATCHED_MESSAGE", 4, nil},
		"at the end":       {0, 4, "*", protocol.ResponsePullNotFound, "OFFSET_OVERFLOW_ONE", 4, nil},
		"beyond the end":   {0, 9, "*", protocol.ResponsePullOffsetMoved, "OFFSET_OVERFLOW_BADLY", 4, nil},
		"before the start": {0, -3, "*", protocol.ResponsePullOffsetMoved, "OFFSET_TOO_SMALL", 0, nil},
		"empty queue":      {1, 0, "*", protocol.ResponsePullNotFound, "NO_MATCHED_LOGIC_QUEUE", 0, nil},
		"empty, behind":    {1, 5, "*", protocol.ResponsePullOffsetMoved, "NO_MATCHED_LOGIC_QUEUE", 0, nil},
	} {
		got := p.pull("G", "T", c.queue, c.offset, c.tags, 0)
		require.Equal(t, c.code, got.code, name)
		require.Equal(t, c.remark, got.remark, name)
		require.Equal(t, c.next, got.header.NextBeginOffset, name)
		require.Equal(t, c.found, got.bodies(), name)
		if c.queue == 0 {
			require.Equal(t, int64(4), got.header.MaxOffset, name)
		}
	}
}

// A pull is checked in the order of Apache: each case is right in all that comes before and wrong in
// what it is about and all that comes later.
func TestPullChecks(t *testing.T) {
	b, p := startSmall(t, "autoCreateSubscriptionGroup=false", "brokerPermission=4")
	p.send("T", 0, "x")
	group := func(name string, change func(g *protocol.SubscriptionGroupConfig)) {
		g := protocol.NewSubscriptionGroupConfig(name)
		change(g)
		require.NoError(t, b.meta.Groups.Put(g))
	}
	group("off", func(g *protocol.SubscriptionGroupConfig) { g.ConsumeEnable = false })
	group("on", func(*protocol.SubscriptionGroupConfig) {})
	group("silent", func(*protocol.SubscriptionGroupConfig) {})
	group("broadcast", func(g *protocol.SubscriptionGroupConfig) { g.ConsumeBroadcastEnable = false })
	topic := protocol.NewTopicConfig("writeOnly", 1)
	topic.Perm = protocol.PermWrite
	require.NoError(t, b.meta.Topics.Put(t.Context(), topic))
	conn := &brokertest.Conn{}
	member := func(group, model, kind string, topics ...string) {
		h := &clients.ConsumerHeartbeat{Group: group, Traits: clients.ConsumerTraits{MessageModel: model}}
		for _, topic := range topics {
			h.Subscriptions = append(h.Subscriptions, &protocol.SubscriptionData{Topic: topic, SubString: "x", SubVersion: 7, ExpressionType: kind, CodeSet: []int32{1}})
		}
		b.clients.Consumers.Register(clients.ClientChannel{Conn: conn, ClientID: "c"}, h)
	}
	member("on", codec.Clustering, protocol.ExpressionTag, "T")
	member("broadcast", codec.Broadcasting, protocol.ExpressionTag, "T")
	group("sql", func(*protocol.SubscriptionGroupConfig) {})
	member("sql", codec.Clustering, "SQL92", "T")
	group("forbidden", func(*protocol.SubscriptionGroupConfig) {})
	member("forbidden", codec.Clustering, protocol.ExpressionTag)
	require.NoError(t, b.meta.Groups.SetForbidden("forbidden", "T", true))
	group("otherTopic", func(*protocol.SubscriptionGroupConfig) {})
	member("otherTopic", codec.Clustering, protocol.ExpressionTag)

	for name, c := range map[string]struct {
		group, topic string
		queue        int
		own          bool // the subscription comes with the pull
		expression   string
		version      int64
		code         protocol.ResponseCode
		why          pull.Forbidden
	}{
		"group":              {"nobody", "none", 9, false, "", 0, protocol.ResponseSubscriptionGroupNotExist, 0},
		"group off":          {"off", "none", 9, false, "", 0, protocol.ResponseNoPermission, pull.ForbidGroup},
		"topic":              {"silent", "none", 9, false, "", 0, protocol.ResponseTopicNotExist, 0},
		"topic not readable": {"silent", "writeOnly", 9, false, "", 0, protocol.ResponseNoPermission, pull.ForbidTopic},
		"queue":              {"silent", "T", 9, false, "", 0, protocol.ResponseInvalidParameter, 0},
		"queue below 0":      {"silent", "T", -1, false, "", 0, protocol.ResponseInvalidParameter, 0},
		"own expression":     {"silent", "T", 0, true, "||", 0, protocol.ResponseSubscriptionParseFailed, 0},
		"no heartbeat":       {"silent", "T", 0, false, "", 0, protocol.ResponseSubscriptionNotExist, 0},
		"broadcast":          {"broadcast", "T", 0, false, "", 9, protocol.ResponseNoPermission, pull.ForbidBroadcast},
		"forbidden":          {"forbidden", "T", 0, false, "", 9, protocol.ResponseNoPermission, pull.ForbidSubscription},
		"not subscribed":     {"otherTopic", "T", 0, false, "", 9, protocol.ResponseSubscriptionNotExist, 0},
		"not the latest SQL": {"sql", "T", 0, false, "", 9, protocol.ResponseSubscriptionNotLatest, 0},
		"not the latest tag": {"on", "T", 0, false, "", 9, protocol.ResponseSuccess, 0},
		"SQL by heartbeat":   {"sql", "T", 0, false, "", 7, protocol.ResponsePullRetryImmediately, 0},
		"filtered":           {"on", "T", 0, false, "", 7, protocol.ResponsePullRetryImmediately, 0},
	} {
		req := pullRequest(c.group, c.topic, c.queue, 0, c.expression, 0)
		if !c.own {
			req = with(req, "sysFlag", "0")
		}
		got := parsePulled(t, p.call(with(req, "subVersion", strconv.FormatInt(c.version, 10))))
		p.dispatched()
		require.Equal(t, c.code.String(), got.code.String(), "%s: %s", name, got.remark)
		require.EqualValues(t, c.why, got.header.ForbiddenType, name)
		require.NotEmpty(t, got.remark, name)
	}
	wrong := p.require(p.call(with(pullRequest("on", "T", 0, 0, "a >", 0), "expressionType", "SQL92")), protocol.ResponseSubscriptionParseFailed)
	require.Contains(t, wrong, "column 4")
	nowSQL := with(with(pullRequest("on", "T", 0, 0, "", 0), "sysFlag", "0"), "expressionType", "SQL92")
	p.require(p.call(with(nowSQL, "subVersion", "9")), protocol.ResponseSubscriptionNotLatest)
	req := pullRequest("on", "T", 0, 0, "*", 0)
	req.Remove("queueOffset")
	require.Contains(t, p.require(p.call(req), protocol.ResponseSystemError), "queueOffset")

	closed := connect(t, startBroker(t, Options{Settings: settings(t, t.TempDir(), "brokerPermission=2")}))
	got := closed.pull("G", "T", 0, 0, "*", 0)
	require.Equal(t, protocol.ResponseNoPermission, got.code)
	require.EqualValues(t, pull.ForbidBroker, got.header.ForbiddenType)

	// The fast port serves no pulls.
	fast := dial(t, b, b.env.Conf().FastPort(), nil)
	fast.require(fast.call(pullRequest("on", "T", 0, 0, "*", 0)), protocol.ResponseRequestCodeNotSupported)
	fast.send("T", 0, "fast")
}

// A held pull wakes when something arrives that it wants, and not before.
func TestLongPollWakes(t *testing.T) {
	p := connect(t, startBroker(t, Options{Settings: settings(t, t.TempDir())}))
	p.send("T", 0, "old", "TAGS", "A")
	p.dispatched()
	all, tagged := p.start(pullRequest("G", "T", 0, 1, "*", time.Minute)), p.start(pullRequest("G", "T", 0, 1, "B", time.Minute))
	other, young := p.start(pullRequest("G", "T", 1, 0, "*", time.Minute)), p.start(pullRequest("G", "T", 0, 2, "*", time.Minute))
	p.held(3)
	require.Equal(t, protocol.ResponsePullOffsetMoved, (<-young).code, "a wrong offset is not held")
	p.send("T", 0, "for all", "TAGS", "A")
	got := <-all
	require.Equal(t, []string{"for all"}, got.bodies())
	require.Equal(t, int64(2), got.header.NextBeginOffset)
	p.held(2)
	p.send("T", 0, "for B", "TAGS", "B")
	got = <-tagged
	require.Equal(t, []string{"for B"}, got.bodies())
	require.Equal(t, int64(3), got.header.NextBeginOffset)
	p.held(1)
	p.send("T", 1, "for the other queue")
	require.Equal(t, []string{"for the other queue"}, (<-other).bodies())
	p.held(0)
}

// A pull by SQL92 gets what its expression takes, in parts where much is passed over, and is held until such a message arrives.
func TestPullSQL(t *testing.T) {
	_, p := startSmall(t, "maxFilterMessageSize=200")
	sql := func(offset int64, expression string, suspend time.Duration) *codec.Command {
		return with(pullRequest("G", "T", 0, offset, expression, suspend), "expressionType", "SQL92")
	}
	var want []string
	for i := range 100 {
		body := strconv.Itoa(i)
		p.send("T", 0, body, "amount", body, "region", []string{"eu", "us"}[i%2])
		if i > 40 && i%2 == 0 {
			want = append(want, body)
		}
	}
	p.dispatched()
	var got []string
	pulls, offset := 0, int64(0)
	for ; offset < 100; pulls++ {
		r := parsePulled(t, p.call(sql(offset, "amount > 40 AND region = 'eu'", 0)))
		require.Greater(t, r.header.NextBeginOffset, offset)
		got, offset = append(got, r.bodies()...), r.header.NextBeginOffset
	}
	require.Equal(t, want, got)
	require.Greater(t, pulls, 3, "a pull looks at 32 messages")

	held := p.start(sql(100, "amount > 200", time.Minute))
	p.held(1)
	p.send("T", 0, "less", "amount", "5")
	p.send("T", 0, "other", "amount", "x")
	p.dispatched()
	p.held(1)
	p.send("T", 0, "more", "amount", "201")
	require.Equal(t, []string{"more"}, (<-held).bodies())

	off := connect(t, startBroker(t, Options{Settings: settings(t, t.TempDir(), "enablePropertyFilter=false")}))
	off.send("T", 0, "x")
	require.Contains(t, off.require(off.call(sql(0, "a > 1", 0)), protocol.ResponseSystemError), "does not support consumer to filter message by SQL92")
}

// A hold ends at its time with an answer that lets the client go on: behind what it does not want, if
// there was something.
func TestLongPollEnds(t *testing.T) {
	t.Parallel()
	p := connect(t, startBroker(t, Options{Settings: settings(t, t.TempDir())}))
	p.send("T", 0, "old", "TAGS", "A")
	p.dispatched()
	end, hold, inTime := int64(1), 250*time.Millisecond, false
	for !inTime { // the message has to come during the hold
		hold *= 2
		began := time.Now()
		nothing, unwanted := p.start(pullRequest("G", "T", 1, 0, "*", hold)), p.start(pullRequest("G", "T", 0, end, "B", hold))
		require.Eventually(t, func() bool { return p.b.heldPulls() == 2 || time.Since(began) > hold }, eventually, time.Millisecond)
		p.send("T", 0, "new", "TAGS", "A")
		p.dispatched()
		end++
		inTime = time.Since(began) < hold
		got := <-nothing
		require.GreaterOrEqual(t, time.Since(began), hold)
		require.Equal(t, protocol.ResponsePullNotFound, got.code)
		require.Zero(t, got.header.NextBeginOffset)
		if got = <-unwanted; inTime {
			require.Equal(t, protocol.ResponsePullRetryImmediately, got.code)
			require.Equal(t, end, got.header.NextBeginOffset)
		}
	}
}

// A pull whose connection is gone is forgotten, and a broker that ends answers those that it holds.
func TestLongPollAbandoned(t *testing.T) {
	b, err := New(Options{Settings: settings(t, t.TempDir())})
	require.NoError(t, err)
	require.NoError(t, b.Start(t.Context()))
	p, q := connect(t, b), connect(t, b)
	p.send("T", 0, "old")
	p.dispatched()
	p.start(pullRequest("G", "T", 0, 1, "*", time.Minute))
	p.start(pullRequest("G", "T", 1, 0, "*", time.Minute))
	left := q.start(pullRequest("G", "T", 1, 0, "*", time.Minute))
	p.held(3)
	require.NoError(t, p.conn.Close())
	q.held(1)
	require.NoError(t, stopBroker(b))
	require.Equal(t, protocol.ResponsePullNotFound, (<-left).code)
	require.NoError(t, stopBroker(b))
}

// What the pull brings along is committed once, when it comes; where it will go on is noted.
func TestCommitOnPull(t *testing.T) {
	b, p := startSmall(t)
	p.send("T", 0, "one")
	p.send("T", 0, "two")
	p.dispatched()
	g, topic := []byte("G"), []byte("T")
	_, ok := b.clients.Offsets.Query(g, topic, 0)
	require.False(t, ok)
	req := with(pullRequest("G", "T", 0, 1, "*", 0), "commitOffset", "1")
	p.call(with(req, "sysFlag", "5"))
	offset, ok := b.clients.Offsets.Query(g, topic, 0)
	require.True(t, ok)
	require.Equal(t, int64(1), offset)
	offset, _ = b.clients.Offsets.PullOffset(g, topic, 0)
	require.Equal(t, int64(2), offset)

	// An offset that a tool has set is told once, and what clients commit meanwhile is dropped.
	b.clients.Offsets.Reset("G", "T", 0, 0)
	got := parsePulled(t, p.call(with(pullRequest("G", "T", 0, 2, "*", time.Minute), "sysFlag", "7")))
	require.Equal(t, protocol.ResponsePullOffsetMoved, got.code)
	require.Zero(t, got.header.NextBeginOffset)
	require.Len(t, p.pull("G", "T", 0, 0, "*", 0).records, 2)
}

// What has left memory is read from the file, and looks the same.
func TestPullFromFile(t *testing.T) {
	dir := t.TempDir()
	big := make([]byte, 8<<10)
	b := startBroker(t, Options{Settings: settings(t, dir)})
	p := connect(t, b)
	const n = 20
	for range n {
		p.send("T", 0, string(big))
	}
	p.dispatched()
	warm := p.pull("G", "T", 0, 0, "*", 0)
	require.Len(t, warm.records, n)
	require.NoError(t, stopBroker(b))

	b = startBroker(t, Options{Settings: settings(t, dir)})
	p = connect(t, b)
	var r engine.ReadResult
	require.ErrorIs(t, b.store.Read(&r, &engine.ReadQuery{Topic: "T", MaxCount: 1, MaxBytes: 1, InMemory: true}), engine.ErrCold)
	r.Release()
	cold := p.pull("G", "T", 0, 0, "*", 0)
	require.Len(t, cold.records, n)
	for i := range cold.records {
		require.Equal(t, warm.records[i].Properties, cold.records[i].Properties)
		require.Equal(t, warm.records[i].ID(), cold.records[i].ID())
	}
}

// How records leave: as one run of memory when they are neighbours there.
func TestGather(t *testing.T) {
	b, p := startSmall(t)
	for _, topic := range []string{"T", "U", "big", "mixed"} {
		p.ask(topicRequest(topic), nil) // else the log gets the table of topics between two messages
	}
	for range 4 {
		p.send("T", 0, "small")
	}
	p.send("U", 0, "between")
	p.send("T", 0, "small")
	for range 10 {
		p.send("big", 0, string(make([]byte, 10<<10)))
	}
	for _, n := range []int{1, 7, 2, 7} {
		for range n {
			p.send("mixed", 0, strings.Repeat("m", 10<<10))
		}
		p.send("U", 0, "between")
	}
	p.dispatched()
	gather := func(topic string, leastRuns int) {
		op := b.pull.PullPool.Get().(*pull.PullOp)
		defer op.Release()
		require.NoError(t, b.store.Read(&op.Result, &engine.ReadQuery{Topic: topic, MaxCount: 32, MaxBytes: 1 << 20, InMemory: true}))
		op.Gather(&op.Result)
		var all []byte
		// The broker's own records, such as metadata, may split a run.
		runs, end := 0, int64(-1)
		op.Result.Each(func(rec []byte) {
			all = append(all, rec...)
			var r message.Record
			require.NoError(t, message.ParseRecord(rec, &r))
			if r.PhysicalOffset != end {
				runs++
			}
			end = r.PhysicalOffset + int64(len(rec))
		})
		var got []byte
		for _, r := range op.Ranges() {
			got = append(got, r...)
		}
		require.Equal(t, all, got)
		require.GreaterOrEqual(t, runs, leastRuns)
		require.Len(t, op.Ranges(), runs, topic)
	}
	gather("T", 2)
	gather("big", 1)
	gather("mixed", 4)
}

// Pulls and sends at once: a consumer that waits for the next message gets each of them in order, once.
func TestTail(t *testing.T) {
	b := startBroker(t, Options{Settings: settings(t, t.TempDir())})
	const n = 2000
	connect(t, b).send("T", 0, "0")
	var senders sync.WaitGroup
	defer senders.Wait()
	senders.Add(1)
	s := connect(t, b)
	b.env.Tasks.Go("test-sender", func(context.Context) error {
		defer senders.Done()
		for i := 1; i < n; i++ {
			s.send("T", 0, strconv.FormatInt(int64(i), 10), message.PropTags, "A")
		}
		return nil
	})
	p := connect(t, b)
	next := int64(0)
	for next < n {
		got := p.pull("G", "T", 0, next, "*", time.Minute)
		require.Equal(t, protocol.ResponseSuccess, got.code, got.remark)
		for _, body := range got.bodies() {
			require.Equal(t, strconv.FormatInt(next, 10), body)
			next++
		}
		require.Equal(t, next, got.header.NextBeginOffset)
	}
}

// A group that has fallen too far behind may not consume any more, where that is asked for.
func TestSlowConsumer(t *testing.T) {
	b, p := startSmall(t, "disableConsumeIfConsumerReadSlowly=true", "consumerFallbehindThreshold=40000")
	for range 2 {
		p.send("T", 0, string(make([]byte, 30_000))) // much more than the tables that the log gets meanwhile
	}
	p.dispatched()
	require.Len(t, p.pull("quick", "T", 0, 1, "*", 0).records, 1)
	req := with(pullRequest("slow", "T", 0, 0, "*", 0), "maxMsgNums", "1")
	require.Equal(t, protocol.ResponseSuccess, parsePulled(t, p.call(req)).code)
	require.Eventually(t, func() bool { return !b.meta.Groups.Get("slow").ConsumeEnable }, eventually, time.Millisecond)
	require.Equal(t, protocol.ResponseNoPermission, parsePulled(t, p.call(req)).code)
	require.True(t, b.meta.Groups.Get("quick").ConsumeEnable)
}

// Proves that a property without a value counts as absent, for a pull that reads and for one that is held: consumers do not get it either.
func TestEmptyPropertyIsNone(t *testing.T) {
	_, p := startSmall(t)
	p.send("T", 0, "none")
	p.send("T", 0, "empty", "coupon", "", "TAGS", "", "KEYS", "k")
	p.send("T", 0, "full", "coupon", "5", "TAGS", "A")
	p.dispatched()
	for expression, want := range map[string][]string{
		"coupon IS NULL": {"none", "empty"}, "TAGS IS NULL": {"none", "empty"}, "coupon IS NOT NULL": {"full"}, "coupon <> '4'": {"full"},
		"NOT (coupon = '4')": {"full"}, "coupon NOT IN ('4')": {"full"}, "coupon IS NULL OR coupon > 4": {"none", "empty", "full"},
	} {
		req := with(pullRequest("G", "T", 0, 0, expression, 0), "expressionType", "SQL92")
		require.Equal(t, want, parsePulled(t, p.call(req)).bodies(), expression)
	}
	held := p.start(with(pullRequest("G", "T", 0, 3, "coupon IS NOT NULL", time.Minute), "expressionType", "SQL92"))
	p.held(1)
	p.send("T", 0, "empty", "coupon", "")
	p.dispatched()
	p.held(1)
	p.send("T", 0, "full", "coupon", "6")
	require.Equal(t, []string{"full"}, (<-held).bodies())
}

func (b *Broker) heldPulls() int {
	b.pull.Holds.Lock()
	defer b.pull.Holds.Unlock()
	return b.pull.Holds.Places
}
