package storetool

import (
	"context"
	"os"
	"path"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine/internal/enginetest"
	"rmq/internal/base/vfs"
)

// Proves that the repair of a zeroed log announces its wait for the disk, and does not wait for files without blocks.
func TestRepairOfZeroedLog(t *testing.T) {
	for _, sparse := range []bool{false, true} {
		o := small(vfs.OS, t.TempDir()+"/s")
		s := openEngine(t, o)
		fill(t, s, 1, 10)
		require.NoError(t, s.Close())
		for _, e := range enginetest.List(t, vfs.OS, o.Dir+"/commitlog") {
			name := path.Join(o.Dir, "commitlog", e.Name())
			require.NoError(t, os.WriteFile(name, make([]byte, o.SegmentBytes), 0o644))
			if sparse {
				require.NoError(t, os.Truncate(name, 0))
				require.NoError(t, os.Truncate(name, o.SegmentBytes))
			}
		}

		ctx, cancel := context.WithCancelCause(t.Context())
		_, err := Repair(ctx, Options{Dir: o.Dir}, RepairOptions{Waiting: func(why error, _ time.Duration) { cancel(why) }})
		cancel(nil)
		if sparse {
			require.NoError(t, err)
		} else {
			require.ErrorIs(t, err, errOnlyZeros)
		}
	}
}
