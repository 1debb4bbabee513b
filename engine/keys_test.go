package engine

import (
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine/internal/enginetest"
	"rmq/engine/internal/keyindex"
	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/disk/format"
	"rmq/message"
)

// TestIndexWhileClockStands proves that what Apache keeps of our index after a kill has no gap when
// all records have one store time, as they do while the clock is behind the last one: the files that
// its checkpoint rule leaves hold every key up to where its dispatch goes on. Kills come after a clean
// stop, without a checkpoint since and with one.
func TestIndexWhileClockStands(t *testing.T) {
	base := vfstest.NewHeap()
	o := small(base, "/s")
	now := time.UnixMilli(1_700_000_000_000)
	o.Clock = func() time.Time { return now }
	o.CheckpointPeriod = time.Hour
	positions := []int64{}
	put := func(s *Store, n int) {
		for range n {
			res := mustAppend(t, s, record("T", 0, []byte("body"), "k"))
			positions = append(positions, res.Pos)
		}
		require.NoError(t, s.WaitDispatched(context.Background(), "T", 0, int64(len(positions))))
	}
	kept := func() {
		t.Helper()
		img := base.KillImage()
		b := enginetest.ReadWhole(t, img, "/s/checkpoint")
		page, err := format.ParseCheckpointPage(b)
		require.NoError(t, err)
		entries := enginetest.List(t, img, "/s/index")
		have, end := 0, int64(-1)
		for _, e := range entries {
			b := enginetest.ReadWhole(t, img, "/s/index/"+e.Name())
			head, err := format.ParseIndexHeader(b)
			require.NoError(t, err)
			if head.EndTime > page.Index {
				continue
			}
			have += int(head.Count) - 1
			end = head.EndOffset
			slots := 0
			for i := range int(o.MaxHashSlots) {
				if binary.BigEndian.Uint32(b[format.IndexHeaderBytes+4*i:]) != 0 {
					slots++
				}
			}
			require.Equal(t, int(head.UsedSlots), slots, "%s is kept, its slots are not all there", e.Name())
		}
		want := 0 // the record at the end is indexed again
		for _, pos := range positions {
			if pos < end {
				want += 2
			}
		}
		require.GreaterOrEqual(t, have, want, "keys up to %d of %d records", end, len(positions))
	}

	s := open(t, o)
	put(s, 40)
	kept()
	require.NoError(t, s.Close())
	kept()
	for range 3 {
		s = open(t, o)
		put(s, 10)
		kept()
		put(s, 200)
		kept()
		require.NoError(t, s.Checkpoint(context.Background()))
		kept()
		put(s, 200)
		kept()
		require.NoError(t, s.Close())
		kept()
	}
}

// TestIndexHoleIsFilled proves that a directory of Apache's whose index lacks what stands before the
// start of a segment, as its own recovery leaves it, or before an index file, is adopted with a whole
// index; and that one without such a hole keeps its files.
func TestIndexHoleIsFilled(t *testing.T) {
	ctx := context.Background()
	for _, clean := range []bool{true, false} {
		for _, c := range []struct {
			name     string
			from, to int64 // log positions between which the index has nothing
			rebuilt  bool
		}{
			{"whole", 0, 0, false},
			{"in a file", 3*16<<10 - 5000, 3 * 16 << 10, true},
			{"at the start", 0, 16 << 10, true},
			{"no index", 0, math.MaxInt64, false},
		} {
			t.Run(fmt.Sprintf("%s, clean %t", c.name, clean), func(t *testing.T) {
				fsys := vfstest.NewHeap()
				o := small(fsys, "/s")
				s := open(t, o)
				all := fill(t, s, 7, 400)
				require.Greater(t, s.Max(), int64(5*16<<10))
				require.NoError(t, s.WaitDispatchedPos(ctx, s.Max()))
				if c.to > 0 {
					require.NoError(t, s.index.Truncate(ctx, c.from))
					reader := s.log.Reader()
					_, err := reader.Walk(min(c.to, s.Max()), s.Max(), true, func(_ int64, r *message.Record) bool {
						require.NoError(t, s.index.Put([]keyindex.Keys{s.index.KeysOf(r)}))
						return true
					})
					reader.Close()
					require.NoError(t, err)
				}
				if c.to == math.MaxInt64 {
					require.NoError(t, s.index.Reset(ctx))
				}
				require.NoError(t, s.Close())
				require.NoError(t, fsys.RemoveAll("/s/rmq"))
				if !clean {
					enginetest.PutFile(t, fsys, "/s/abort", "")
				}
				s = open(t, o)
				defer func() { require.NoError(t, s.Close()) }()
				require.True(t, s.Recovery().Adopted)
				require.Equal(t, c.rebuilt, s.Recovery().IndexRebuilt)
				if c.to < math.MaxInt64 {
					check(t, s, all)
				}
			})
		}
	}
}

// TestIndexIgnoresOtherNames proves that a file whose name is a number, but not a time, is not taken for an index file.
func TestIndexIgnoresOtherNames(t *testing.T) {
	heap := vfstest.NewHeap()
	o := small(heap, "/s")
	s := open(t, o)
	all := fill(t, s, 1, 20)
	require.NoError(t, s.Close())
	files := enginetest.List(t, heap, "/s/index")
	content := enginetest.ReadWhole(t, heap, "/s/index/"+files[0].Name())
	for _, name := range []string{"9", "99999999999999999"} {
		require.NoError(t, vfs.ReplaceFile(heap, "/s/index/"+name, content))
	}

	s = open(t, o)
	all = append(all, fill(t, s, 2, 2*int(o.MaxIndexEntries))...) // enough for another file
	check(t, s, all)
	require.NoError(t, s.Close())
}

// TestShortIndexFileAfterOtherWriter proves that a truncated index file is rebuilt although the checkpoint is not ours,
// and that it still counts as wrong options in a store without a manifest.
func TestShortIndexFileAfterOtherWriter(t *testing.T) {
	heap := vfstest.NewHeap()
	s := open(t, small(heap, "/s"))
	all := fill(t, s, 1, 20)
	require.NoError(t, s.Close())
	require.NoError(t, vfs.ReplaceFile(heap, "/s/index/"+enginetest.List(t, heap, "/s/index")[0].Name(), []byte("short")))
	page := enginetest.ReadWhole(t, heap, "/s/checkpoint")
	page[7]++
	require.NoError(t, vfs.ReplaceFile(heap, "/s/checkpoint", page))

	unknown := heap.KillImage()
	require.NoError(t, unknown.RemoveAll("/s/rmq"))
	_, err := Open(t.Context(), small(unknown, "/s"))
	require.ErrorContains(t, err, "the index sizes it was written with")

	s = open(t, small(heap, "/s"))
	check(t, s, all)
	require.NoError(t, s.Close())
}
