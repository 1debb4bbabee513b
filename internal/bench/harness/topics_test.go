package harness

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/ledger"
	"rmq/internal/measure/results"
	"rmq/message"
)

// naming is a target that notes where each message goes.
type naming struct {
	fakeTarget
	c       Config
	names   []string // topic/lite topic of each message
	sizes   []int
	indexed int // messages that it had when it was asked for its index
}

func (n *naming) Open(_ context.Context, c Config) (Session, error) {
	n.c = c
	return n, nil
}

func (n *naming) Sender([]*Op) (Sender, error) { return n, nil }

func (n *naming) Encode(_ *Op, m *message.Message) (int, error) {
	n.names = append(n.names, fmt.Sprintf("%s/%s", m.Topic, m.Properties.Get(message.PropLiteTopic)))
	n.sizes = append(n.sizes, len(m.Body))
	return len(m.Body), nil
}

func (n *naming) Abilities() SessionAbilities {
	return SessionAbilities{Indexed: func(context.Context) error {
		n.indexed = len(n.names)
		return nil
	}}
}

func (n *naming) run(t *testing.T, change func(*Workload)) (*Outcome, error) {
	w := &Workload{Cell: testCell(), Duration: time.Second, Grace: time.Second, Seed: 1, Workers: 1}
	w.Cell.Topics, w.Cell.Queues = 101, 1
	change(w)
	p := &partRun{wl: w, part: results.PartClosed, driver: n, dir: t.TempDir(), runID: 5, seed: 1, report: func(Progress) {}, target: &results.Target{}}
	return p.do(t.Context())
}

// Proves that every lite topic gets one small message before the load, that the load goes to no others, and that the driver makes
// their parent alone.
func TestLiteTopicsExistBeforeTheLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &naming{}
		n.send = func(ops []*Op) { after(time.Millisecond, ops) }
		_, err := n.run(t, func(w *Workload) { w.Cell.Extra = map[string]string{FactorTopicKind: TopicsLite} })
		require.NoError(t, err)
		require.Equal(t, []string{"BenchTopic00000"}, n.c.Topics)
		require.Equal(t, 101, n.indexed)
		for i, name := range n.names[:101] {
			require.Equal(t, fmt.Sprintf("BenchTopic00000/session-%07d", i), name)
			require.Equal(t, ledger.HeaderBytes, n.sizes[i])
		}
		loaded := map[string]bool{}
		for i := 101; i < len(n.names); i++ {
			loaded[n.names[i]] = true
			require.Contains(t, n.names[:101], n.names[i])
			require.Equal(t, testCell().SizeBytes, n.sizes[i])
		}
		require.Len(t, loaded, 101)
	})
}

// Proves that nothing is measured where a topic does not get its first message, and that the error says why.
func TestFirstMessagesFail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		everyTopic := func(w *Workload) { w.EveryTopic, w.Patience = true, time.Second }
		slow := &naming{}
		slow.send = func(ops []*Op) { after(100*time.Millisecond, ops) }
		_, err := slow.run(t, everyTopic)
		require.EqualError(t, err, "fake did not take a message for each of 101 topics within 1s")
		require.ErrorAs(t, err, new(*UnsupportedError), "the run goes on with other cells")

		refusing := &naming{}
		refusing.send = func(ops []*Op) {
			for _, op := range ops {
				if op.Seq() >= 100 {
					op.Err = errors.New("quota")
				}
			}
			after(time.Millisecond, ops)
		}
		_, err = refusing.run(t, everyTopic)
		require.EqualError(t, err, "100 of 101 topics got their first message: quota")
	})
}

// Proves that the start after a kill is a phase of the result.
func TestRestartIsAPhase(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &naming{}
		n.send = func(ops []*Op) { after(time.Millisecond, ops) }
		n.verify = func(*Auditor) error {
			return n.c.Restart(t.Context(), func(ctx context.Context) error { return pause(ctx, 7*time.Second) })
		}
		out, err := n.run(t, func(w *Workload) { w.Kill = true })
		require.NoError(t, err)
		took := map[string]float64{}
		for _, p := range out.Result.Phases {
			took[p.Name] = p.EndS - p.StartS
		}
		require.InDelta(t, 7, took[results.PhaseRestart], 1e-6)
	})
}
