package engine

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"rmq/engine/internal/enginetest"
	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/lab/labtest"
	"rmq/message"
)

func mustConsumer(t require.TestingT, s *Store, name, topic string) *Consumer {
	c, err := s.Consumer(name, topic, 0)
	require.NoError(t, err)
	return c
}

// requireNext requires that c gets the messages in [from, to) next.
func requireNext(t *testing.T, c *Consumer, from, to int64) {
	t.Helper()
	for offset := from; offset < to; offset++ {
		m, err := c.Next(t.Context())
		require.NoError(t, err)
		require.Equal(t, offset, m.QueueOffset)
	}
}

// Proves that each consumer gets every message from its last commit on, whatever is trimmed, also after a power cut.
func TestConsumersAgainstModel(t *testing.T) {
	labtest.Checks(t, 30)
	ctx := t.Context()
	body := func(topic string, offset int64) string { return fmt.Sprint(topic, offset, strings.Repeat(".", 3000)) }
	rapid.Check(t, func(rt *rapid.T) {
		heap := vfstest.NewHeap()
		o, _ := healing(heap)
		topics := []string{"A", "A", "B"}
		var s *Store
		var all [3]*Consumer
		var committed [3]int64
		start := func() {
			s = open(t, o)
			for i, topic := range topics {
				all[i] = mustConsumer(rt, s, fmt.Sprint("../", i), topic)
				require.Equal(rt, committed[i], all[i].Offset())
			}
		}
		start()
		defer func() { require.NoError(rt, s.Close()) }()

		for range 30 {
			i := rapid.IntRange(0, 2).Draw(rt, "consumer")
			c, topic := all[i], topics[i]
			require.NoError(rt, s.WaitDispatchedPos(ctx, s.Visible()))
			_, high, _ := s.QueueRange(topic, 0)
			switch rapid.SampledFrom([]string{"append", "consume", "commit", "append", "consume", "commit", "cut"}).Draw(rt, "step") {
			case "append":
				for n := range int64(3) {
					require.NoError(rt, errOf(s.AppendMessage(ctx, message.Message{Topic: topic, Body: []byte(body(topic, high+n))})))
				}
			case "consume":
				for offset := c.Offset(); offset < high-1; offset++ {
					m, err := c.Next(ctx)
					require.NoError(rt, err)
					require.Equal(rt, body(topic, offset), string(m.Body))
				}
			case "commit":
				require.NoError(rt, c.Commit(ctx))
				committed[i] = c.Offset()
				require.NoError(rt, s.Trim(ctx))
			case "cut":
				heap = heap.CrashImage(rapid.Uint64().Draw(rt, "seed"))
				require.NoError(rt, s.Close())
				o.FS = heap
				o.Rebooted = true
				start()
			}
		}
	})
}

// Proves that Trim frees exactly the segments that all consumers have committed, and none of a queue without one.
func TestTrim(t *testing.T) {
	withSample(t, func(t *testing.T, sm *sample) {
		o, _ := healing(sm.stopped)
		s := open(t, o)
		defer s.Close()
		trimsTo := func(offset int) {
			t.Helper()
			require.NoError(t, s.Trim(t.Context()))
			pos := sm.records[offset].Pos
			require.Equal(t, pos-pos%o.SegmentBytes, s.Min())
		}
		trimsTo(0)
		fast, slow := mustConsumer(t, s, "fast", "T"), mustConsumer(t, s, "slow", "T")
		requireNext(t, fast, 0, 150)
		requireNext(t, slow, 0, 70)
		require.NoError(t, fast.Commit(t.Context()))
		trimsTo(0)
		require.NoError(t, slow.Commit(t.Context()))
		trimsTo(70)
		require.NoError(t, slow.Remove())
		trimsTo(149)
	})
}

// Proves that a consumer learns of each message that it does not get, stays at an I/O error, and ends with the store.
func TestConsumerSkipsNothingSilently(t *testing.T) {
	withSample(t, func(t *testing.T, sm *sample) {
		faulty := vfstest.NewFaulty(sm.stopped)
		o, _ := healing(faulty)
		o.Replicas = nil
		o.Read = ReadPread
		s, ctx := open(t, o), t.Context()
		c := mustConsumer(t, s, "c", "T")
		faulty.Add(vfstest.Rule{Op: vfs.OpRead, Match: segmentName(0), Err: vfs.ErrIO, Sector: true})
		require.ErrorIs(t, errOf(c.Next(ctx)), vfs.ErrIO)
		require.Zero(t, c.Offset())
		faulty.Clear()

		require.NoError(t, s.deleteSegmentsBefore(o.SegmentBytes))
		flipBit(t, sm.stopped, sm.records[60].Pos+100)
		require.ErrorIs(t, errOf(c.Next(ctx)), ErrOffsetTooSmall)
		low, _, _ := s.QueueRange("T", 0)
		requireNext(t, c, low, 60)
		require.ErrorAs(t, errOf(c.Next(ctx)), new(*UnreadableError))
		requireNext(t, c, 61, 150)

		ended := make(chan error)
		go func() { ended <- errOf(c.Next(ctx)) }()
		synctest.Wait()
		require.NoError(t, s.Close())
		require.ErrorIs(t, <-ended, ErrClosed)
		require.ErrorIs(t, c.Commit(ctx), ErrClosed)
	})
}

// Proves that an offset beyond its queue hides no new message, and that a corrupt file stops only consumers and Trim.
func TestConsumersFile(t *testing.T) {
	withSample(t, func(t *testing.T, sm *sample) {
		require.NoError(t, consumerOffsets{{"c", "T", 0}: 151}.save(sm.stopped, "/s", 0))
		o, _ := healing(sm.stopped)
		s := open(t, o)
		mustAppend(t, s, record("T", 0, nil, "k"))
		s = reopen(t, s, o)
		requireNext(t, mustConsumer(t, s, "c", "T"), 150, 151)
		require.ErrorIs(t, errOf(s.Consumer("\xff", "T", 0)), ErrUnsupported)

		enginetest.Overwrite(t, sm.stopped, "/s/consumers", 20, []byte("7"))
		s = reopen(t, s, o)
		defer s.Close()
		require.True(t, IsDamage(errOf(s.Consumer("c", "T", 0))))
		require.True(t, IsDamage(s.Trim(t.Context())))
	})
}

// Proves that the checksum of AppendMessage covers the properties.
func TestAppendMessageHasChecksum(t *testing.T) {
	heap := vfstest.NewHeap()
	o := small(heap, "/s")
	o.Replicas = nil
	s := open(t, o)
	require.NoError(t, errOf(s.AppendMessage(t.Context(), message.Message{Topic: "T", Properties: message.Properties("amount\x01100\x02")})))
	s = reopen(t, s, o)
	defer s.Close()
	flipBit(t, heap, int64(strings.Index(string(logBytes(t, heap, 0, s.Max())), "amount")))
	require.ErrorAs(t, errOf(mustConsumer(t, s, "c", "T").Next(t.Context())), new(*UnreadableError))
}

// Proves that a torn last line of the journal costs only that commit,
// that corruption before it is reported, and that the journal of an older file does not count.
func TestConsumerJournal(t *testing.T) {
	disk := vfstest.NewHeap()
	require.NoError(t, disk.MkdirAll("/s", 0o700))
	const name = "/s/" + consumerJournalName
	j := consumerJournal{id: 7}
	a, b := consumerKey{"a b\n", "T", 0}, consumerKey{"b", "T", 0}
	for _, row := range []consumerRow{{a, 1}, {b, 2}, {b, removedConsumer}, {a, 3}} {
		require.NoError(t, j.append(disk, "/s", row))
	}
	require.Less(t, j.size, int64(4*100))
	replay := func(id uint64) (consumerOffsets, error) {
		offsets := consumerOffsets{}
		j = consumerJournal{id: id}
		return offsets, j.replay(disk, "/s", offsets)
	}
	requireOffsets := func(id uint64, want consumerOffsets) {
		got, err := replay(id)
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
	requireOffsets(9, consumerOffsets{})
	requireOffsets(7, consumerOffsets{a: 3})

	enginetest.Overwrite(t, disk, name, j.size-5, make([]byte, 5))
	requireOffsets(7, consumerOffsets{a: 1})
	require.NoError(t, j.append(disk, "/s", consumerRow{b, 4}))
	requireOffsets(7, consumerOffsets{a: 1, b: 4})

	enginetest.Overwrite(t, disk, name, 20, []byte("#"))
	require.True(t, IsDamage(errOf(replay(7))))
}
