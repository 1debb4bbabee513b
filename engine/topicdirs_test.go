package engine

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/engine/internal/enginetest"
	"rmq/internal/base/vfs/vfstest"
)

// Proves that topics whose names such a file system confuses or rejects keep their own messages: through restarts, without
// the journal, and when the store moves to a file system that takes every name.
func TestTopicsOnFoldingFileSystem(t *testing.T) {
	heap := vfstest.NewHeap()
	o := small(vfstest.FoldingFS{FS: heap}, "/s")
	o.Retention.Disabled = true
	var all []sent
	use := func(topics ...string) *Store {
		s := open(t, o)
		for range 30 {
			for _, topic := range topics {
				m := sent{topic: topic, key: fmt.Sprint("k", len(all)), body: fmt.Append(nil, topic, len(all))}
				m.res = mustAppend(t, s, record(m.topic, m.queue, m.body, m.key))
				all = append(all, m)
			}
		}
		check(t, s, all)
		require.NoError(t, s.Close())
		return s
	}

	use("orders", "Orders", "a|b")
	use("ORDERS", "Orders", "a|b", "A|b")
	require.False(t, use().report.QueuesRebuilt)
	dirs := enginetest.List(t, heap, "/s/consumequeue")
	require.Len(t, dirs, 5)

	require.NoError(t, heap.RemoveAll("/s/rmq"))
	use("Orders", "A|b")
	o.FS = heap
	use("Orders", "A|b")
}
