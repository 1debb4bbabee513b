package harness

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/measure/results"
	"rmq/message"
)

// sharedTarget stores messages by topic. It responds to the bulk job after 20 ms, and to the modest producer as modest says.
type sharedTarget struct {
	fakeTarget
	modest   func(ops []*Op)
	tamper   func(bodies [][]byte) [][]byte // changes the modest producer's topic before it is read back; may be nil
	reorders bool

	config Config
	take   func(body []byte)
	mu     sync.Mutex
	stored map[string][][]byte
}

const modestTopic = "BenchTopicModest"

func (s *sharedTarget) Open(_ context.Context, c Config) (Session, error) {
	s.config = c
	s.stored = map[string][][]byte{}
	return s, nil
}

func (s *sharedTarget) Abilities() SessionAbilities {
	neighbour := func([]*Op) (Sender, error) { return sharedSender{s, s.modest}, nil }
	return SessionAbilities{Neighbour: neighbour, NeighbourReorders: s.reorders}
}

func (s *sharedTarget) Sender([]*Op) (Sender, error) {
	if s.config.Cell.Consumers > 0 && s.take == nil {
		s.take = s.config.Consumer()
	}
	return sharedSender{s, func(ops []*Op) { after(20*time.Millisecond, ops) }}, nil
}

func (s *sharedTarget) Verify(_ context.Context, a *Auditor) error {
	a.NoScan("it has no log")
	if s.tamper != nil {
		s.stored[modestTopic] = s.tamper(s.stored[modestTopic])
	}
	for _, topic := range s.config.Topics {
		queue := a.Queue(topic, 0)
		for i, body := range s.stored[topic] {
			queue.Body(int64(i), body)
		}
	}
	return nil
}

type sharedSender struct {
	s    *sharedTarget
	send func(ops []*Op)
}

func (n sharedSender) Send(ops []*Op) { n.send(ops) }

func (n sharedSender) Encode(_ *Op, m *message.Message) (int, error) {
	n.s.mu.Lock()
	defer n.s.mu.Unlock()
	n.s.stored[m.Topic] = append(n.s.stored[m.Topic], slices.Clone(m.Body))
	if n.s.take != nil {
		n.s.take(m.Body)
	}
	return len(m.Body), nil
}

func promptly(ops []*Op) { after(time.Millisecond, ops) }

// besideBulk measures for 2 s after 1 s of warm-up, with two workers that keep 8 messages in flight.
func besideBulk(t *testing.T, d Driver, consumers int) (*Outcome, error) {
	c := testCell().With(map[string]string{results.FactorNeighbour: "1000"})
	c.Consumers = consumers
	w := Workload{Cell: c, Duration: 2 * time.Second, Warmup: time.Second, Grace: 10 * time.Second, Workers: 2}
	return Task{Workload: w, Part: results.PartClosed, RunID: 5}.Run(t.Context(), d, t.TempDir(), Hooks{Sleep: time.Sleep})
}

// Proves that the figures of the bulk job, of its consumers and of the modest producer stay apart, and that one audit covers all.
func TestNeighbourIsMeasuredApart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &sharedTarget{modest: promptly}
		out, err := besideBulk(t, s, 1)
		require.NoError(t, err)
		r := out.Result
		require.InDelta(t, 400, r.Throughput.AckedPerS, 5)
		require.InDelta(t, 400, *r.Throughput.DeliveredPerS, 5)
		require.InEpsilon(t, 20_000, r.Latency.Response.Min, 0.01)

		require.EqualValues(t, 2000, r.Neighbour.Counts.Due)
		require.EqualValues(t, 2000, r.Neighbour.Counts.Acked)
		require.InEpsilon(t, 1000, r.Neighbour.Latency.Max, 0.01)
		require.EqualValues(t, 2000, results.FindHist(out.Hists, results.PartClosed, results.HistNeighbour).TotalCount())

		require.Len(t, s.stored[modestTopic], 3000)
		require.Len(t, s.stored[modestTopic][0], 1024)
		require.InDelta(t, 3000+1200, r.Verify.Acked, 16)
		require.True(t, r.Verify.OK(), r.Verify.Note)
		require.Zero(t, r.Verify.Reordered)
	})
}

// Proves that a send which blocks delays the messages due meanwhile, and that rejected and unanswered sends count as failed.
func TestNeighbourInTrouble(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sent := 0
		out, err := besideBulk(t, &sharedTarget{modest: func(ops []*Op) {
			for _, o := range ops {
				sent++
				switch sent {
				case 1500:
					time.Sleep(200 * time.Millisecond)
				case 2000, 2001:
					o.Err = errors.New("busy")
				case 2500:
					continue
				}
				promptly([]*Op{o})
			}
		}}, 0)
		require.NoError(t, err)
		n := out.Result.Neighbour
		require.InDelta(t, 182_000, n.Latency.P99, 3000, "the 20th slowest was due 19 ms into the stall")
		require.EqualValues(t, 3, n.Failed())
		require.Zero(t, out.Result.Counts.FailedTotal())
	})
}

// Proves that the audit finds a message of the modest producer that is missing or out of order.
func TestNeighbourIsAudited(t *testing.T) {
	drop := func(bodies [][]byte) [][]byte { return bodies[1:] }
	swap := func(bodies [][]byte) [][]byte {
		bodies[0], bodies[1] = bodies[1], bodies[0]
		return bodies
	}
	for want, s := range map[string]*sharedTarget{
		"^1 could not be read back of": {modest: promptly, tamper: drop},
		"^1 out of order of":           {modest: promptly, tamper: swap},
		"^$":                           {modest: promptly, tamper: swap, reorders: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			out, err := besideBulk(t, s, 0)
			require.NoError(t, err)
			require.Regexp(t, want, out.Result.Verify.Said())
		})
	}
}

// Proves that a driver without the ability is not measured as if it had it.
func TestNeighbourNeedsAbility(t *testing.T) {
	_, err := besideBulk(t, &fakeTarget{}, 0)
	require.ErrorAs(t, err, new(*UnsupportedError))
}
