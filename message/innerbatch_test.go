package message

import (
	"bytes"
	"encoding/binary"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

var someKeys = BatchKeys{First: []byte("7F00000100002A9F7F0000010000FFF0")} // its counter soon wraps

func anyProperties(Properties) bool { return true }

// packed returns stamped inner batches of items that lack the unique key.
func packed(t require.TestingT, outer Message, items []byte, compression SysFlag) []byte {
	var frames []byte
	if compression != 0 {
		var ok bool
		frames, ok = AppendFrames(nil, items, compression)
		require.True(t, ok)
		outer.SysFlag |= FlagCompressed | compression

		size, err := FramesBytes(frames)
		require.NoError(t, err)
		back := make([]byte, size)
		require.NoError(t, UnpackFrames(back, frames, compression))
		require.Equal(t, items, back)
	}
	var b CheckedBatch
	require.True(t, b.Pack(&outer, items, frames, someKeys, anyProperties))
	log := make([]byte, b.Bytes())
	b.Put(log, 5, 1<<33, 99)

	// Raft encodes first and stamps later.
	later, offset := b.AppendPacked(nil), int64(5)
	for at := 0; at < len(later); at += RecordSize(later[at:]) {
		rec := later[at:][:RecordSize(later[at:])]
		StampRecord(rec, offset, 1<<33+int64(at), 99)
		offset += int64(Count(rec))
	}
	require.Equal(t, log, later)
	return log
}

// Proves that each member is the record that an ordinary topic would have, at a position that leads back to its batch.
func TestMembersMatchRecords(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		outer, _ := drawBatch(t)
		owns := rapid.SampledFrom([]string{"", "", "TAGS\x01a\x02", "open\x01end", "KEYS\x01k l\x02"})
		own, size := owns.Draw(t, "own"), rapid.SampledFrom([]int{1, 100, 40_000}).Draw(t, "size")
		var items []byte
		for i := range rapid.SampledFrom([]int{1, 4, 300, 5000}).Filter(func(n int) bool { return n*size < 1<<20 }).Draw(t, "count") {
			if i == 2 {
				own = owns.Draw(t, "own")
			}
			items, _ = AppendBatchItem(items, int32(i%3), bytes.Repeat([]byte{byte(i / 9)}, size), Properties(own))
		}
		var plain CheckedBatch
		require.True(t, plain.CheckWithKeys(outer, items, someKeys, anyProperties))
		want := make([]byte, plain.Bytes())
		plain.Put(want, 5, 0, 99)

		log := packed(t, *outer, items, rapid.SampledFrom([]SysFlag{0, FlagLZ4, FlagZstd}).Draw(t, "compression"))
		var r Record
		var b InnerBatch
		for rest := log; len(rest) > 0; rest = rest[r.Size:] {
			require.NoError(t, ParseRecord(rest, &r))
			require.NoError(t, r.CheckCRC())
			require.LessOrEqual(t, r.Count(), min(int(r.Size), MaxInnerMessages))
			last := r.PhysicalOffset + int64(r.Count()) - 1
			require.Equal(t, []int64{r.PhysicalOffset}, slices.Collect(FindInnerBatches(log, 1<<33, last)))
			require.NoError(t, b.Each(&r, func(m *Record) error {
				rec := want[:RecordSize(want)]
				want = want[len(rec):]
				StampRecord(rec, int64(binary.BigEndian.Uint64(rec[offQueue:])), r.PhysicalOffset+m.QueueOffset-r.QueueOffset, 99)
				if !bytes.Equal(rec, m.raw) {
					t.Fatalf("member %d is\n%q, want\n%q", m.QueueOffset, m.raw, rec)
				}
				return nil
			}))
		}
		require.Empty(t, want)
	})
}

// Proves that a frame cannot take more memory than it claims, or claim more than the limit.
func TestFramesAreBounded(t *testing.T) {
	items, _ := AppendBatchItem(nil, 0, make([]byte, 100_000), nil)
	for _, compression := range []SysFlag{FlagLZ4, FlagZstd, FlagZlib} {
		frames, ok := AppendFrames(nil, items, compression)
		require.True(t, ok)
		binary.BigEndian.PutUint32(frames[itemOffFlag:], 1000)
		require.ErrorContains(t, UnpackFrames(make([]byte, 1000), frames, compression), "too long")
		binary.BigEndian.PutUint32(frames[itemOffFlag:], MaxFrameBytes+1)
		_, err := FramesBytes(frames)
		require.ErrorContains(t, err, "the limit is 262144")
	}
}

// Any record either fails to open, or has as many sound members as it claims.
func FuzzInnerBatch(f *testing.F) {
	var items []byte
	for _, own := range []string{"", "TAGS\x01a\x02KEYS\x01k l", "UNIQ_KEY\x01u\x02"} {
		items, _ = AppendBatchItem(items, 1, []byte("a body"), Properties(own))
		outer := Message{Topic: "T", BornHost: sample().BornHost, StoreHost: sample().StoreHost, CRCSlot: true}
		for _, compression := range []SysFlag{0, FlagLZ4, FlagZstd} {
			f.Add(packed(f, outer, items, compression))
		}
	}
	f.Fuzz(func(t *testing.T, rec []byte) {
		for range FindInnerBatches(rec, 1<<33, 1<<33+1) {
			require.GreaterOrEqual(t, len(rec), InnerHeadBytes)
		}
		var r Record
		var b InnerBatch
		if ParseRecord(rec, &r) != nil || !r.SysFlag.Has(FlagInnerBatch) || b.Skim(&r) != nil {
			return
		}
		for key := range b.IndexKeys() {
			require.Less(t, len(key), MaxFrameBytes)
		}
		if b.Open(&r) != nil {
			return
		}
		for i := range r.Count() {
			var m Record
			require.NoError(t, ParseRecord(b.AppendRecord(nil, i), &m))
			require.NoError(t, m.CheckCRC())
			require.EqualValues(t, b.RecordBytes(i), m.Size)
		}
	})
}

// Any body of a request either fails, or becomes records that open.
func FuzzFrames(f *testing.F) {
	items, _ := AppendBatchItem(nil, 1, []byte("a body"), Properties("TAGS\x01a\x02"))
	for _, compression := range []SysFlag{FlagLZ4, FlagZstd} {
		frames, _ := AppendFrames(nil, bytes.Repeat(items, 3), compression)
		f.Add(frames, compression == FlagZstd)
	}
	f.Fuzz(func(t *testing.T, frames []byte, zstd bool) {
		outer := Message{Topic: "T", SysFlag: FlagCompressed | FlagLZ4, CRCSlot: true, BornHost: sample().BornHost, StoreHost: sample().StoreHost}
		if zstd {
			outer.SysFlag = FlagCompressed | FlagZstd
		}
		size, err := FramesBytes(frames)
		if err != nil || size > 1<<20 {
			return
		}
		items := make([]byte, size)
		var b CheckedBatch
		if UnpackFrames(items, frames, outer.SysFlag) != nil || !b.Pack(&outer, items, frames, someKeys, anyProperties) {
			return
		}
		var r Record
		for rest := b.AppendPacked(nil); len(rest) > 0; rest = rest[r.Size:] {
			require.NoError(t, ParseRecord(rest, &r))
			require.NoError(t, new(InnerBatch).Open(&r))
		}
	})
}
