package engine

import (
	"context"
	"fmt"
	"path"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine/internal/enginetest"
	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
)

// expiring are options with which every full segment has expired.
func expiring(fs vfs.FS) Options {
	o := small(fs, "/s")
	o.Retention.Pause = time.Microsecond
	o.Clock = func() time.Time { return time.Now().Add(1000 * time.Hour) }
	return o
}

// expireAll appends to another topic until the log holds none of the messages from before.
func expireAll(t *testing.T, s *Store) {
	t.Helper()
	ctx := context.Background()
	until := s.Appended()
	for s.Appended() < until+2*s.o.SegmentBytes {
		mustAppend(t, s, record("filling", 0, make([]byte, 2000), "f"))
	}
	require.NoError(t, s.WaitDispatchedPos(ctx, s.Visible()))
	require.NoError(t, s.Checkpoint(ctx))
	s.DeleteExpired()
	require.Eventually(t, func() bool { return s.Min() >= until && len(s.DormantQueues(s.Min())) > 0 }, time.Minute, time.Millisecond)
}

// send appends n messages to a queue and returns the offset of the first.
func send(t *testing.T, s *Store, topic string, queue int32, n int) int64 {
	t.Helper()
	first := int64(-1)
	for range n {
		res := mustAppend(t, s, record(topic, queue, []byte("body"), "k"))
		if first < 0 {
			first = res.QueueOffset
		}
	}
	return first
}

// TestDormantQueues proves that a copy of the log goes on where the queues end whose messages have all expired, also once
// it was killed, and that a list from elsewhere never takes an offset back.
func TestDormantQueues(t *testing.T) {
	s := open(t, expiring(vfstest.NewHeap()))
	defer s.Close()
	send(t, s, "%RETRY%group", 0, 5)
	send(t, s, "SCHEDULE_TOPIC_XXXX", 3, 7)
	expireAll(t, s)
	list := s.DormantQueues(s.Min())
	require.Equal(t, []QueueOffset{{Topic: "%RETRY%group", Queue: 0, Next: 5}, {Topic: "SCHEDULE_TOPIC_XXXX", Queue: 3, Next: 7}}, list)

	heap := vfstest.NewHeap()
	o := small(heap, "/s")
	c := open(t, o)
	send(t, c, "SCHEDULE_TOPIC_XXXX", 3, 1) // before the list came
	require.NoError(t, c.AdoptQueueOffsets(list))
	img := heap.KillImage()
	require.NoError(t, c.Close())
	for _, fs := range []*vfstest.Heap{heap, img} {
		o.FS = fs
		c = open(t, o)
		require.NoError(t, c.AdoptQueueOffsets([]QueueOffset{{Topic: "%RETRY%group", Queue: 0, Next: 2}}), "an old list")
		require.EqualValues(t, 5, send(t, c, "%RETRY%group", 0, 2))
		require.EqualValues(t, 1, send(t, c, "SCHEDULE_TOPIC_XXXX", 3, 1), "its first message has offset 0")
		require.NoError(t, c.AdoptQueueOffsets(list))
		require.EqualValues(t, 7, send(t, c, "%RETRY%group", 0, 1))
		require.Error(t, c.AdoptQueueOffsets([]QueueOffset{{Topic: "new", Queue: 0, Next: 9}, {Topic: "../new", Queue: 0, Next: 5}}))
		require.Zero(t, send(t, c, "new", 0, 1), "a list that cannot be true is not taken in part")
		require.NoError(t, c.Close())
	}
}

// TestAdoptBesideAppends proves that no offset is given out twice, and that all messages are found at theirs, when lists are
// adopted while appends run.
func TestAdoptBesideAppends(t *testing.T) {
	s := open(t, small(vfstest.NewHeap(), "/s"))
	defer s.Close()
	ctx := context.Background()
	var wg sync.WaitGroup
	var adopted error
	wg.Go(func() {
		for round := range int64(20) {
			for queue := range int32(50) {
				if err := s.AdoptQueueOffsets([]QueueOffset{{Topic: "T", Queue: queue, Next: 10 * (round + 1)}}); err != nil {
					adopted = err
				}
			}
		}
	})
	places := map[string]int64{}
	for i := range int32(500) {
		res := mustAppend(t, s, record("T", i%50, []byte("body"), "k"))
		at := fmt.Sprintf("%d at %d", i%50, res.QueueOffset)
		require.NotContains(t, places, at)
		places[at] = res.Pos
	}
	wg.Wait()
	require.NoError(t, adopted)
	require.NoError(t, s.WaitDispatchedPos(ctx, s.Visible()))
	for at, pos := range places {
		var queue int32
		var offset int64
		_, err := fmt.Sscanf(at, "%d at %d", &queue, &offset)
		require.NoError(t, err)
		r := mustGet(t, s, "T", queue, offset, 1)
		require.Equal(t, pos, r.LastPos, at)
		r.Release()
	}
}

// TestResetWithDormantQueues proves that a log which has expired may begin elsewhere, before and behind where it was, and that
// queues without messages keep their place.
func TestResetWithDormantQueues(t *testing.T) {
	for _, to := range []int64{0, 1 << 20} {
		heap := vfstest.NewHeap()
		o := expiring(heap)
		s := open(t, o)
		send(t, s, "old", 0, 5)
		expireAll(t, s)
		// Retention goes on, so the log may begin later by the time of the call.
		require.Eventually(t, func() bool { return s.Retract(context.Background(), s.Min()) == nil }, time.Minute, time.Millisecond)
		s.SetConfirm(1 << 62)
		require.NoError(t, s.ResetTo(to))
		require.EqualValues(t, 5, send(t, s, "old", 0, 3))
		require.NoError(t, s.WaitDispatchedPos(context.Background(), s.Visible()))
		o.FS = heap.KillImage()
		s = reopen(t, s, o)
		r := mustGet(t, s, "old", 0, 5, 3)
		require.Equal(t, 3, r.Count())
		r.Release()
		require.NoError(t, s.Close())
	}
}

// TestBeginsWithoutSegments proves that a log which was to begin elsewhere begins there when it is opened again, also if a
// power cut came before its first segment: none is made for what lies before.
func TestBeginsWithoutSegments(t *testing.T) {
	const begin = 1 << 20
	heap := vfstest.NewHeap()
	o := expiring(heap)
	s := open(t, o)
	require.NoError(t, s.ResetTo(begin))
	o.FS = heap.KillImage()
	require.NoError(t, s.Close())
	dir := path.Join(o.Dir, "commitlog")
	entries := enginetest.List(t, o.FS, dir)
	for _, e := range entries {
		require.NoError(t, o.FS.Remove(path.Join(dir, e.Name())))
	}
	s = open(t, o)
	send(t, s, "T", 0, 1)
	require.EqualValues(t, begin, s.Min())
	require.NoError(t, s.Close())
}

// TestNextOffsetsWithoutJournal proves that queues without messages go on where they ended whatever happens to the queue journal
// or to the file beside it, after a kill and after a clean stop, also when their topic was removed.
func TestNextOffsetsWithoutJournal(t *testing.T) {
	heap := vfstest.NewHeap()
	o := expiring(heap)
	s := open(t, o)
	send(t, s, "expired", 0, 5)
	send(t, s, "SCHEDULE_TOPIC_XXXX", 3, 7)
	expireAll(t, s)
	require.Eventually(t, func() bool { return len(s.DormantQueues(s.Min())) == 2 }, time.Minute, time.Millisecond)
	send(t, s, "removed", 0, 3)
	require.NoError(t, s.WaitDispatchedPos(t.Context(), s.Visible()))
	require.NoError(t, s.RemoveTopic("removed"))
	expireAll(t, s)
	killed := heap.KillImage()
	require.NoError(t, s.Close())
	o.Retention.Disabled = true
	for stop, left := range map[string]*vfstest.Heap{"killed": killed, "closed": heap} {
		for _, name := range []string{"/s/rmq/queues.journal", "/s/rmq/queues.offsets"} {
			for what, harm := range map[string]func(fs *vfstest.Heap){
				"gone":  func(fs *vfstest.Heap) { require.NoError(t, fs.Remove(name)) },
				"noise": func(fs *vfstest.Heap) { enginetest.Overwrite(t, fs, name, 12, []byte("noise")) },
			} {
				t.Run(stop+" "+name+" "+what, func(t *testing.T) {
					o.FS = left.KillImage()
					harm(o.FS.(*vfstest.Heap))
					s := open(t, o)
					require.EqualValues(t, 5, send(t, s, "expired", 0, 1))
					require.EqualValues(t, 7, send(t, s, "SCHEDULE_TOPIC_XXXX", 3, 1))
					require.EqualValues(t, 3, send(t, s, "removed", 0, 1))
					require.NoError(t, s.Close())
				})
			}
		}
	}
}
