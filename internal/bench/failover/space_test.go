package failover

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs"
)

// Proves that a run fits its log to the disk: as asked where there is room, less with a note, refused where not even the
// first log fits.
func TestFit(t *testing.T) {
	const gib = int64(1 << 30)
	for _, x := range []struct {
		avail, log, max int64
		lowered         bool
		err             string
	}{
		{avail: 60, log: 2, max: 8},
		{avail: 36, log: 2, max: 8, lowered: true},
		{avail: 24, log: 2, max: 8, err: "has room for"},
		{avail: 5, log: 0, max: 8, err: "lower --log, --max-log and --segment"},
	} {
		o := Options{Log: x.log * gib, MaxLog: x.max * gib, SegmentBytes: gib, DataDir: "d"}
		u := vfs.Usage{Total: 100 * gib, Free: x.avail * gib, Avail: x.avail * gib}
		note, err := o.fit(u, 3)
		if x.err != "" {
			require.ErrorContains(t, err, x.err)
			continue
		}
		require.NoError(t, err)
		require.Equal(t, x.lowered, note != "")
		require.Equal(t, x.lowered, o.MaxLog < x.max*gib)
		require.LessOrEqual(t, 3*(o.MaxLog*110/100+2*gib+gib), (88-(100-x.avail))*gib, "what it takes is there")
		require.GreaterOrEqual(t, o.MaxLog, 2*o.Log)
	}
}
