package timer

import (
	"math"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"rmq/engine"
	"rmq/internal/disk/format"
	"rmq/message"
)

// holed is a store in which [from, to) of the timer topic cannot be read, as in a lost object.
type holed struct {
	*engine.Store
	from, to int64
}

// readable returns how many of count offsets can be read.
func (h *holed) readable(topic string, at int64, count int) int {
	if topic != message.TopicTimer || at >= h.to || h.from == h.to {
		return count
	}
	return min(count, int(max(h.from-at, 0)))
}

func (h *holed) Entries(topic string, queue int32, at int64, limit int) ([]format.CQEntry, error) {
	if limit = h.readable(topic, at, limit); limit == 0 {
		return nil, engine.ErrRepairing
	}
	return h.Store.Entries(topic, queue, at, limit)
}

func (h *holed) Read(r *engine.ReadResult, q *engine.ReadQuery) error {
	if q.MaxCount = h.readable(q.Topic, q.Offset, q.MaxCount); q.MaxCount == 0 {
		return engine.ErrRepairing
	}
	return h.Store.Read(r, q)
}

// start is world.start on h.
func (h *holed) start(w *world, memory int) {
	w.queue = h
	w.start(memory, 0)
	w.o.Read = h.Read
}

// Proves that records which cannot be read hold up no other message, and arrive once when they can, through kills and
// rewrites. A release that knows no gaps may repeat messages, and loses none.
func TestGaps(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newWorld(t)
		defer w.store.Close()
		h := &holed{Store: w.store}
		memory := rapid.IntRange(1, 30).Draw(t, "memory")
		h.start(w, memory)
		var sent []string
		send := func(in int64) int64 {
			sent = append(sent, strconv.Itoa(len(sent)))
			return w.send(sent[len(sent)-1], w.clock.Load()+in)
		}
		for range rapid.IntRange(1, 15).Draw(t, "steps") {
			var last int64
			for range rapid.IntRange(1, 5).Draw(t, "send") {
				last = send(rapid.SampledFrom([]int64{1, 5000, 100_000, 3_600_000}).Draw(t, "in"))
			}
			switch rapid.IntRange(0, 3).Draw(t, "do") {
			case 0:
				h.start(w, memory)
			case 1:
				require.NoError(t, w.Save())
			case 2:
				h.from = rapid.Int64Range(0, last).Draw(t, "from")
				h.to = rapid.Int64Range(h.from+1, last+1).Draw(t, "to")
				require.NoError(t, w.Save()) // deliveries after the last save may be repeated from a gap
				if c := w.State().Sent; c.Topic == message.TopicTimer && c.Offset >= h.from {
					h.to = min(h.to, c.Offset) // a start waits for the last copy while that is on the disk
				}
			}
			send(1)
			w.clock.Add(rapid.SampledFrom([]int64{1, 2000, 70_000, 700_000}).Draw(t, "pass"))
			w.run()
			require.Contains(t, w.arrived(0), sent[len(sent)-1])
		}

		h.to = 0
		downgrade := rapid.Bool().Draw(t, "downgrade")
		if downgrade {
			st := w.State()
			st.Gaps = nil
			w.saved = st.encode()
			h.start(w, memory)
		}
		for range 2 {
			w.clock.Add(time.Hour.Milliseconds())
			w.run()
		}
		require.Subset(t, w.arrived(0), sent)
		if !downgrade {
			require.ElementsMatch(t, sent, w.arrived(0))
		}
		require.Nil(t, w.State().Gaps)
		require.Empty(t, w.skipped)
	})
}

// Proves that a recall still counts when its message can be read only long after its time.
func TestRecallOfUnreadable(t *testing.T) {
	w := newWorld(t)
	defer w.store.Close()
	h := &holed{Store: w.store}
	due := w.clock.Load() + 1000
	w.send("kept", due)
	w.send("recalled", due)
	w.send("recall", due, message.PropTimerRecall, "T+recalled")
	for _, unreadable := range []int64{2, 2, 0} {
		h.to = unreadable
		h.start(w, 0)
		w.clock.Add(time.Hour.Milliseconds())
		w.run()
		require.NoError(t, w.Save())
	}
	require.Equal(t, []string{"kept"}, w.arrived(0))
}

// allCold is a store whose records are all in a bucket.
type allCold struct{ *engine.Store }

func (allCold) LocalLow(string, int32) int64 { return math.MaxInt64 }

// Proves that a young message leaves the bucket only if those around it are delivered, and so only once.
func TestSparseMessagesLeaveTheBucket(t *testing.T) {
	w := newWorld(t)
	defer w.store.Close()
	w.queue = allCold{w.store}
	w.start(0, 0)
	w.send("waits", w.clock.Load()+time.Hour.Milliseconds())
	for i := range 9 {
		w.send(strconv.Itoa(i), w.clock.Load()+1)
	}
	for range 5 {
		w.clock.Add(keepPeriod.Milliseconds())
		w.run()
	}
	require.Equal(t, []int64{10, 11}, []int64{w.State().Low, w.State().Read})
}

// lostBefore is a store whose delivered messages before pos are in a lost object.
type lostBefore struct {
	*engine.Store
	pos int64
}

func (l lostBefore) Min() int64 { return l.pos }

func (l lostBefore) Entries(topic string, queue int32, at int64, limit int) ([]format.CQEntry, error) {
	if topic != message.TopicTimer {
		return nil, engine.ErrRepairing
	}
	return l.Store.Entries(topic, queue, at, limit)
}

// Proves that a start does not wait for the object with the last delivery.
func TestLastDeliveryInLostObject(t *testing.T) {
	w := newWorld(t)
	defer w.store.Close()
	for _, body := range []string{"before", "after"} {
		w.start(0, 0)
		w.send(body, w.clock.Load()+1)
		w.clock.Add(time.Minute.Milliseconds())
		w.run()
		require.NoError(t, w.Save())
		w.queue = lostBefore{w.store, w.store.Max()}
	}
	require.Equal(t, []string{"before", "after"}, w.arrived(0))
}
