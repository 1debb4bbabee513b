package broker

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/broker/ops/monitor"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/message"
	"rmq/remoting/protocol"
)

// offset asks for an offset; fields are name and value by turns.
func (p *peer) offset(code codec.RequestCode, fields ...string) int64 {
	p.tb.Helper()
	n, err := strconv.ParseInt(p.ask(request(code, fields...), nil).GetString("offset"), 10, 64)
	require.NoError(p.tb, err)
	return n
}

// Where a group begins that has committed nothing: at 0 on a young queue, by its own rule anywhere else.
func TestQueryOffset(t *testing.T) {
	p := connect(t, startBroker(t, Options{Settings: settings(t, t.TempDir())}))
	query := func(queue string, more ...string) *codec.Command {
		return request(codec.RequestQueryConsumerOffset, append([]string{"consumerGroup", "G", "topic", "T", "queueId", queue}, more...)...)
	}
	p.refused(query("0"), protocol.ResponseQueryNotFound) // no topic, no queue
	p.ask(topicRequest("T"), nil)
	p.refused(query("77"), protocol.ResponseQueryNotFound)
	require.Equal(t, "0", p.ask(query("0"), nil).GetString("offset"), "nothing in the queue")
	p.send("T", 0, "first")
	p.dispatched()
	require.Equal(t, "0", p.ask(query("0"), nil).GetString("offset"))
	require.Equal(t, "0", p.ask(query("0", "setZeroIfNotFound", "true"), nil).GetString("offset"))
	require.Contains(t, p.refused(query("0", "setZeroIfNotFound", "false"), protocol.ResponseQueryNotFound), "do not set to zero")
	p.b.env.HostMemory = 0 // the first message is taken for long out of memory
	p.send("T", 0, "second")
	p.dispatched()
	p.refused(query("0"), protocol.ResponseQueryNotFound)

	p.b.meta.Groups.Find("G")
	commit := func(fields ...string) *codec.Command {
		return request(codec.RequestUpdateConsumerOffset, append([]string{"consumerGroup", "G", "topic", "T"}, fields...)...)
	}
	p.ask(commit("queueId", "0", "commitOffset", "7"), nil)
	require.Equal(t, "7", p.ask(query("0"), nil).GetString("offset"))
	p.ask(commit("queueId", "0", "commitOffset", "3"), nil)
	require.Equal(t, "3", p.ask(query("0"), nil).GetString("offset"), "commits go backwards")
	require.Contains(t, p.refused(commit("queueId", "0"), protocol.ResponseInvalidParameter), "Offset is null")
	require.Contains(t, p.refused(commit("commitOffset", "0"), protocol.ResponseInvalidParameter), "QueueId is null")
	require.Contains(t, p.refused(commit("queueId", "-1", "commitOffset", "0"), protocol.ResponseInvalidParameter), "queueId -1")
	require.Contains(t, p.refused(with(commit("queueId", "0", "commitOffset", "1"), "consumerGroup", "H"), protocol.ResponseSubscriptionGroupNotExist), "Group H not exist!")
	require.Contains(t, p.refused(with(commit("queueId", "0", "commitOffset", "1"), "topic", "U"), protocol.ResponseTopicNotExist), "Topic U not exist!")

	// One-way, as Java sends it: no answer, and it counts.
	req := commit("queueId", "2", "commitOffset", "9")
	require.NoError(t, p.conn.Oneway(req))
	require.Eventually(t, func() bool { return p.b.clients.Offsets.Offsets("G", "T")[2] == 9 }, eventually, tick)
}

// Bounds and times of a queue, and 0 where there is nothing.
func TestQueueOffsets(t *testing.T) {
	p := connect(t, startBroker(t, Options{Settings: settings(t, t.TempDir())}))
	at := []string{"topic", "T", "queueId", "0"}
	require.Zero(t, p.offset(codec.RequestGetMaxOffset, at...))
	require.Zero(t, p.offset(codec.RequestGetMinOffset, at...))
	require.Zero(t, p.offset(codec.RequestSearchOffsetByTimestamp, append(at, "timestamp", "5")...))
	require.Equal(t, "-1", p.ask(request(codec.RequestGetEarliestMsgStoreTime, at...), nil).GetString("timestamp"))
	for range 3 {
		p.send("T", 0, "x")
	}
	p.dispatched()
	require.EqualValues(t, 3, p.offset(codec.RequestGetMaxOffset, at...))
	require.Zero(t, p.offset(codec.RequestGetMinOffset, at...))
	first, err := p.b.store.StoreTime("T", 0, 0)
	require.NoError(t, err)
	require.Equal(t, strconv.FormatInt(first, 10), p.ask(request(codec.RequestGetEarliestMsgStoreTime, at...), nil).GetString("timestamp"))
	search := func(millis int64, bound string) int64 {
		return p.offset(codec.RequestSearchOffsetByTimestamp, append(at, "timestamp", strconv.FormatInt(millis, 10), "boundaryType", bound)...)
	}
	require.Zero(t, search(first-1000, "LOWER"))
	require.Zero(t, search(first-1000, "upper"))
	require.EqualValues(t, 3, search(first+100_000, "lower"))
	require.EqualValues(t, 2, search(first+100_000, "UPPER"))
	require.Contains(t, p.refused(request(codec.RequestSearchOffsetByTimestamp, at...), protocol.ResponseSystemError), "the header field timestamp is missing")
}

// Proves that a new group begins at 0 in a queue that never had a message, so that none which comes while it starts is
// missed, and that an expired or unknown place is still the client's to choose.
func TestNewGroupOnEmptyQueue(t *testing.T) {
	p := connect(t, startBroker(t, Options{Settings: settings(t, t.TempDir())}))
	p.ask(topicRequest("T"), nil)
	ask := func(more ...string) *codec.Command {
		return request(codec.RequestQueryConsumerOffset, append([]string{"consumerGroup", "G", "topic", "T", "queueId", "0"}, more...)...)
	}
	require.Equal(t, "0", p.ask(ask(), nil).GetString("offset"))
	p.refused(ask("setZeroIfNotFound", "false"), protocol.ResponseQueryNotFound)
	p.send("T", 0, "between the question and the first pull")
	p.dispatched()
	require.Equal(t, "0", p.ask(ask(), nil).GetString("offset"))
	require.Len(t, p.pull("G", "T", 0, 0, "*", 0).records, 1)
}

// Proves that a group that has pulled and committed nothing, or committed -1, has no lag on an empty topic.
func TestNoNegativeOffsets(t *testing.T) {
	p := connect(t, startBroker(t, Options{Settings: settings(t, t.TempDir())}))
	p.ask(topicRequest("T"), nil)
	for queue := range 4 {
		p.pull("pulled", "T", queue, 0, "*", 0)
		p.b.meta.Groups.Find("committed")
		p.ask(request(codec.RequestUpdateConsumerOffset, "consumerGroup", "committed", "topic", "T", "queueId", strconv.Itoa(queue), "commitOffset", "-1"), nil)
	}
	for _, group := range []string{"pulled", "committed"} {
		var stats protocol.ConsumeStats
		p.ask(request(codec.RequestGetConsumeStats, "consumerGroup", group, "topic", "T"), &stats)
		require.Len(t, stats.OffsetTable, 4)
		for _, w := range stats.OffsetTable {
			require.Equal(t, protocol.OffsetWrapper{}, w, group)
		}
	}
}

// A reset works without a consumer: the next pull of each queue is sent to the new offset, and what was
// committed on the way is dropped.
func TestResetOffset(t *testing.T) {
	dir := t.TempDir()
	b := startBroker(t, Options{Settings: settings(t, dir)})
	p := connect(t, b)
	p.ask(topicRequest("T", "readQueueNums", "2", "writeQueueNums", "2"), nil)
	for range 5 {
		p.send("T", 0, "x")
	}
	p.dispatched()
	b.meta.Groups.Find("G")
	reset := func(more ...string) *codec.Command {
		return request(codec.RequestInvokeBrokerToResetOffset, append([]string{"topic", "T", "group", "G", "timestamp", "-1", "isForce", "true"}, more...)...)
	}
	q := func(id int32) protocol.MessageQueue {
		return protocol.MessageQueue{Topic: "T", BrokerName: "broker-a", QueueID: id}
	}
	p.refused(with(reset(), "topic", "U"), protocol.ResponseTopicNotExist)
	p.refused(with(reset(), "group", "H"), protocol.ResponseSubscriptionGroupNotExist)
	require.Equal(t, "Target offset 7 not in consume queue range [0-5]", p.refused(reset("queueId", "0", "offset", "7"), protocol.ResponseSystemError))

	commit := func(offset string) *codec.Command {
		return request(codec.RequestUpdateConsumerOffset, "consumerGroup", "G", "topic", "T", "queueId", "0", "commitOffset", offset)
	}
	p.ask(commit("5"), nil)
	var body codec.ResetOffsetBody
	p.ask(reset("queueId", "0", "offset", "2"), &body)
	require.Equal(t, map[protocol.MessageQueue]int64{q(0): 2}, body.OffsetTable)
	require.Equal(t, "Offset has been previously reset", string(p.ask(commit("5"), nil).Remark))
	require.EqualValues(t, 2, p.offset(codec.RequestQueryConsumerOffset, "consumerGroup", "G", "topic", "T", "queueId", "0"))

	// It survives a restart.
	require.NoError(t, stopBroker(b))
	b = startBroker(t, Options{Settings: settings(t, dir)})
	p = connect(t, b)
	require.Equal(t, "Offset has been previously reset", string(p.ask(commit("5"), nil).Remark))
	moved := p.pull("G", "T", 0, 5, "*", 0)
	require.Equal(t, protocol.ResponsePullOffsetMoved, moved.code)
	require.EqualValues(t, 2, moved.header.NextBeginOffset)
	require.Len(t, p.pull("G", "T", 0, 2, "*", 0).records, 3)
	require.Empty(t, p.ask(commit("3"), nil).Remark)

	p.ask(reset(), &body) // to the end, all queues
	require.Equal(t, map[protocol.MessageQueue]int64{q(0): 5, q(1): 0}, body.OffsetTable)
	first, err := b.store.StoreTime("T", 0, 0)
	require.NoError(t, err)
	p.ask(with(reset(), "timestamp", strconv.FormatInt(first-1, 10)), &body)
	require.Equal(t, map[protocol.MessageQueue]int64{q(0): 0, q(1): 0}, body.OffsetTable)
}

// A pull that is held hears of a reset, and of the end of its topic, at once.
func TestHeldPullHears(t *testing.T) {
	b := startBroker(t, Options{Settings: settings(t, t.TempDir())})
	p, admin := connect(t, b), connect(t, b)
	p.ask(topicRequest("T"), nil)
	hold := func() <-chan *codec.Command {
		answer := make(chan *codec.Command, 1)
		require.NoError(t, p.conn.Start(&remoting.Call{Request: pullRequest("G", "T", 0, 0, "*", time.Minute), Timeout: 2 * time.Minute, Done: func(c *remoting.Call) {
			if c.Err != nil {
				close(answer)
				return
			}
			answer <- c.Response.Clone()
		}}))
		p.conn.Flush()
		require.Eventually(t, func() bool { return b.heldPulls() == 1 }, eventually, tick)
		return answer
	}
	reset := request(codec.RequestInvokeBrokerToResetOffset, "topic", "T", "group", "Other", "timestamp", "-1", "isForce", "true")
	b.meta.Groups.Find("Other")
	answer := hold()
	admin.ask(reset, nil)
	require.Equal(t, 1, b.heldPulls(), "it is another group's")
	admin.ask(with(reset, "group", "G"), nil)
	got := parsePulled(t, <-answer)
	require.Equal(t, protocol.ResponsePullOffsetMoved, got.code)
	require.Equal(t, "OFFSET_RESET", got.remark)
	require.False(t, b.clients.Offsets.HasReset("G", "T", 0))
	require.True(t, b.clients.Offsets.HasReset("G", "T", 1))
	answer = hold()
	admin.ask(request(codec.RequestDeleteTopicInBroker, "topic", "T"), nil)
	require.Equal(t, protocol.ResponseTopicNotExist, parsePulled(t, <-answer).code)
}

// One group goes on where another one is; and the lowest offsets of all groups, which drops those of the
// groups that it is told to leave out, as in Apache.
func TestCloneAndCorrection(t *testing.T) {
	p := connect(t, startBroker(t, Options{Settings: settings(t, t.TempDir())}))
	for _, topic := range []string{"T", "U"} {
		p.ask(topicRequest(topic), nil)
	}
	set := func(group, topic string, queue int32, offset int64) {
		p.b.clients.Offsets.Commit([]byte(group), []byte(topic), queue, offset)
	}
	set("src", "T", 0, 4)
	set("src", "T", 1, 6)
	set("src", "U", 0, 9)
	set("src", "Unknown", 0, 1)
	p.ask(request(codec.RequestCloneGroupOffset, "srcGroup", "src", "destGroup", "one", "topic", "T", "offline", "false"), nil)
	require.Equal(t, []string{"T"}, p.b.clients.Offsets.TopicsOf("one"))
	p.ask(request(codec.RequestCloneGroupOffset, "srcGroup", "src", "destGroup", "all", "topic", "", "offline", "false"), nil)
	require.Equal(t, []string{"T", "U"}, p.b.clients.Offsets.TopicsOf("all"))
	require.Equal(t, map[int32]int64{0: 4, 1: 6, 2: 0, 3: 0}, p.b.clients.Offsets.Offsets("all", "T"), "src reads the other queues from 0")
	p.beat("c", "src", "U")
	p.ask(request(codec.RequestCloneGroupOffset, "srcGroup", "src", "destGroup", "two", "topic", "T", "offline", "false"), nil)
	require.Nil(t, p.b.clients.Offsets.TopicsOf("two"), "online and without the topic")
	p.ask(request(codec.RequestCloneGroupOffset, "srcGroup", "src", "destGroup", "two", "topic", "T", "offline", "true"), nil)
	require.Equal(t, []string{"T"}, p.b.clients.Offsets.TopicsOf("two"))

	set("low", "T", 0, 1)
	correct := func(filter string) map[int32]int64 {
		var b codec.CorrectionOffsetBody
		p.ask(request(codec.RequestQueryCorrectionOffset, "filterGroups", filter, "compareGroup", "behind", "topic", "T"), &b)
		return b.CorrectionOffsets
	}
	require.Equal(t, map[int32]int64{0: 1, 1: 6, 2: 0, 3: 0}, correct(""))
	set("behind", "T", 1, 2)
	require.Equal(t, map[int32]int64{0: 1, 1: 2, 2: 0, 3: 0}, correct(""))
	set("behind", "T", 0, 0)
	require.Equal(t, map[int32]int64{0: 4, 1: 6, 2: 0, 3: 0}, correct("low, behind"))
	require.Nil(t, p.b.clients.Offsets.TopicsOf("low"))

	var all codec.ConsumerOffsetWrapper
	p.ask(request(codec.RequestGetAllConsumerOffset), &all)
	require.Equal(t, map[int32]int64{0: 9, 1: 0, 2: 0, 3: 0}, all.OffsetTable["U@all"])
	require.NotNil(t, all.DataVersion)
	require.Contains(t, string(p.ask(request(codec.RequestGetAllDelayOffset), nil).Body), "offsetTable")
}

// Messages by key, unique key, time and id.
func TestQueryMessages(t *testing.T) {
	p := connect(t, startBroker(t, Options{Settings: settings(t, t.TempDir())}))
	var ids []string
	for i := range 3 {
		ids = append(ids, p.send("T", 0, strconv.Itoa(i), "KEYS", "k k"+strconv.Itoa(i), "UNIQ_KEY", "U"+strconv.Itoa(i)).GetString("msgId"))
	}
	p.dispatched()
	query := func(key string, more ...string) *codec.Command {
		return request(codec.RequestQueryMessage, append([]string{"topic", "T", "key", key, "maxNum", "32", "beginTimestamp", "0",
			"endTimestamp", "9223372036854775807"}, more...)...)
	}
	bodies := func(resp *codec.Command) (out []string) {
		for b := resp.Body; len(b) > 0; {
			var r message.Record
			require.NoError(t, message.ParseRecord(b, &r))
			out, b = append(out, string(r.Body)), b[r.Size:]
		}
		return out
	}
	before := p.b.store.Dispatched() // the broker may write a table into its log at any moment
	resp := p.ask(query("k"), nil)
	require.Equal(t, []string{"0", "1", "2"}, bodies(resp))
	indexed := mustInt(t, resp.GetString("indexLastUpdatePhyoffset"))
	require.GreaterOrEqual(t, indexed, before)
	require.LessOrEqual(t, indexed, p.b.store.Max())
	require.NotEmpty(t, resp.GetString("indexLastUpdateTimestamp"))
	require.Equal(t, []string{"1"}, bodies(p.ask(query("k1"), nil)))
	require.Equal(t, []string{"2"}, bodies(p.ask(query("U2", "_UNIQUE_KEY_QUERY", "true"), nil)))
	require.Len(t, bodies(p.ask(with(query("k"), "maxNum", "2"), nil)), 2)
	require.Equal(t, "can not find message, maybe time range not correct", p.refused(query("nope"), protocol.ResponseQueryNotFound))
	for _, topic := range []string{"Aa", "BB"} { // the index has the same hash for them, and not everybody may read both
		p.send(topic, 0, topic, "KEYS", "k")
		p.dispatched()
	}
	require.Equal(t, []string{"BB"}, bodies(p.ask(with(query("k"), "topic", "BB"), nil)))
	resp = p.call(with(query("k"), "endTimestamp", "5"))
	p.require(resp, protocol.ResponseQueryNotFound)
	require.NotEmpty(t, resp.GetString("indexLastUpdateTimestamp"), "how far the index is")

	id, err := message.ParseID(ids[1])
	require.NoError(t, err)
	require.Equal(t, []string{"1"}, bodies(p.ask(request(codec.RequestViewMessageByID, "offset", strconv.FormatInt(id.Pos, 10)), nil)))
	for _, pos := range []int64{id.Pos + 1, p.b.store.Max() + 1, 1 << 40, -1} {
		require.Equal(t, "can not find message by the offset, "+strconv.FormatInt(pos, 10),
			p.refused(request(codec.RequestViewMessageByID, "offset", strconv.FormatInt(pos, 10)), protocol.ResponseSystemError))
	}
}

// Every key that tools read is there, in the form in which they take it apart.
func TestRuntimeInfo(t *testing.T) {
	p := connect(t, startBroker(t, Options{Settings: settings(t, t.TempDir())}))
	p.send("T", 0, "x")
	p.send("T", 0, "late", "DELAY", "3")
	p.dispatched()
	p.pull("G", "T", 0, 0, "*", 0)
	var kv codec.KVTable
	p.ask(request(codec.RequestGetBrokerRuntimeInfo), &kv)
	var brief codec.KVTable
	p.ask(request(codec.RequestGetBrokerRuntimeInfo, "roleOnly", "true"), &brief)
	require.Empty(t, brief.Table, "it leads")
	who := request(codec.RequestGetBrokerRuntimeInfo, "replicationOnly", "true")
	needs, err := monitor.RuntimeInfoRight.Needs(nil, who)
	require.NoError(t, err)
	require.Empty(t, needs, "clients of every user look for the leader")
	p.ask(who, &brief)
	require.Equal(t, "leader", brief.Table["replicationRole"])
	require.NotContains(t, brief.Table, "runtime")
	forms := map[string]string{
		`^\d+$`: `brokerVersion bootTimestamp msgPutTotalYesterdayMorning msgPutTotalTodayMorning msgPutTotalTodayNow
			msgGetTotalYesterdayMorning msgGetTotalTodayMorning msgGetTotalTodayNow sendThreadPoolQueueSize sendThreadPoolQueueCapacity
			pullThreadPoolQueueSize pullThreadPoolQueueCapacity litePullThreadPoolQueueSize litePullThreadPoolQueueCapacity
			queryThreadPoolQueueSize queryThreadPoolQueueCapacity ackThreadPoolQueueSize ackThreadPoolQueueCapacity
			EndTransactionQueueSize EndTransactionThreadPoolQueueCapacity sendThreadPoolQueueHeadWaitTimeMills
			pullThreadPoolQueueHeadWaitTimeMills queryThreadPoolQueueHeadWaitTimeMills litePullThreadPoolQueueHeadWaitTimeMills
			ackThreadPoolQueueHeadWaitTimeMills pageCacheLockTimeMills earliestMessageTimeStamp commitLogMinOffset commitLogMaxOffset
			remainTransientStoreBufferNumbs dispatchBehindBytes dispatchMaxBuffer startAcceptSendRequestTimeStamp putMessageEntireTimeMax
			getMessageEntireTimeMax putMessageTimesTotal putMessageFailedTimes putMessageSizeTotal timerReadBehind timerOffsetBehind
			timerCongestNum`,
		`^\d+\.\d+ \d+\.\d+ \d+\.\d+$`: `putTps getTransferredTps getTransferedTps getTotalTps getFoundTps getMissTps`,
		`^\d+\.\d+$`:                   `putMessageAverageSize putLatency99 putLatency999 commitLogDiskRatio consumeQueueDiskRatio timerEnqueueTps timerDequeueTps`,
		`^V5_3_3$`:                     `brokerVersionDesc`,
		`^true$`:                       `brokerActive`,
		`^\d+(\.\d+)? .?i?B$`:          `remainHowManyDataToFlush remainHowManyDataToCommit`,
		`^\[ 0 days, 0 hours, 0 minutes, \d+ seconds \]$`: `runtime`,
		`^Total : .*iB, Free : .*iB\.$`:                   `commitLogDirCapacity`,
		`^\[<=0ms\]:\d+ \[0~10ms\]:`:                      `putMessageDistributeTime`,
		`^\d,1$`:                                          `scheduleMessageOffset_3`,
	}
	for form, keys := range forms {
		for _, key := range strings.Fields(keys) {
			require.Contains(t, kv.Table, key)
			require.Regexp(t, form, kv.Table[key], key)
		}
	}
	require.Equal(t, "2", kv.Table["msgPutTotalTodayNow"])
	require.Equal(t, "1", kv.Table["msgGetTotalTodayNow"])
	ratio, err := strconv.ParseFloat(kv.Table["commitLogDiskRatio"], 64)
	require.NoError(t, err)
	require.True(t, ratio > 0 && ratio <= 1)
	require.InDelta(t, time.Now().UnixMilli(), mustInt(t, kv.Table["earliestMessageTimeStamp"]), 60_000)

	require.Equal(t, "The stats <TOPIC_PUT_NUMS> <U> not exist", p.refused(request(codec.RequestViewBrokerStatsData, "statsName", "TOPIC_PUT_NUMS", "statsKey", "U"), protocol.ResponseSystemError))
	var stats codec.BrokerStatsData
	p.ask(request(codec.RequestViewBrokerStatsData, "statsName", "TOPIC_PUT_NUMS", "statsKey", "T"), &stats)
	// The broker may write a table into its log at any moment.
	before := p.b.store.Max()
	var ha codec.HARuntimeInfo
	p.ask(request(codec.RequestGetBrokerHAStatus), &ha)
	require.True(t, ha.Master)
	require.GreaterOrEqual(t, ha.MasterCommitLogMaxOffset, before)
	require.LessOrEqual(t, ha.MasterCommitLogMaxOffset, p.b.store.Stats().Appended)
}

func mustInt(t *testing.T, s string) int64 {
	t.Helper()
	n, err := strconv.ParseInt(s, 10, 64)
	require.NoError(t, err)
	return n
}

// Offsets and keys cover every acknowledged message although the dispatcher is behind. One that is stuck is waited for once.
func TestRequestsAwaitDispatch(t *testing.T) {
	for _, stuck := range []bool{false, true} {
		t.Run(fmt.Sprint("stuck=", stuck), func(t *testing.T) {
			t.Parallel()
			fs := vfstest.NewFaulty(vfstest.NewHeap())
			p := connect(t, startBroker(t, Options{Settings: settings(t, "/store"), FS: fs}))
			gate := vfstest.NewGate()
			defer gate.Open()
			fs.Add(vfstest.Rule{Op: vfs.OpCreate, Match: "*/index/*", Stall: gate}) // the first key makes the file
			p.send("T", 0, "x", message.PropKeys, "first")
			<-gate.Arrived()
			p.send("T", 0, "y", message.PropKeys, "second")

			at := []string{"topic", "T", "queueId", "0"}
			if stuck {
				require.EqualValues(t, 1, p.offset(codec.RequestGetMaxOffset, at...))
				for range 1000 { // a wait for each would outlast the time limit of the tests
					p.offset(codec.RequestGetMaxOffset, at...)
				}
				return
			}
			ask := func(req *codec.Command) <-chan *codec.Command {
				answer := make(chan *codec.Command, 1)
				require.NoError(t, p.conn.Start(&remoting.Call{Request: req, Done: func(c *remoting.Call) {
					if c.Err == nil {
						answer <- c.Response.Clone()
					}
					close(answer)
				}}))
				return answer
			}
			end := ask(request(codec.RequestGetMaxOffset, at...))
			found := ask(request(codec.RequestQueryMessage, "topic", "T", "key", "second", "maxNum", "1",
				"beginTimestamp", "0", "endTimestamp", fmt.Sprint(int64(math.MaxInt64))))
			pulled := ask(pullRequest("G", "T", 0, 1, "*", 0))
			atEnd := ask(pullRequest("G", "T", 0, 2, "*", 0))
			peeked := ask(request(codec.RequestPeekMessage, "consumerGroup", "H", "topic", "T", "queueId", "0", "maxMsgNums", "2"))
			p.offset(codec.RequestGetMinOffset, at...) // all have reached the broker
			gate.Open()
			require.Equal(t, "2", (<-end).GetString("offset"))
			require.NoError(t, (<-found).Err())
			require.Equal(t, []string{"y"}, parsePulled(t, <-pulled).bodies())
			require.EqualValues(t, protocol.ResponsePullNotFound, (<-atEnd).Code, "the offset is not moved back")
			require.Contains(t, string((<-peeked).Body), "second")
		})
	}
}
