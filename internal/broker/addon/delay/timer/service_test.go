package timer

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"rmq/engine"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/disk/format"
	"rmq/message"
)

var host = netip.MustParseAddrPort("127.0.0.1:10911")

// world is a store with a clock that stands still, and the service that delivers from it.
type world struct {
	t       require.TestingT
	store   *engine.Store
	clock   atomic.Int64 // in ms; the store has goroutines of its own that read it
	saved   []byte
	safe    bool // the disk has what the log has
	shut    bool // new messages are left alone
	failing bool // reads of records fail
	queue   Store
	damaged map[int64]bool
	skipped []int64
	*Service
}

func newWorld(t require.TestingT) *world {
	w := &world{t: t, safe: true, damaged: map[int64]bool{}}
	w.clock.Store(1_700_000_000_000)
	o := engine.Options{Dir: "/store", FS: vfstest.NewHeap(), SegmentBytes: 1 << 20, QueueFileBytes: 20_000, MaxHashSlots: 100, MaxIndexEntries: 1000, Clock: w.now}
	store, err := engine.Open(context.Background(), o)
	require.NoError(t, err)
	w.store, w.queue = store, store
	return w
}

func (w *world) now() time.Time { return time.UnixMilli(w.clock.Load()) }

// start makes a new service, as after a kill -9: it knows what was saved.
func (w *world) start(memory, batch int) {
	w.Service = New(Options{
		Store: w.queue, Read: w.read, Clock: w.now, StoreHost: host, Logger: slog.New(slog.DiscardHandler), Memory: memory, Batch: batch,
		Save: func(doc []byte) error { w.saved = doc; return nil },
		Safe: func() int64 {
			if w.safe {
				return w.store.Max()
			}
			return 0
		},
		Stored: func(error) bool { return false }, Refused: func(error) bool { return false },
		Skipped: func(offset int64, _ error) { w.skipped = append(w.skipped, offset) },
		Rewrite: func() time.Duration { return 10 * time.Minute },
		Stopped: func() (taking, delivering bool) { return w.shut, false },
	})
	if w.saved != nil {
		require.NoError(w.t, w.Adopt(w.saved))
	}
}

// read passes over damaged records, as that of a broker.
func (w *world) read(r *engine.ReadResult, q *engine.ReadQuery) error {
	if w.failing {
		return errors.New("the disk does not answer")
	}
	for i := range int64(q.MaxCount) {
		if !w.damaged[q.Offset+i] {
			continue
		}
		if i == 0 {
			r.Status, r.NextOffset = engine.ReadRemoving, q.Offset+1
			return nil
		}
		shorter := *q
		shorter.MaxCount = int(i)
		return w.store.Read(r, &shorter)
	}
	return w.store.Read(r, q)
}

// send stores a message as a broker does, and returns its offset in the timer topic.
func (w *world) send(body string, due int64, props ...string) int64 {
	m := message.Message{Topic: message.TopicTimer, BornHost: host, StoreHost: host, Body: []byte(body)}
	for _, p := range append([]string{
		message.PropTimerOut, strconv.FormatInt(message.TimerOut(due), 10), message.PropRealTopic, "T", message.PropRealQueue, "0", message.PropUniqKey, body,
	}, props...) {
		if len(m.Properties) > 0 && m.Properties[len(m.Properties)-1] != 2 {
			m.Properties = append(append(m.Properties, 1), p...)
			m.Properties = append(m.Properties, 2)
		} else {
			m.Properties = append(m.Properties, p...)
		}
	}
	rec, err := message.AppendRecord(nil, &m)
	require.NoError(w.t, err)
	res, err := w.store.Append(context.Background(), rec)
	require.NoError(w.t, err)
	w.settle()
	return res.QueueOffset
}

func (w *world) settle() {
	require.NoError(w.t, w.store.WaitDispatchedPos(context.Background(), w.store.Max()))
}

// run takes steps until nothing is due, and returns in how long something is.
func (w *world) run() time.Duration {
	for range 10_000 {
		next, err := w.Step(context.Background())
		require.NoError(w.t, err)
		w.settle()
		if next > 0 {
			return next
		}
	}
	require.Fail(w.t, "there is no end to what is due")
	return 0
}

// arrived are the bodies in the topic from an offset on.
func (w *world) arrived(from int64) (bodies []string) {
	for {
		r, err := w.store.Get("T", 0, from, 100, 1<<20)
		require.NoError(w.t, err)
		if r.Count() == 0 {
			r.Release()
			return bodies
		}
		r.Each(func(rec []byte) {
			var m message.Record
			require.NoError(w.t, message.ParseRecord(rec, &m))
			bodies = append(bodies, string(m.Body))
			from++
		})
		r.Release()
	}
}

// aheadOf is what Ahead is to say of messages by when they are due.
func (w *world) aheadOf(all ...map[string]int64) (ahead [len(AheadBounds)]int64) {
	for _, due := range all {
		for _, at := range due {
			ahead[slices.IndexFunc(AheadBounds[:], func(b time.Duration) bool { return time.UnixMilli(at).Sub(w.now()) <= b })]++
		}
	}
	return ahead
}

// Proves that every message arrives once, not before its time and with the first step after it, whatever the service goes through:
// kills with a state that was saved long ago, messages that wait so long that they are written again, recalls, damaged records,
// and more waiting than it keeps in memory.
func TestModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newWorld(t)
		defer w.store.Close()
		seen := int64(0)
		due, recalled := map[string]int64{}, map[string]int64{}
		back := false // the clock was set back
		memory := rapid.IntRange(1, 100).Draw(t, "memory")
		batch := rapid.IntRange(1, 20).Draw(t, "batch")
		w.start(memory, batch)
		for step := range rapid.IntRange(1, 40).Draw(t, "steps") {
			switch rapid.IntRange(0, 9).Draw(t, "do") {
			case 0:
				w.start(memory, batch) // killed
			case 1:
				require.NoError(t, w.Save())
			case 2:
				w.safe = !w.safe
			case 3:
				if len(due) > 0 {
					body := slices.Min(slices.Collect(maps.Keys(due)))
					recalled[body] = due[body]
					w.send("recall "+body, due[body], message.PropTimerRecall, "T+"+body)
					delete(due, body)
				}
			case 4:
				body := fmt.Sprintf("%d damaged %d", seen, step)
				w.damaged[w.send(body, w.clock.Load()+5)] = true
			default:
				for i := range rapid.IntRange(0, 20).Draw(t, "send") {
					body := fmt.Sprintf("%d/%d/%d", seen, step, i)
					due[body] = w.clock.Load() + rapid.SampledFrom([]int64{1, 7, 1000, 60_000, 3_600_000}).Draw(t, "in")
					w.send(body, due[body])
				}
			}
			before := w.clock.Load()
			pass := rapid.SampledFrom([]int64{0, 1, 5, 999, 70_000, 700_000, -5, -70_000, -3_000_000}).Draw(t, "pass")
			w.clock.Add(pass)
			back = back || pass < 0
			for range rapid.IntRange(0, 3).Draw(t, "steps before a kill") {
				_, err := w.Step(context.Background())
				require.NoError(t, err)
				w.settle()
				if rapid.Bool().Draw(t, "saved") {
					require.NoError(t, w.Save())
				}
				w.start(memory, batch)
			}
			w.run()
			for _, body := range w.arrived(seen) {
				at, waits := due[body]
				require.True(t, waits, "%s came, and was not to, or twice", body)
				require.LessOrEqual(t, at, w.clock.Load(), "%s came early", body)
				delete(due, body)
				seen++
			}
			for body, at := range due {
				require.Greater(t, at, w.clock.Load(), "%s has not come; the last step was at %d", body, before)
			}
			maps.DeleteFunc(recalled, func(_ string, at int64) bool { return at <= w.clock.Load() })
			if back {
				continue // what was recalled waits once more
			}
			require.EqualValues(t, len(due)+len(recalled), w.State().Waiting["T"], "messages that wait")
			if w.countNext = (time.Time{}); len(w.damaged) == 0 { // the queue has those until the service passes over them
				require.Equal(t, w.aheadOf(due, recalled), w.Ahead())
			}
		}
		w.safe = true
		w.clock.Add((48 * time.Hour).Milliseconds()) // it may have gone back often
		w.run()
		bodies := w.arrived(seen)
		require.Len(t, bodies, len(due))
		w.clock.Add(keepPeriod.Milliseconds())
		w.run()
		require.Equal(t, w.State().Read, w.State().Low, "nothing waits, so the next start reads nothing")
	})
}

// Proves that a service that is stopped while it begins notes no progress: a message in the part of the queue that it had not read
// yet still arrives.
func TestStoppedWhileItBegins(t *testing.T) {
	w := newWorld(t)
	defer w.store.Close()
	w.start(0, 0)
	now := w.clock.Load()
	for i := range chunkEntries {
		w.send(strconv.Itoa(i), now+(2*time.Hour).Milliseconds())
	}
	w.send("first", now+time.Hour.Milliseconds())
	require.Positive(t, w.run())
	require.NoError(t, w.Save())

	w.start(0, 0)
	w.clock.Add((3 * time.Hour).Milliseconds())
	stopped, stop := context.WithCancel(t.Context())
	stop()
	_, err := w.Step(stopped)
	require.ErrorIs(t, err, context.Canceled)
	require.NoError(t, w.Save())

	w.start(0, 0)
	w.run()
	bodies := w.arrived(0)
	require.Len(t, bodies, chunkEntries+1)
}

// Proves that a service that begins while new messages are left alone does not deliver twice what came before it was killed.
func TestBeginsWithoutTakingIn(t *testing.T) {
	for _, again := range []bool{false, true} {
		w := newWorld(t)
		defer w.store.Close()
		w.start(0, 0)
		w.run()
		require.NoError(t, w.Save())
		w.send("once", w.clock.Load()+1000)
		w.clock.Add(1000)
		w.run()
		w.start(0, 0)
		w.shut = true
		w.run()
		if again { // killed
			require.NoError(t, w.Save())
			w.start(0, 0)
		}
		w.shut = false
		w.run()
		bodies := w.arrived(0)
		require.Equal(t, []string{"once"}, bodies, again)
	}
}

// Proves that messages that were written again leave no trace in memory: more that are due earlier find room, and all arrive once.
func TestMoreAfterRewrite(t *testing.T) {
	w := newWorld(t)
	defer w.store.Close()
	w.start(100, 0)
	late := w.clock.Load() + (2 * time.Hour).Milliseconds()
	for i := range chunkEntries + 1 {
		w.send(strconv.Itoa(i), late)
	}
	w.run()
	w.clock.Add((20 * time.Minute).Milliseconds())
	w.run()
	require.Positive(t, w.State().Low/chunkEntries, "the first chunk was written again")
	for i := range 200 {
		w.send("early "+strconv.Itoa(i), late-time.Minute.Milliseconds())
		w.run()
	}
	w.clock.Add((2 * time.Hour).Milliseconds())
	w.run()
	bodies := w.arrived(0)
	require.Len(t, bodies, chunkEntries+1+200)
}

// apacheQueue does not say when its records are due, as the queues that Apache has written.
type apacheQueue struct{ *engine.Store }

func (q apacheQueue) Entries(topic string, queueID int32, from int64, limit int) ([]format.CQEntry, error) {
	entries, err := q.Store.Entries(topic, queueID, from, limit)
	for i := range entries {
		entries[i].TagsHash = 0
	}
	return entries, err
}

// Proves that a message of an Apache broker is not lost when the disk fails for a moment while old messages are written again.
func TestRewriteUnreadable(t *testing.T) {
	w := newWorld(t)
	defer w.store.Close()
	w.queue = apacheQueue{w.store}
	w.start(0, 0)
	w.send("x", w.clock.Load()+(2*time.Hour).Milliseconds())
	w.run()
	w.clock.Add((20 * time.Minute).Milliseconds())
	w.failing = true
	_, _ = w.Step(t.Context())
	w.failing = false
	w.clock.Add(time.Second.Milliseconds())
	w.run()
	w.clock.Add((2 * time.Hour).Milliseconds())
	w.run()
	bodies := w.arrived(0)
	require.Equal(t, []string{"x"}, bodies)
}

// Proves that a message which Apache's broker has written again while it waited comes once, also where the queue is ours,
// as on a slave and after a conversion.
func TestRolledByApache(t *testing.T) {
	w := newWorld(t)
	defer w.store.Close()
	const day = 24 * 60 * 60 * 1000
	due := w.clock.Load() + 2*day + day/2
	w.send("x", due)
	w.clock.Add(day + 5000)
	w.send("x", due)
	w.start(0, 0)
	apache := State{Low: 2, First: [2]int64{w.clock.Load() << 1, 0}}
	require.NoError(t, w.AdoptApache(apache.Checkpoint()))
	w.clock.Add(2 * day)
	w.run()
	require.Equal(t, []string{"x"}, w.arrived(0))
}
