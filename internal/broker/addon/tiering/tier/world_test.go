package tier

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"rmq/engine"
	"rmq/internal/base/run"
	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/disk/evidence"
	"rmq/internal/disk/objectstore"
	"rmq/internal/lab/labtest"
	"rmq/message"
)

func TestMain(m *testing.M) {
	labtest.InMemory()
	goleak.VerifyTestMain(m)
}

const (
	prefix       = "cluster/broker/"
	segmentBytes = 32 << 10
	tableQueue   = 12
)

// world is a bucket, a clock that a test can move, and the rules of retention.
type world struct {
	t      *testing.T
	rng    *rand.Rand
	bucket objectstore.Bucket
	ahead  atomic.Int64
	rules  sync.Map // topic → time.Duration; the default is three days
	first  sync.Map // topic → int64
}

// newWorld has a directory as its bucket.
func newWorld(t *testing.T) *world {
	t.Helper()
	t.Parallel()
	w := &world{t: t, rng: rand.New(rand.NewPCG(labtest.Seed(t), 1))}
	disk := vfstest.NewHeap()
	disk.SetClock(w.now)
	w.bucket = objectstore.Dir{FS: disk, Root: "/bucket"}
	return w
}

func (w *world) now() time.Time { return time.Now().Add(time.Duration(w.ahead.Load())) }

func (w *world) pass(d time.Duration) { w.ahead.Add(int64(d)) }

func (w *world) rule(topic string, _ int32) (int64, time.Duration) {
	retention, _ := w.rules.LoadOrStore(topic, 3*day)
	first, _ := w.first.LoadOrStore(topic, int64(0))
	return first.(int64), retention.(time.Duration)
}

func (w *world) eventually(what string, f func() bool) {
	w.t.Helper()
	require.Eventually(w.t, f, time.Minute, time.Millisecond, what)
}

// keys lists the objects whose keys have a part.
func (w *world) keys(part string) (keys []string) {
	for o, err := range w.bucket.List(w.t.Context(), prefix) {
		if err == nil && strings.Contains(o.Key, part) {
			keys = append(keys, o.Key)
		}
	}
	return keys
}

// verify requires that the newest head, or that of a key, has all its objects.
func (w *world) verify(key string) Verified {
	w.t.Helper()
	h, err := FindHead(w.t.Context(), w.bucket, prefix, key, false)
	require.NoError(w.t, err)
	v, err := Verify(w.t.Context(), w.bucket, prefix, h, func(err error) { w.t.Error(err) })
	require.NoError(w.t, err)
	return v
}

// sent is a message as the store has acknowledged it.
type sent struct {
	body      string
	tag       string
	pos, time int64
}

// testNode is a store with a tier.
type testNode struct {
	*world
	*Tier
	disk  *vfstest.Heap
	model map[engine.QueueName][]sent
	stop  func()
	// commitFault, if set, is asked before and after each commit, which fails if it returns true.
	commitFault atomic.Pointer[func() bool]
}

// start runs a leader on a disk, which keeps two segments of the log. tune may change the options.
func (w *world) start(disk *vfstest.Heap, tune ...func(*Options, *engine.Options)) *testNode {
	w.t.Helper()
	n := &testNode{world: w, disk: disk, model: map[engine.QueueName][]sent{}}
	o := Options{
		Bucket: w.bucket, Prefix: prefix, Rule: w.rule, Commit: n.commit, TableQueue: tableQueue,
		Hidden:      func(topic string) bool { return topic == message.TopicTables },
		Tables:      func([]engine.QueueOffset) ([]Table, error) { return nil, nil },
		ObjectBytes: 4 << 10, HeadPeriod: 20 * time.Millisecond, Patience: time.Minute,
		Logger:  evidence.Counting(slog.New(slog.DiscardHandler)),
		Uploads: 1 + w.rng.IntN(3),
		now:     w.now, tick: time.Millisecond, listPages: 2,
	}
	eo := engine.Options{
		FS: disk, Dir: "/store", Flush: engine.SyncFlush, SegmentBytes: segmentBytes, QueueFileBytes: 2000, IndexDisabled: true,
		MaxMessageBytes: 8 << 10, Clock: w.now, Replicas: engine.NoReplicas,
		Retention: engine.RetentionOptions{ReservedBytes: 1, Interval: 2 * time.Millisecond, Pause: 1, BatchMax: 1000},
	}
	for _, f := range tune {
		f(&o, &eo)
	}
	n.Tier = New(o)
	eo.Archive = n.Tier
	store, err := engine.Open(w.t.Context(), eo)
	require.NoError(w.t, err)

	tasks := run.New(context.Background(), "test")
	n.Attach(store, store, tasks)
	if text, err := vfs.ReadFile(disk, manifestFile); err == nil {
		m, err := ParseManifest(text)
		require.NoError(w.t, err)
		n.Adopt(m)
	}
	n.Run(tasks)
	tasks.Go("lead", func(ctx context.Context) error {
		n.Lead(ctx, 0)
		return nil
	})
	n.stop = sync.OnceFunc(func() {
		tasks.Cancel()
		require.NoError(w.t, errors.Join(tasks.Wait(), store.Close()))
	})
	w.t.Cleanup(n.stop)
	return n
}

// manifestFile stands for the table in the log, which would not fit into the small segments.
const manifestFile = "/manifest"

func (n *testNode) commit(manifest []byte) error {
	fails := func() bool {
		f := n.commitFault.Load()
		return f != nil && (*f)()
	}
	if fails() {
		return errors.New("the commit is rejected")
	}
	_, err := n.append(message.TopicTables, tableQueue, "manifest", "")
	if err = errors.Join(err, vfs.ReplaceFile(n.disk, manifestFile, manifest)); err == nil && fails() {
		return engine.ErrIndeterminate
	}
	return err
}

// restart stops the node, and starts another on its disk.
func (n *testNode) restart(tune ...func(*Options, *engine.Options)) *testNode {
	n.stop()
	next := n.start(n.disk, tune...)
	next.model = n.model
	return next
}

func (n *testNode) append(topic string, queue int32, body, tag string) (engine.Result, error) {
	host := netip.MustParseAddrPort("127.0.0.1:1")
	rec, err := message.AppendRecord(nil, &message.Message{
		Topic: topic, QueueID: queue, Body: []byte(body), BornHost: host, StoreHost: host, CRCSlot: true,
		Properties: message.AppendProperty(message.Properties(nil), message.PropTags, tag),
	})
	if err != nil {
		return engine.Result{}, err
	}
	return n.store.Append(context.Background(), rec)
}

// send appends count messages with about size bytes.
func (n *testNode) send(topic string, queue int32, count, size int) {
	n.t.Helper()
	q := engine.QueueName{Topic: topic, ID: queue}
	for range count {
		s := sent{tag: string(rune('A' + n.rng.IntN(3))), body: fmt.Sprint(q, len(n.model[q]), strings.Repeat(".", size))}
		res, err := n.append(topic, queue, s.body, s.tag)
		require.NoError(n.t, err)
		s.pos, s.time = res.Pos, res.StoreTime
		n.model[q] = append(n.model[q], s)
	}
}

// evict makes all messages so far leave the disk.
func (n *testNode) evict() {
	n.t.Helper()
	end := n.store.Max()
	for n.store.Max() < end+3*n.store.Options().SegmentBytes {
		_, err := n.append("padding", 0, strings.Repeat(".", 4<<10), "")
		require.NoError(n.t, err)
	}
	n.eventually("the messages leave the disk", func() bool { return n.store.Min() >= end })
	require.NoError(n.t, n.store.RemoveExpiredQueues())
}

// settle waits for a head that has all messages so far.
func (n *testNode) settle() {
	n.t.Helper()
	end := n.store.Max()
	n.eventually("a head covers the log", func() bool { return n.headPos.Load() >= end && n.restorable.Load() > 0 })
}

// read returns the bodies of a queue from query.Offset on. It repeats reads that the bucket has failed.
func (n *testNode) read(query engine.ReadQuery) (bodies []string) {
	n.t.Helper()
	require.NoError(n.t, n.store.WaitDispatchedPos(n.t.Context(), n.store.Max()))
	for deadline := time.Now().Add(time.Minute); ; {
		var r engine.ReadResult
		err := n.Read(&r, &query)
		if err != nil {
			require.ErrorIs(n.t, err, engine.ErrRepairing)
			require.Equal(n.t, query.Offset, r.NextOffset)
			run.Sleep(n.t.Context(), 10*time.Millisecond, nil)
		}
		require.True(n.t, time.Now().Before(deadline), "no progress at offset %d: %v", query.Offset, err)
		require.NotEqual(n.t, engine.ReadOffsetTooSmall, r.Status, "at offset %d", query.Offset)
		require.LessOrEqual(n.t, r.Count(), query.MaxCount)
		require.True(n.t, r.Count() <= 1 || r.Bytes <= query.MaxBytes)
		r.Each(func(b []byte) {
			var rec message.Record
			require.NoError(n.t, message.ParseRecord(b, &rec))
			bodies = append(bodies, string(rec.Body))
		})
		done := r.NextOffset >= r.MaxOffset
		query.Offset = r.NextOffset
		r.Release()
		if done {
			return bodies
		}
	}
}

// requireQueue requires that a queue has the messages of the model from an offset on.
func (n *testNode) requireQueue(q engine.QueueName, from int) {
	n.t.Helper()
	var want []string
	for _, s := range n.model[q][from:] {
		want = append(want, s.body)
	}
	query := engine.ReadQuery{Topic: q.Topic, QueueID: q.ID, Offset: int64(from), MaxCount: 1 + n.rng.IntN(40), MaxBytes: 1 + n.rng.IntN(8000)}
	require.Equal(n.t, want, n.read(query), "%v", q)
}

func (n *testNode) requireAll() {
	n.t.Helper()
	for q := range n.model {
		n.requireQueue(q, 0)
	}
}

// awaitLow waits until queue 0 of a topic begins at an offset.
func (n *testNode) awaitLow(topic string, want int64) {
	n.t.Helper()
	n.eventually(fmt.Sprint(topic, " begins at ", want), func() bool {
		low, _, _ := n.QueueRange(topic, 0)
		return low == want
	})
}

// age moves the clock on, a round of upkeep at a time, until done.
func (n *testNode) age(what string, done func() bool) {
	n.t.Helper()
	n.eventually(what, func() bool {
		if done() {
			return true
		}
		n.rounds(1)
		return false
	})
}

// rounds moves the clock on by rounds of upkeep, and waits until each has begun.
func (n *testNode) rounds(count int) {
	for range count {
		lists := n.requests.Lists.Load()
		n.pass(upkeepPeriod)
		n.eventually("a round of upkeep", func() bool { return n.requests.Lists.Load() > lists })
	}
}
