package message

import (
	"bytes"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// numbered returns properties as clients make them: the unique key ends in a counter.
func numbered(n int, more string) Properties {
	return Properties(fmt.Sprintf("%s\x017F00000100002A9F7F000001%08X\x02%s", PropUniqKey, n, more))
}

// drawBatch returns a batch whose items are mostly alike, with odd ones among them.
func drawBatch(t *rapid.T) (outer *Message, items []byte) {
	hosts := rapid.SampledFrom([]netip.AddrPort{sample().BornHost, netip.MustParseAddrPort("[2001:db8::1]:9")})
	outer = &Message{
		Topic:   strings.Repeat("T", rapid.SampledFrom([]int{1, 9, 127, 200}).Draw(t, "topic")),
		QueueID: 3, BornTimestamp: 17, BornHost: hosts.Draw(t, "born"), StoreHost: hosts.Draw(t, "store"),
		V2: true, CRCSlot: true,
		Properties: Properties(rapid.SampledFrom([]string{"", "CLUSTER\x01c\x02"}).Draw(t, "outer")),
	}
	mores := rapid.SampledFrom([]string{"", "TAGS\x01a\x02", "TAGS\x01b\x02", "open\x01end", "KEYS\x01k\x02"})
	more, flag := mores.Draw(t, "more"), int32(0)
	for i := range rapid.IntRange(1, 40).Draw(t, "items") {
		body := bytes.Repeat([]byte{byte(i)}, rapid.SampledFrom([]int{1, 7, 100, 3000}).Draw(t, "body"))
		props := numbered(i, more)
		switch rapid.IntRange(0, 120).Draw(t, "oddity") {
		case 100:
			more = mores.Draw(t, "more")
		case 101:
			flag++
		case 102:
			body = nil
		case 103:
			props = nil
		case 104:
			props = numbered(i, rapid.SampledFrom([]string{"DELAY\x013\x02", emptySlot}).Draw(t, "special"))
		case 105:
			props = numbered(i, "long\x01"+strings.Repeat("v", MaxPropertiesBytes-rapid.IntRange(47, 90).Draw(t, "room")))
		case 106, 107, 108, 109, 110:
			// As long as the others, but with other properties where they have the end of their key.
			copy(props[len(props)-len(more)-1-KeyEndBytes:], rapid.SampledFrom([]string{"\x02DELAY\x013", "\x02TAGS\x01xy"}).Draw(t, "end"))
		}
		var err error
		items, err = AppendBatchItem(items, flag, body, props)
		require.NoError(t, err)
	}
	return outer, items
}

// stampedBatch returns the records of a batch as a log has them.
func stampedBatch(outer *Message, items []byte, offset, pos int64) (recs []byte, sizes []int32, err error) {
	recs, _, err = AppendBatchRecords(nil, outer, items)
	for at := 0; at < len(recs); offset++ {
		n := RecordSize(recs[at:])
		StampRecord(recs[at:at+n], offset, pos+int64(at), 99)
		sizes = append(sizes, int32(n))
		at += n
	}
	return recs, sizes, err
}

// Proves that a batch that passes its check is written as the records that encoding and stamping each would give.
func TestCheckedBatchMatchesRecords(t *testing.T) {
	var b CheckedBatch
	passed := 0
	rapid.Check(t, func(t *rapid.T) {
		outer, items := drawBatch(t)
		if rapid.IntRange(0, 5).Draw(t, "corrupt") == 5 {
			items[rapid.IntRange(0, len(items)-1).Draw(t, "at")] ^= 1 << rapid.IntRange(0, 7).Draw(t, "bit")
		}
		plain := func(p Properties) bool { return string(p.Get(PropTags)) != "xy" }
		if !b.Check(outer, items, plain) {
			require.Zero(t, b.Bytes())
			return
		}
		passed++
		for props := range BatchProperties(items) {
			require.True(t, plain(props))
		}
		want, sizes, err := stampedBatch(outer, items, 5, 1<<33)
		require.NoError(t, err)
		got := bytes.Repeat([]byte{0xEE}, b.Bytes())
		b.Put(got, 5, 1<<33, 99)
		require.Equal(t, want, got)
		require.Equal(t, sizes, b.Sizes())
		requireMembers(t, b.AppendMembers(nil), want)
		head, err := Peek(want)
		require.NoError(t, err)
		require.Equal(t, head, b.Head())
	})
	require.Positive(t, passed)
}

// requireMembers checks that each record has the properties of the first one, with the end of the key that its member names.
func requireMembers(t *rapid.T, members []Member, recs []byte) {
	var first, r Record
	require.NoError(t, ParseRecord(recs, &first))
	key := first.Properties.Get(PropUniqKey)
	for _, m := range members {
		require.NoError(t, ParseRecord(recs, &r))
		require.Equal(t, r.Size, m.Size)
		own := slices.Concat(key[:len(key)-KeyEndBytes], m.KeyEnd[:])
		require.Equal(t, bytes.Replace(first.Properties.WithoutChecksum(), key, own, 1), []byte(r.Properties.WithoutChecksum()))
		recs = recs[r.Size:]
	}
	require.True(t, members == nil || len(recs) == 0)
}

// Proves that parsing a sibling would give its model with another body and key, whatever bit of the log is wrong.
func TestSiblingsMatchParsing(t *testing.T) {
	found := 0
	rapid.Check(t, func(t *rapid.T) {
		outer, items := drawBatch(t)
		log, _, err := stampedBatch(outer, items, 5, 4096)
		if err != nil {
			return
		}
		if rapid.Bool().Draw(t, "corrupt") {
			log[rapid.IntRange(0, len(log)-1).Draw(t, "at")] ^= 1 << rapid.IntRange(0, 7).Draw(t, "bit")
			log = log[:len(log)-rapid.IntRange(0, 20).Draw(t, "cut")]
		}
		var s Siblings
		var model Record
		for ParseRecord(log, &model) == nil {
			if log = log[model.Size:]; !s.Begin(&model, log) {
				continue
			}
			before := model
			for rec := s.Next(log); rec != nil; rec = s.Next(log) {
				before = requireSibling(t, &model, &before, rec, s.KeyEnd(rec))
				log = log[len(rec):]
				found++
			}
		}
	})
	require.Positive(t, found)
}

// requireSibling compares rec with its model and with the record before it, and returns it parsed.
func requireSibling(t *rapid.T, model, before *Record, rec Sibling, keyEnd []byte) (got Record) {
	require.NoError(t, ParseRecord(rec, &got))
	want := *model
	want.raw, want.Size, want.BodyCRC, want.Body, want.Properties = rec, int32(len(rec)), got.BodyCRC, got.Body, got.Properties
	want.QueueOffset, want.PhysicalOffset = before.QueueOffset+1, before.PhysicalOffset+int64(before.Size)
	require.Equal(t, want, got)

	body, props := rec.Parts(model)
	require.Equal(t, got.Body, body)
	require.Equal(t, got.Properties.WithoutChecksum(), props)
	require.Equal(t, got.CheckOneCRC() == nil, rec.Sound())

	uniq, keys, tags := model.Properties.Scan()
	gotUniq, gotKeys, gotTags := got.Properties.Scan()
	require.Equal(t, string(uniq[:len(uniq)-KeyEndBytes])+string(keyEnd), string(gotUniq))
	require.Equal(t, [][]byte{keys, tags}, [][]byte{gotKeys, gotTags})
	return got
}

// Proves that the ids of a batch are those of its records, also where the upper half of the position changes.
func TestIDsOfBatch(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		host := netip.MustParseAddrPort(rapid.SampledFrom([]string{"10.0.0.1:1", "[2001:db8::1]:9"}).Draw(t, "host"))
		first := ID{Host: host, Pos: 3<<32 - rapid.Int64Range(0, 5000).Draw(t, "before")}
		sizes := rapid.SliceOfN(rapid.Int32Range(MinRecordBytes, 1000), 0, 20).Draw(t, "sizes")
		var want []string
		id := first
		for _, size := range sizes {
			want = append(want, id.String())
			id.Pos += int64(size)
		}
		require.Equal(t, "x"+strings.Join(want, ","), string(AppendIDs([]byte("x"), first, sizes)))
	})
}
