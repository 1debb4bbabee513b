package frame_test

import (
	"bytes"
	"errors"
	"net/netip"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"rmq/engine/internal/disk"
	"rmq/engine/internal/frame"
	"rmq/internal/base/watermark"
	"rmq/message"
)

const (
	testSegment = 4 * disk.PageBytes
	bodyAt      = 88 // in a record with IPv4 hosts
)

// recordFor returns a record that is sound at pos.
func recordFor(t require.TestingT, pos int, body []byte) []byte {
	host := netip.MustParseAddrPort("10.0.0.1:1")
	b, err := message.AppendRecord(nil, &message.Message{Topic: "T", BornHost: host, StoreHost: host, Body: body, CRCSlot: true})
	require.NoError(t, err)
	message.StampRecord(b, 0, int64(pos), 1)
	return b
}

// carrierFor returns a record for pos whose body has a forged record after pad bytes.
func carrierFor(t require.TestingT, pos, pad int) []byte {
	return recordFor(t, pos, append(bytes.Repeat([]byte{'x'}, pad), recordFor(t, pos+bodyAt+pad, nil)...))
}

// scannerOf reads log through a window, and borrows from chunks of that size unless it is 0.
func scannerOf(log []byte, window int, chunk int64) *frame.Scanner {
	src := frame.Source{Most: window, Read: func(pos int64, b []byte) (int, error) { return copy(b, log[pos:]), nil }}
	if chunk > 0 {
		src.Lend = func(pos int64) []byte { return log[pos:min(pos-pos%chunk+chunk, int64(len(log)))] }
	}
	l := frame.NewFormat(frame.Plain{}, testSegment, new(watermark.Mark))
	return l.Scan(src)
}

// walked returns the positions of the records that Walk and Resume find.
func walked(c *frame.Scanner, end int64) (found []int) {
	for pos := int64(0); pos < end; {
		var err error
		pos, err = c.Walk(pos, end, true, func(pos int64, _ *message.Record) bool {
			found = append(found, int(pos))
			return true
		})
		if err != nil {
			pos = c.Resume(pos, end)
		}
	}
	return found
}

// stepped returns the positions of the records that a Cursor finds.
func stepped(t *rapid.T, s *frame.Scanner, end int64) (found []int) {
	c := &frame.Cursor{Scanner: s, Limit: func() int64 { return end }}
	for c.Pos < end {
		pos, rec, err := c.Next(end)
		if errors.Is(err, frame.ErrCorruptFrame) {
			err = c.Skip(t.Context(), end)
		}
		require.NoError(t, err)
		if rec != nil {
			found = append(found, int(pos))
		}
	}
	return found
}

// Proves that all sources and both readers agree on a corrupt log, find each untouched record, and take no body for a record.
func TestScanCorruptLog(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		type placed struct{ from, forged, to int }
		var records []placed
		var sound []byte
		for _, pad := range rapid.SliceOfN(rapid.IntRange(0, 9000), 30, 60).Draw(t, "pads") {
			if left := testSegment - len(sound)%testSegment; len(carrierFor(t, 0, pad))+frame.BlankBytes > left {
				sound = append(sound, make([]byte, left)...)
				message.PutBlank(sound[len(sound)-left:], int32(left))
			}
			pos := len(sound)
			sound = append(sound, carrierFor(t, pos, pad)...)
			records = append(records, placed{pos, pos + bodyAt + pad, len(sound)})
		}
		sound = append(sound, make([]byte, testSegment-len(sound)%testSegment)...)

		log := bytes.Clone(sound)
		for _, r := range rapid.SliceOfN(rapid.SampledFrom(records), 0, 6).Draw(t, "victims") {
			at := rapid.IntRange(r.from, r.to+frame.BlankBytes-1).Draw(t, "at")
			if rapid.IntRange(0, 3).Draw(t, "fault") == 3 {
				clear(log[at-at%disk.PageBytes:][:disk.PageBytes])
			} else {
				log[at] ^= 1 << rapid.IntRange(0, 7).Draw(t, "bit")
			}
		}
		changed := func(from, to int) (n int) {
			for i := from; i < to; i++ {
				if log[i] != sound[i] {
					n++
				}
			}
			return n
		}

		// Only its lengths set a body apart. If one is corrupt, the rest of the record and its neighbours must be the witnesses.
		unproven := map[int]bool{}
		for i, r := range records {
			lengthsHit := changed(r.from, r.from+bodyAt)+changed(r.forged, r.to) > 0
			unproven[r.forged] = lengthsHit && changed(records[max(i-1, 0)].from, records[min(i+1, len(records)-1)].to+frame.BlankBytes) > 1
		}
		proven := func(found []int) []int {
			return slices.DeleteFunc(slices.Clone(found), func(pos int) bool { return unproven[pos] })
		}

		end := int64(len(log))
		found := walked(scannerOf(log, 0, 0), end)
		window := rapid.IntRange(1, 600).Draw(t, "window")
		for _, chunk := range []int64{0, rapid.Int64Range(1, end).Draw(t, "chunk")} {
			require.Equal(t, found, walked(scannerOf(log, window, chunk), end))
			// A cursor also has the start of a segment as a witness.
			require.Equal(t, proven(found), proven(stepped(t, scannerOf(log, window, chunk), end)))
		}
		for _, r := range records {
			if changed(r.from, r.to) == 0 {
				require.Contains(t, found, r.from)
			}
			found = slices.DeleteFunc(found, func(pos int) bool { return pos == r.from })
		}
		require.Empty(t, proven(found), "forged records")
	})
}

// Proves that the search passes the body of a record whose size and magic are the last of many zeros, wherever they end.
func TestZerosIntoHeader(t *testing.T) {
	for pos := disk.PageBytes - 40; pos < disk.PageBytes+40; pos++ {
		log := make([]byte, testSegment)
		copy(log[pos+8:], carrierFor(t, pos, 10)[8:])
		require.Empty(t, walked(scannerOf(log, 0, 0), testSegment), "record at %d", pos)
	}
}

// Proves that a record whose size and length of properties are both too large hides no sound record.
func TestBothLengthsCorrupt(t *testing.T) {
	log := make([]byte, testSegment)
	second := copy(log, recordFor(t, 0, []byte("x")))
	copy(log[second:], recordFor(t, second, nil))
	log[0] ^= 1
	log[bodyAt+len("x")+1+len("T")] ^= 1
	require.Equal(t, []int{second}, walked(scannerOf(log, 0, 0), testSegment))
}

// Proves that a negative size is corruption at once, and not a record that needs more bytes.
func TestNegativeSize(t *testing.T) {
	log := make([]byte, testSegment)
	copy(log, recordFor(t, 0, nil))
	log[0] |= 0x80
	c := scannerOf(log, disk.PageBytes, 0)
	_, err := c.Verify(0, 1, testSegment/2)
	require.ErrorIs(t, err, message.ErrLength, "after reading %d bytes", c.BytesRead)
	require.Equal(t, disk.PageBytes, c.BytesRead)
}
