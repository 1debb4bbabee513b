package client

import (
	"bytes"
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"rmq/message"
)

// drawInnerBatches returns a response with the inner batches of one request.
func drawInnerBatches(t *rapid.T) []byte {
	var items, frames []byte
	for i := range rapid.IntRange(1, 80).Draw(t, "members") {
		own := rapid.SampledFrom([]string{"", "TAGS\x01Aa\x02", "TAGS\x01BB\x02KEYS\x01k\x02"}).Draw(t, "own")
		body := bytes.Repeat([]byte{byte(i)}, rapid.SampledFrom([]int{1, 100, 3000}).Draw(t, "size"))
		items, _ = message.AppendBatchItem(items, int32(i), body, message.Properties(own))
	}
	host := netip.MustParseAddrPort("127.0.0.1:10911")
	outer := message.Message{Topic: "T", BornHost: host, StoreHost: host, CRCSlot: true}
	if how := rapid.SampledFrom([]message.SysFlag{0, message.FlagZstd}).Draw(t, "compression"); how != 0 {
		if packed, ok := message.AppendFrames(nil, items, how); ok {
			frames, outer.SysFlag = packed, message.FlagCompressed|how
		}
	}
	var b message.CheckedBatch
	keys := message.BatchKeys{First: []byte("7F00000100002A9F7F0000010000FFF0")}
	require.True(t, b.Pack(&outer, items, frames, keys, func(message.Properties) bool { return true }))
	body := make([]byte, b.Bytes())
	b.Put(body, 0, 4096, 1)
	return body
}

// Proves that Poll and PollFunc get the messages of the records that a broker makes for other clients, wherever a poll ends.
func TestMembersMatchSplitRecords(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		body := drawInnerBatches(t)
		sub := newSubscription("T", Tags(rapid.SampledFrom([]string{"*", "Aa"}).Draw(t, "expression")), time.Now())
		var split []byte
		var r message.Record
		var b message.InnerBatch
		for rest := body; len(rest) > 0; rest = rest[r.Size:] {
			require.NoError(t, message.ParseRecord(rest, &r))
			require.NoError(t, b.Open(&r))
			for i := range b.Len() {
				split = b.AppendRecord(split, i)
			}
		}
		want, err := DecodeMessages(split, theQueue.BrokerName)
		require.NoError(t, err)
		from := rapid.IntRange(0, len(want)-1).Draw(t, "from")
		want = sub.keep(want[from:])

		p, _, next, err := verifyPulled(body, theQueue, int64(from), sub)
		require.NoError(t, err)
		if p.compressed {
			require.Equal(t, next, p.unpack(maxPullBytes, next))
		}
		var ahead readAhead
		ahead.add(p)
		check := func(i int, m MessageExt) {
			m.raw = m.Record()
			require.Equal(t, *want[i], m)
		}
		var kept []*MessageExt
		c, lent := newCursor(false), 0
		defer c.release()
		for ahead.count > 0 {
			part := ahead.take(nil, rapid.IntRange(1, ahead.count).Draw(t, "poll"))[0]
			kept = part.appendMessages(kept)
			c.each(&part, func(m *MessageExt) {
				check(lent, *m)
				lent++
			})
		}
		require.Len(t, want, lent)
		require.Len(t, kept, lent)
		for i, m := range kept {
			check(i, *m)
		}
	})
}
