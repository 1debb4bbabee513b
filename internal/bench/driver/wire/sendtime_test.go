package wire_test

import (
	"context"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/host"
	"rmq/internal/bench/driver/wire"
	"rmq/internal/bench/harness"
	"rmq/internal/lab/labtest"
	"rmq/internal/measure/results"
)

// planted is the length of a planted delay. The delays of a busy machine are far shorter.
const planted = time.Second

// briefly returns a plan whose messages are all due within a fifth of the planted delay.
func briefly(t *testing.T, d harness.Driver, flush, repl, rate string) harness.Plan {
	t.Helper()
	p := plan(t, d, results.Cell{Flush: flush, Topics: 1, Producers: 2, Window: 16, Rate: rate})
	p.Cells[0].Repl = repl
	p.Base.Warmup = 0
	p.Base.Duration = planted / 5
	return p
}

// requireCause checks that at least 90 of the 100 slowest messages have a cause, and that their parts add up.
func requireCause(t *testing.T, r *results.Result, cause string) {
	t.Helper()
	causes := map[string]int{}
	for _, w := range r.Worst {
		causes[w.Cause]++
		if r.Breakdown != nil {
			require.InDelta(t, w.ResponseUS, w.Spent.TotalUS(), 1)
		}
	}
	require.GreaterOrEqual(t, causes[cause], 90, "%v, %+v", causes, r.Breakdown)
	require.NotNil(t, r.Resources.TargetGCPauseMaxUS)
}

// slowSlave is a driver whose slave stalls for the planted time, from the first send on.
type slowSlave struct{ wire.Driver }

func (d slowSlave) Open(ctx context.Context, c harness.Config) (harness.Session, error) {
	s, err := d.Driver.Open(ctx, c)
	return &stalling{Session: s}, err
}

// stalling is the session of slowSlave, and its only sender.
type stalling struct {
	harness.Session
	sender
	resume *time.Timer
}

type sender = harness.Sender

func (s *stalling) Abilities() harness.SessionAbilities { return harness.AbilitiesOf(s.Session) }

func (s *stalling) Sender(ops []*harness.Op) (_ harness.Sender, err error) {
	s.sender, err = s.Session.Sender(ops)
	return s, err
}

func (s *stalling) Send(ops []*harness.Op) {
	if s.resume == nil {
		signal := func(sig syscall.Signal) {
			for _, pid := range wire.Followers(s.Session) {
				_ = host.Kill(pid, sig) // a failure shows in the causes
			}
		}
		signal(host.SIGSTOP)
		s.resume = time.AfterFunc(planted, func() { signal(host.SIGCONT) })
	}
	s.sender.Send(ops)
}

// Proves that a slow replica is named, also through package client, which gets no timings.
func TestSlowReplicaIsNamed(t *testing.T) {
	labtest.Long(t)
	t.Parallel()
	for _, clients := range []bool{false, true} {
		r := measured(t, briefly(t, slowSlave{wire.Driver{BinDir: programs, Clients: clients}}, "async", "sync", "1000"))[0]
		requireCause(t, r, "replica")
		require.Equal(t, clients, r.Breakdown == nil)
	}
}

// Proves that the queue is named when far more is due than the broker can take.
func TestFloodIsNamed(t *testing.T) {
	labtest.Long(t)
	t.Parallel()
	p := briefly(t, wire.Driver{BinDir: programs}, "async", "none", "5000000")
	p.Cells[0].SizeBytes = 100
	p.Base.Duration = 10 * time.Millisecond
	p.Base.OpenWindow = 64
	p.Base.MaxBytes = 64 << 20
	p.Base.SegmentBytes = 32 << 20
	r := measured(t, p)[0]
	requireCause(t, r, "queue")
	require.Greater(t, r.Breakdown.Slowest.QueueUS, r.Breakdown.Slowest.TotalUS()/2)
}

// Proves that each node of each cell leaves a profile, and that it ends after the measured phase has.
func TestProfiles(t *testing.T) {
	labtest.Long(t)
	t.Parallel()
	leader := filepath.Join(t.TempDir(), "broker.pprof")
	p := briefly(t, wire.Driver{BinDir: programs, Profile: leader}, "async", "async", "100")
	p.Base.Warmup = time.Second
	p.Base.Duration = 900 * time.Millisecond
	r := measured(t, p)[0]

	dir := filepath.Join(p.OutDir, results.RepPath(p.Cells[0], 0))
	for _, name := range []string{leader, filepath.Join(dir, "open-n0.pprof"), filepath.Join(dir, "open-n1.pprof")} {
		info, err := os.Stat(name)
		require.NoError(t, err)
		require.Positive(t, info.Size())
		require.True(t, info.ModTime().After(r.Started.Add(p.Base.Duration)), name)
	}
}
