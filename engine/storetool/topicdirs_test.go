package storetool

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/engine/internal/enginetest"
	"rmq/internal/base/vfs/vfstest"
	"rmq/message"
)

// Proves that a repair records a lost message in the queue of its own topic, if the file system confuses or rejects
// the name of that topic.
func TestRepairOnFoldingFileSystem(t *testing.T) {
	for _, lost := range []string{"Orders", "a|b"} {
		t.Run(lost, func(t *testing.T) {
			fsys := vfstest.FoldingFS{FS: vfstest.NewHeap()}
			o := engine.Options{FS: fsys, Dir: "/s", SegmentBytes: 16 << 10, QueueFileBytes: 400, MaxHashSlots: 50, MaxIndexEntries: 100}
			s, err := engine.Open(t.Context(), o)
			require.NoError(t, err)
			host := netip.MustParseAddrPort("127.0.0.1:10911")
			for _, topic := range []string{"orders", lost, "orders"} {
				rec, err := message.AppendRecord(nil, &message.Message{Topic: topic, Body: []byte("body of " + topic), BornHost: host, StoreHost: host})
				require.NoError(t, err)
				_, err = s.Append(t.Context(), rec)
				require.NoError(t, err)
			}
			require.NoError(t, s.Close())

			const segment = "/s/commitlog/00000000000000000000"
			content := string(enginetest.ReadWhole(t, fsys, segment))
			enginetest.PutFile(t, fsys, segment, strings.Replace(content, "body of "+lost, "BODY of "+lost, 1))
			_, err = Repair(t.Context(), Options{FS: fsys, Dir: "/s"}, RepairOptions{To: "/repaired"})
			require.NoError(t, err)

			repaired, err := Open(Options{FS: fsys, Dir: "/repaired"})
			require.NoError(t, err)
			report, err := repaired.Verify(t.Context(), VerifyOptions{})
			require.NoError(t, err)
			require.Zero(t, report.Faults, report.Findings)
			require.Len(t, enginetest.List(t, fsys, "/repaired/consumequeue"), 2)
		})
	}
}
