package engine

import (
	"fmt"
	"maps"
	"math"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/engine/internal/enginetest"
	"rmq/engine/internal/layout"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/disk/format"
)

// requireKeys finds the first n messages of the fixture by their keys.
func (fx *derivedFixture) requireKeys(t *testing.T, s *Store, n int) {
	t.Helper()
	for i := range n {
		found, err := s.QueryKey("T", fmt.Sprint("k", i), 8, 0, math.MaxInt64)
		if err != nil || !slices.Equal(found, []int64{fx.places[i].Pos}) {
			t.Fatalf("key %d is found at %v: %v", i, found, err)
		}
	}
}

// indexFileOf returns the path of the oldest or the newest index file.
func indexFileOf(t *testing.T, fs *vfstest.Faulty, newest bool) string {
	entries := enginetest.List(t, fs, "/s/index")
	if newest {
		slices.Reverse(entries)
	}
	return "/s/index/" + entries[0].Name()
}

// TestIndexHeals proves that no corruption of an index file makes a query return too little, whether a query, the
// dispatcher or the scrubber meets it first.
func TestIndexHeals(t *testing.T) {
	fx := newDerivedFixture(t)
	harms := fx.harms()
	harms["directory"] = func(t *testing.T, fs *vfstest.Faulty, name string, _ int64) {
		require.NoError(t, fs.RemoveAll(path.Dir(name)))
	}
	entries := format.IndexHeaderBytes + int64(fx.o.MaxHashSlots)*format.IndexSlotBytes
	parts := map[string]int64{"head": 20, "slots": 80, "entries": entries + 20*format.IndexEntryBytes}

	turn := 0
	for _, kind := range slices.Sorted(maps.Keys(harms)) {
		for _, part := range slices.Sorted(maps.Keys(parts)) {
			wholeFile := !strings.HasSuffix(kind, "bit") && kind != "zeros" && kind != "other place"
			if wholeFile && part != "entries" {
				continue
			}
			turn++
			for st, state := range []string{"stopped", "killed", "running"} {
				newest := (turn+st)%2 == 0
				t.Run(fmt.Sprint(kind, "/", part, "/", state, "/newest=", newest), func(t *testing.T) {
					s, _ := fx.open(t, state, func(fs *vfstest.Faulty) {
						harms[kind](t, fs, indexFileOf(t, fs, newest), parts[part])
					})
					switch (turn/2 + st) % 3 {
					case 0:
						scrubNow(t, s)
					case 1:
						send(t, s, "other", 0, 1)
					}
					fx.requireKeys(t, s, fixtureMessages)
					if scrubNow(t, s) > 0 {
						require.Zero(t, scrubNow(t, s))
					}
					if state == "running" {
						require.EqualValues(t, 1, s.Stats().IndexRebuilds)
					}
				})
			}
		}
	}
}

// TestIndexGainsSums proves that the scrubber gives checksums to an index without any, and that they outlive a stop.
func TestIndexGainsSums(t *testing.T) {
	fx := newDerivedFixture(t)
	s, fs := fx.open(t, "stopped", func(fs *vfstest.Faulty) {
		require.NoError(t, fs.RemoveAll("/s/rmq/"+layout.IndexSums))
	})
	send(t, s, "other", 0, 1)
	require.Zero(t, scrubNow(t, s))
	require.NoError(t, s.Close())

	// Only a checksum shows this bit: it is the lowest of a position.
	flipAt(11, 1)(t, fs, indexFileOf(t, fs, true), format.IndexFileBytes(fx.o.MaxHashSlots, 5))
	s = open(t, s.o)
	defer s.Close()
	require.Equal(t, 1, scrubNow(t, s))
	fx.requireKeys(t, s, fixtureMessages)
}

// TestIndexRebuildIsInterrupted proves that a truncation or a kill during a rebuild leaves no key out.
func TestIndexRebuildIsInterrupted(t *testing.T) {
	fx := newDerivedFixture(t)
	heap := fx.stopped.KillImage()
	o := fx.o
	o.FS = heap
	s := open(t, o)
	defer s.Close()

	// The test takes the steps itself: the goroutine of the store is not woken.
	s.index.PretendCorrupt()
	step := func(bytes int64) bool {
		done, err := s.index.RebuildStep(t.Context(), s.indexFeed(), derivedFrom{s}.Scan(), bytes)
		require.NoError(t, err)
		return done
	}
	require.False(t, step(fx.places[500].Pos))
	require.NoError(t, s.Checkpoint(t.Context()))
	o.FS = heap.KillImage()
	killed := open(t, o)
	defer killed.Close()
	fx.requireKeys(t, killed, fixtureMessages)

	require.NoError(t, s.Retract(t.Context(), fx.places[400].Pos))
	res := mustAppend(t, s, record("T", 0, nil, "new"))
	require.NoError(t, s.WaitDispatchedPos(t.Context(), s.Visible()))
	require.True(t, step(1<<20))
	fx.requireKeys(t, s, 400)
	found, err := s.QueryKey("T", "new", 8, 0, math.MaxInt64)
	require.NoError(t, err)
	require.Equal(t, []int64{res.Pos}, found)
}
