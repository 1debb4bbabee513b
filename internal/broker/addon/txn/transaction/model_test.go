package transaction

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"rmq/engine"
	"rmq/internal/base/steady/steadytest"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/disk/format"
	"rmq/message"
)

// world is the broker around a service, with a clock of its own.
type world struct {
	*engine.Store

	mu       sync.Mutex
	now      time.Time
	progress map[string]int64
	checks   []Check
	lossy    bool // op records of committed messages do not reach the log
}

var host = netip.MustParseAddrPort("127.0.0.1:10911")

const (
	testTimeout  = 6 * time.Second
	testCheckMax = 3
)

func (w *world) clock() time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.now
}

func (w *world) pass(d time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.now = w.now.Add(d)
}

func openStore(t require.TestingT, w *world) *engine.Store {
	s, err := engine.Open(context.Background(), engine.Options{FS: vfstest.NewHeap(), Dir: "/store", SegmentBytes: 1 << 20, QueueFileBytes: 20_000, MaxHashSlots: 64, MaxIndexEntries: 256, Clock: w.clock})
	require.NoError(t, err)
	return s
}

// prepare stores a half message.
func (w *world) prepare(t require.TestingT, body string) engine.Result {
	var p message.Properties
	for _, kv := range [][2]string{{PropGroup, "PG"}, {message.PropUniqKey, "U" + body}, {message.PropRealTopic, "T"}, {message.PropRealQueue, "0"}, {"TRAN_MSG", "true"}} {
		p = message.AppendProperty(p, kv[0], kv[1])
	}
	rec, err := w.Encode(nil, &message.Message{Topic: format.HalfTopic, BornTimestamp: w.clock().UnixMilli(), Body: []byte(body), Properties: p})
	require.NoError(t, err)
	res, err := w.Append(context.Background(), rec)
	require.NoError(t, err)
	return res
}

func (w *world) Settings() Settings {
	return Settings{Timeout: testTimeout, Interval: time.Hour, CheckMax: testCheckMax} // the test calls pass
}

func (w *world) Progress(topic string) (int64, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	offset, ok := w.progress[topic]
	return offset, ok
}

func (w *world) SetProgress(topic string, offset int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.progress[topic] = offset
}

func (w *world) MakeTopic(context.Context, string) error { return nil }

func (w *world) Encode(dst []byte, m *message.Message) ([]byte, error) {
	m.BornHost, m.StoreHost = host, host
	return message.AppendRecord(dst, m)
}

func (w *world) Deliver(dst []byte, m *message.Message) ([]byte, string, error) {
	rec, err := w.Encode(dst, m)
	return rec, m.Topic, err
}

func (w *world) Delivered(string, engine.Result) {}

func (w *world) Stored(error) bool { return false }

func (w *world) Ask(c *Check) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.checks = append(w.checks, *c)
	return nil
}

var errLost = errors.New("the process died before this was written")

// SubmitFront loses op records for a while, as a crash does that comes between a committed message and its op record.
func (w *world) SubmitFront(ctx context.Context, as []*engine.Append) (int, error) {
	var r message.Record
	w.mu.Lock()
	lossy := w.lossy
	w.mu.Unlock()
	if lossy && message.ParseRecord(as[0].Record, &r) == nil && string(r.Topic) == OpTopic {
		return 0, errLost
	}
	return w.Store.SubmitFront(ctx, as)
}

// handle is what a producer needs to end a transaction.
type handle struct{ half, pos int64 }

// state is what the model knows of a transaction.
type state struct {
	handles []handle // that its producer has got: of the send, and of each check
	born    time.Time
	checks  int
	given   int64 // position of the message that was given up, -1 for none
	unsure  bool  // a crash came after it was given up, which may be forgotten
	outcome string
}

const (
	open       = "open"
	committed  = "committed"
	rolledBack = "rolled back"
	givenUp    = "given up"
)

// Proves, for ends, checks, time, restarts and crashes in any order, that the first outcome of a transaction counts, that a committed
// message is delivered once and no other is, and that each transaction is checked as often as it should be.
func TestModel(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		w := &world{now: time.UnixMilli(1_700_000_000_000), progress: map[string]int64{}}
		s := openStore(rt, w)
		w.Store = s
		service := New(Options{Store: w, Broker: w, Clock: w.clock})
		service.SetMaster(true)
		defer func() {
			service.SetMaster(false)
			require.NoError(rt, s.Close())
		}()
		var all []*state
		ready := func() *leadership {
			r, err := service.currentLeadership(t.Context())
			require.NoError(rt, err)
			return r
		}
		restart := func(crash bool) {
			ready()
			w.mu.Lock()
			w.lossy = crash
			saved := maps.Clone(w.progress)
			w.mu.Unlock()
			service.SetMaster(false)
			w.mu.Lock()
			if w.lossy = false; crash {
				w.progress = saved
			}
			w.mu.Unlock()
			for _, tx := range all {
				tx.unsure = tx.unsure || crash && tx.outcome == givenUp
			}
			service = New(Options{Store: w, Broker: w, Clock: w.clock})
			service.SetMaster(true)
		}
		pick := func() *state {
			if len(all) == 0 {
				rt.Skip("no transactions yet")
			}
			return all[rapid.IntRange(0, len(all)-1).Draw(rt, "transaction")]
		}
		name := func(tx *state) string {
			for i, other := range all {
				if other == tx {
					return fmt.Sprintf("m%d", i)
				}
			}
			return ""
		}
		end := func(tx *state, commit bool) {
			h := tx.handles[rapid.IntRange(0, len(tx.handles)-1).Draw(rt, "handle")]
			e := &End{Group: "PG", Half: h.half, Pos: h.pos, Commit: commit}
			rec, err := service.End(t.Context(), e, nil)
			if len(rec) > 0 {
				var at engine.Result
				at, err = s.Append(t.Context(), rec)
				e.Stored(at, true, err)
			}
			wish := map[bool]string{true: committed, false: rolledBack}[commit]
			switch {
			case tx.outcome == open:
				require.NoError(rt, err, name(tx))
				tx.outcome = wish
			case tx.outcome == wish, tx.outcome == givenUp && !commit:
				require.NoError(rt, err, name(tx))
			case tx.outcome == givenUp && tx.unsure && err == nil:
				tx.outcome = committed
			default:
				require.ErrorIs(rt, err, ErrEnded, "%s is %s", name(tx), tx.outcome)
			}
		}
		rt.Repeat(map[string]func(*rapid.T){
			"send": func(*rapid.T) {
				body := fmt.Sprintf("m%d", len(all))
				res := w.prepare(rt, body)
				all = append(all, &state{handles: []handle{{res.QueueOffset, res.Pos}}, born: w.clock(), given: -1, outcome: open})
			},
			"commit":    func(*rapid.T) { end(pick(), true) },
			"roll back": func(*rapid.T) { end(pick(), false) },
			"time": func(*rapid.T) {
				w.pass(time.Duration(rapid.SampledFrom([]int{1, 7, 700}).Draw(rt, "seconds")) * time.Second)
			},
			"save":    func(*rapid.T) { service.save(ready(), progressDelay) },
			"restart": func(*rapid.T) { restart(false) },
			"crash":   func(*rapid.T) { restart(true) },
			"check": func(*rapid.T) {
				r := ready()
				require.NoError(rt, s.WaitDispatchedPos(t.Context(), s.Max()))
				w.mu.Lock()
				w.checks = nil
				w.now = w.now.Add(time.Millisecond)
				w.mu.Unlock()
				_, low, _ := s.QueueRange(format.GivenUpTopic, 0)
				service.pass(t.Context(), r)
				asked := map[string]Check{}
				for _, c := range w.checks {
					require.NotContains(rt, asked, c.UniqueKey, "asked twice in one pass")
					asked[c.UniqueKey] = c
				}
				for _, tx := range all {
					c, ok := asked["U"+name(tx)]
					due := tx.outcome == open && (tx.checks > 0 || w.clock().Sub(tx.born) > testTimeout)
					require.Equal(rt, due && tx.checks < testCheckMax, ok, "%s, %s, checked %d times", name(tx), tx.outcome, tx.checks)
					if ok {
						tx.checks++
						tx.handles = append(tx.handles, handle{c.Half, c.Pos})
					} else if due {
						tx.outcome = givenUp
					}
				}
				require.NoError(rt, s.WaitDispatchedPos(t.Context(), s.Max()))
				for _, rec := range records(rt, s, format.GivenUpTopic, low) {
					for _, tx := range all {
						if string(rec.Properties.Get(message.PropUniqKey)) == "U"+name(tx) {
							tx.given = rec.PhysicalOffset
						}
					}
				}
			},
			"resume": func(*rapid.T) {
				tx := pick()
				if tx.given < 0 {
					rt.Skip("it was not given up")
				}
				err := service.Resume(t.Context(), tx.given)
				switch tx.outcome {
				case givenUp, open:
					require.NoError(rt, err, name(tx))
					tx.outcome, tx.checks, tx.unsure = open, 0, false
				case committed:
					require.ErrorIs(rt, err, ErrEnded, name(tx))
				default: // what was rolled back after it had been resumed: nothing says so any more
					if err == nil {
						tx.outcome, tx.checks = open, 0
					}
				}
			},
			"": func(*rapid.T) {
				require.NoError(rt, s.WaitDispatchedPos(t.Context(), s.Max()))
				got := map[string]int{}
				for _, rec := range records(rt, s, "T", 0) {
					got[string(rec.Body)]++
				}
				for _, tx := range all {
					want := map[bool]int{true: 1}[tx.outcome == committed]
					require.Equal(rt, want, got[name(tx)], "%s is %s", name(tx), tx.outcome)
				}
			},
		})
	})
}

// Proves that a step forwards does not make a transaction look overdue.
func TestClockStepsForwards(t *testing.T) {
	var clock steadytest.Clock
	w := &world{now: clock.Now(), progress: map[string]int64{}}
	w.Store = openStore(t, w)
	defer w.Close()
	service := New(Options{Store: w, Broker: w, Clock: w.clock})
	service.SetMaster(true)
	defer service.SetMaster(false)
	r, err := service.currentLeadership(t.Context())
	require.NoError(t, err)
	w.prepare(t, "open")
	require.NoError(t, w.WaitDispatchedPos(t.Context(), w.Max()))

	clock.Step(time.Hour)
	stepped := clock.Now()
	w.mu.Lock()
	w.now = stepped.Add(w.now.Sub(stepped)) // no time has passed
	w.mu.Unlock()
	service.pass(t.Context(), r)
	require.Empty(t, w.checks)
	require.NoError(t, w.WaitDispatchedPos(t.Context(), w.Max())) // that pass has written the message again
	w.pass(2 * testTimeout)
	service.pass(t.Context(), r)
	require.Len(t, w.checks, 1)
}

// Proves that a transaction is checked when its time has come though the clock was set back by a day since: nothing was stored in the
// future.
func TestClockSetBack(t *testing.T) {
	w := &world{now: time.UnixMilli(1_700_000_000_000), progress: map[string]int64{}}
	w.Store = openStore(t, w)
	service := New(Options{Store: w, Broker: w, Clock: w.clock})
	service.SetMaster(true)
	defer func() {
		service.SetMaster(false)
		require.NoError(t, w.Close())
	}()
	r, err := service.currentLeadership(t.Context())
	require.NoError(t, err)
	pass := func(after time.Duration) []Check {
		w.pass(after)
		require.NoError(t, w.WaitDispatchedPos(t.Context(), w.Max()))
		w.checks = nil
		require.NoError(t, w.WaitDispatchedPos(t.Context(), w.Max()))
		service.pass(t.Context(), r)
		return w.checks
	}
	w.prepare(t, "before")
	w.pass(-24 * time.Hour)
	w.prepare(t, "after")
	require.NoError(t, w.WaitDispatchedPos(t.Context(), w.Max()))
	service.save(r, 0)
	require.Empty(t, pass(testTimeout))
	require.Len(t, pass(time.Second), 2)
	require.Len(t, pass(time.Second), 2, "and again")
}

// records are those of the first queue of a topic from an offset on.
func records(t require.TestingT, s *engine.Store, topic string, from int64) (out []message.Record) {
	for {
		r, err := s.Get(topic, 0, from, 1000, 1<<20)
		require.NoError(t, err)
		if r.Count() == 0 {
			return out
		}
		r.Each(func(b []byte) {
			var rec message.Record
			require.NoError(t, message.ParseRecord(append([]byte(nil), b...), &rec))
			out = append(out, rec)
		})
		from = r.NextOffset
		r.Release()
	}
}

// Proves the bits of a window against a map.
func TestWindow(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		low := rapid.Int64Range(0, 200).Draw(rt, "low")
		w, done := newWindow(low), map[int64]bool{}
		for range rapid.IntRange(0, 300).Draw(rt, "adds") {
			at := low + rapid.Int64Range(-3, 260).Draw(rt, "offset")
			require.Equal(rt, at >= low && !done[at], w.add(at))
			done[at] = true
		}
		first := int64(-1)
		for at := low; at < low+300; at++ {
			require.Equal(rt, done[at], w.has(at), at)
			if !done[at] && first < 0 {
				first = at
			}
		}
		require.Equal(rt, first, w.low)
		for at := low; at < low+300; at++ {
			next := at
			for done[next] {
				next++
			}
			require.Equal(rt, next, w.open(at))
			n := int64(0)
			for n < 5 && !done[next+n] {
				n++
			}
			require.Equal(rt, n, w.run(next, 5))
		}
	})
}
