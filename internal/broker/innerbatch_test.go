package broker

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/broker/core/conf"
	"rmq/internal/disk/objectstore/s3test"
	"rmq/internal/lab/batches"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

const batchTopics = "defaultTopicQueueType=BatchCQ"

// numberedBatch returns messages m0, m1 and so on. Every tenth has the tag X.
func numberedBatch(form batches.Form, first, count int) *batches.Batch {
	b := &batches.Batch{Form: form, First: uint64(first)}
	for n := first; n < first+count; n++ {
		b.Add(fmt.Append(nil, "m", n), "TAGS", []string{"X", "Y"}[min(n%10, 1)], "KEYS", fmt.Sprint("k", n%50), "n", strconv.Itoa(n))
	}
	return b
}

// sendBatches stores 410 numbered messages in queue 0 of T, in batches of several sizes.
func (p *peer) sendBatches(form batches.Form) {
	p.tb.Helper()
	first := 0
	for _, count := range []int{1, 3, 6, 300, 100} {
		resp := p.ask(numberedBatch(form, first, count).Request(sendRequest("T", 0, "")), nil)
		require.Equal(p.tb, strconv.Itoa(first), resp.GetString("queueOffset"))
		first += count
	}
	p.dispatched()
}

// transcript returns what each way to read shows of those messages, without positions and times.
func (p *peer) transcript(byKey bool) (lines []string) {
	p.tb.Helper()
	note := func(what string, all ...message.Record) {
		require.NotEmpty(p.tb, all, what)
		for _, r := range all {
			props := r.Properties.Get
			lines = append(lines, fmt.Sprintf("%s: %s@%d %s %d %s %s %s %s", what, r.Topic, r.QueueOffset, r.Body, r.SysFlag,
				props("UNIQ_KEY"), props("TAGS"), props("KEYS"), props("n")))
		}
	}
	for _, from := range []int64{0, 7, 150, 409} {
		note("pull", p.pull("G", "T", 0, from, "*", 0).records...)
		note("tag", p.pull("G", "T", 0, min(from, 400), "X", 0).records...)
	}
	note("sql", parsePulled(p.tb, p.call(with(pullRequest("tool", "T", 0, 5, "n = 222", 0), "expressionType", "SQL92"))).records...)

	one := p.pull("G", "T", 0, 222, "*", 0).records[0]
	byID := p.ask(request(codec.RequestViewMessageByID, "offset", strconv.FormatInt(one.PhysicalOffset, 10)), nil)
	note("id", parseRecords(p.tb, byID.Body)...)
	for _, key := range []string{"k7", string(one.Properties.Get("UNIQ_KEY"))} {
		if byKey {
			query := request(codec.RequestQueryMessage, "topic", "T", "key", key, "maxNum", "5", "beginTimestamp", "0", "endTimestamp", "9999999999999")
			note("key", parseRecords(p.tb, p.ask(query, nil).Body)...)
		}
	}
	p.ask(sendBackRequest(&one, "G", -1), nil)
	note("dead letter", p.await("%DLQ%G", 0, 0))

	for range 2 {
		for _, m := range p.pop(popRequest("P", "T", time.Hour, 0, "initMode=0", "maxMsgNums=7")) {
			lines = append(lines, fmt.Sprint("pop: ", m.offset, m.body, p.ack("P", "T", m)))
		}
	}
	return append(lines, fmt.Sprint("end: ", p.offset(codec.RequestGetMaxOffset, "topic", "T", "queueId", "0")))
}

// plainTranscript is that of Apache's batches on an ordinary topic.
func plainTranscript(t *testing.T, byKey bool) []string {
	t.Helper()
	b, p := startSmall(t, "enablePropertyFilter=true")
	p.sendBatches(batches.Full)
	require.False(t, b.store.HasInnerBatches())
	return p.transcript(byKey)
}

// Proves that every way to read gives the same messages, whatever the form of their batch and the kind of their topic.
func TestCompactBatches(t *testing.T) {
	t.Parallel()
	want := plainTranscript(t, true)
	for _, kind := range []string{protocol.SimpleQueue, protocol.BatchQueue} {
		for form := range batches.Forms {
			b, p := startSmall(t, "enablePropertyFilter=true", "defaultTopicQueueType="+kind)
			p.sendBatches(form)
			require.Equal(t, want, p.transcript(true), "%v on %s", form, kind)
			require.Equal(t, kind == protocol.BatchQueue, b.store.HasInnerBatches())
			until(t, "no memory is counted", func() bool { return b.produce.SendBytes.Load() == 0 })
		}
	}
}

// Proves that this also holds for replicas, and for messages that only the bucket has.
func TestInnerBatchesInReplicasAndBucket(t *testing.T) {
	t.Parallel()
	want := plainTranscript(t, false)
	for form, topology := range map[batches.Form]string{batches.Full: "single", batches.Zstd: "pair", batches.Compact: "raft"} {
		s3 := s3test.Start(t)
		var all []*conf.Settings
		for _, own := range nodesOf(t, topology) {
			all = append(all, tiered(t, s3, t.TempDir(), append(own, batchTopics, "enablePropertyFilter=true", "slaveReadEnable=true", "maxMessageSize=49152")...))
		}
		nodes := startNodes(t, all)
		p := connect(t, nodes[0])
		p.sendBatches(form)
		for _, b := range nodes {
			until(t, "each node has all", func() bool {
				_, high, _ := b.store.QueueRange("T", 0)
				return high == 410 && b.store.HasInnerBatches()
			})
		}
		p.evict()
		require.True(t, nodes[0].store.Cold("T", 0, 409))
		require.Len(t, p.readAll("T", 0, "*"), 410)
		require.Equal(t, want, p.transcript(false), topology)
	}
}

// Proves that a topic can change its kind in both directions, that Apache's producers get an id for each message, and that a
// waiting pull wakes for a tag in the middle of a batch.
func TestTopicChangesKind(t *testing.T) {
	b, p := startSmall(t)
	var ids []string
	for i, kind := range []string{protocol.SimpleQueue, protocol.BatchQueue, protocol.SimpleQueue} {
		p.setTopic("T", "+queue.type="+kind)
		woken := make(chan pulled)
		go func() { woken <- p.pull("G", "T", 0, int64(10*i), "X", time.Minute) }()
		resp := p.ask(numberedBatch(batches.Full, 5+10*i, 10).Request(sendRequest("T", 0, "")), nil)
		require.Equal(t, []string{fmt.Sprint("m", 10+10*i)}, (<-woken).bodies())
		require.Equal(t, i > 0, b.store.HasInnerBatches())
		ids = append(ids, strings.Split(resp.GetString("msgId"), ",")...)
	}
	p.dispatched()
	var got []string
	for _, r := range p.pull("G", "T", 0, 0, "*", 0).records {
		got = append(got, r.ID().String())
	}
	require.Equal(t, ids, got)

	whole := with(pullRequest("G", "T", 0, 12, "*", 0), "sysFlag", strconv.Itoa(codec.PullSubscription|codec.PullWholeBatches))
	records := parsePulled(t, p.call(whole)).records
	require.Len(t, records, 11)
	require.Equal(t, 10, records[0].Count())
}

// Proves that a malformed compact batch stores nothing, and that its response names the cause.
func TestCompactBatchRejected(t *testing.T) {
	b, p := startSmall(t, batchTopics, "maxMessageSize=65536")
	send := func(form batches.Form, count int) *codec.Command {
		return numberedBatch(form, 0, count).Request(sendRequest("T", 0, ""))
	}
	torn := send(batches.Zstd, 50)
	torn.Body = slices.Clone(torn.Body)
	torn.Body[40] ^= 0xFF
	for cause, req := range map[string]*codec.Command{
		"UNIQ_KEY of 32 to 56":                with(send(batches.Compact, 5), "i", "UNIQ_KEY\x01short\x02"),
		"the limit is 65536 (maxMessageSize)": send(batches.Zstd, 3000),
		"decompress":                          torn,
		"the system flag of an inner batch":   with(sendRequest("T", 0, "forged"), "f", "128"),
	} {
		require.Contains(t, p.refused(req, protocol.ResponseMessageIllegal), cause)
	}
	_, high, _ := b.store.QueueRange("T", 0)
	require.Zero(t, high)
	require.Zero(t, b.produce.SendBytes.Load())
}

// Proves that a quota counts the members of a compressed batch.
func TestQuotaCountsMembers(t *testing.T) {
	_, p := startSmall(t, batchTopics)
	p.setTopic("T", "+quota.send.messages=1")
	require.NoError(t, p.conn.Start(sendCall(numberedBatch(batches.LZ4, 0, 1000).Request(sendRequest("T", 0, "")), make(chan error, 1))))
	p.refused(sendRequest("T", 0, "one more"), protocol.ResponseFlowControl)
}
