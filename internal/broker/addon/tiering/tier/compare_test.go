package tier

import (
	"errors"
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/disk/objectstore"
)

// split stops a master, and returns it restarted, with a function that promotes a slave which has its log until now.
func (n *testNode) split() (master *testNode, promote func() *testNode) {
	return n.splitSkipping(0)
}

// splitSkipping is split for a promotion after so many failed elections.
func (n *testNode) splitSkipping(skipped int64) (master *testNode, promote func() *testNode) {
	n.settle()
	n.stop()
	m := n.Manifest().clone()
	m.Base += 1 + skipped // as a promotion does
	end := n.store.Max()
	disk := n.disk.KillImage()
	model := maps.Clone(n.model)
	require.NoError(n.t, vfs.ReplaceFile(disk, manifestFile, m.Encode()))
	return n.restart(promotes), func() *testNode {
		slave := n.start(disk, promotes, func(o *Options, _ *engine.Options) {
			o.PromotedAt = func() int64 { return end }
			o.Skipped = func() int64 { return skipped }
		})
		for q, all := range model {
			slave.model[q] = slices.Clone(all)
		}
		return slave
	}
}

func promotes(o *Options, _ *engine.Options) { o.Promotes = true }

// Proves that a promoted slave deletes no message that only its master has uploaded, even after it has overtaken it, until
// an operator deletes the heads. An old master that goes on does no harm either.
func TestStaleSlave(t *testing.T) {
	w := newWorld(t)
	w.rules.Store("T", 365*day)
	old := w.start(vfstest.NewHeap())
	old.send("T", 0, 3, 100)
	old, promote := old.split()
	old.send("T", 0, 9, 100)
	old.evict()
	old.settle()
	slave := promote()
	slave.send("T", 0, 20, 200)
	slave.evict()
	slave.settle()
	old.rounds(6)
	require.True(t, old.Stats().Twin)
	old.stop()

	w.pass(2 * day)
	slave.rounds(6)
	require.True(t, slave.Stats().Twin)
	_, err := FindHead(t.Context(), w.bucket, prefix, "", true)
	require.ErrorContains(t, err, "2 brokers of this name")
	old = old.restart(promotes)
	old.requireAll()
	old.stop()

	w.remove(headsDir)
	w.pass(2 * day)
	slave.age("the objects of the old master are gone", func() bool {
		m := slave.Manifest()
		_, objects, err := slave.refsAt(t.Context(), m, 0, m.End)
		return err == nil && len(w.keys(dataDir)) == len(objects)
	})
	require.False(t, slave.Stats().Twin)
	slave.requireAll()
}

// Proves that a master is no twin of a slave that lacks only its metadata, and that its heads go after a day.
func TestReplacedMaster(t *testing.T) {
	t.Run("next generation", func(t *testing.T) { testReplacedMaster(t, 0) })
	t.Run("after failed elections", func(t *testing.T) { testReplacedMaster(t, 2) })
}

func testReplacedMaster(t *testing.T, skipped int64) {
	w := newWorld(t)
	old := w.start(vfstest.NewHeap())
	old.send("T", 0, 3, 100)
	old, promote := old.splitSkipping(skipped)
	old.settle()
	old.stop()
	slave := promote()
	w.eventually("a restore chooses the slave", func() bool {
		h, err := FindHead(t.Context(), w.bucket, prefix, "", true)
		return err == nil && h.Manifest.Generation == 1+skipped
	})
	slave.rounds(2)
	require.False(t, slave.Stats().Twin)
	w.pass(day)
	slave.age("one head is left", func() bool { return len(w.keys(headsDir)) == 1 })
}

// Proves that a queue which has lost its end on the disk resumes after its messages in the bucket.
func TestQueueEndFromBucket(t *testing.T) {
	w := newWorld(t)
	n := w.start(vfstest.NewHeap())
	n.send("T", 0, 5, 100)
	n.evict()
	n.settle()
	n.stop()
	require.NoError(t, errors.Join(n.disk.RemoveAll("/store/consumequeue"), n.disk.RemoveAll("/store/rmq")))
	n = n.restart(promotes)
	w.eventually("the queue has its end", func() bool { return countOf(n, "T") == 5 })
	n.send("T", 0, 2, 100)
	n.requireAll()
}

// Proves that neither a store without messages nor one that an operator has decided against makes a restore ambiguous.
func TestOtherStores(t *testing.T) {
	w := newWorld(t)
	find := func(key string) (*Head, error) { return FindHead(t.Context(), w.bucket, prefix, key, true) }
	runWith := func(messages int) *testNode {
		n := w.start(vfstest.NewHeap())
		n.send("T", 0, messages, 10)
		n.settle()
		n.stop()
		return n
	}
	original := runWith(5)
	runWith(0)
	h, err := find("")
	require.NoError(t, err)
	require.EqualValues(t, 5, h.messages())

	runWith(1)
	_, err = find("")
	require.ErrorContains(t, err, "brokers of this name")
	h, err = find(h.Key)
	require.NoError(t, err)
	require.NoError(t, vfs.ReplaceFile(original.disk, manifestFile, h.Restored(h.Manifest.End, w.now()).Encode()))
	original.restart().settle()
	require.EqualValues(t, 5, w.verify("").Messages)
}

// Proves that an idle leader replaces its heads when they have vanished.
func TestLostHeads(t *testing.T) {
	w := newWorld(t)
	n := w.start(vfstest.NewHeap())
	n.send("T", 0, 1, 10)
	n.settle()
	n.rounds(1)
	w.remove(headsDir)
	w.pass(upkeepPeriod)
	w.eventually("a head is written", func() bool { return len(w.keys(headsDir)) > 0 && n.Stats().Failures > 0 })
}

// Proves that the head of a restore beside the master, which sorts first, does not vouch for those of the master.
func TestRehearsalHidesNoLack(t *testing.T) {
	w := newWorld(t)
	old := w.start(vfstest.NewHeap())
	old.send("T", 0, 3, 100)
	old, promote := old.split()
	old.settle()
	const restoredAt = 1 << 40
	state, err := old.takeSnapshot(t.Context())
	require.NoError(t, err)
	m := old.Manifest()
	rehearsal := objectstore.Bytes(encodeHead((&Head{Manifest: m}).Restored(restoredAt, w.now()), state))
	require.NoError(t, old.remote(m).put(t.Context(), headKey(m.Generation, restoredAt, m.Seq), rehearsal))
	old.send("T", 0, 9, 100)
	old.settle()
	old.stop()

	slave := promote()
	slave.rounds(3)
	require.True(t, slave.Stats().Twin)
	lack, err := slave.Compare(t.Context())
	require.NoError(t, err)
	require.EqualValues(t, 9, lack.Messages)
}
