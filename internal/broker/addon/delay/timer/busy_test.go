package timer

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/lab/labtest"
	"rmq/message"
)

// slowDisk takes its time for each batch.
type slowDisk struct {
	*engine.Store
	w *world
}

func (d slowDisk) SubmitFront(ctx context.Context, as []*engine.Append) (int, error) {
	d.w.clock.Add(40)
	return d.Store.SubmitFront(ctx, as)
}

// Proves that a message which waits for long is written to the log again though others are due all the time, and though one was recalled:
// otherwise it goes with the segment that holds it.
func TestWritesAgainUnderLoad(t *testing.T) {
	labtest.Long(t)
	labtest.NoRace(t, "it needs writers at full speed")
	w := newWorld(t)
	defer w.store.Close()
	w.queue = slowDisk{w.store, w}
	w.start(0, 0)
	now := w.clock.Load
	w.send("waits", now()+(3*time.Hour).Milliseconds())
	for sent, end := now(), now()+(25*time.Minute).Milliseconds(); now() < end; {
		for ; sent <= now(); sent += 20 {
			w.send(fmt.Sprint(sent), sent+1000)
			if sent%10_000 == 0 {
				w.send("recall", sent+1000, message.PropTimerRecall, fmt.Sprint("T+", sent))
			}
		}
		wait, err := w.Step(t.Context())
		require.NoError(t, err)
		w.clock.Add(wait.Milliseconds())
	}
	require.Positive(t, w.State().Low, "the first message, which waits, is no longer the oldest record")
	require.Greater(t, w.State().Read, w.State().Low)
}

// Proves that what retention has taken keeps no other message from being written again.
func TestWritesAgainAfterLoss(t *testing.T) {
	w := newWorld(t)
	defer w.store.Close()
	w.start(0, 0)
	later := w.clock.Load() + (3 * time.Hour).Milliseconds()
	w.send("lost", later)
	w.send("waits", later)
	w.run()
	w.queue = shorter{w.store, 1}
	w.o.Store = w.queue
	w.clock.Add((20 * time.Minute).Milliseconds())
	w.run()
	require.EqualValues(t, 2, w.State().Low)
	w.clock.Add((3 * time.Hour).Milliseconds())
	w.run()
	require.Equal(t, []string{"waits"}, w.arrived(0))
}

// Proves that a message of a deleted topic is not written again: its copy would come after the deletion.
func TestDeletedIsNotWrittenAgain(t *testing.T) {
	w := newWorld(t)
	defer w.store.Close()
	w.start(0, 0)
	later := w.clock.Load() + (3 * time.Hour).Milliseconds()
	w.send("deleted", later)
	deletion := w.store.Max()
	w.o.Deleted = func(r *message.Record) bool { return r.PhysicalOffset < deletion }
	w.send("waits", later)
	for _, wait := range []time.Duration{0, 20 * time.Minute, 3 * time.Hour} {
		w.clock.Add(wait.Milliseconds())
		w.run()
	}
	require.Equal(t, []string{"waits"}, w.arrived(0))
	require.Empty(t, w.State().Waiting)
}

// shorter is a log whose oldest records are gone.
type shorter struct {
	*engine.Store
	low int64
}

func (s shorter) QueueRange(topic string, queue int32) (low, high int64, ok bool) {
	low, high, ok = s.Store.QueueRange(topic, queue)
	if topic == message.TopicTimer {
		low = max(low, s.low)
	}
	return low, high, ok
}

func (s shorter) OffsetByTime(topic string, queue int32, millis int64, bound engine.TimeBound) (int64, error) {
	offset, err := s.Store.OffsetByTime(topic, queue, millis, bound)
	return max(offset, s.low), err
}

// Proves that the progress of a log that was cut does not count once the log is as long again: what was delivered in the part that is
// gone is delivered once more.
func TestProgressOfCutLog(t *testing.T) {
	w := newWorld(t)
	defer w.store.Close()
	w.start(0, 0)
	w.send("timed", w.clock.Load()+1000)
	w.run()
	fork := w.store.Max()
	w.clock.Add(2000)
	w.run()
	require.Equal(t, []string{"timed"}, w.arrived(0))
	require.NoError(t, w.Save())

	require.NoError(t, w.store.Retract(t.Context(), fork))
	require.Empty(t, w.arrived(0))
	for i := range 20 {
		w.send(fmt.Sprint(i), w.clock.Load()+(3*time.Hour).Milliseconds())
	}
	w.start(0, 0)
	w.run()
	require.Equal(t, []string{"timed"}, w.arrived(0))
}

// scanned is a store that notes where the last scan of its log began.
type scanned struct {
	*engine.Store
	from int64
}

func (s *scanned) Scan(ctx context.Context, from int64, f func(int64, *message.Record) bool) (int64, error) {
	s.from = from
	return s.Store.Scan(ctx, from, f)
}

// Proves that the next leader does not read the ordinary messages that have come since the last timed one.
func TestBeginsNearTheEnd(t *testing.T) {
	w := newWorld(t)
	defer w.store.Close()
	log := &scanned{Store: w.store}
	w.queue = log
	w.start(0, 0)
	w.send("later", w.clock.Load()+1000)
	w.run()
	require.NoError(t, w.Save())

	ordinary := message.Message{Topic: "Other", BornHost: host, StoreHost: host, Body: make([]byte, 250<<10)}
	for until := w.store.Max() + rescanBytes; w.store.Max() < until; {
		rec, err := message.AppendRecord(nil, &ordinary)
		require.NoError(t, err)
		_, err = w.store.Append(t.Context(), rec)
		require.NoError(t, err)
	}
	w.settle()
	w.run()
	require.NoError(t, w.Save())

	end := w.store.Max()
	w.start(0, 0)
	w.clock.Add(2000)
	w.run()
	require.Equal(t, end, log.from)
	require.Equal(t, []string{"later"}, w.arrived(0))
}
