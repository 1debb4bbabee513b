package engine

import (
	"fmt"
	"math"
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs/vfstest"
	"rmq/message"
)

// batcher makes batches as clients send them: unique keys that end in a counter, and tags that change now and then.
type batcher struct {
	rng  *rand.Rand
	most int // messages of a batch
	all  []sent
	tags []string // of each in all
}

// add has store append a batch.
func (b *batcher) add(t *testing.T, store func(outer *message.Message, items []byte) Result) {
	outer := &message.Message{
		Topic: fmt.Sprint("Topic", b.rng.IntN(2)), QueueID: b.rng.Int32N(2), BornHost: bornHost, StoreHost: storeHost, CRCSlot: true,
	}
	first, tag := len(b.all), "A"
	var items []byte
	for range 1 + b.rng.IntN(b.most) {
		m := sent{topic: outer.Topic, queue: outer.QueueID, key: fmt.Sprintf("7F000001%08X", len(b.all))}
		m.body = fmt.Append(nil, b.rng.Int64()>>b.rng.IntN(60))
		if b.rng.IntN(2*b.most) == 0 {
			tag = "B"
		}
		props := message.AppendProperty(message.Properties(nil), message.PropUniqKey, m.key)
		var err error
		items, err = message.AppendBatchItem(items, 0, m.body, message.AppendProperty(props, message.PropTags, tag))
		require.NoError(t, err)
		b.all, b.tags = append(b.all, m), append(b.tags, tag)
	}

	recs := batchRecords(t, outer, items)
	res := store(outer, items)
	require.EqualValues(t, len(b.all)-first, res.Count)
	for i := first; len(recs) > 0; i++ {
		b.all[i].res = res
		size := message.RecordSize(recs)
		res.Pos, res.QueueOffset, recs = res.Pos+int64(size), res.QueueOffset+1, recs[size:]
	}
}

func batchRecords(t *testing.T, outer *message.Message, items []byte) []byte {
	recs, _, err := message.AppendBatchRecords(nil, outer, items)
	require.NoError(t, err)
	return recs
}

// direct appends batches as [Append.Batch].
func direct(t *testing.T, s *Store) func(*message.Message, []byte) Result {
	return func(outer *message.Message, items []byte) Result {
		done := make(chan struct{})
		a := &Append{Batch: new(message.CheckedBatch), Done: func(*Append) { close(done) }}
		require.True(t, a.Batch.Check(outer, items, func(message.Properties) bool { return true }))
		s.Submit(a)
		clear(items) // they are the caller's again
		<-done
		require.NoError(t, a.Err)
		return a.Result
	}
}

// requireRuns fails unless s has dispatched siblings without parsing them.
func requireRuns(t *testing.T, s *Store) {
	s.disp.turn.Lock()
	defer s.disp.turn.Unlock()
	require.Positive(t, cap(s.disp.members))
}

// Proves that the records of batches are found by offset, position and key while segments, queue files and index files roll:
// where they were appended, after a kill, and on a follower whose stream cuts them anywhere. A watcher hears of each.
func TestBatchesAreDispatchedAsRuns(t *testing.T) {
	heap := vfstest.NewHeap()
	o := small(heap, "/s")
	o.MaxMessageBytes = 12 << 10
	var mu sync.Mutex
	var heard []string
	o.Events.Arrive = func(a *Arrival) {
		if string(a.Topic) != "Topic0" || a.QueueID != 0 {
			return // it shares the counter of the watched queue
		}
		mu.Lock()
		defer mu.Unlock()
		heard = append(heard, fmt.Sprintf("%d %s %d", a.QueueOffset, a.Properties.Get(message.PropUniqKey), a.TagsHash))
	}
	s := open(t, o)
	s.Watch("Topic0", 0)
	b := batcher{rng: rand.New(rand.NewPCG(1, 1)), most: 60}
	for range 40 {
		b.add(t, direct(t, s))
	}
	check(t, s, b.all)
	requireRuns(t, s)

	var want []string
	for i, m := range b.all {
		if m.topic == "Topic0" && m.queue == 0 {
			want = append(want, fmt.Sprintf("%d %s %d", m.res.QueueOffset, m.key, b.tags[i][0]))
		}
	}
	mu.Lock()
	require.Equal(t, want, heard)
	mu.Unlock()

	follower := open(t, small(vfstest.NewHeap(), "/f"))
	follow(t, follower, s, s.Written(), true)
	check(t, follower, b.all)
	requireRuns(t, follower)
	require.NoError(t, follower.Close())

	killed := open(t, small(heap.KillImage(), "/s"))
	check(t, killed, b.all)
	require.NoError(t, killed.Close())
	require.NoError(t, s.Close())
}

// Proves that a batch is dispatched whole though it is longer than a run and than a step of the dispatcher, and that its records
// are known to have bodies until one without a body joins them.
func TestLongRuns(t *testing.T) {
	o := Options{FS: vfstest.NewHeap(), Dir: "/s", SegmentBytes: 16 << 20, MaxHashSlots: 1 << 14, MaxIndexEntries: 1 << 12}
	s := open(t, o)
	b := batcher{rng: rand.New(rand.NewPCG(3, 1)), most: 4 * maxRun}
	for range 6 {
		b.add(t, direct(t, s))
	}
	check(t, s, b.all)

	haveBodies := func(res Result) bool {
		r := mustLookup(t, s, res.Pos)
		defer r.Release()
		return r.HaveBodies()
	}
	require.True(t, haveBodies(b.all[len(b.all)-1].res))
	none := mustAppend(t, s, record("T", 0, nil, "k"))
	require.False(t, haveBodies(none))
	s = reopen(t, s, o)
	require.False(t, haveBodies(none))
	require.NoError(t, s.Close())
}

// Proves that a run ends with its frame, and that a frame takes only encoded records.
func TestRunsInFrames(t *testing.T) {
	s := open(t, framed(vfstest.NewHeap(), nil))
	s.SetConfirm(math.MaxInt64)
	require.ErrorIs(t, s.Check(&Append{Batch: new(message.CheckedBatch)}), ErrUnsupported)
	b := batcher{rng: rand.New(rand.NewPCG(2, 1)), most: 18}
	for range 60 {
		b.add(t, func(outer *message.Message, items []byte) Result {
			done := make(chan struct{})
			a := &Append{Record: batchRecords(t, outer, items), Done: func(*Append) { close(done) }}
			require.NoError(t, s.Check(a))
			require.NoError(t, s.AppendFrame(t.Context(), &Frame{Header: boxHeader, Seal: sealBox, As: []*Append{a}}))
			<-done
			return a.Result
		})
	}
	check(t, s, b.all)
	requireRuns(t, s)
	require.NoError(t, s.Close())
}
