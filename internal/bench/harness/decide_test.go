package harness

import (
	"context"
	"encoding/json"
	"errors"
	"math"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
	"rmq/internal/measure/results"
)

// machine runs the sides of a question. Side n is the cell with n topics.
type machine struct {
	latency func(side int, at time.Duration) time.Duration
	opening func(side int, f *fakeTarget) error // may be nil
	can     DriverAbilities
	began   time.Time
	busy    bool // each target takes a core, also without load

	mu       sync.Mutex
	inFlight map[int]int
	overlaps int // sends while another side had messages in flight
	changes  int // of the side that sends
	last     int
}

func (m *machine) Name() string               { return "fake" }
func (m *machine) Abilities() DriverAbilities { return m.can }

func (m *machine) Open(_ context.Context, c Config) (Session, error) {
	side := c.Cell.Topics
	f := &fakeTarget{send: func(ops []*Op) {
		m.mu.Lock()
		defer m.mu.Unlock()
		if side != m.last {
			m.changes++
			m.overlaps += min(1, m.inFlight[m.last])
		}
		m.last = side
		m.inFlight[side] += len(ops)
		for _, op := range ops {
			time.AfterFunc(m.latency(side, time.Since(m.began)), func() {
				m.mu.Lock()
				m.inFlight[side]--
				m.mu.Unlock()
				op.Complete()
			})
		}
	}}
	if m.opening != nil {
		if err := m.opening(side, f); err != nil {
			return nil, err
		}
	}
	if m.busy {
		return busyTarget{f}, nil
	}
	return f, nil
}

type busyTarget struct{ *fakeTarget }

func (busyTarget) Counters() Counters { return Counters{CPUNanos: new(time.Now().UnixNano())} }

// question returns a plan with a budget for so many sides.
func (m *machine) question(t *testing.T, sides int, rate string) Plan {
	m.began = time.Now()
	m.inFlight = map[int]int{}
	m.can.Turn = func(results.Cell) time.Duration { return 100 * time.Millisecond }
	p := testPlan(t, nil)
	p.Drivers["fake"] = m
	p.Cells = nil
	for side := 1; side <= sides; side++ {
		c := testCell()
		c.Topics = side
		c.Producers = 2
		c.Rate = rate
		p.Cells = append(p.Cells, c)
	}
	p.Base.MaxBytes = 64 << 20
	p.Reps = 1
	p.Budget = time.Minute
	// Real CPU time has no meaning in virtual seconds.
	p.adjust = func(r *results.Result) { r.Resources.ProcCPUS = new(0.0) }
	return p
}

// ms returns a latency that is so many milliseconds on each side.
func ms(bySide ...float64) func(int, time.Duration) time.Duration {
	return func(side int, _ time.Duration) time.Duration { return time.Duration(bySide[side-1] * 1e6) }
}

// decide runs a plan, and returns the run and its verdicts.json.
func decide(t *testing.T, p Plan) (run *results.Run, verdicts []results.Decision) {
	t.Helper()
	st, err := Run(t.Context(), p)
	require.NoError(t, err)
	run, err = st.Load()
	require.NoError(t, err)
	text, err := os.ReadFile(filepath.Join(p.OutDir, results.VerdictsFile))
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(text, &verdicts))
	return run, verdicts
}

// Turns find 15 % at the first look on a machine whose speed swings by two times, and never overlap.
func TestTurnsCancelDrift(t *testing.T) {
	labtest.Long(t)
	synctest.Test(t, func(t *testing.T) {
		m := &machine{latency: func(side int, at time.Duration) time.Duration {
			return time.Duration(float64(ms(2, 2/0.85)(side, at)) * (1.5 + 0.5*math.Sin(at.Seconds())))
		}}
		run, verdicts := decide(t, m.question(t, 2, "max"))
		require.Len(t, verdicts, 1)
		require.Equal(t, "worse", verdicts[0].Verdict)
		require.Equal(t, "topics=2", verdicts[0].B)
		require.InDelta(t, 0.85, verdicts[0].Ratio, 0.02)
		require.Equal(t, 4, run.Manifest.Reps)
		require.Zero(t, m.overlaps)
		require.Greater(t, m.changes, 40)
	})
}

// The waits between turns are in no figure.
func TestTurnsKeepFigures(t *testing.T) {
	labtest.Long(t)
	synctest.Test(t, func(t *testing.T) {
		m := &machine{latency: ms(3, 3)}
		p := m.question(t, 2, "")
		p.Base.Workers = 2
		run, verdicts := decide(t, p)
		require.Equal(t, "tied", verdicts[0].Verdict)
		for _, rep := range run.Cells[0].Reps {
			require.Equal(t, 0.1, rep.Closed.TurnS)
			require.InEpsilon(t, 2/0.003, rep.Closed.RatePerS(), 0.01)
			require.InDelta(t, 3000, rep.Closed.Latency.Response.Max, 5)
			require.NotNil(t, rep.Open)
			require.True(t, run.Cells[0].Has(rep.Block))
		}
		require.Zero(t, run.Cells[0].Reps[0].Open.TurnS)
		require.Zero(t, m.overlaps)
	})
}

// A decided side leaves the rounds, the budget ends the others, and a higher one resumes them.
func TestBudget(t *testing.T) {
	labtest.Long(t)
	synctest.Test(t, func(t *testing.T) {
		starts := 0
		m := &machine{opening: func(side int, _ *fakeTarget) error {
			if side == 2 {
				starts++
			}
			return nil
		}}
		m.latency = func(side int, at time.Duration) time.Duration {
			return ms(8, []float64{7, 9}[starts%2], 2)(side, at)
		}
		p := m.question(t, 3, "max")
		p.Budget = 22 * time.Second
		run, verdicts := decide(t, p)
		require.InDelta(t, 20.5, time.Since(m.began).Seconds(), 1.5)
		require.Equal(t, "undecided", verdicts[0].Verdict)
		require.Len(t, run.Cells[2].Reps, 4)
		require.Greater(t, verdicts[0].Rounds, 4)

		p.Resume = true
		_, same := decide(t, p)
		require.Equal(t, verdicts, same)
		p.Budget += time.Second
		run, more := decide(t, p)
		require.Greater(t, more[0].Rounds, verdicts[0].Rounds)
		require.Len(t, run.Cells[2].Reps, 4)
	})
}

// An undecided question ends with MaxRounds, and a decided one at its first look.
func TestMaxRounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		starts := 0
		m := &machine{opening: func(side int, _ *fakeTarget) error {
			if side == 2 {
				starts++
			}
			return nil
		}}
		m.latency = func(side int, at time.Duration) time.Duration {
			return ms(80, []float64{60, 100}[starts%2], 20)(side, at)
		}
		p := m.question(t, 3, "max")
		p.Budget = 1000 * time.Hour
		p.MaxRounds = 6
		run, verdicts := decide(t, p)
		require.Equal(t, "undecided", verdicts[0].Verdict)
		require.Equal(t, 6, verdicts[0].Rounds)
		require.Len(t, run.Cells[2].Reps, 4)
	})
}

// An interrupted turn ends all sides, and the run resumes within that round.
func TestInterruptedTurn(t *testing.T) {
	labtest.Long(t)
	synctest.Test(t, func(t *testing.T) {
		p := (&machine{latency: ms(2, 4)}).question(t, 2, "max")
		ctx, cancel := context.WithTimeout(t.Context(), 3500*time.Millisecond)
		defer cancel()
		_, err := Run(ctx, p)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		p.Resume = true
		run, verdicts := decide(t, p)
		require.Equal(t, 4, run.Manifest.Reps)
		require.Equal(t, 4, verdicts[0].Rounds)
	})
}

// A side that does not start is absent and holds no other up. One that cannot be read back ends the run.
func TestFailingSide(t *testing.T) {
	labtest.Long(t)
	synctest.Test(t, func(t *testing.T) {
		m := &machine{latency: ms(2, 2, 4), opening: func(side int, _ *fakeTarget) error {
			return map[int]error{2: &UnsupportedError{"does not start"}}[side]
		}}
		run, verdicts := decide(t, m.question(t, 3, "max"))
		require.Len(t, run.Manifest.Absent, 1)
		require.Len(t, verdicts, 1)
		require.Equal(t, "worse", verdicts[0].Verdict)

		m.opening = func(_ int, f *fakeTarget) error {
			f.verify = func(*Auditor) error { return errors.New("input/output error") }
			return nil
		}
		_, err := Run(t.Context(), m.question(t, 2, "max"))
		require.ErrorContains(t, err, "input/output error")
	})
}

// A slow side gets longer turns or a longer measurement from the first round on, but a repetition hides no loss.
func TestSlowSide(t *testing.T) {
	labtest.Long(t)
	synctest.Test(t, func(t *testing.T) {
		for latency, turnS := range map[float64]float64{12: 0.25, 430: 0} {
			p := (&machine{latency: ms(4, latency)}).question(t, 2, "max")
			p.Budget = time.Second
			run, _ := decide(t, p)
			slow := run.Cells[1].Reps[0].Closed
			require.Equal(t, turnS, slow.TurnS)
			require.Equal(t, slow.AskedS, run.Cells[0].Reps[0].Closed.AskedS)
			require.InEpsilon(t, 2000/latency, slow.RatePerS(), 0.05)
		}

		var once sync.Once
		p := (&machine{latency: ms(430), opening: func(_ int, f *fakeTarget) error {
			once.Do(func() { f.verify = func(*Auditor) error { return nil } })
			return nil
		}}).question(t, 1, "max")
		run, _ := decide(t, p)
		require.False(t, run.Cells[0].Reps[0].Closed.Verify.OK())
	})
}

// Sides are measured alone if they work while they wait, share a server, or are to run for long.
func TestMeasuredAlone(t *testing.T) {
	labtest.Long(t)
	for name, change := range map[string]func(*Plan, *machine){
		"busy": func(_ *Plan, m *machine) { m.busy = true },
		"one server": func(_ *Plan, m *machine) {
			m.can.Keeps = func(results.Cell) (string, int64) { return "shared", 0 }
		},
		"long":           func(p *Plan, _ *machine) { p.Base.Duration = 3 * time.Second },
		"unknown driver": func(_ *Plan, m *machine) { m.can.Turn = nil },
	} {
		synctest.Test(t, func(t *testing.T) {
			m := &machine{latency: ms(4, 5)}
			p := m.question(t, 2, "max")
			change(&p, m)
			run, verdicts := decide(t, p)
			require.Equal(t, "worse", verdicts[0].Verdict, name)
			for _, rep := range run.Cells[0].Reps {
				require.Zero(t, rep.Closed.TurnS, name)
			}
			require.Less(t, m.changes, 50, "%s: turns are given up", name)
		})
	}
}

// Each side keeps or misses any percentile at a fixed rate. One stall takes more rounds, and is no miss.
func TestObjectiveAtRate(t *testing.T) {
	labtest.Long(t)
	synctest.Test(t, func(t *testing.T) {
		sent := map[int]int{}
		m := &machine{latency: func(side int, _ time.Duration) time.Duration {
			sent[side]++
			if n := sent[side]; side == 1 && n%25 == 0 || side == 2 && n%16 == 0 || side == 3 && n > 100 && n < 160 {
				return 30 * time.Millisecond
			}
			return time.Millisecond
		}}
		p := m.question(t, 3, "200")
		for i, c := range p.Cells {
			p.Cells[i] = c.With(map[string]string{results.FactorObjective: "p95:20ms"})
		}
		require.Zero(t, p.shortestTurn(p.Cells[0]))
		run, _ := decide(t, p)
		checks := run.Summarize().Objectives()
		for i, want := range []string{"kept", "missed", "kept"} {
			require.Equal(t, want, checks[i].Verdict, "%+v", checks[i])
			require.Equal(t, i == 2, checks[i].Rounds > 4)
		}
		require.EqualValues(t, 8, run.Cells[0].Reps[0].Open.Counts.Late)
	})
}

// Beside a rival only one round has the latency at half of full speed.
func TestRivalsHaveLatencyOnce(t *testing.T) {
	labtest.Long(t)
	synctest.Test(t, func(t *testing.T) {
		m := &machine{latency: ms(4, 5)}
		m.can.Keeps = func(c results.Cell) (string, int64) { return c.ID(), 1 }
		p := m.question(t, 2, "")
		p.Reps = 3
		run, _ := decide(t, p)
		for _, rep := range run.Cells[1].Reps {
			require.Equal(t, rep.Block == 2, rep.Open != nil)
		}
	})
}

// Too many sides or nodes are divided by the order of each round.
func TestGroupsFollowTheOrder(t *testing.T) {
	p := (&machine{}).question(t, 9, "max")
	order := []int{4, 0, 3, 8, 7, 2, 1, 5, 6}
	require.Equal(t, [][]int{{4, 3, 7, 1, 6}, {0, 8, 2, 5}}, p.groups(order))
	require.Len(t, p.groups(order[:8]), 1)
	for i := range p.Cells {
		p.Cells[i].Repl = "raft"
	}
	require.Equal(t, [][]int{{4, 3, 7}, {0, 8, 2}}, p.groups(order[:6]))
}
