package engine

import (
	"log/slog"
	"path"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/engine/internal/layout"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/lab/labtest"
)

// Proves that a kill while the log moves to another position is not taken for a loss of everything before it.
func TestKillWhileLogMoves(t *testing.T) {
	for _, op := range []string{"reset", "restart"} {
		t.Run(op, func(t *testing.T) {
			heap := vfstest.NewHeap()
			fsys := vfstest.NewFaulty(heap)
			o := small(fsys, "/s")
			s := open(t, o)
			move := s.ResetTo
			if op == "restart" {
				fill(t, s, 7, 50)
				move = func(pos int64) error { return s.Restart(t.Context(), pos) }
			}
			require.NoError(t, s.WaitPrepared(t.Context()))
			pos := 100*o.SegmentBytes + 1000

			var mu sync.Mutex
			var images []*vfstest.Heap
			fsys.Before(func(c vfstest.Call) {
				if c.N == 0 || path.Base(c.Path) == layout.Acked {
					return
				}
				if path.Base(c.Path) == layout.State && s.Appended() == pos {
					require.NoError(t, s.WaitPrepared(t.Context())) // the new segment may come before the new state
				}
				s.keeper.acked.record(0) // as its goroutine may at any moment
				mu.Lock()
				defer mu.Unlock()
				images = append(images, heap.KillImage())
			})
			require.NoError(t, move(pos))
			fsys.Before(nil)
			state := &layout.StoreState{}
			acked, err := layout.LoadAcked(heap, o.Dir, o.bootID(), state)
			require.NoError(t, err)
			require.Equal(t, pos, acked, "it is recorded again")
			require.NoError(t, s.Close())

			require.NotEmpty(t, images)
			for i, img := range images {
				var logged labtest.Text
				o.FS = img
				o.Logger = slog.New(slog.NewTextHandler(&logged, &slog.HandlerOptions{Level: slog.LevelError}))
				s := open(t, o)
				require.Nil(t, s.Recovery().Dropped, "kill %d", i)
				require.NoError(t, s.Close())
				require.Empty(t, logged.String(), "kill %d", i)
			}
		})
	}
}
