package tier

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/disk/objectstore"
	"rmq/internal/lab/labtest"
	"rmq/message"
)

// Proves that the first offset follows the retention of each topic, that objects stay for their longest-lived topic, also
// if its retention was raised after the upload, and that in the end the bucket is empty.
func TestExpiry(t *testing.T) {
	w := newWorld(t)
	for topic, retention := range map[string]time.Duration{"hour": time.Hour, "raised": time.Hour, "padding": time.Hour, "year": 365 * day} {
		w.rules.Store(topic, retention)
	}
	n := w.start(vfstest.NewHeap())
	for _, topic := range []string{"hour", "raised", "year"} {
		n.send(topic, 0, 10, 100)
	}
	w.pass(40 * time.Minute)
	n.send("hour", 0, 5, 100)
	n.evict()
	n.awaitLow("hour", 0)
	w.rules.Store("raised", 20*day)

	w.pass(30 * time.Minute)
	n.awaitLow("hour", 10)
	n.requireQueue(engine.QueueName{Topic: "hour"}, 10)
	w.pass(10 * day)
	n.awaitLow("hour", 15)
	n.rounds(8)
	n.requireQueue(engine.QueueName{Topic: "raised"}, 0)
	require.NotEmpty(t, w.keys(dataDir+"1d/"))

	w.pass(11 * day)
	n.age("the short-lived objects are deleted", func() bool { return len(w.keys("/1d/")) == 0 })
	n.awaitLow("raised", 10)
	n.requireQueue(engine.QueueName{Topic: "year"}, 0)
	require.EqualValues(t, 10, w.verify("").Messages)

	w.rules.Store("year", time.Duration(0)) // it is deleted
	n.age("only a head is left", func() bool { return len(w.keys("")) == len(w.keys(storesDir))+1 })
	w.eventually("the trash is empty", func() bool { return len(n.Manifest().Trash) == 0 })
}

// Proves that a search finds its way over pages that have expired between two that have not.
func TestExpiredPagesBetween(t *testing.T) {
	w := newWorld(t)
	for _, topic := range []string{"old", "brief", "padding"} {
		w.rules.Store(topic, day)
	}
	n := w.start(vfstest.NewHeap())
	page := func(topic string) {
		n.send(topic, 0, 4, 10)
		n.settle()
		w.pass(pageAge)
		w.eventually("a page is made", func() bool { return len(n.Manifest().Chains[0].Objects) == 0 })
	}
	page("old")
	page("brief")
	w.rules.Store("old", 30*day)
	w.rules.Store("brief", time.Hour)
	w.rules.Store("new", day)
	page("new")
	n.age("the middle page expires", func() bool { return len(w.keys(pagesDir)) == 2 })

	// The last page repeats where the queue ended, although no page has its messages any more.
	w.rules.Store("brief", day)
	n.send("brief", 0, 3, 10)
	n.evict()
	n.awaitLow("brief", 4)
	n.requireQueue(engine.QueueName{Topic: "brief"}, 4)
	n.requireQueue(engine.QueueName{Topic: "old"}, 0)
}

// dying is a bucket whose broker dies at one of its writes, before or after that takes effect.
type dying struct {
	objectstore.Bucket
	left atomic.Int64
}

// dead counts a step, and reports whether the broker has died.
func (d *dying) dead() bool { return d.left.Add(-1) < 0 }

func (d *dying) step(f func() error) error {
	if d.dead() || f() != nil || d.dead() {
		return errors.New("the broker has died")
	}
	return nil
}

func (d *dying) Put(ctx context.Context, key string, body objectstore.Body) error {
	return d.step(func() error { return d.Bucket.Put(ctx, key, body) })
}

func (d *dying) Delete(ctx context.Context, key string) error {
	return d.step(func() error { return d.Bucket.Delete(ctx, key) })
}

// Proves that a leader may die at any step between upload, commit, head, page and deletion: each head in the bucket can be
// restored at that moment, the next leader has all messages, and the orphans go in the end.
func TestDeathAtEachStep(t *testing.T) {
	w := newWorld(t)
	w.rules.Store("kept", 10000*day)
	w.rules.Store("brief", time.Hour)
	n := w.start(vfstest.NewHeap())
	n.settle()
	const last = 69
	deaths := rand.New(rand.NewPCG(labtest.Seed(t), 0)).Perm(last)[:min(last, labtest.Sample(t, 20, last))]
	slices.Sort(deaths)
	for _, steps := range append(deaths, last) {
		d := &dying{Bucket: w.bucket}
		d.left.Store(int64(steps))
		n = n.restart(func(o *Options, _ *engine.Options) {
			commit := o.Commit
			o.Bucket = d
			o.Commit = func(manifest []byte) error { return d.step(func() error { return commit(manifest) }) }
		})
		w.eventually("the broker dies", func() bool {
			if n.headPos.Load() > 0 || len(n.model) == 0 {
				n.send("kept", 0, 1, 10)
				n.send("brief", 0, 1, 10)
				w.pass(2 * time.Hour)
			}
			return d.left.Load() < 0
		})
		n.stop()
		for _, key := range w.keys(headsDir) {
			w.verify(strings.TrimPrefix(key, prefix))
		}
	}
	require.Positive(t, n.requests.Deletes.Load(), "the last leader has not come to a deletion")

	n = n.restart()
	n.evict()
	n.requireQueue(engine.QueueName{Topic: "kept"}, 0)
	w.pass(10 * day)
	n.age("only named objects are left", func() bool {
		m := n.Manifest()
		above, objects, err := n.refsAt(t.Context(), m, 0, m.End)
		above = slices.DeleteFunc(above, func(r Ref) bool { return strings.HasPrefix(r.Key, listsDir) }) // former ones stay
		return err == nil && len(w.keys(""))-len(w.keys(listsDir)) == len(above)+len(objects)+len(m.Heads)+1 && len(w.keys("/1d/")) == 0
	})
	require.False(t, n.Stats().Twin)
	n.requireQueue(engine.QueueName{Topic: "kept"}, 0)
}

// fork stops a node, and starts it again beside a copy of its directory.
func (n *testNode) fork(tune func(*Options, *engine.Options)) (original, twin *testNode) {
	n.stop()
	twin = n.start(n.disk.KillImage(), tune)
	twin.model = maps.Clone(n.model)
	for q, all := range twin.model {
		twin.model[q] = slices.Clone(all)
	}
	return n.restart(), twin
}

// Proves that a copy of a directory with a shorter retention deletes nothing that the original needs, and the other way
// round, whether the original runs or not. A restore has to be told which one is meant.
func TestTwins(t *testing.T) {
	w := newWorld(t)
	w.rules.Store("T", 365*day)
	n := w.start(vfstest.NewHeap())
	n.send("T", 0, 30, 100)
	n.evict()
	n.sealAll() // or the twin's own messages would keep the page
	n, twin := n.fork(func(o *Options, _ *engine.Options) {
		o.Rule = func(topic string, queue int32) (int64, time.Duration) {
			if topic == "T" {
				return 0, time.Hour
			}
			return 0, 365 * day
		}
	})
	for _, x := range []*testNode{n, twin} {
		x.send("own", 0, 20, 100+w.rng.IntN(100))
		x.evict()
		x.settle()
	}
	w.pass(2 * day)
	twin.rounds(8)
	require.True(t, n.Stats().Twin && twin.Stats().Twin)
	_, err := FindHead(t.Context(), w.bucket, prefix, "", false)
	require.ErrorContains(t, err, "2 brokers of this name")
	twin = twin.restart(func(o *Options, _ *engine.Options) { o.Rule = twin.o.Rule })
	twin.requireQueue(engine.QueueName{Topic: "own"}, 0)

	n.stop()
	w.rules.Store("own", 365*day)
	w.pass(30 * day)
	twin.settle()
	twin.rounds(8)
	n.restart().requireAll()
}

// Proves that a verification notices a changed byte anywhere in any object, and a missing one.
func TestVerifyFinds(t *testing.T) {
	w := newWorld(t)
	n := w.start(vfstest.NewHeap())
	n.send("T", 0, 20, 100)
	n.settle()
	w.pass(pageAge)
	w.eventually("a head names the page", func() bool {
		h, err := FindHead(t.Context(), w.bucket, prefix, "", false)
		return err == nil && len(h.Manifest.Chains[0].Lists) > 0
	})
	n.stop()
	h, err := FindHead(t.Context(), w.bucket, prefix, "", false)
	require.NoError(t, err)
	faults := func() int64 {
		v, err := Verify(t.Context(), w.bucket, prefix, h, func(error) {})
		require.NoError(t, err)
		return v.Faults
	}
	for _, key := range slices.Concat(w.keys(dataDir), w.keys(pagesDir), w.keys(listsDir)) {
		b, err := remote{w.bucket, "", new(Requests)}.getWhole(t.Context(), key, 1<<20)
		require.NoError(t, err)
		for range 30 {
			bad := slices.Clone(b)
			bad[w.rng.IntN(len(bad))] ^= 1 << w.rng.IntN(8)
			require.NoError(t, w.bucket.Put(t.Context(), key, objectstore.Bytes(bad)))
			require.EqualValues(t, 1, faults(), key)
		}
		require.NoError(t, w.bucket.Delete(t.Context(), key))
		require.EqualValues(t, 1, faults(), key)
		require.NoError(t, w.bucket.Put(t.Context(), key, objectstore.Bytes(b)))
	}
	require.Zero(t, faults())
}

// Proves that keys which cannot read fail the first start.
func TestProbeReads(t *testing.T) {
	bucket := newWorld(t).faulty()
	bucket.gets.Store(prefix, errDenied)
	require.ErrorIs(t, New(Options{Bucket: bucket, Prefix: prefix}).Probe(t.Context()), errDenied)
}

// Proves that metadata does not fill the longest class, and that fast heads do not fill the manifest.
func TestMetadataStaysSmall(t *testing.T) {
	w := newWorld(t)
	w.rules.Store("year", 365*day)
	n := w.start(vfstest.NewHeap(), slowHeads, func(o *Options, _ *engine.Options) { o.ObjectBytes = 1 << 20 })
	n.settle()
	for size, topics := range map[int][]string{3000: {"year", "T"}, 6000: {"year"}} {
		_, err := n.append(message.TopicTables, 0, strings.Repeat(".", size), "")
		require.NoError(t, err)
		for _, topic := range topics {
			n.send(topic, 0, 1, 10)
		}
		n.flush()
	}
	require.Less(t, sumOf(n.Manifest().chain("366d").Objects).Bytes, int64(3000))

	n = n.restart(func(o *Options, _ *engine.Options) { o.HeadPeriod = time.Millisecond })
	for range 3 * keptHeads {
		n.send("T", 0, 1, 10)
		n.settle()
	}
	w.eventually("old heads go", func() bool { return len(n.Manifest().Heads) < 3*keptHeads })
	w.verify("")
}

// FuzzBlocks proves that no bytes make a parser panic, and that an index which parses is written to the same runs.
func FuzzBlocks(f *testing.F) {
	var index indexWriter
	index.add(&Run{Topic: "T", Queue: 3, First: 5, Next: 9, Oldest: 1 << 40, Newest: 1<<40 + 7, child: 2, span: Span{1, 2, 3}})
	var places placeWriter
	places.add(place{pos: 1 << 33, record: true, span: Span{4, 100, 6}})
	f.Add(index.buf)
	f.Add(places.buf)
	f.Add(encodeHead(&Manifest{Version: formatVersion, Store: "s"}, &snapshot{}))
	f.Fuzz(func(t *testing.T, b []byte) {
		_, _ = parsePlaceBlock(b)
		_, _ = splitRecords(b)
		_, _ = parseHead(b)
		runs, err := parseIndexBlock(b)
		if err != nil || len(b) > blockBytes/2 {
			return
		}
		var w indexWriter
		for i := range runs {
			w.add(&runs[i])
		}
		again, err := parseIndexBlock(w.buf)
		require.NoError(t, err)
		require.Equal(t, runs, again)
	})
}
