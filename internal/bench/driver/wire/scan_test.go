package wire

import (
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/ledger"
	"rmq/message"
)

// Proves that the scan writes to no file of a store, not even to recover it, and reports a corrupt record.
func TestScanChangesNothing(t *testing.T) {
	n := &cluster.Node{Store: t.TempDir()}
	o := StoreOptions(n, 64<<10)
	require.True(t, o.Retention.Disabled)
	o.QueueFileBytes = 400
	o.IndexDisabled = true
	st, err := engine.Open(t.Context(), o)
	require.NoError(t, err)
	host := netip.MustParseAddrPort("127.0.0.1:1")
	rec, err := message.AppendRecord(nil, &message.Message{Topic: "T", Body: make([]byte, 500), BornHost: host, StoreHost: host})
	require.NoError(t, err)
	_, err = st.Append(t.Context(), rec)
	require.NoError(t, err)
	require.NoError(t, st.Close())

	files := func() map[string]string {
		all := map[string]string{}
		require.NoError(t, filepath.WalkDir(n.Store, func(path string, d fs.DirEntry, err error) error {
			require.NoError(t, err)
			info, err := d.Info()
			require.NoError(t, err)
			content, _ := os.ReadFile(path) // a directory has none
			all[path] = info.ModTime().String() + string(content)
			return nil
		}))
		return all
	}
	segment := filepath.Join(n.Segments(), "00000000000000000000")
	log, err := os.ReadFile(segment)
	require.NoError(t, err)
	log[200] ^= 1
	require.NoError(t, os.WriteFile(segment, log, 0o644))

	before := files()
	a := ledger.NewAuditor(1, &ledger.Books{})
	require.NoError(t, new(session).scan(t.Context(), a, n))
	require.Contains(t, ledger.Outcome(a).Note, "corrupt or missing")
	require.Equal(t, before, files())
}
