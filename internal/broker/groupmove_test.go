package broker

import (
	"fmt"
	"net/http/httptest"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/broker/addon/receive/pop"
	"rmq/internal/broker/core/pull"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// reader is a group that consumes the one queue of a topic in one of the ways that acknowledge single messages.
type reader struct {
	*peer
	group string
	lite  bool
	order bool
}

// eachWay runs a test for a group that pops, one that pops in order, and one of lite topics. All read the topic chats.
func eachWay(t *testing.T, test func(t *testing.T, r reader), settings ...string) {
	t.Parallel()
	for _, way := range []string{"pop", "ordered", "lite"} {
		t.Run(way, func(t *testing.T) {
			_, m := startChats(t, settings...)
			r := reader{peer: m.peer, lite: way == "lite", order: way == "ordered"}
			test(t, r.join("g"))
		})
	}
}

// join creates another group of the same kind.
func (r reader) join(group string) reader {
	r.group = group
	if !r.lite {
		r.require(r.setGroup(group), protocol.ResponseSuccess)
		return r
	}
	r.require(r.setGroup(group, "+lite.bind.topic", chats), protocol.ResponseSuccess)
	r.member().subscribe("a")
	return r
}

func (r reader) member() member { return member{r.peer, r.group, "c1"} }

// take receives what comes within poll, and acknowledges all but the messages in keep.
func (r reader) take(poll time.Duration, keep ...string) (bodies []string) {
	kept := map[string]bool{}
	for _, body := range keep {
		kept[body] = true
	}
	if r.lite {
		m := r.member()
		for _, x := range m.messages(m.call(m.popRequest(poll))) {
			bodies = append(bodies, x.body)
			if !kept[x.body] {
				m.ackAll([]liteMessage{x})
			}
		}
		return bodies
	}
	for _, x := range r.pop(popRequest(r.group, chats, time.Hour, poll, fmt.Sprint("order=", r.order))) {
		bodies = append(bodies, x.body)
		if !kept[x.body] {
			require.Equal(r.tb, protocol.ResponseSuccess, r.ack(r.group, chats, x))
		}
	}
	return bodies
}

func (r reader) write(bodies ...string) {
	r.say("a", bodies...)
	r.indexed()
}

func (r reader) reset(millis int64, more ...string) {
	fields := append([]string{"group", r.group, "topic", chats, "timestamp", fmt.Sprint(millis)}, more...)
	r.ask(request(codec.RequestInvokeBrokerToResetOffset, fields...), nil)
}

// figures returns the progress in queue 0, as tools get it without naming a topic.
func (r reader) figures() protocol.OffsetWrapper {
	var s protocol.ConsumeStats
	r.ask(request(codec.RequestGetConsumeStats, "consumerGroup", r.group), &s)
	w, ok := s.OffsetTable[protocol.MessageQueue{Topic: chats, BrokerName: "broker-a"}]
	require.True(r.tb, ok, "the topic is missing in %v", s.OffsetTable)
	return w
}

// lag returns the messages that are not consumed and those in flight, as Apache's tools compute them.
func (r reader) lag() [2]int64 {
	w := r.figures()
	return [2]int64{w.BrokerOffset - w.ConsumerOffset, w.PullOffset - w.ConsumerOffset}
}

// Proves that lag and in-flight count messages, however many later ones are acknowledged, in the statistics and in the metrics, and that
// the state of each message is its own.
func TestProgressCountsMessages(t *testing.T) {
	eachWay(t, func(t *testing.T, r reader) {
		r.write("0", "1", "2", "3", "4")
		require.Len(t, r.take(0, "1"), 5)
		r.write("5", "6")
		require.Equal(t, [2]int64{3, 1}, r.lag())
		require.Equal(t, r.b.store.StoreTimeOr(chats, 0, 1, -1), r.figures().OldestTimestamp)

		scrape := httptest.NewRecorder()
		r.b.Metrics().ServeHTTP(scrape, httptest.NewRequest("GET", "/metrics", nil))
		for name, n := range map[string]int{"lag": 3, "inflight": 1, "ready": 2} {
			require.Regexp(t, fmt.Sprintf(`rocketmq_consumer_%s_messages\{.*consumer_group="g".*topic="Chats"\} %d\n`, name, n), scrape.Body.String())
		}

		for offset, want := range []bool{true, false, true, true, true, false} {
			resp := r.ask(request(codec.RequestGetMessageState, "consumerGroup", "g", "topic", chats, "queueId", "0", "offset", fmt.Sprint(offset)), nil)
			require.Equal(t, strconv.FormatBool(want), resp.GetString("consumed"), offset)
		}
		var groups codec.GroupList
		r.ask(request(codec.RequestQueryTopicConsumeByWho, "topic", chats), &groups)
		require.Equal(t, []string{"g"}, groups.GroupList)
	})
}

// Proves that a message whose invisible time has ended counts as a retry, and as in flight only once it is delivered again.
func TestProgressCountsRetries(t *testing.T) {
	t.Parallel()
	_, m := startChats(t)
	r := reader{peer: m.peer}.join("g")
	r.write("0", "1")
	got := r.pop(popRequest("g", chats, time.Hour, 0))
	require.Zero(t, r.figures().Retrying)
	r.hide("g", chats, got[0], 0)
	require.Equal(t, [2]int64{2, 1}, r.lag())
	require.EqualValues(t, 1, r.figures().Retrying)
	require.Equal(t, []string{"0"}, r.take(eventually, "0"))
	require.Equal(t, [2]int64{2, 2}, r.lag())
	require.EqualValues(t, 1, r.figures().Retrying)
}

// Proves that a reset and a skip move every kind of group at once, also where members are to reset themselves, and that a reset without
// force skips nothing.
func TestResetMovesEveryGroup(t *testing.T) {
	eachWay(t, func(t *testing.T, r reader) {
		r.write("0", "1")
		r.take(0, "1")
		r.reset(0)
		require.Equal(t, [2]int64{2, 0}, r.lag())
		require.Equal(t, []string{"0", "1"}, r.take(0, "0"))

		r.write("2")
		r.reset(time.Now().Add(time.Hour).UnixMilli(), "isForce", "false")
		require.Equal(t, [2]int64{2, 1}, r.lag())
		r.reset(-1)
		require.Equal(t, [2]int64{0, 0}, r.lag())
		require.Empty(t, r.take(0))
		r.write("3")
		require.Equal(t, []string{"3"}, r.take(0))

		r.reset(0, "queueId", "0", "offset", "2", "isForce", "false")
		require.Equal(t, []string{"2", "3"}, r.take(0))
	}, "useServerSideResetOffset=false")
}

// Proves that a reset reaches a pop that waits, and that such a pop gets nothing once its group is disabled.
func TestHeldPopFollowsAdministrator(t *testing.T) {
	t.Parallel()
	b, m := startChats(t)
	r := reader{peer: m.peer}.join("g")
	r.write("0")
	r.take(0)
	hold := func() chan *codec.Command {
		done := make(chan *codec.Command)
		other := connect(t, b)
		go func() { done <- other.call(popRequest("g", chats, time.Hour, 10*eventually)) }()
		require.Eventually(t, func() bool { return b.receive.PopHolds.Waiting(chats, "g", -1) == 1 }, eventually, time.Millisecond)
		return done
	}

	done := hold()
	r.reset(0)
	r.require(<-done, protocol.ResponseSuccess)

	done = hold()
	off := *b.meta.Groups.Get("g")
	off.ConsumeEnable = false
	require.NoError(t, b.meta.Groups.Put(&off))
	r.write("1")
	r.require(<-done, protocol.ResponseNoPermission)
}

// Proves that a group which is forbidden to read a topic cannot pop it either.
func TestForbiddenGroupCannotPop(t *testing.T) {
	eachWay(t, func(t *testing.T, r reader) {
		r.ask(request(codec.RequestUpdateAndGetGroupForbidden, "group", "g", "topic", chats, "readable", "false"), nil)
		req := popRequest("g", chats, time.Hour, 0)
		if r.lite {
			req = r.member().popRequest(0)
		}
		r.refused(req, protocol.ResponseNoPermission)
	})
}

// Proves that a clone gets exactly the messages that its source has not acknowledged, wherever it was before, and that a group which
// pulls goes on at the first of them.
func TestCloneCopiesOpenMessages(t *testing.T) {
	eachWay(t, func(t *testing.T, r reader) {
		copied := r.join("copy")
		r.write("0", "1", "2", "3")
		r.take(0, "1")
		r.write("4")
		copied.take(0)

		clone := func(dest string) {
			r.ask(request(codec.RequestCloneGroupOffset, "srcGroup", "g", "destGroup", dest, "topic", chats), nil)
		}
		clone("copy")
		require.Equal(t, [2]int64{2, 0}, copied.lag())
		require.Equal(t, []string{"1", "4"}, append(copied.take(0), copied.take(0)...))

		clone("pulls")
		require.EqualValues(t, 1, r.b.clients.Offsets.Offsets("pulls", chats)[0])
	})
}

// Proves that the commit with which Apache's tools set an offset moves a group that pops, and is rejected for one of lite topics.
func TestCommitOfToolMovesGroup(t *testing.T) {
	eachWay(t, func(t *testing.T, r reader) {
		r.write("0", "1")
		r.take(0)
		commit := request(codec.RequestUpdateConsumerOffset, "consumerGroup", "g", "topic", chats, "queueId", "0", "commitOffset", "1")
		if r.lite {
			require.Contains(t, r.refused(commit.Clone(), protocol.ResponseIllegalOperation), "use resetOffsetByTime")
			commit.Add("reset", "true")
		}
		r.ask(commit, nil)
		require.Equal(t, []string{"1"}, r.take(0))
	})
}

// Proves that what an administrator has done to a group survives a power cut right after the response, although the broker flushes
// asynchronously.
func TestMovesSurvivePowerCut(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		req  *codec.Command
		want []string
	}{
		"reset":  {request(codec.RequestInvokeBrokerToResetOffset, "group", "g", "topic", chats, "timestamp", "0"), []string{"0", "1"}},
		"delete": {request(codec.RequestDeleteSubscriptionGroup, "groupName", "g", "cleanOffset", "true"), []string{"0", "1"}},
		"clone":  {request(codec.RequestCloneGroupOffset, "srcGroup", "idle", "destGroup", "g", "topic", chats), []string{"1"}},
	} {
		for _, lite := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " lite=", lite), func(t *testing.T) {
				fs := vfstest.NewHeap()
				b := startBroker(t, Options{FS: fs, Settings: settings(t, "/store", "flushDiskType=ASYNC_FLUSH", "flushIntervalCommitLog=600000")})
				r := reader{peer: connect(t, b), lite: lite}
				r.makeChats()
				r = r.join("g")
				r.write("0")
				r.join("idle").take(0)
				r.write("1")
				r.take(0)
				r.ask(c.req.Clone(), nil)

				b = startBroker(t, Options{FS: fs.CrashImage(0), Settings: settings(t, "/store")})
				r.peer = connect(t, b)
				r = r.join("g")
				r.indexed()
				require.Equal(t, c.want, r.take(0))
			})
		}
	}
}

// Proves that dead letters of a group of lite topics come again to the subscriber of their lite topic and to no other group, and that a
// letter whose lite topic is gone is rejected.
func TestDeadLetterOfLiteTopicComesAgain(t *testing.T) {
	t.Parallel()
	b, m := startChats(t)
	r := reader{peer: m.peer, lite: true}.join("g")
	other := r.join("other")
	var bodies []string
	for i := range 40 {
		bodies = append(bodies, fmt.Sprint(i))
	}
	r.write(bodies...)
	for _, x := range []reader{r, r, other, other} {
		x.take(0)
	}

	var letters []*codec.Command
	for _, offset := range []int64{0, 39} {
		require.NoError(t, b.receive.Pops.Bury(&pop.Queue{Key: pop.Key{Group: "g", Topic: chats}}, offset, 3))
	}
	r.dispatched()
	for _, letter := range r.pull("x", message.DLQPrefix+"g", 0, 0, "*", 0).records {
		req := request(codec.RequestConsumerSendMsgBack, "group", "g", "offset", fmt.Sprint(letter.PhysicalOffset), "delayLevel", "1", "maxReconsumeTimes", "4")
		req.Version = codec.Version
		letters = append(letters, req)
		r.ask(req.Clone(), nil)
	}
	require.Equal(t, [2]int64{2, 0}, r.lag())
	require.Equal(t, []string{"0", "39"}, r.take(eventually))
	require.Equal(t, [2]int64{0, 0}, r.lag())
	require.Empty(t, other.take(0))

	b.receive.Lites.AppendExpiry(chats, []byte("40"))
	require.Eventually(t, func() bool { return b.receive.Lites.Count() == 0 }, eventually, time.Millisecond)
	require.Contains(t, r.refused(letters[0], protocol.ResponseNoMessage), "no longer has the message")
}

// Proves that a group with retryMaxTimes -1 never gives a message up.
func TestRetriesWithoutLimit(t *testing.T) {
	t.Parallel()
	b, p := startSmall(t)
	g := protocol.NewSubscriptionGroupConfig("g")
	g.RetryMaxTimes = -1
	require.NoError(t, b.meta.Groups.Put(g))
	p.send("t", 0, "x")
	p.dispatched()
	for range 20 {
		got := p.pop(popRequest("g", "t", time.Hour, 0))
		require.Len(t, got, 1)
		require.Equal(t, protocol.ResponseSuccess, p.hide("g", "t", got[0], 0))
	}
}

// Proves that a held pull ends early once its filter has skipped a message, so that the message does not count as lag.
func TestHeldPullPassesSkippedMessages(t *testing.T) {
	t.Parallel()
	b, p := startSmall(t)
	p.send("t", 0, "first")
	p.dispatched()
	done := make(chan *codec.Command)
	other := connect(t, b)
	go func() { done <- other.call(pullRequest("g", "t", 0, 1, "wanted", 10*time.Minute)) }()
	require.Eventually(t, func() bool { return b.heldPulls() == 1 }, eventually, time.Millisecond)
	p.send("t", 0, "skipped", "TAGS", "other")
	p.dispatched()
	b.pull.Holds.Sweep(time.Now().Add(pull.HoldPassed))
	resp := <-done
	p.require(resp, protocol.ResponsePullRetryImmediately)
	require.Equal(t, "2", resp.GetString("nextBeginOffset"))
}

// Proves that a reset succeeds although the copy of the offsets in config/ cannot be written: the log has them.
func TestResetNeedsNoFile(t *testing.T) {
	t.Parallel()
	fs := vfstest.NewFaulty(vfstest.NewHeap())
	b := startBroker(t, Options{FS: fs, Settings: settings(t, "/store")})
	r := reader{peer: connect(t, b)}
	r.makeChats()
	r = r.join("g")
	hits := fs.Add(vfstest.Rule{Op: vfs.OpWrite, Match: "*/consumerOffset*", Err: syscall.ENOSPC, Nth: 1})
	r.reset(0)
	require.Positive(t, hits())
}
