package harness

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/ledger"
	"rmq/internal/measure/results"
	"rmq/message"
)

// fanOut is a target whose consumers get 2,000 messages a second in each group, once they are told to begin.
type fanOut struct {
	fakeTarget
	c     Config
	skip  func(group, n int) bool // messages that a group never gets
	fail  func(seq int64) bool    // messages that are not stored
	twice bool                    // each message comes twice

	syncs, waiting int // how often it was synced, in all and before the consumers began

	mu     sync.Mutex
	stored [][]byte
	stop   context.CancelFunc
	wg     sync.WaitGroup
}

func (f *fanOut) Open(_ context.Context, c Config) (Session, error) {
	f.c = c
	return f, nil
}

func (f *fanOut) Encode(op *Op, m *message.Message) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.fail != nil && f.fail(op.Seq()) {
		return len(m.Body), nil
	}
	f.stored = append(f.stored, append([]byte(nil), m.Body...))
	return len(m.Body), nil
}
func (f *fanOut) Sender([]*Op) (Sender, error) { return f, nil }

func (f *fanOut) Abilities() SessionAbilities { return SessionAbilities{Consume: f.consume} }

func (f *fanOut) consume(context.Context) error {
	ctx, stop := context.WithCancel(context.Background())
	f.stop, f.waiting = stop, f.syncs
	for group := range Groups(f.c.Cell) {
		take := f.c.GroupConsumer(group)
		f.wg.Go(func() {
			for n := 0; pause(ctx, 500*time.Microsecond) == nil; {
				f.mu.Lock()
				var body []byte
				if n < len(f.stored) {
					body = f.stored[n]
				}
				f.mu.Unlock()
				if body == nil {
					continue
				}
				if f.skip == nil || !f.skip(group, n) {
					take(body)
					if f.twice {
						take(body)
					}
				}
				n++
			}
		})
	}
	return nil
}

func (f *fanOut) Sync(ctx context.Context) error {
	f.syncs++
	return pause(ctx, 3*time.Second) // all consumers are at the end by then
}

func (f *fanOut) Verify(_ context.Context, a *Auditor) error {
	f.stop()
	f.wg.Wait()
	q := a.Queue("t", 0)
	for i, body := range f.stored {
		q.Body(int64(i), body)
	}
	a.NoScan("no log")
	return nil
}

func fanOutPart(t *testing.T, f *fanOut) *results.Result {
	f.send = func(ops []*Op) {
		for _, o := range ops {
			if f.fail != nil && f.fail(o.Seq()) {
				o.Err = errors.New("busy")
			}
		}
		after(100*time.Microsecond, ops)
	}
	w := &Workload{Cell: testCell(), Duration: 4 * time.Second, Warmup: time.Second, Grace: time.Second, Seed: 1, Workers: 1}
	w.Cell.Consumers, w.Cell.Extra = 1, map[string]string{FactorGroups: "2", FactorBacklog: "128KiB"} // 2048 bodies of 64 bytes
	p := &partRun{
		wl: w, part: results.PartOpen, rate: 1000, driver: f, dir: t.TempDir(), runID: 5, seed: 1,
		report: func(Progress) {}, sleep: time.Sleep, target: &results.Target{},
	}
	out, err := p.do(t.Context())
	require.NoError(t, err)
	return out.Result
}

// Proves that a backlog lies in the queues before any consumer begins, that it is drained while messages come on their
// schedule, and that the result has when it was.
func TestBacklogIsDrained(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fanOut{}
		r := fanOutPart(t, f)
		require.Equal(t, 1, f.waiting, "the backlog is on disk before the load begins: writing it is no part of what is measured")
		// Warm-up adds a second of 1,000 messages; 2,000 a second go and 1,000 come.
		require.InDelta(t, 2048+1000, r.Backlog.Messages, 20)
		require.InDelta(t, 3.05, r.Backlog.DrainS, 0.1)
		require.InDelta(t, 2000, r.Backlog.ConsumedPerS, 20)
		require.False(t, r.Backlog.AfterLoad)
		require.InDelta(t, 1000, r.Throughput.AckedPerS, 2, "the backlog is no part of what was measured")
		require.EqualValues(t, 4000, r.Counts.Due)
		require.True(t, r.Verify.OK(), "%+v", r.Verify)
		require.Len(t, r.Groups, 2)
	})
}

// Proves that a drain ends at the end of the queues, whatever failed or came twice meanwhile.
func TestDrainCountsWhatIsStored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := fanOutPart(t, &fanOut{fail: func(seq int64) bool { return seq > 3100 && seq%100 == 0 }})
		require.InDelta(t, 3.05, r.Backlog.DrainS, 0.1)
		require.False(t, r.Backlog.AfterLoad)
		require.Positive(t, r.Counts.FailedTotal())
		require.True(t, r.Verify.OK(), "%+v", r.Verify)
	})
	synctest.Test(t, func(t *testing.T) {
		r := fanOutPart(t, &fanOut{twice: true})
		require.InDelta(t, 3.05, r.Backlog.DrainS, 0.1)
		require.InDelta(t, 2000, r.Backlog.ConsumedPerS, 20)
	})
}

// Proves that a target which leaves consumers out does not pass for one whose consumers got everything.
func TestConsumersMustRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fakeTarget{send: func(ops []*Op) { after(time.Millisecond, ops) }, verify: func(a *Auditor) error { return nil }}
		r := runPart(t, f, results.PartClosed, 0, func(w *Workload) { w.Cell.Consumers = 1 }).Result
		require.Equal(t, r.Verify.Acked, r.Verify.Undelivered)
	})
}

// Proves that messages which one group did not get break the result, that the group is named, and that nothing waits for
// them for ever.
func TestGroupsAreAudited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := fanOutPart(t, &fanOut{skip: func(group, n int) bool { return group == 1 && n >= 1000 && n < 1100 }})
		require.False(t, r.Verify.OK())
		require.Zero(t, r.Verify.Lost, "all are in the log")
		require.Contains(t, r.Verify.Said(), "100 not delivered of ")
		require.Equal(t, "consumer group 2 did not get 100 messages, 0 came corrupt", r.Verify.Note)
		require.Zero(t, r.Groups[0].Missing)
		require.True(t, r.Backlog.AfterLoad)
	})
}

// Proves that all workers together have the connections that were asked for, however many cores there are.
func TestConnectionsAreExact(t *testing.T) {
	for workers := 1; workers <= 16; workers++ {
		for _, connections := range []string{"1", "3", "16", "100", "101"} {
			w := Workload{Cell: testCell(), Workers: workers}
			w.Cell.Producers, w.Cell.Extra = 256, map[string]string{FactorConnections: connections}
			n := w.senders(results.PartClosed)
			require.LessOrEqual(t, n, workers)
			require.Zero(t, Connections(w.Cell)%n, "%s connections, %d workers", connections, workers)
		}
	}
}

// Proves that a file is what bodies are made of, and that they can be told apart and checked all the same.
func TestPayloadFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "order.json")
	text := []byte(`{"this part gives way": "to 32B", "order": 7, "customer": "someone"}`)
	require.NoError(t, os.WriteFile(path, text, 0o644))
	w := Workload{Cell: testCell(), Duration: time.Second}
	w.Cell.SizeBytes, w.Cell.Extra = len(text), map[string]string{FactorPayload: path}
	require.NoError(t, w.Validate())
	pay, err := (&partRun{wl: &w, runID: 9}).payload()
	require.NoError(t, err)
	body := pay.Body()
	for seq := range int64(3) {
		pay.Fill(body, seq, 0)
		got, err := ledger.ParsePayload(body, 9)
		require.NoError(t, err)
		require.Equal(t, seq, got)
		require.Equal(t, text[ledger.HeaderBytes:], body[ledger.HeaderBytes:])
	}
	w.Cell.SizeBytes = 1024
	require.ErrorContains(t, w.Validate(), "has 68 bytes and --size is 1024: leave --size out")
}
