//go:build interop

package interop

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/engine/storetool"
	"rmq/internal/disk/format"
)

// TestFillers proves that Apache's recovery reads through fillers, an early blank and records with our checksum, and
// appends after them, and that we open the directory again.
func TestFillers(t *testing.T) {
	each(t, func(t *testing.T, l line, s sizes) {
		task := childTask{t.TempDir(), s, seed(t), l == store53}
		dir := task.Dir
		store, err := engine.Open(t.Context(), task.options())
		require.NoError(t, err)
		w := newWorkload(task.Seed, task.Newer)
		for store.Max() < s.Segment*3/2 {
			w.append(t, store)
		}
		end := store.Max()
		require.NoError(t, store.Close())

		// One page in the middle, and the last ones of the segment.
		name := filepath.Join(dir, "commitlog", format.FileName(0))
		log, err := os.ReadFile(name)
		require.NoError(t, err)
		clear(log[8192:12288])
		clear(log[s.Segment-8192:])
		require.NoError(t, os.WriteFile(name, log, 0o644))
		rep, err := storetool.Repair(t.Context(), storetool.Options{Dir: dir}, storetool.RepairOptions{InPlace: true})
		require.NoError(t, err)
		require.Len(t, rep.Filled, 2)

		// Without a checkpoint the recovery reads the whole log.
		require.NoError(t, os.Remove(filepath.Join(dir, "checkpoint")))
		require.NoError(t, os.WriteFile(filepath.Join(dir, "abort"), nil, 0o644))
		puts := l.run(t, dir, s, seedArg(t), "put="+n(50)).Puts
		require.GreaterOrEqual(t, puts[0].Pos, end)
		verify(t, s, dir, l == store49)

		store = s.Open(t, dir)
		for _, a := range append(w.acked, puts...) {
			lost := false
			for _, x := range rep.Filled {
				lost = lost || a.Pos >= x.From && a.Pos < x.To
			}
			if lost || a.NoEntry == 1 {
				continue
			}
			r, err := store.Get(a.Topic, a.Queue, a.Offset, 1, 1)
			require.NoError(t, err)
			require.Equal(t, a.Pos, r.LastPos, "%+v", a)
			r.Release()
		}
		require.NoError(t, store.Close())
	})
}
