package queue

import (
	"context"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/engine/internal/enginetest"
	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
)

// TestQueueCutIsNotSynced proves that entries which were cut off a queue's file do not come back after a power cut, when the sync
// of the zeros in their place has failed and a later one has not.
func TestQueueCutIsNotSynced(t *testing.T) {
	ctx := context.Background()
	heap := vfstest.NewHeap()
	fs := vfstest.NewFaulty(heap)
	table := newTable(t, Options{FS: fs, FileBytes: 800})
	q := table.Get([]byte("T"), 0)
	for n := range int64(40) {
		require.NoError(t, q.put(n, 100*n, 100, 1))
	}
	require.NoError(t, table.FlushClassic(ctx))
	fs.Add(vfstest.Rule{Op: vfs.OpSync, Match: "*/T/0/*", Nth: 1, Err: syscall.EIO})
	require.ErrorIs(t, table.Truncate(ctx, 2000), syscall.EIO)
	require.NoError(t, table.FlushClassic(ctx))
	b := enginetest.ReadWhole(t, heap.CrashImage(1), testQueueDir+"/T/0/00000000000000000000")
	require.NotEqual(t, make([]byte, 400), b[:400])
	require.Equal(t, make([]byte, 400), b[400:])
}
