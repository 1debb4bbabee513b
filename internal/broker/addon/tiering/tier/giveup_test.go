package tier

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/disk/evidence"
	"rmq/internal/disk/objectstore"
)

var errDenied = errors.New("AccessDenied")

// remove deletes the objects whose keys have a part.
func (w *world) remove(part string) {
	for _, key := range w.keys(part) {
		require.NoError(w.t, w.bucket.Delete(w.t.Context(), key))
	}
}

// oneObject uploads two messages of each topic together, and returns the key of their object in the class 7d.
func (n *testNode) oneObject(topics ...string) string {
	n.settle()
	for _, topic := range topics {
		n.send(topic, 0, 2, 10)
	}
	n.flush()
	return slices.Max(n.keys(dataDir + "7d/"))
}

// flush is settle for a node with slowHeads.
func (n *testNode) flush() {
	end := n.store.Max()
	n.eventually("a head covers the log", func() bool {
		if n.headPos.Load() < end {
			n.pass(time.Minute)
		}
		return n.headPos.Load() >= end
	})
}

func slowHeads(o *Options, _ *engine.Options) { o.HeadPeriod = time.Minute }

// threeObjects returns a node with the offsets 0 to 5 of the topics A and B in three objects, and the key of the second.
// The topic "year" has an object of another class beside that.
func threeObjects(w *world) (n *testNode, middle string) {
	w.rules.Store("padding", time.Hour)
	w.rules.Store("year", 365*day)
	n = w.start(vfstest.NewHeap(), slowHeads)
	n.oneObject("A", "B")
	middle = n.oneObject("A", "B", "year")
	n.oneObject("A", "B")
	return n.restart(), middle
}

func (n *testNode) count(topic string) int {
	return len(n.read(engine.ReadQuery{Topic: topic, MaxCount: 32, MaxBytes: 1 << 20}))
}

// Proves that an object which the bucket denies holds up only its own messages, and no page, and that they read like
// expired ones after an operator has given it up.
func TestGiveUpObject(t *testing.T) {
	for _, paged := range []bool{false, true} {
		t.Run(fmt.Sprint("paged=", paged), func(t *testing.T) {
			w := newWorld(t)
			bucket := w.faulty()
			n, key := threeObjects(w)
			if n.evict(); paged {
				n.sealAll()
			}
			_, err := n.GiveUp(t.Context(), key, true)
			require.ErrorContains(t, err, "is sound")
			_, err = n.GiveUp(t.Context(), "typo", true)
			require.ErrorContains(t, err, "does not use")
			bucket.gets.Store(prefix, errDenied)
			_, err = n.GiveUp(t.Context(), key, true)
			require.ErrorIs(t, err, errDenied, "an outage")

			bucket.gets.Clear()
			bucket.gets.Store(key, errDenied)
			bucket.gets.Store(storesDir, errDenied)
			n = n.restart()
			a, year := engine.QueueName{Topic: "A"}, engine.QueueName{Topic: "year"}
			n.requireQueue(a, 4)
			r, err := n.Lookup(n.model[year][0].pos)
			require.NoError(t, err)
			r.Release()
			offset, err := n.OffsetByTime("year", 0, 0, engine.LowerBound)
			require.NoError(t, err)
			require.Zero(t, offset)
			n.sealAll()

			loss, err := n.GiveUp(t.Context(), key, false)
			require.NoError(t, err)
			require.Positive(t, loss.Newest)
			require.Equal(t, paged, len(loss.Runs) == 2)
			_, err = n.Lookup(n.model[a][2].pos)
			require.ErrorIs(t, err, engine.ErrRepairing)
			require.Equal(t, evidence.Unknown, evidence.Of(err))

			_, err = n.GiveUp(t.Context(), key, true)
			require.NoError(t, err)
			require.Equal(t, 4, n.count("A"))
			require.Equal(t, 4, n.count("B"))
			_, err = n.Lookup(n.model[a][2].pos)
			require.ErrorIs(t, err, engine.ErrOffsetTooSmall)
			require.EqualValues(t, 1, evidence.GiveUpObject.Total(n.o.Logger))
			n.age("it is deleted", func() bool { return len(w.keys(key)) == 0 })
			w.verify("")
		})
	}
}

// Proves that a flipped bit costs one run, and not the other topics of its object.
func TestGiveUpSavesSoundRuns(t *testing.T) {
	w := newWorld(t)
	n, key := threeObjects(w)
	n.evict()
	n.sealAll()
	b, err := remote{w.bucket, "", new(Requests)}.getWhole(t.Context(), key, 1<<20)
	require.NoError(t, err)
	b[strings.Index(string(b), n.model[engine.QueueName{Topic: "A"}][2].body)] ^= 1
	require.NoError(t, w.bucket.Put(t.Context(), key, objectstore.Bytes(b)))

	loss, err := n.GiveUp(t.Context(), key, true)
	require.NoError(t, err)
	require.Len(t, loss.Runs, 1)
	n.sealAll()
	require.Equal(t, 4, n.count("A"))
	q := engine.QueueName{Topic: "B"}
	n.requireQueue(q, 0)
	requireMessage(t, n, q, 3, n.model[q][3])
}

// Proves that a lost object, page or list costs no message that the log still has, and that its readers resume otherwise.
func TestGiveUpSavesLog(t *testing.T) {
	for _, dir := range []string{dataDir, pagesDir, listsDir} {
		for _, cold := range []bool{false, true} {
			t.Run(fmt.Sprint(dir, "cold=", cold), func(t *testing.T) {
				w := newWorld(t)
				n, _ := threeObjects(w)
				if n.sealAll(); cold {
					n.evict()
				}
				for _, key := range w.keys(dir + "7d/") {
					w.remove(key)
					loss, err := n.GiveUp(t.Context(), key, true)
					require.NoError(t, err)
					require.Equal(t, cold, loss.Newest > 0)
				}
				if cold {
					n.awaitLow("A", 6)
					return
				}
				n.evict()
				n.sealAll()
				n.requireAll()
				q := engine.QueueName{Topic: "year"}
				requireMessage(t, n, q, 0, n.model[q][0])
			})
		}
	}
}

// Proves that a lost bucket can be replaced, and that one which has the objects cannot.
func TestRenew(t *testing.T) {
	w := newWorld(t)
	n := w.start(vfstest.NewHeap())
	n.send("T", 0, 5, 10)
	n.evict()
	n.send("T", 0, 3, 10)
	n.settle()
	_, err := n.Renew(t.Context(), true)
	require.ErrorContains(t, err, "still has this store")
	w.remove(storesDir)
	_, err = n.Renew(t.Context(), true)
	require.NoError(t, err)
	n.requireAll()

	w.remove("")
	n.send("T", 0, 1, 10)
	loss, err := n.Renew(t.Context(), false)
	require.NoError(t, err)
	require.Contains(t, loss.Runs, Run{Topic: "T", Next: 5})
	require.Empty(t, w.keys(storesDir))
	_, err = n.Renew(t.Context(), true)
	require.NoError(t, err)
	n.evict()
	n.settle()
	n.awaitLow("T", 5)
	n.requireQueue(engine.QueueName{Topic: "T"}, 5)
	w.verify("")
}
