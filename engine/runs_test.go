package engine

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
)

// appendBatch stores n messages of queue 0 of a topic as one batch.
func appendBatch(t *testing.T, s *Store, topic string, n int) (all []sent) {
	t.Helper()
	var batch []byte
	for i := range n {
		m := sent{topic: topic, body: bytes.Repeat([]byte{byte(i)}, 200+i%7), key: fmt.Sprint(s.Appended(), "-", i)}
		m.res = Result{Pos: int64(len(batch)), QueueOffset: int64(i)}
		batch = append(batch, record(topic, 0, m.body, m.key)...)
		all = append(all, m)
	}
	res := mustAppend(t, s, batch)
	for i := range all {
		all[i].res.Pos += res.Pos
		all[i].res.QueueOffset += res.QueueOffset
	}
	require.NoError(t, s.WaitDispatchedPos(t.Context(), s.Visible()))
	return all
}

func forBatches(fs vfs.FS) Options {
	o := small(fs, "store")
	o.SegmentBytes, o.MaxMessageBytes, o.QueueFileBytes, o.TailCache = 1<<20, 512<<10, 20_000, 1
	return o
}

// Proves that every record of a batch is found by offset, position and key, also after a recovery, and that a listener which
// has enough is spared calls without missing a queue.
func TestDispatchRuns(t *testing.T) {
	heap := vfstest.NewHeap()
	o := forBatches(heap)
	calls := map[string]int{}
	o.Events.Arrive = func(a *Arrival) {
		calls[string(a.Topic)]++
		a.Enough = string(a.Topic) == "once"
	}
	s := open(t, o)
	s.Watch("once", 0)
	s.Watch("each", 0)
	var all []sent
	for _, n := range []int{1, 2, dispatchBatch, 3*dispatchBatch + 5} {
		all = append(all, appendBatch(t, s, "once", n)...)
		all = append(all, appendBatch(t, s, "each", n)...)
	}
	check(t, s, all)
	killed := heap.KillImage()
	require.NoError(t, s.Close())
	require.Equal(t, map[string]int{"each": len(all) / 2, "once": 1 + 1 + 1 + 4}, calls)

	s = open(t, forBatches(killed))
	check(t, s, all)
	require.NoError(t, s.Close())
}

// Proves that the records of a batch come from their file with a few reads, and that a corrupt one among them is still found.
func TestReadRuns(t *testing.T) {
	const n, bad = 1000, 700
	heap := vfstest.NewHeap()
	s := open(t, forBatches(heap))
	all := appendBatch(t, s, "T", n)
	require.NoError(t, s.Close())

	disk := vfstest.NewFaulty(heap)
	s = open(t, forBatches(disk))
	defer s.Close()
	read := func(want int) error {
		r, err := s.Get("T", 0, 0, n, 1<<20)
		defer r.Release()
		require.Equal(t, want, r.Count())
		i := 0
		r.Each(func(rec []byte) {
			got := mustParse(t, rec)
			require.Equal(t, all[i].body, got.Body)
			i++
		})
		return err
	}
	reads := disk.Add(vfstest.Rule{Op: vfs.OpRead, Match: "*/commitlog/*"})
	require.NoError(t, read(n))
	require.LessOrEqual(t, reads(), n/entriesAtOnce+2)

	m := s.files.Find(all[bad].res.Pos)
	require.NoError(t, m.Rewrite([]byte("junk"), all[bad].res.Pos+100))
	require.Error(t, read(bad))
}
