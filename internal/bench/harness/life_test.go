package harness

import (
	"bytes"
	"context"
	"os"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
	"rmq/message"
)

// memoryLogs is a machine whose targets keep their messages, and take several loads.
type memoryLogs struct {
	machine
	damage func(k *memoryLog) // before an audit; may be nil

	openMu sync.Mutex
	opened map[int][]*memoryLog // by side
}

type memoryLog struct {
	*fakeTarget
	of     *memoryLogs
	bodies [][]byte
	queues map[string]map[int32]bool
	loads  []int // the messages before each but the first
	closed bool
}

func (m *memoryLogs) Open(ctx context.Context, c Config) (Session, error) {
	f, err := m.machine.Open(ctx, c)
	k := &memoryLog{fakeTarget: f.(*fakeTarget), of: m, queues: map[string]map[int32]bool{}}
	k.closing = func() { k.closed = true }
	for _, topic := range c.Topics {
		k.queues[topic] = map[int32]bool{}
	}
	m.openMu.Lock()
	defer m.openMu.Unlock()
	m.opened[c.Cell.Topics] = append(m.opened[c.Cell.Topics], k)
	return k, err
}

func (k *memoryLog) Sender([]*Op) (Sender, error) { return k, nil }
func (k *memoryLog) Counters() Counters           { return Counters{LogBytes: 1 << 20 * int64(len(k.loads)+1)} }

func (k *memoryLog) Abilities() SessionAbilities {
	return SessionAbilities{Next: func(Config) error {
		k.loads = append(k.loads, len(k.bodies))
		return nil
	}}
}

func (k *memoryLog) Encode(_ *Op, m *message.Message) (int, error) {
	k.bodies = append(k.bodies, bytes.Clone(m.Body))
	k.queues[m.Topic][m.QueueID] = true
	return len(m.Body), nil
}

func (k *memoryLog) Verify(_ context.Context, a *Auditor) error {
	if k.of.damage != nil {
		k.of.damage(k)
	}
	q := a.Queue("T", 0)
	for i, b := range k.bodies {
		q.Body(int64(i), b)
		a.Scan(int64(i), b)
	}
	return nil
}

// keeping returns a plan with the default rate, and a side for each latency in milliseconds.
func keeping(t *testing.T, latencies ...float64) (*memoryLogs, Plan) {
	m := &memoryLogs{machine: machine{latency: ms(latencies...)}, opened: map[int][]*memoryLog{}}
	p := m.question(t, len(latencies), "")
	p.Drivers[factor.Wire] = m
	for i := range p.Cells {
		p.Cells[i].Driver = factor.Wire
	}
	t.Cleanup(func() {
		for _, targets := range m.opened {
			for _, k := range targets {
				require.True(t, k.closed)
			}
		}
		left, _ := os.ReadDir(p.dataDir())
		require.Empty(t, left)
	})
	return m, p
}

// Proves that compared cells get one load in every round, by any method, and that a named share stays one of their own.
func TestEqualLoad(t *testing.T) {
	labtest.Long(t)
	for name, change := range map[string]func(*Plan){
		"budget": func(*Plan) {},
		"turns":  func(p *Plan) { p.Budget, p.Turns = 0, true },
		"reps":   func(p *Plan) { p.Budget, p.Reps = 0, 2 },
	} {
		synctest.Test(t, func(t *testing.T) {
			_, p := keeping(t, 2, 5, 4, 2)
			p.Cells[3].Rate = "50%"
			change(&p)
			run, _ := decide(t, p)
			for i, perS := range []float64{200, 200, 200, 500} {
				for _, rep := range run.Cells[i].Reps {
					require.InEpsilon(t, perS, rep.Open.Load.RatePerS, 0.01, name)
					require.Equal(t, i < 3, rep.Open.Load.RateFrom == results.RateEqual, name)
					require.Equal(t, i < 3 && name != "reps", rep.Closed.TurnS > 0, name)
				}
			}
		})
	}
}

// Proves that a fault beside the same setting without one has no open part, and does not lower the load of the others.
func TestFaultsKeepOutOfEqualLoad(t *testing.T) {
	calm := testCell()
	calm.Rate = ""
	struck := calm.With(map[string]string{results.FactorFault: results.FaultPowerCut})
	r := &matrixRun{p: &Plan{Cells: []results.Cell{calm, struck}}, manifest: &results.Manifest{}}
	require.Equal(t, []results.Cell{calm}, r.sharingLoad(calm))
	require.True(t, r.p.onlyTrial(struck))
	require.False(t, r.p.onlyTrial(calm))
	require.False(t, (&Plan{Cells: []results.Cell{struck}}).onlyTrial(struck), "no other cell has its latency")
}

// Proves that a curve rises to the limit of its own cell, that its messages are audited, and that cells share their floors.
func TestCurvesAndFloors(t *testing.T) {
	labtest.Long(t)
	synctest.Test(t, func(t *testing.T) {
		m, p := keeping(t, 2, 5)
		p.Budget = 0
		p.Turns = true
		p.Curves = true
		p.Floors = true
		p.Drivers[factor.NullServer] = &fakeTarget{send: func(ops []*Op) { after(time.Millisecond, ops) }}
		run, _ := decide(t, p)
		for i, want := range [][]float64{{67, 450, 700, 900}, {67, 280, 360}} {
			rep := run.Cells[i].Reps[0]
			require.Len(t, rep.Curve, len(want))
			for n, point := range rep.Curve {
				require.Equal(t, want[n], point.OfferedPerS)
				require.True(t, point.Sustained)
				require.InEpsilon(t, rep.Open.Latency.Response.P50, point.Latency.P50, 0.01)
			}
			require.Len(t, m.opened[i+1], 1)
			require.EqualValues(t, len(m.opened[i+1][0].bodies), rep.Closed.Verify.ByScan+rep.Open.Verify.ByScan)
		}
		floors := run.Manifest.Floors
		require.Len(t, floors, 2*floorRepeats)
		require.InEpsilon(t, 2000, floors[0].AckedPerS, 0.01)
		for _, f := range floors[floorRepeats:] {
			require.Equal(t, 200.0, f.OfferedPerS)
			require.InEpsilon(t, 1000, f.Latency.P50, 0.01)
			require.Len(t, f.Cells, 2)
		}

		// Without turns a curve has a target of its own, whose loss has no result to show in.
		m, p = keeping(t, 2, 5)
		p.Budget = 0
		p.Curves = true
		m.damage = func(k *memoryLog) { k.bodies = k.bodies[min(1, len(k.loads)):] }
		_, err := Run(t.Context(), p)
		require.ErrorContains(t, err, "1 lost")
	})
}

// large gives the last of five sides many queues.
func large(t *testing.T) (*memoryLogs, Plan) {
	m, p := keeping(t, 2, 2, 2, 2, 4)
	p.Cells = p.Cells[3:]
	p.Cells[1].Queues = 1000
	p.Reps = 4
	return m, p
}

// Proves that many queues are set up once for all rounds, take turns, and that a loss shows in the part that it belongs to.
func TestLargeCellStays(t *testing.T) {
	labtest.Long(t)
	synctest.Test(t, func(t *testing.T) {
		m, p := large(t)
		m.damage = func(k *memoryLog) {
			if len(k.loads) > 1 {
				k.bodies = slices.Delete(k.bodies, k.loads[1], k.loads[1]+1)
			}
		}
		run, _ := decide(t, p)
		require.Len(t, m.opened[4], 4)
		require.Len(t, m.opened[5], 1)
		for _, queues := range m.opened[5][0].queues {
			require.Len(t, queues, 1000)
		}
		for _, rep := range run.Cells[1].Reps {
			require.Equal(t, 0.1, rep.Closed.TurnS)
			require.Equal(t, rep.Block == 1, rep.Closed.Verify.Lost == 1)
			require.Equal(t, rep.Block != 1, rep.Closed.Valid)
			require.True(t, rep.Open.Verify.OK())
		}

		m, p = large(t)
		p.Base.MaxBytes = 6 << 20
		decide(t, p)
		require.Len(t, m.opened[5], 2, "a target is replaced before it exceeds --max-bytes")
	})
}

// Proves that a run which is interrupted anywhere resumes with the same load, and keeps no figure without an audit.
func TestResumeAudits(t *testing.T) {
	labtest.Long(t)
	for _, budget := range []time.Duration{0, time.Minute} {
		for _, at := range []time.Duration{2, 14, 19} {
			synctest.Test(t, func(t *testing.T) {
				m, p := large(t)
				p.Budget = budget
				ctx, cancel := context.WithTimeout(t.Context(), at*time.Second-time.Second/3)
				defer cancel()
				p.Base.Warmup = time.Second / 2
				_, err := Run(ctx, p)
				require.ErrorIs(t, err, context.DeadlineExceeded)
				p.Resume = true
				run, _ := decide(t, p)
				for _, c := range run.Cells {
					require.Len(t, c.Reps, 4)
					for _, rep := range c.Reps {
						require.Equal(t, 250.0, rep.Open.Load.RatePerS)
						require.True(t, rep.Closed.Verify.OK() && rep.Open.Verify.OK())
					}
				}
				require.LessOrEqual(t, len(m.opened[4])+len(m.opened[5]), 2*2*4+1, "only the interrupted part is repeated")
			})
		}
	}
}

// Proves that a cell whose queues alone exceed an equal part of the disk still takes turns, and that all fit together.
func TestLargeCellSharesDisk(t *testing.T) {
	var loads []*Workload
	for range 6 {
		loads = append(loads, &Workload{Cell: testCell(), SegmentBytes: 64 << 20})
	}
	loads[0].Cell.Repl = "raft"
	loads[0].Cell.Topics = 10_000
	loads[0].Cell.Queues = 8
	require.False(t, shareRoom(2<<30, loads, loads))
	require.True(t, shareRoom(4<<30, loads, loads))
	var need int64
	for _, w := range loads {
		need += w.NeedBytes()
	}
	require.InEpsilon(t, 4<<30, need, 0.001)
}
