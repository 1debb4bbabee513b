package storetool

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs/vfstest"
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

// Proves that neither a replay, a repair nor the engine takes the body of a corrupt record for a record, also if the
// record before it is corrupt too.
func TestBodyIsNoRecord(t *testing.T) {
	h := vfstest.NewHeap()
	s := openEngine(t, asBroker(h, "store"))
	sendTo(t, s, 0, true)
	before := sendTo(t, s, 0, true).Pos
	pos := s.Max()
	_, err := s.Append(t.Context(), recordAt(t, "T", 0, append(make([]byte, 200), recordAt(t, "Other", pos+88+200, nil)...)))
	require.NoError(t, err)
	sendTo(t, s, 0, true)
	require.NoError(t, s.Close())

	for field, places := range map[string][]int64{
		"size": {pos + 2}, "magic": {pos + 5}, "position": {pos + 34}, "body length": {pos + 86}, "body": {pos + 100},
		"two records": {before + 100, pos + 5},
	} {
		img := h.KillImage()
		for _, place := range places {
			name, off := logFile(place)
			patch(t, img, name, off, add(1))
		}
		check := func(dir string) {
			x := mustOpen(t, Options{FS: img, Dir: dir})
			topics := map[string]int{}
			require.NoError(t, x.Records(t.Context(), func(r *message.Record) error { topics[string(r.Topic)]++; return nil }))
			require.Equal(t, map[string]int{"T": 4 - len(places)}, topics, "%s in %s", field, dir)
		}
		check("store")
		mustRepair(t, Options{FS: img, Dir: "store"}, RepairOptions{To: "copy"})
		check("copy")

		s := openEngine(t, asBroker(img, "store"))
		require.NoError(t, s.Repair(t.Context(), pos, 1))
		require.NoError(t, s.Close())
		check("store")
	}
}
