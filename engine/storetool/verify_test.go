package storetool

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/engine/internal/enginetest"
	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/lab/batches"
	"rmq/message"
)

// small are sizes with which every kind of file rolls.
func small(fsys vfs.FS, dir string) engine.Options {
	return engine.Options{
		FS: fsys, Dir: dir, SegmentBytes: 16 << 10, QueueFileBytes: 400, MaxHashSlots: 64, MaxIndexEntries: 128,
		MaxMessageBytes: 4 << 10, MaxUnflushed: 1 << 20, MaxPending: 256 << 10, TailCache: 32 << 10, CheckpointBytes: 64 << 10,
		Flush: engine.AsyncFlush, Retention: engine.RetentionOptions{Disabled: true},
	}
}

// fill appends n records of all kinds: several topics, keys, tags, delays, transaction bits.
func fill(t testing.TB, s *engine.Store, seed uint64, n int) {
	t.Helper()
	rng := rand.New(rand.NewPCG(seed, 1))
	for i := range n {
		var p message.Properties
		if rng.IntN(4) > 0 {
			p = message.AppendProperty(p, message.PropUniqKey, fmt.Sprintf("U%d-%d", seed, i))
		}
		if rng.IntN(3) > 0 {
			p = message.AppendProperty(p, message.PropKeys, fmt.Sprintf("k%d  all %d", i, i%7))
		}
		if rng.IntN(2) > 0 {
			p = message.AppendProperty(p, message.PropTags, "Tag"+string(rune('A'+i%3)))
		}
		m := message.Message{
			Topic: fmt.Sprintf("Topic%d", rng.IntN(3)), QueueID: int32(rng.IntN(2)), BornTimestamp: 1_700_000_000_000,
			BornHost: netip.MustParseAddrPort("10.0.0.1:54321"), StoreHost: netip.MustParseAddrPort("10.0.0.2:10911"),
			Body: make([]byte, rng.IntN(900)), CRCSlot: i%5 == 0,
		}
		for j := range m.Body {
			m.Body[j] = byte(rng.Uint32())
		}
		switch rng.IntN(12) {
		case 0:
			m.Topic, m.QueueID = message.TopicSchedule, 2
			p = message.AppendProperty(p, message.PropDelay, "3")
		case 1:
			m.SysFlag = message.FlagPrepared
		case 2:
			m.SysFlag = message.FlagRollback
		}
		m.Properties = p
		rec, err := message.AppendRecord(nil, &m)
		require.NoError(t, err)
		_, err = s.Append(t.Context(), rec)
		require.NoError(t, err)
	}
}

// fillBatches appends n inner batches of all forms, with 12 messages each.
func fillBatches(t testing.TB, s *engine.Store, n int) {
	t.Helper()
	host := netip.MustParseAddrPort("10.0.0.2:10911")
	for i := range n {
		b := batches.Batch{Form: batches.Form(i) % batches.Forms, First: uint64(s.Appended())}
		for k := range 12 {
			b.Add([]byte(b.Key(k)), []string{message.PropTags, fmt.Sprint(k % 3), message.PropKeys, "a b"}[:i%3*2]...)
		}
		_, err := s.Append(t.Context(), b.Records(message.Message{Topic: "Topic1", QueueID: int32(i % 2), BornHost: host, StoreHost: host}))
		require.NoError(t, err)
	}
}

// Proves that the tools count, check and hand out each member of an inner batch, and that a repair names those that are lost.
func TestInnerBatches(t *testing.T) {
	h := vfstest.NewHeap()
	s := openEngine(t, small(h, "store"))
	fillBatches(t, s, 30)
	require.NoError(t, s.Close())
	o := Options{FS: h, Dir: "store"}
	r := verify(t, o)
	require.Empty(t, lines(r))
	require.Equal(t, []int64{30, 360, 360}, []int64{r.InnerBatches, r.Records, r.QueueEntries})

	before, live := contents(t, small(h, "store")), map[string]string{}
	var lost message.Record
	_, err := mustOpen(t, o).Live(t.Context(), func(m *message.Record) error {
		live[fmt.Sprintf("%s/%d@%d", m.Topic, m.QueueID, m.QueueOffset)] = string(m.Body)
		if m.QueueID == 1 && m.QueueOffset == 24 {
			lost = *m
		}
		return nil
	})
	require.NoError(t, err)
	require.Len(t, live, 360)
	for place, raw := range before {
		require.Equal(t, body(t, raw), live[place])
	}

	name, off := logFile(lost.PhysicalOffset + 150)
	enginetest.Overwrite(t, h, name, off, []byte("wrong"))
	rep, err := Repair(t.Context(), o, RepairOptions{InPlace: true, Salvage: true})
	require.NoError(t, err)
	require.Zero(t, rep.Verified.Faults, lines(rep.Verified))
	for i := range 12 {
		delete(before, fmt.Sprint("Topic1/1@", 24+i))
	}
	require.Equal(t, before, contents(t, small(h, "store")))
}

// made is a store of ours with n records, closed.
func made(t testing.TB, n int) (*vfstest.Heap, engine.Options) {
	t.Helper()
	h := vfstest.NewHeap()
	o := small(h, "store")
	s := openEngine(t, o)
	fill(t, s, 1, n)
	require.NoError(t, s.Close())
	return h, o
}

func verify(t testing.TB, o Options) *Report {
	t.Helper()
	s := mustOpen(t, o)
	r, err := s.Verify(context.Background(), VerifyOptions{})
	require.NoError(t, err)
	return r
}

func lines(r *Report) string {
	var b strings.Builder
	for _, f := range r.Findings {
		b.WriteString(f.String() + "\n")
	}
	return b.String()
}

// A store that was closed has no findings at all, and everything in it was looked at.
func TestVerifyClosed(t *testing.T) {
	h, _ := made(t, 400)
	r := verify(t, Options{FS: h, Dir: "store"})
	require.Empty(t, lines(r))
	require.EqualValues(t, 400, r.Records)
	require.Greater(t, r.QueueEntries, int64(300))
	require.Greater(t, r.IndexEntries, int64(600))
	require.Greater(t, r.IndexFiles, 4)
	require.Equal(t, 7, r.Queues)
}

// Records of a deleted topic are no fault: with the store open or closed, with the topic made again, and in a store of
// Apache's, whose list of topics says it.
func TestVerifyDeletedTopic(t *testing.T) {
	h := vfstest.NewHeap()
	s := openEngine(t, small(h, "store"))
	fill(t, s, 1, 200)
	require.NoError(t, s.Checkpoint(t.Context())) // the queues have them all
	require.NoError(t, s.RemoveTopic("Topic1"))
	sound := func(h *vfstest.Heap) {
		t.Helper()
		r := verify(t, Options{FS: h, Dir: "store"})
		require.Empty(t, faults(r))
		require.Contains(t, lines(r), "the topic was deleted")
	}
	require.Empty(t, faults(verify(t, Options{FS: h.KillImage(), Dir: "store"})))
	require.NoError(t, s.Close())
	sound(h.KillImage())
	s = openEngine(t, small(h, "store"))
	fill(t, s, 2, 100)
	require.NoError(t, s.Checkpoint(t.Context()))
	require.NoError(t, s.RemoveTopic("Topic2"))
	require.NoError(t, s.Close())
	sound(h)
	require.NoError(t, h.RemoveAll("store/rmq"))
	require.NoError(t, h.RemoveAll("store/consumequeue/Topic1"))
	require.NotEmpty(t, faults(verify(t, Options{FS: h, Dir: "store"})))
	require.NoError(t, h.MkdirAll("store/config", 0o755))
	enginetest.PutFile(t, h, "store/config/topics.json", `{"topicConfigTable":{"Topic0":{},"SCHEDULE_TOPIC_XXXX":{}}}`)
	sound(h)
}

// Queue files that a power cut has brought back after retention had removed them are no fault, and go again with the next ones.
func TestVerifyUndoneRemoval(t *testing.T) {
	const (
		oldest = "store/consumequeue/Topic1/0/00000000000000000000"
		second = "store/consumequeue/Topic1/0/00000000000000000400"
	)
	h, o := made(t, 400)
	first := enginetest.ReadWhole(t, h, oldest)
	o.Retention = engine.RetentionOptions{Pause: time.Microsecond}
	o.Clock = func() time.Time { return time.Now().Add(1000 * time.Hour) } // what is full has expired
	expire := func(seed uint64) {
		t.Helper()
		s := openEngine(t, o)
		fill(t, s, seed, 600)
		require.NoError(t, s.Checkpoint(t.Context()))
		require.Eventually(t, func() bool {
			s.DeleteExpired()
			_, err1 := h.Stat(oldest)
			_, err2 := h.Stat(second)
			return errors.Is(err1, fs.ErrNotExist) && errors.Is(err2, fs.ErrNotExist)
		}, time.Minute, time.Millisecond)
		require.NoError(t, s.Close())
	}
	expire(2)
	require.Empty(t, lines(verify(t, Options{FS: h, Dir: "store"})))
	enginetest.PutFile(t, h, oldest, string(first))
	r := verify(t, Options{FS: h, Dir: "store"})
	require.Empty(t, faults(r))
	require.Contains(t, lines(r), "undone its removal")
	expire(3)
}

// What a kill leaves is no fault at any moment, only notes.
func TestVerifyKilled(t *testing.T) {
	h := vfstest.NewHeap()
	o := small(h, "store")
	s := openEngine(t, o)
	for i := range 8 {
		fill(t, s, uint64(i), 60)
		if i%3 == 1 {
			require.NoError(t, s.Checkpoint(t.Context()))
		}
		r := verify(t, Options{FS: h.KillImage(), Dir: "store"})
		require.Zero(t, r.Faults, lines(r))
		require.NotZero(t, r.Notes, "abort is there")
	}
	require.NoError(t, s.Close())
}

// Index files that begin again at an earlier position are what Apache makes after a kill: a note, and no fault.
func TestVerifyIndexedAgain(t *testing.T) {
	h, _ := made(t, 400)
	files := enginetest.List(t, h, "store/index")
	for i, f := range files[:2] {
		b := enginetest.ReadWhole(t, h, "store/index/"+f.Name())
		enginetest.PutFile(t, h, fmt.Sprintf("store/index/1999010100000000%d", i), string(b))
	}
	r := verify(t, Options{FS: h, Dir: "store"})
	require.Zero(t, r.Faults, lines(r))
	require.Contains(t, lines(r), "are in the index twice: a broker was killed while it made this file")
}

// The directories that Apache wrote have no faults, and what the killed one lacks is told.
func TestVerifyApache(t *testing.T) {
	for name, notes := range map[string]bool{"apache-4.9.8-clean": false, "apache-5.3.3-killed": true} {
		t.Run(name, func(t *testing.T) {
			dir := filepath.Join("..", "..", "test", "compat", "testdata", name, "store")
			if _, err := os.Stat(dir); err != nil {
				t.Skip(err)
			}
			r := verify(t, Options{Dir: dir})
			t.Log(lines(r))
			require.Zero(t, r.Faults, lines(r))
			require.Equal(t, notes, r.Notes > 0, lines(r))
			require.Greater(t, r.Records, int64(300))
			require.Greater(t, r.IndexEntries, int64(300))
		})
	}
}

// Proves that queues are not confused whose topic and id, written together, are the same text.
func TestVerifySimilarQueues(t *testing.T) {
	heap := vfstest.NewHeap()
	s := openEngine(t, small(heap, "/s"))
	host := netip.MustParseAddrPort("10.0.0.1:10911")
	for topic, queue := range map[string]int32{"T1": 0, "T": 10} {
		m := message.Message{Topic: topic, QueueID: queue, Body: []byte("body"), BornHost: host, StoreHost: host}
		rec, err := message.AppendRecord(nil, &m)
		require.NoError(t, err)
		_, err = s.Append(t.Context(), rec)
		require.NoError(t, err)
	}
	require.NoError(t, s.Close())
	require.Empty(t, faults(verify(t, Options{FS: heap, Dir: "/s"})))
}

func openEngine(t require.TestingT, o engine.Options) *engine.Store {
	s, err := engine.Open(context.Background(), o)
	require.NoError(t, err)
	return s
}

func mustOpen(t require.TestingT, o Options) *Store {
	s, err := Open(o)
	require.NoError(t, err)
	return s
}

func mustRepair(t require.TestingT, o Options, ro RepairOptions) *RepairReport {
	r, err := Repair(context.Background(), o, ro)
	require.NoError(t, err)
	return r
}
