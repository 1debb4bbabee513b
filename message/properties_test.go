package message

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// Proves that a Scanner finds what a plain scan finds, whatever it has seen before, and the tags that Get finds.
func TestScanner(t *testing.T) {
	piece := rapid.SampledFrom([]string{
		"UNIQ_KEY\x01u\x02", "UNIQ_KEY\x01other\x02", "UNIQ_KEY\x01\x02", "KEYS\x01k\x02", "KEYS\x01a b\x02",
		"TAGS\x01a\x02", "TAGS\x01b\x02", "TAGS\x01open", "WAIT\x01true\x02", "\x02",
		"__CRC32#\x010123456789\x02", "__CRC32#\x01\x02TAGS\x01abcd\x02",
	})
	rapid.Check(t, func(t *rapid.T) {
		var s Scanner
		tails := rapid.SliceOfN(rapid.SliceOfN(piece, 0, 3), 1, 2).Draw(t, "tails")
		for range 8 {
			var p Properties
			front := rapid.SliceOfN(piece, 0, 2).Draw(t, "front")
			for _, text := range slices.Concat(front, rapid.SampledFrom(tails).Draw(t, "tail")) {
				p = append(p, text...)
			}
			wantUniq, wantKeys, _ := p.Scan()
			uniq, keys, tags := s.Scan(p)
			require.Equal(t, [][]byte{wantUniq, wantKeys, p.Get(PropTags)}, [][]byte{uniq, keys, tags}, "%q", p)
		}
	})
}

// Proves that one checksum finds every flipped bit that both find.
func TestCheckOneCRC(t *testing.T) {
	host := netip.MustParseAddrPort("10.0.0.1:1")
	for _, slot := range []bool{true, false} {
		rec, err := AppendRecord(nil, &Message{Topic: "T", BornHost: host, StoreHost: host, Body: []byte("body"), CRCSlot: slot})
		require.NoError(t, err)
		StampRecord(rec, 1, 2, 3)
		var r Record
		require.NoError(t, ParseRecord(rec, &r))
		require.NoError(t, r.CheckOneCRC())
		for bit := range 8 * len(rec) {
			flipped := slices.Clone(rec)
			flipped[bit/8] ^= 1 << (bit % 8)
			if ParseRecord(flipped, &r) == nil {
				require.Equal(t, r.CheckCRC(), r.CheckOneCRC(), "bit %d", bit)
			}
		}
	}
}
