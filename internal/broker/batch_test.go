package broker

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/broker/core/metadata"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// batchRequest sends count messages with bodies of size bytes as one batch, whose header has the properties more.
func batchRequest(tb testing.TB, count, size int, more message.Properties, props ...string) *codec.Command {
	tb.Helper()
	var own message.Properties
	for i := 0; i < len(props); i += 2 {
		own = message.AppendProperty(own, props[i], props[i+1])
	}
	item, err := message.AppendBatchItem(nil, 0, bytes.Repeat([]byte("x"), size), own)
	require.NoError(tb, err)
	req := with(with(sendRequest("T", 0, string(bytes.Repeat(item, count))), "m", "true"), "i", string(more))
	req.Code = int32(codec.RequestSendBatchMessage)
	return req
}

// Proves that a batch is measured as it came: one of many small messages is taken up to maxMessageSize, though its records are far larger.
func TestLargeBatches(t *testing.T) {
	_, p := startSmall(t, "maxMessageSize=4194304", "mappedFileSizeCommitLog=67108864")
	const id = "7F00000100002A9F7F00000100002A9F" // as clients name each message
	offset := int64(0)
	for _, c := range []struct{ count, size int }{{20000, 100}, {30000, 10}, {4300, 900}, {100000, 1}} {
		req := batchRequest(t, c.count, c.size, nil, message.PropUniqKey, id[:min(len(id), c.size)])
		require.Less(t, len(req.Body), 4<<20)
		resp := p.call(req)
		p.require(resp, protocol.ResponseSuccess)
		require.Equal(t, c.count, strings.Count(resp.GetString("msgId"), ",")+1)
		offset += int64(c.count)
		_, high, _ := p.b.store.QueueRange("T", 0)
		require.LessOrEqual(t, high, offset)
	}
	p.dispatched()
	_, high, _ := p.b.store.QueueRange("T", 0)
	require.Equal(t, offset, high)
	remark := p.refused(batchRequest(t, 45000, 100, nil), protocol.ResponseMessageIllegal)
	require.Contains(t, remark, "the limit is 4194304 (maxMessageSize)")
}

// Proves that a batch whose records do not fit into memory is refused before they are made.
func TestBatchBeyondMemory(t *testing.T) {
	b, p := startSmall(t, "maxMessageSize=16000000", "mappedFileSizeCommitLog=67108864", "memoryLimit=256M")
	remark := p.refused(batchRequest(t, 500000, 1, nil), protocol.ResponseMessageIllegal)
	require.Contains(t, remark, "send fewer at once")
	others := b.produce.MaxSendBytes*5/4 - 1000 // with the reserve for connections that have little in flight
	b.produce.SendBytes.Add(others)
	remark = p.refused(batchRequest(t, 100, 1, nil), protocol.ResponseSystemBusy)
	require.Contains(t, remark, "memoryLimit")
	b.produce.SendBytes.Add(-others)
	p.require(p.call(batchRequest(t, 100, 1, nil)), protocol.ResponseSuccess)
	require.Eventually(t, func() bool { return b.produce.SendBytes.Load() == 0 }, eventually, time.Millisecond)
}

// batchOf sends one message for each list of properties, as a batch whose header has the properties header.
func batchOf(tb testing.TB, header string, own ...string) *codec.Command {
	tb.Helper()
	req := batchRequest(tb, 0, 0, message.Properties(header))
	for _, props := range own {
		var err error
		req.Body, err = message.AppendBatchItem(req.Body, 0, []byte("x"), message.Properties(props))
		require.NoError(tb, err)
	}
	return req
}

// Proves that a message of a batch is stored as if it had come alone: with its own properties, and none of the header.
func TestBatchHeaderStaysOutOfMessages(t *testing.T) {
	_, p := startSmall(t)
	const header = "KEYS\x01a b\x02TAGS\x01H\x02UNIQ_KEY\x01BATCH\x02user\x01h\x02__SHARDING_KEY\x01h\x02__LITE_TOPIC\x01h\x02"
	p.require(p.call(batchOf(t, header,
		"KEYS\x01a\x02TAGS\x01A\x02UNIQ_KEY\x01ONE\x02user\x01u",
		"KEYS\x01b\x02POP_CK\x01of an earlier delivery\x02CLUSTER\x01other\x02",
		"",
	)), protocol.ResponseSuccess)
	p.dispatched()

	records := p.pull("G", "T", 0, 0, "*", 0).records
	require.Len(t, records, 3)
	ids := map[string]bool{}
	for i, want := range []string{"KEYS\x01a\x02TAGS\x01A\x02user\x01u\x02", "KEYS\x01b\x02", ""} {
		got := records[i].Properties
		require.Equal(t, want+string(p.b.produce.BrokerProps), string(message.AppendPropertiesWithout([]byte(nil), got, message.PropUniqKey)))
		ids[string(got.Get(message.PropUniqKey))] = true
	}
	require.Len(t, ids, 3)
	require.True(t, ids["ONE"] && !ids["BATCH"] && !ids[""], ids)

	for _, timed := range []string{"DELAY\x013", "TIMER_DELAY_SEC\x013"} {
		require.Contains(t, p.refused(batchOf(t, timed, ""), protocol.ResponseMessageIllegal), "delivery time")
	}
}

// Proves that large batches, which the store encodes, are stored like small ones and keep their order among them, and that each
// id of a response names its message. A property of the broker's in one message sends the batch the other way.
func TestLargeBatchesAmongSmallOnes(t *testing.T) {
	_, p := startSmall(t, "maxMessageSize=65536")
	var want, ids []string
	for _, c := range []struct {
		count int
		last  string
	}{{2, ""}, {90, ""}, {1, ""}, {90, "CLUSTER\x01other\x02"}, {90, ""}} {
		own := make([]string, c.count)
		for i := range own {
			own[i] = fmt.Sprintf("UNIQ_KEY\x017F00000100002A9F7F000001%08X\x02TAGS\x01A\x02", len(want))
			want = append(want, own[i]+string(p.b.produce.BrokerProps))
		}
		own[c.count-1] += c.last
		resp := p.call(batchOf(t, "KEYS\x01header\x02", own...))
		p.require(resp, protocol.ResponseSuccess)
		require.Equal(t, strconv.Itoa(len(ids)), resp.GetString("queueOffset"))
		ids = append(ids, strings.Split(resp.GetString("msgId"), ",")...)
	}
	p.dispatched()

	for next := 0; next < len(want); {
		records := p.pull("G", "T", 0, int64(next), "A", 0).records
		require.NotEmpty(t, records)
		for _, r := range records {
			require.Equal(t, want[next], string(r.Properties))
			require.Equal(t, ids[next], message.ID{Host: p.b.produce.StoreHost, Pos: r.PhysicalOffset}.String())
			next++
		}
	}
	require.Eventually(t, func() bool { return p.b.produce.SendBytes.Load() == 0 }, eventually, time.Millisecond)
}

// Proves that the messages of a batch choose its queue by their priority, and that the header does not.
func TestBatchOfPriorities(t *testing.T) {
	b, p := startSmall(t)
	topic := metadata.NewTopicConfig("T", 4, protocol.PermRead|protocol.PermWrite)
	topic.Attributes["message.type"] = "PRIORITY"
	require.NoError(t, b.meta.Topics.Put(t.Context(), topic))

	const priority = message.PropPriority + "\x01"
	resp := p.call(batchOf(t, priority+"1", "", priority+"3", priority+"7"))
	p.require(resp, protocol.ResponseSuccess)
	require.Equal(t, "3", resp.GetString("queueId"))
	require.Equal(t, "0", p.call(batchOf(t, priority+"1", "")).GetString("queueId"))
	remark := p.refused(batchOf(t, "", priority+"1", priority+"2"), protocol.ResponseMessageIllegal)
	require.Contains(t, remark, "the priorities 1 and 2")
}
