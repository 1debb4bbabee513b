package tier

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"sort"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/disk/format"
	"rmq/internal/disk/objectstore/s3test"
	"rmq/message"
)

// Proves that every kind of read gives the same as if the disk had kept all: over objects, pages and lists, for busy and
// idle queues, and for topics that change their class.
func TestReadsMatchModel(t *testing.T) {
	w := newWorld(t)
	n := w.start(vfstest.NewHeap())
	n.send("early", 0, 3, 10)
	for round := range 400 {
		topic := fmt.Sprint("T", w.rng.IntN(5))
		n.send(topic, w.rng.Int32N(2), 1+w.rng.IntN(12), w.rng.IntN(900))
		switch {
		case round%150 == 0:
			n.send("rare", 0, 1, 10)
		case round%40 == 1:
			w.rules.Store("T0", []time.Duration{6 * day, 365 * day}[w.rng.IntN(2)])
			w.pass(70 * time.Second)
		case round%130 == 2:
			n = n.restart()
		case round%50 == 3:
			n.requireQueue(engine.QueueName{Topic: topic}, 0) // while retention removes segments
		}
	}
	for !slices.ContainsFunc(n.Manifest().Chains, func(c Chain) bool { return len(c.Lists) > 1 }) {
		require.Less(t, n.store.Max(), int64(64<<20), "there are several lists")
		n.send("T1", 0, 3, 100)
		n.settle()
	}
	n.evict()
	n.send("T1", 0, 3, 10)
	n.requireAll()

	for q, all := range n.model {
		var tagged []string
		for _, s := range all {
			if s.tag == "B" {
				tagged = append(tagged, s.body)
			}
		}
		isB := func(hash int64) bool { return hash == message.TagHash([]byte("B")) }
		require.Equal(t, tagged, n.read(engine.ReadQuery{Topic: q.Topic, QueueID: q.ID, MaxCount: 7, MaxBytes: 1 << 20, MaxScan: 20, Match: isB}))

		for range 20 {
			i := w.rng.IntN(len(all))
			requireMessage(t, n, q, int64(i), all[i])
			millis := all[i].time + w.rng.Int64N(3) - 1
			lower, err := n.OffsetByTime(q.Topic, q.ID, millis, engine.LowerBound)
			require.NoError(t, err)
			require.EqualValues(t, sort.Search(len(all), func(i int) bool { return all[i].time >= millis }), lower)
			upper, err := n.OffsetByTime(q.Topic, q.ID, millis, engine.UpperBound)
			require.NoError(t, err)
			require.EqualValues(t, max(sort.Search(len(all), func(i int) bool { return all[i].time > millis })-1, 0), upper)
		}
	}
	n.settle()
	require.Positive(t, w.verify("").Messages)
}

// requireMessage checks the reads of one message.
func requireMessage(t *testing.T, n *testNode, q engine.QueueName, offset int64, s sent) {
	t.Helper()
	millis, err := n.StoreTime(q.Topic, q.ID, offset)
	require.NoError(t, err)
	require.Equal(t, s.time, millis)
	entries, err := n.Entries(q.Topic, q.ID, offset, 1)
	require.NoError(t, err)

	r, err := n.Lookup(s.pos)
	require.NoError(t, err)
	require.Contains(t, string(r.AppendTo(nil)), s.body)
	require.Equal(t, []format.CQEntry{{Offset: s.pos, Size: int32(r.Bytes), TagsHash: message.TagHash([]byte(s.tag))}}, entries)
	r.Release()
	r, err = n.Lookup(s.pos + 1)
	require.Error(t, err, "a position inside a record")
	require.NotErrorIs(t, err, engine.ErrRepairing)
	r.Release()
}

// Proves that failed, lost and wrong responses, and commits of unknown outcome, lose and repeat no message.
func TestFaultyBucket(t *testing.T) {
	w := newWorld(t)
	server := s3test.Start(t)
	w.bucket = server.Open(t)
	var mu sync.Mutex
	dice := rand.New(rand.NewPCG(w.rng.Uint64(), 2))
	roll := func(n int) int {
		mu.Lock()
		defer mu.Unlock()
		return dice.IntN(n)
	}
	server.Choose(func(*http.Request) s3test.Fault {
		faults := []s3test.Fault{s3test.Unavailable, s3test.Full, s3test.LoseResponse, s3test.WrongBytes}
		if i := roll(40); i < len(faults) {
			return faults[i]
		}
		return s3test.None
	})

	n := w.start(vfstest.NewHeap())
	for range 6 {
		n.commitFault.Store(new(func() bool { return roll(8) == 0 }))
		for range 8 {
			n.send(fmt.Sprint("T", w.rng.IntN(2)), 0, 10, 300)
		}
		n = n.restart()
	}
	n.evict()
	n.requireAll()
	n.settle()
	require.Positive(t, n.Stats().Failures)
	server.Set(s3test.None)
	w.verify("")
}

// Proves that a leader which is behind has as many PUTs under way as it may, and commits none before those of the log before it.
func TestUploadsAtOnce(t *testing.T) {
	w := newWorld(t)
	server := s3test.Start(t)
	w.bucket = server.Open(t)
	server.Set(s3test.Unavailable)
	three := func(o *Options, _ *engine.Options) { o.Uploads = 3 }
	n := w.start(vfstest.NewHeap(), three)
	n.send("T", 0, 100, 1000)

	var others atomic.Int64
	server.Choose(func(r *http.Request) s3test.Fault {
		switch {
		case r.Method != http.MethodPut || !strings.Contains(r.URL.Path, dataDir):
		case strings.Contains(r.URL.Path, fmt.Sprintf("/%020d-", 0)):
			return s3test.Unavailable
		default:
			others.Add(1)
		}
		return s3test.None
	})
	w.eventually("the later cuts are in the bucket", func() bool { return len(w.keys(dataDir)) == 2 })
	failures := n.Stats().Failures
	w.eventually("the first is tried again", func() bool { return n.Stats().Failures > failures+2 })
	require.EqualValues(t, 2, others.Load())
	require.Zero(t, n.Manifest().End)

	server.Set(s3test.None)
	n.evict()
	n.requireAll()
}

// Proves that while the bucket is away the log stays on the disk, reads fail instead of moving a consumer, and the loss
// that is reported grows. Afterwards the last part is uploaded without a further message.
func TestOutage(t *testing.T) {
	w := newWorld(t)
	server := s3test.Start(t)
	w.bucket = server.Open(t)
	impatient := func(o *Options, _ *engine.Options) { o.Patience = 50 * time.Millisecond }
	n := w.start(vfstest.NewHeap(), impatient)
	n.send("T", 0, 50, 100)
	n.evict()
	n.settle()

	for _, fault := range []s3test.Fault{s3test.Unavailable, s3test.WrongBytes, s3test.Hang} {
		server.Set(fault)
		n = n.restart(impatient)
		low, _, _ := n.QueueRange("T", 0)
		require.Zero(t, low)
		var r engine.ReadResult
		require.ErrorIs(t, n.Read(&r, &engine.ReadQuery{Topic: "T", Offset: 3, MaxCount: 8, MaxBytes: 1 << 20}), engine.ErrRepairing, fault)
		require.Equal(t, int64(3), r.NextOffset)
		_, err := n.OffsetByTime("T", 0, 0, engine.LowerBound)
		require.ErrorIs(t, err, engine.ErrRepairing)
		_, err = n.Lookup(n.model[engine.QueueName{Topic: "T"}][0].pos)
		require.ErrorIs(t, err, engine.ErrRepairing)
		require.NotErrorIs(t, err, engine.ErrNotFound)
	}

	server.Set(s3test.Unavailable)
	n = n.restart()
	end, before := n.store.Max(), w.now().UnixMilli()
	n.send("T", 0, 200, 1000)
	n.store.DeleteExpired()
	w.eventually("uploads fail", func() bool { return n.Stats().Failures > 5 })
	require.LessOrEqual(t, n.store.Min(), end)
	require.LessOrEqual(t, n.Stats().Restorable, before)
	require.Greater(t, n.Stats().BehindBytes, int64(200_000))

	server.Set(s3test.None)
	n.settle()
	require.EqualValues(t, 250, w.verify("").Messages-int64(countOf(n, "padding")))
	n.requireAll()
}

func countOf(n *testNode, topic string) int {
	_, high, _ := n.QueueRange(topic, 0)
	return int(high)
}

// Proves that nothing is uploaded to a bucket that lacks the store's objects, such as a directory that is not mounted.
func TestOtherBucket(t *testing.T) {
	w := newWorld(t)
	n := w.start(vfstest.NewHeap())
	n.send("T", 0, 5, 10)
	n.settle()
	n.stop()
	w.bucket = s3test.Start(t).Open(t)
	n = n.restart()
	require.ErrorContains(t, n.Probe(t.Context()), "this is not where the store has uploaded to")
	n.send("T", 0, 50, 200)
	w.eventually("uploads fail", func() bool { return n.Stats().Failures > 2 })
	require.Empty(t, w.keys(""))
}

// Proves that an idle leader writes nothing, and reports no loss.
func TestIdle(t *testing.T) {
	w := newWorld(t)
	n := w.start(vfstest.NewHeap())
	n.send("T", 0, 1, 10)
	n.settle()
	puts := n.requests.Puts.Load()
	n.rounds(4)
	now := w.now().UnixMilli()
	w.eventually("the loss is zero", func() bool { return n.Stats().Restorable >= now && n.Stats().ExposedBytes == 0 })
	require.Equal(t, puts, n.requests.Puts.Load())
}

// Proves that a bucket has no message under an offset that its queue does not have for it, and that a deleted topic
// which is created again does not show its predecessor.
func TestDeletedTopic(t *testing.T) {
	w := newWorld(t)
	server := s3test.Start(t)
	w.bucket = server.Open(t)
	n := w.start(vfstest.NewHeap())
	n.send("T", 0, 10, 10)
	n.settle()
	server.Set(s3test.Unavailable)
	n.send("T", 0, 5, 10)
	require.NoError(t, n.store.RemoveTopic("T"))
	n.send("T", 0, 5, 10)
	server.Set(s3test.None)
	n.evict()

	// Without a rule the removed offsets are a hole.
	q := engine.QueueName{Topic: "T"}
	require.Len(t, n.read(engine.ReadQuery{Topic: "T", MaxCount: 32, MaxBytes: 1 << 20}), 15)
	entries, err := n.Entries("T", 0, 14, 2)
	require.NoError(t, err)
	require.Equal(t, format.CQFiller, entries[0])
	var r engine.ReadResult
	require.NoError(t, n.Read(&r, &engine.ReadQuery{Topic: "T", Offset: 10, MaxCount: 32, MaxBytes: 1 << 20, Consecutive: true}))
	require.Zero(t, r.Count())
	require.Equal(t, int64(15), r.NextOffset)

	w.first.Store("T", int64(15))
	require.NoError(t, n.Read(&r, &engine.ReadQuery{Topic: "T", MaxCount: 32, MaxBytes: 1 << 20}))
	require.Equal(t, engine.ReadOffsetTooSmall, r.Status)
	require.Equal(t, int64(15), r.NextOffset)
	n.requireQueue(q, 15)
	w.rules.Store("T", time.Duration(0))
	n.awaitLow("T", 20)
}

// Proves that a single node repairs its log from the bucket, over the objects of several classes.
func TestRepairFromBucket(t *testing.T) {
	w := newWorld(t)
	w.rules.Store("long", 365*day)
	keep := func(_ *Options, o *engine.Options) { o.Retention = engine.RetentionOptions{} }
	n := w.start(vfstest.NewHeap(), keep)
	for range 100 {
		n.send("long", 0, 1, 300)
		n.send("short", 0, 1, 300)
	}
	n.settle()
	n = n.restart(keep)
	w.eventually("the bucket counts as a copy", func() bool { return n.Shared() > 2*segmentBytes })

	// The end of a segment has its blank.
	f, err := n.disk.OpenFile("/store/commitlog/"+format.FileName(0), os.O_RDWR, 0)
	require.NoError(t, err)
	_, err = f.WriteAt(make([]byte, 12<<10), segmentBytes-12<<10)
	require.NoError(t, err)
	require.NoError(t, f.Close())
	n.requireAll()
	require.Positive(t, n.store.Stats().Repairs)
	require.Zero(t, n.store.Stats().Losses)
}

// Proves that reading one topic of many fetches little more than its bytes, in few requests and bounded memory.
func TestReadCost(t *testing.T) {
	w := newWorld(t)
	const cacheBytes = 2 << 20
	large := func(o *Options, eo *engine.Options) {
		o.ObjectBytes, o.HeadPeriod, o.CacheBytes = 1<<20, time.Hour, cacheBytes
		eo.SegmentBytes = 1 << 20
	}
	n := w.start(vfstest.NewHeap(), large)
	for range 300 {
		for topic := range 10 {
			n.send(fmt.Sprint("T", topic), 0, 1, 4000)
		}
	}
	n.evict()
	require.LessOrEqual(t, len(w.keys(dataDir)), int(n.store.Max()>>20)+1)

	n = n.restart(large)
	bodies := n.read(engine.ReadQuery{Topic: "T3", MaxCount: 32, MaxBytes: 1 << 20})
	require.Len(t, bodies, 300)
	require.Less(t, n.requests.GetBytes.Load(), int64(len(strings.Join(bodies, "")))*3/2)
	require.Less(t, n.requests.Gets.Load(), int64(4*len(w.keys(dataDir))))
	for q := range n.model {
		n.requireQueue(q, 0)
		require.LessOrEqual(t, n.Stats().CacheBytes, int64(cacheBytes))
	}
}
