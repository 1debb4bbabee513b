package engine

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs"
	"rmq/message"
)

var (
	bornHost  = netip.MustParseAddrPort("10.0.0.1:54321")
	storeHost = netip.MustParseAddrPort("10.0.0.2:10911")
)

// record encodes one message with a unique key, a tag and a key.
func record(topic string, queueID int32, body []byte, key string) []byte {
	var p message.Properties
	p = message.AppendProperty(p, message.PropUniqKey, "U"+key)
	p = message.AppendProperty(p, message.PropKeys, key)
	p = message.AppendProperty(p, message.PropTags, "TagA")
	rec, err := message.AppendRecord(nil, &message.Message{
		Topic: topic, QueueID: queueID, BornTimestamp: 1_700_000_000_000, BornHost: bornHost, StoreHost: storeHost,
		Body: body, Properties: p,
	})
	if err != nil {
		panic(err)
	}
	return rec
}

// small are options with which files roll all the time.
func small(fs vfs.FS, dir string) Options {
	return Options{
		FS: fs, Dir: dir, SegmentBytes: 16 << 10, QueueFileBytes: 400, MaxHashSlots: 64, MaxIndexEntries: 128,
		MaxMessageBytes: 4 << 10, MaxUnflushed: 1 << 20, MaxPending: 256 << 10, TailCache: 32 << 10, CheckpointBytes: 64 << 10,
		Flush: AsyncFlush, Replicas: NoReplicas,
	}
}

func open(tb testing.TB, o Options) *Store {
	tb.Helper()
	s, err := Open(context.Background(), o)
	require.NoError(tb, err)
	return s
}

func reopen(tb testing.TB, s *Store, o Options) *Store {
	require.NoError(tb, s.Close())
	return open(tb, o)
}

func mustAppend(t require.TestingT, s *Store, rec []byte) Result {
	res, err := s.Append(context.Background(), rec)
	require.NoError(t, err)
	return res
}

func mustGet(t require.TestingT, s *Store, topic string, queueID int32, offset int64, count int) *ReadResult {
	r, err := s.Get(topic, queueID, offset, count, 1<<20)
	require.NoError(t, err)
	return r
}

func mustLookup(t require.TestingT, s *Store, pos int64) *ReadResult {
	r, err := s.Lookup(pos)
	require.NoError(t, err)
	return r
}

func mustParse(t require.TestingT, b []byte) (rec message.Record) {
	require.NoError(t, message.ParseRecord(b, &rec))
	return rec
}

// sent is what the tests remember of a record.
type sent struct {
	topic string
	queue int32
	body  []byte
	key   string
	res   Result
}

// fill appends n records over a few queues, seeded, and returns them in order.
func fill(tb testing.TB, s *Store, seed uint64, n int) []sent {
	tb.Helper()
	rng := rand.New(rand.NewPCG(seed, 1))
	var all []sent
	for i := range n {
		m := sent{topic: fmt.Sprintf("Topic%d", rng.IntN(3)), queue: int32(rng.IntN(2)), key: fmt.Sprintf("k%d-%d", seed, i)}
		m.body = make([]byte, rng.IntN(900))
		for j := range m.body {
			m.body[j] = byte(rng.Uint32())
		}
		res := mustAppend(tb, s, record(m.topic, m.queue, m.body, m.key))
		m.res = res
		all = append(all, m)
	}
	return all
}

// check reads everything back by queue offset, position and key.
func check(tb testing.TB, s *Store, all []sent) {
	tb.Helper()
	ctx := context.Background()
	require.NoError(tb, s.WaitDispatchedPos(ctx, s.Visible()))
	for _, m := range all {
		r, err := s.Get(m.topic, m.queue, m.res.QueueOffset, 1, 1<<20)
		require.NoError(tb, err)
		require.Equal(tb, ReadFound, r.Status, "%s/%d at %d", m.topic, m.queue, m.res.QueueOffset)
		requireRecord(tb, r, m)
		r.Release()
		r = mustLookup(tb, s, m.res.Pos)
		requireRecord(tb, r, m)
		r.Release()
		if s.index != nil {
			found, err := s.QueryKey(m.topic, m.key, 64, 0, 1<<62)
			require.NoError(tb, err)
			require.Contains(tb, found, m.res.Pos, "key %s", m.key)
		}
	}
	require.Zero(tb, s.Stats().OrderViolations)
}

func requireRecord(tb testing.TB, r *ReadResult, m sent) {
	tb.Helper()
	require.Equal(tb, 1, r.Count())
	r.Each(func(rec []byte) {
		got := mustParse(tb, rec)
		require.NoError(tb, got.CheckCRC())
		require.Equal(tb, m.topic, string(got.Topic))
		require.Equal(tb, m.res.Pos, got.PhysicalOffset)
		require.Equal(tb, m.res.QueueOffset, got.QueueOffset)
		require.Equal(tb, m.body, append([]byte{}, got.Body...))
	})
}
