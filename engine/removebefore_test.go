package engine

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs/vfstest"
)

// TestRemoveBefore proves that only the messages before the point go, whenever the call comes, and that this survives a
// crash. A point whose time is too early belongs to another log, and removes nothing.
func TestRemoveBefore(t *testing.T) {
	for _, later := range []int{0, 5} {
		fs := vfstest.NewHeap()
		o := small(fs, "store")
		s := open(t, o)
		tagged(t, s, 60)
		require.NoError(t, s.Checkpoint(t.Context()))
		tagged(t, s, 10)
		point := s.End()
		tagged(t, s, later)
		remove := func(p LogPoint, want ...string) {
			changed, err := s.RemoveBefore(map[string]LogPoint{"T": p, "never seen": p})
			require.NoError(t, err)
			require.Equal(t, want, changed)
		}
		remove(LogPoint{Pos: point.Pos, Time: -1})
		remove(point, "T")
		remove(point)

		require.NoError(t, s.Flush(t.Context()))
		require.NoError(t, s.Checkpoint(t.Context()))
		o.FS = fs.CrashImage(1)
		s = reopen(t, s, o)
		low, high, _ := s.QueueRange("T", 1)
		require.Equal(t, [2]int64{70, int64(70 + later)}, [2]int64{low, high})
		next, hasMessages := s.QueuesOf("T")
		require.Equal(t, map[int32]int64{1: high}, next)
		require.Equal(t, later > 0, hasMessages)
		require.NoError(t, s.Close())
	}
}
