package resume

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/message"
)

// recordAt returns a record of a topic that is sound at pos.
func recordAt(t *testing.T, topic string, pos int64, body []byte) []byte {
	t.Helper()
	host := netip.MustParseAddrPort("10.0.0.1:1")
	b, err := message.AppendRecord(nil, &message.Message{Topic: topic, BornHost: host, StoreHost: host, Body: body, CRCSlot: true})
	require.NoError(t, err)
	message.StampRecord(b, 0, pos, 1)
	return b
}

// Proves that the search passes the record in a body and no sound record, whichever bit has flipped. All records have 256
// bytes, so that a corrupt size points at a sound one.
func TestEveryBit(t *testing.T) {
	const start, size, bodyBytes = 4096, 256, 144
	for _, following := range []int64{0, 8} {
		body := make([]byte, bodyBytes)
		copy(body, recordAt(t, "Other", start+bodyAtV4, []byte("never sent")))
		log := recordAt(t, "T", start, body)
		require.Len(t, log, size)
		for i := range following {
			log = append(log, recordAt(t, "T", start+(i+1)*size, make([]byte, bodyBytes))...)
		}
		log = append(log, make([]byte, 4096)...)

		for bit := range 8 * size {
			b := slices.Clone(log)
			b[bit/8] ^= 1 << (bit % 8)
			next := InRecords(b, start).After(start) - start
			require.True(t, next >= bodyAtV4+bodyBytes && next <= size, "bit %d: resumes at %d", bit, next)
		}
	}
}

// Proves that the body of a torn record is passed, and that the head of a record from another place hides nothing.
func TestTornAndMisdirected(t *testing.T) {
	b := recordAt(t, "T", 4096, slices.Repeat([]byte{1}, 1000))
	clear(b[512:])
	b = append(b, make([]byte, 512)...)
	require.EqualValues(t, 4096+bodyAtV4+1000, InRecords(b, 4096).After(4096))
	require.EqualValues(t, 8192+1, InRecords(b, 8192).After(8192))
}
