package storage

import (
	"bytes"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/message"
)

const fillSegment = 4096

// randomLog returns the bytes of a log of several segments, with all types of frames, and their headers.
func randomLog(rng *rand.Rand) (log []byte, frames []Header) {
	log = make([]byte, 5*fillSegment)
	prev := Header{}
	for {
		h := Header{Type: FrameData, Index: prev.Index + 1, Term: max(prev.Term, 1), PrevTerm: uint32(prev.Term)}
		var records [][]byte
		switch rng.IntN(6) {
		case 0:
			h.Type = FrameNoop
			h.Term++
		case 1:
			h.Type = FrameMeta
			records = append(records, bytes.Repeat([]byte("d"), 20+rng.IntN(200)))
		default:
			for range 1 + rng.IntN(4) {
				records = append(records, record("t", 0, bytes.Repeat([]byte("x"), rng.IntN(200))))
				h.Messages++
			}
		}

		size := HeaderBytes + len(slices.Concat(records...))
		pos := prev.End()
		if prev.Index == 0 {
			pos = 0
		}
		if left := fillSegment - pos%fillSegment; int64(size+BlankBytes) > left {
			if pos+left == int64(len(log)) {
				return log[:pos], frames
			}
			message.PutBlank(log[pos:], int32(left))
			pos += left
		}
		at := pos + HeaderBytes
		for _, rec := range records {
			if h.Type == FrameData {
				message.StampRecord(rec, 0, at, 1000)
			}
			at += int64(copy(log[at:], rec))
		}
		h.seal(log[pos:at], pos)
		frames = append(frames, h)
		prev = h
	}
}

// fillCopies fills the hole between two frames in the first of copies, and returns the result.
func fillCopies(t *testing.T, copies [][]byte, before, after Header) []byte {
	t.Helper()
	own := slices.Clone(copies[0])
	require.NoError(t, Framing{}.Fill(engine.Hole{
		From: before.End(), To: after.Pos, SegmentBytes: fillSegment,
		Before: own[before.Pos:before.End()], After: own[after.Pos:after.End()],
		Copies: func(pos int64, n int) (all [][]byte, _ error) {
			for _, b := range append([][]byte{own}, copies[1:]...) {
				all = append(all, slices.Clone(b[pos:][:n]))
			}
			return all, nil
		},
		Write: func(pos int64, b []byte) error {
			copy(own[pos:], b)
			return nil
		},
	}))
	return own
}

// readBack requires that log is a chain of valid frames, and returns the last index and the messages by position.
func readBack(t *testing.T, log []byte) (last uint64, messages map[int64][]byte) {
	t.Helper()
	messages = map[int64][]byte{}
	var prev Header
	for pos := int64(0); pos < int64(len(log)); {
		if isBlank(log[pos:], pos, fillSegment) {
			pos += fillSegment - pos%fillSegment
			continue
		}
		h, err := ParseHeader(log[pos:])
		require.NoError(t, err, "at %d", pos)
		require.NoError(t, Framing{}.CheckUnit(log[pos:h.End()], pos))
		require.Equal(t, prev.Index+1, h.Index)
		require.EqualValues(t, prev.Term, h.PrevTerm)
		require.GreaterOrEqual(t, h.Term, prev.Term)
		require.LessOrEqual(t, pos%fillSegment+int64(h.Len())+BlankBytes, int64(fillSegment))
		for at := pos + HeaderBytes; h.Type == FrameData && at < h.End(); {
			var r message.Record
			require.NoError(t, message.ParseRecord(log[at:h.End()], &r))
			require.NoError(t, Framing{}.Check(nil, at, &r))
			if !r.IsFiller() {
				messages[at] = log[at:][:r.Size]
			}
			at += int64(r.Size)
		}
		prev = h
		pos = h.End()
	}
	return prev.Index, messages
}

// Proves that a range which all members have lost becomes valid frames with the same number of entries, that every
// message outside the range survives, and that all members write the same bytes.
func TestFill(t *testing.T) {
	for seed := range uint64(150) {
		rng := rand.New(rand.NewPCG(seed, 1))
		log, frames := randomLog(rng)
		last, sent := readBack(t, log)
		before, after := frames[0], frames[len(frames)-1]

		from := before.End() + rng.Int64N(after.Pos-before.End())
		to := min(from+1+rng.Int64N([]int64{8, 500, 2 * fillSegment}[seed%3]), after.Pos)
		copies := [][]byte{slices.Clone(log), slices.Clone(log), slices.Clone(log)}
		for _, b := range copies {
			clear(b[from:to])
		}
		// One copy has lost more.
		clear(copies[0][max(from-300, before.End()):from])

		filled := fillCopies(t, copies, before, after)
		index, kept := readBack(t, filled)
		require.Equal(t, last, index, "seed %d", seed)
		for pos, rec := range sent {
			if pos+int64(len(rec)) <= from || pos >= to {
				require.Equal(t, rec, kept[pos], "seed %d, message at %d", seed, pos)
			}
		}
		slices.Reverse(copies)
		require.True(t, bytes.Equal(filled, fillCopies(t, copies, before, after)), "seed %d", seed)
	}
}

// Proves that a frame which is corrupt on every member, at different places, is restored exactly.
func TestFillRestores(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	log, frames := randomLog(rng)
	for i, h := range frames[1 : len(frames)-1] {
		var copies [][]byte
		for _, at := range rng.Perm(h.Len())[:3] {
			b := slices.Clone(log)
			b[h.Pos+int64(at)] ^= 4
			copies = append(copies, b)
		}
		require.True(t, bytes.Equal(log, fillCopies(t, copies, frames[i], frames[i+2])), "entry %d", h.Index)
	}
}

// Proves that a record whose checksum lies in a zeroed or foreign page is not kept as one that never had a checksum.
func TestRecordWithoutItsEnd(t *testing.T) {
	host := netip.MustParseAddrPort("127.0.0.1:1")
	for _, checksum := range []bool{true, false} {
		props := message.AppendProperty(message.Properties(nil), "note", "long enough to be overwritten")
		rec, err := message.AppendRecord(nil, &message.Message{
			Topic: "t", BornHost: host, StoreHost: host, Body: []byte("x"), Properties: props, CRCSlot: checksum,
		})
		require.NoError(t, err)
		message.StampRecord(rec, 0, 64, 1)
		require.Equal(t, rec, soundRecord([][]byte{rec}, 0, len(rec), 64))
		for _, with := range []byte{0, 'x'} {
			copy(rec[len(rec)-25:], bytes.Repeat([]byte{with}, 25))
			require.Nil(t, soundRecord([][]byte{rec}, 0, len(rec), 64))
		}
	}
}

// Proves that the body of a corrupt record is not kept as a record, with and without the header of its frame.
func TestFillSkipsBodies(t *testing.T) {
	const outerPos = 2 * HeaderBytes
	inner := record("Other", 0, []byte("never sent"))
	message.StampRecord(inner, 0, outerPos+88+200, 1000)
	outer := record("t", 0, slices.Concat(make([]byte, 200), inner, make([]byte, 200)))
	message.StampRecord(outer, 0, outerPos, 1000)
	sound := record("t", 0, []byte("sound"))
	message.StampRecord(sound, 1, outerPos+int64(len(outer)), 1000)

	log := slices.Concat(make([]byte, outerPos), outer, sound, make([]byte, HeaderBytes))
	end := int64(len(log) - HeaderBytes)
	before := Header{Type: FrameNoop, Index: 1, Term: 1}
	before.seal(log[:HeaderBytes], 0)
	data := Header{Type: FrameData, Index: 2, Term: 1, PrevTerm: 1, Messages: 2}
	data.seal(log[HeaderBytes:end], HeaderBytes)
	after := Header{Type: FrameNoop, Index: 3, Term: 1, PrevTerm: 1}
	after.seal(log[end:], end)

	for field, at := range map[string]int{"size": 2, "magic": 5, "body length": 86, "body": 100} {
		for header := range byte(2) {
			bad := slices.Clone(log)
			bad[outerPos+at] ^= 1
			bad[HeaderBytes+20] ^= header
			got := fillCopies(t, [][]byte{bad}, before, after)
			require.False(t, bytes.Contains(got, inner), field)
			require.True(t, bytes.Contains(got, sound), field)
		}
	}
}
