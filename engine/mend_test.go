package engine

import (
	"context"
	"errors"
	"path"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/engine/internal/enginetest"
	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/disk/format"
)

// TestMend proves that damaged bytes of a log can be replaced under a running store by those of another copy, that
// what stood there is kept and what is written there survives a power cut, that nothing else may be overwritten,
// and that a sync which fails ends the store as any other does.
func TestMend(t *testing.T) {
	heap := vfstest.NewHeap()
	faulty := vfstest.NewFaulty(heap)
	o := small(faulty, "/s")
	o.Replicas = nil // corruption stays
	o.Flush, o.TailCache = SyncFlush, 1
	s := open(t, o)
	all := fill(t, s, 1, 200)
	require.NoError(t, s.WaitDispatchedPos(context.Background(), s.Max()))
	m := all[30]
	right, err := s.ReadRaw(m.res.Pos, int(m.res.Size), UptoVisible)
	require.NoError(t, err)
	good := append([]byte(nil), right.Bytes...)
	right.Release()
	segment := path.Join("/s/commitlog", format.FileName(m.res.Pos-m.res.Pos%o.SegmentBytes))
	enginetest.Overwrite(t, heap, segment, m.res.Pos%o.SegmentBytes+20, make([]byte, 40))
	r, err := s.Get(m.topic, m.queue, m.res.QueueOffset, 1, 1<<20)
	var damage *CorruptionError
	require.ErrorAs(t, err, &damage)
	require.Equal(t, segment, damage.Path)
	r.Release()

	require.NoError(t, s.Mend(m.res.Pos, good))
	check(t, s, all)
	kept := enginetest.List(t, heap, "/s/rmq/broken")
	require.Len(t, kept, 1)
	b := enginetest.ReadWhole(t, heap, path.Join("/s/rmq/broken", kept[0].Name()))
	require.Len(t, b, len(good))
	require.NotEqual(t, good, b)

	require.ErrorIs(t, s.Mend(s.Max()-1, good), ErrOffsetTooLarge)
	require.ErrorIs(t, s.Mend(-1, good), ErrOffsetTooSmall)
	require.ErrorIs(t, s.Mend(o.SegmentBytes-1, good), ErrOffsetTooLarge, "two segments")

	after := small(heap.CrashImage(1), "/s")
	after.Flush = SyncFlush
	again := open(t, after)
	check(t, again, all)
	require.NoError(t, again.Close())

	failed := errors.New("no more")
	for _, dir := range []string{"commitlog", "rmq/prepared"} { // segments keep the name under which they were made
		faulty.Add(vfstest.Rule{Op: vfs.OpSync, Match: "/s/" + dir + "/*", Err: failed})
	}
	require.ErrorIs(t, s.Mend(m.res.Pos, good), ErrPoisoned)
	_, err = s.Append(context.Background(), record("T", 0, nil, "k"))
	require.ErrorIs(t, err, ErrPoisoned)
	require.Error(t, s.Close())
	require.ErrorIs(t, s.Mend(m.res.Pos, good), ErrPoisoned)
}
