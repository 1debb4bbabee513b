package tier

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/disk/evidence"
	"rmq/internal/disk/objectstore"
)

// Proves that a mistyped retention can be corrected while the objects exist, also if their page cannot be read meanwhile.
func TestRetentionCorrected(t *testing.T) {
	for _, fault := range []error{nil, errChecksum, objectstore.ErrNotFound} {
		t.Run(fmt.Sprint(fault), func(t *testing.T) {
			w := newWorld(t)
			bucket := w.faulty()
			w.rules.Store("T", 365*day)
			n := w.start(vfstest.NewHeap())
			n.send("T", 0, 5, 10)
			n.evict()
			n.sealAll()
			w.rules.Store("T", time.Hour)
			n = n.restart()
			w.eventually("the page expires", func() bool {
				return slices.ContainsFunc(n.Manifest().Trash, func(x Mention) bool { return classIn(x.Key) == "366d" })
			})
			n.awaitLow("T", 5)

			if fault != nil {
				bucket.gets.Store(pagesDir, fault)
			}
			if w.rules.Store("T", 365*day); fault != nil {
				n.rounds(6)
				bucket.gets.Clear()
			}
			w.eventually("the page is revived", func() bool { return n.Manifest().Amended > 0 })
			n.requireAll()
			w.pass(2 * day)
			n.rounds(6)
			require.Positive(t, evidence.ExpireObject.Total(n.o.Logger))
			n.restart().requireAll()
		})
	}
}

// Proves that messages which a short retention has taken from a local queue come back while the log still has them.
func TestRetentionCorrectedOnDisk(t *testing.T) {
	w := newWorld(t)
	n := w.start(vfstest.NewHeap())
	n.send("T", 0, 5, 10)
	n.settle()
	_, err := n.store.RemoveBefore(map[string]engine.LogPoint{"T": {Pos: n.store.Max(), Time: w.now().UnixMilli(), ByAge: true}})
	require.NoError(t, err)
	n.send("T", 0, 1, 10)
	n.requireAll()
}

// Proves that no reader passes over such messages while the index of their object reads wrongly.
func TestRetentionCorrectedOnDiskWithBadReads(t *testing.T) {
	w := newWorld(t)
	bucket := w.faulty()
	n := w.start(vfstest.NewHeap())
	n.send("T", 0, 5, 10)
	n.settle()
	_, err := n.store.RemoveBefore(map[string]engine.LogPoint{"T": {Pos: n.store.Max(), Time: w.now().UnixMilli(), ByAge: true}})
	require.NoError(t, err)
	n.stop()

	w.pass(2 * leastRetention)
	bucket.gets.Store(dataDir, errChecksum)
	n = n.restart()
	var r engine.ReadResult
	require.ErrorIs(t, n.Read(&r, &engine.ReadQuery{Topic: "T", MaxCount: 8, MaxBytes: 1 << 20}), engine.ErrRepairing)
	require.Zero(t, r.NextOffset)
	bucket.gets.Clear()
	n.requireAll()
}

// Proves that a failing deletion is repeated before the next round, so that it raises the alert, and holds up no other.
func TestDeletionFails(t *testing.T) {
	w := newWorld(t)
	bucket := w.faulty()
	bucket.deletes.Store("/1d/", errDenied)
	w.rules.Store("first", time.Hour)
	n := w.start(vfstest.NewHeap())
	n.send("first", 0, 1, 10)
	n.sealAll()
	n.send("second", 0, 1, 10)
	n.sealAll()
	w.pass(4 * day)
	n.age("the other class is deleted", func() bool { return len(w.keys(dataDir+"7d/")) == 0 })
	failures := n.Stats().Failures
	w.eventually("it is repeated", func() bool { return n.Stats().Failures > failures+3 })
	require.Positive(t, evidence.DeleteObject.Total(n.o.Logger))
	bucket.deletes.Clear()
	w.eventually("the rest is deleted", func() bool { return len(w.keys(dataDir)) == 0 })
}
