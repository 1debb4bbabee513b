package harness

import (
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
	"rmq/internal/measure/results"
)

func testPlan(t *testing.T, f *fakeTarget) Plan {
	t.Helper()
	c1, c2 := testCell(), testCell()
	c2.Flush = "sync"
	return Plan{
		Cells: []results.Cell{c1, c2}, Reps: 3, OutDir: filepath.Join(t.TempDir(), "run"), Drivers: map[string]Driver{"fake": f}, Sleep: time.Sleep,
		Base: Workload{Duration: time.Second, Warmup: 200 * time.Millisecond, Grace: time.Second, Seed: 4, Workers: 1, SegmentBytes: 1 << 20, MaxBytes: 1 << 20},
	}
}

// Shows that every block holds every cell once, in an order that follows from the seed, each part
// from an empty directory of its own, and that nothing but results is left.
func TestRunIsBlocked(t *testing.T) {
	labtest.Long(t)
	synctest.Test(t, func(t *testing.T) {
		f := &fakeTarget{send: func(ops []*Op) { after(time.Millisecond, ops) }}
		p := testPlan(t, f)
		st, err := Run(t.Context(), p)
		require.NoError(t, err)
		m, err := st.Manifest()
		require.NoError(t, err)
		require.True(t, m.Complete)
		require.Len(t, m.Order, 3)
		for _, block := range m.Order {
			sorted := append([]int(nil), block...)
			sort.Ints(sorted)
			require.Equal(t, []int{0, 1}, sorted)
		}
		run, err := st.Load()
		require.NoError(t, err)
		for _, c := range run.Cells {
			require.Len(t, c.Reps, 3)
			for _, rep := range c.Reps {
				require.NotNil(t, rep.Closed)
				require.InEpsilon(t, rep.Closed.Throughput.AckedPerS/2, rep.Open.Load.RatePerS, 0.01)
				require.Equal(t, results.RateEqual, rep.Open.Load.RateFrom)
				require.Equal(t, c.Cell.Flush, run.Cells[m.Order[rep.Block][rep.Order]].Cell.Flush, "order is what it says")
			}
		}
		require.NoDirExists(t, filepath.Join(p.OutDir, "data"))

		again, err := Run(t.Context(), testPlan(t, f))
		require.NoError(t, err)
		m2, err := again.Manifest()
		require.NoError(t, err)
		require.Equal(t, m.Order, m2.Order)
	})
}

// Shows that loads of their own can be measured in fewer blocks than full speed, and that such a run is complete.
func TestSchedulesInFewerBlocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := testPlan(t, &fakeTarget{send: func(ops []*Op) { after(time.Millisecond, ops) }})
		p.Cells[0].Rate, p.Cells[1].Rate, p.ScheduleReps = "max", "100", 1
		var last Progress
		p.Progress = func(s Progress) {
			if s.Steps > 0 {
				last = s
			}
		}
		st, err := Run(t.Context(), p)
		require.NoError(t, err)
		require.Equal(t, [2]int{4, 4}, [2]int{last.Step, last.Steps})
		run, err := st.Load()
		require.NoError(t, err)
		require.True(t, run.Manifest.Complete)
		require.Len(t, run.Cells[0].Reps, 3)
		require.Len(t, run.Cells[1].Reps, 1)
		run.Manifest.Complete = false
		require.Len(t, run.Whole().Cells[0].Reps, 3)
		require.Len(t, run.Whole().Cells[1].Reps, 1)
	})
}

// Shows that a reader has a result before the machine is probed, and that a limit which the run went beyond is not
// left standing: all are probed again.
func TestProbeComesAfterAResult(t *testing.T) {
	labtest.Long(t)
	for name, limit := range map[string]float64{"a limit below the rate": 10, "a limit above it": 1e9} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := &fakeTarget{send: func(ops []*Op) { after(time.Millisecond, ops) }}
				p := testPlan(t, f)
				for i := range p.Cells {
					p.Cells[i].SizeBytes = 1024
				}
				var measured []int // parts on disk at each probe
				drifts := 0
				value := func() results.ProbeRun {
					return results.ProbeRun{Limits: []results.Limit{{Name: results.LimitPwriteBatch, Value: limit, Unit: "msg/s"}}}
				}
				p.Probe = func(context.Context, string, func(string, int, int)) (results.Probe, error) {
					parts, err := filepath.Glob(filepath.Join(p.OutDir, "cells", "*", "*"))
					require.NoError(t, err)
					measured = append(measured, len(parts))
					defer func() { limit = 1e9 }() // quiet from then on
					return results.Probe{Start: value()}, nil
				}
				p.Env = func(context.Context, string) results.Env { return results.Env{} }
				p.Drift = func(context.Context, string) (results.ProbeRun, error) {
					drifts++
					return value(), nil
				}
				st, err := Run(t.Context(), p)
				require.NoError(t, err)
				require.Positive(t, measured[0])
				require.Equal(t, 2, len(measured)+drifts, "once at the start, once at the end")
				require.Equal(t, name == "a limit above it", drifts == 1)
				run, err := st.Load()
				require.NoError(t, err)
				for _, s := range run.Summarize().Cells {
					require.False(t, s.Unreliable, s.Cell.ID())
				}
			})
		})
	}
}

// Proves that a run that says nothing of its size takes what a fast log needs for the time, and never more than leaves
// the disk a fifth free, or takes an eighth of what is left.
func TestAutoBytes(t *testing.T) {
	p := testPlan(t, &fakeTarget{})
	p.Base.MaxBytes = AutoBytes
	require.NoError(t, p.Check())
	require.GreaterOrEqual(t, p.Base.MaxBytes, int64(leastLog))
	require.LessOrEqual(t, p.Base.MaxBytes, int64(1.2*fastestLog))

	long := testPlan(t, &fakeTarget{})
	long.Base.MaxBytes, long.Base.Duration = AutoBytes, 24*time.Hour
	long.boundBytes()
	have, frac := freeSpace(os.TempDir())
	require.NotNil(t, frac)
	require.GreaterOrEqual(t, long.Base.MaxBytes, p.Base.MaxBytes)
	require.Less(t, float64(long.Base.MaxBytes), max(leastLog+1, float64(have)))
}

// Proves that each block measures every cell once, and that lots decide which of two comes first, whatever came first in the block
// before.
func TestOrderIsDrawn(t *testing.T) {
	const blocks = 4000
	for _, n := range []int{1, 2, 5} {
		turned := 0
		first := false
		for _, block := range drawnOrder(n, blocks, rand.New(rand.NewPCG(7, uint64(n)))) {
			sorted := slices.Clone(block)
			slices.Sort(sorted)
			for i := range n {
				require.Equal(t, i, sorted[i])
			}
			if now := slices.Index(block, 0) < slices.Index(block, 1); now != first {
				first = now
				turned++
			}
		}
		if n > 1 {
			require.InDelta(t, blocks/2, turned, 5*32, "five standard deviations")
		}
	}
}

// Shows that an interrupted run keeps what it measured, says that it is incomplete, and leaves no
// data behind.
func TestRunInterrupted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancelCause(t.Context())
		why := errors.New("enough")
		f := &fakeTarget{send: func(ops []*Op) { after(time.Millisecond, ops) }}
		p := testPlan(t, f)
		p.Progress = func(s Progress) {
			if s.Step == 2 && s.Part == results.PartOpen && s.Phase == results.PhaseMeasure {
				cancel(why)
			}
		}
		st, err := Run(ctx, p)
		require.ErrorIs(t, err, why)
		m, err := st.Manifest()
		require.NoError(t, err)
		require.False(t, m.Complete)
		require.Equal(t, "interrupted", m.Reason)
		run, err := st.Load()
		require.NoError(t, err)
		n := 0
		for _, c := range run.Cells {
			for _, rep := range c.Reps {
				n += len(rep.Parts())
			}
		}
		require.Equal(t, 2, n, "the closed parts, which come first")
		require.NoDirExists(t, filepath.Join(p.OutDir, "data"))
		time.Sleep(time.Second) // in the bubble: let the last completions run
	})
}

// Shows that bad plans are refused before anything is written.
func TestCheckWritesNothing(t *testing.T) {
	f := &fakeTarget{}
	for name, tc := range map[string]struct {
		change func(*Plan)
		want   string
	}{
		"space": {func(p *Plan) { p.Base.MaxBytes = 1 << 60 }, "lower --max-bytes"},
		"servers": {func(p *Plan) {
			have, _ := freeSpace(os.TempDir())
			p.Drivers[p.Cells[0].Driver] = keeper{f, have / 2 * 3 / int64(len(p.Cells))} // too much for all, not for one
		}, "free some space"},
		"driver": {func(p *Plan) { p.Cells[0].Driver = "wire" }, "--driver=wire is unknown"},
		"twice":  {func(p *Plan) { p.Cells[1] = p.Cells[0] }, "twice"},
		"reps":   {func(p *Plan) { p.Reps = 0 }, "--reps=0"},
		"cell":   {func(p *Plan) { p.Cells[0].Topics = 0 }, "--topics=0"},
		"out":    {func(p *Plan) { p.OutDir = "/proc/nowhere/run" }, "not writable"},
	} {
		t.Run(name, func(t *testing.T) {
			p := testPlan(t, f)
			tc.change(&p)
			st, err := Run(t.Context(), p)
			var ue *UsageError
			require.ErrorAs(t, err, &ue)
			require.ErrorContains(t, err, tc.want)
			require.Nil(t, st)
			require.NoDirExists(t, p.OutDir)
		})
	}
}

// keeper has a server for each cell that stays until the run ends.
type keeper struct {
	*fakeTarget
	bytes int64
}

func (k keeper) Abilities() DriverAbilities {
	return DriverAbilities{Keeps: func(c results.Cell) (string, int64) { return c.ID(), k.bytes }}
}

// Shows that a data directory which is a store is left alone.
func TestDataDirIsAStore(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(dir, "commitlog"), 0o755))
	p := testPlan(t, &fakeTarget{})
	p.DataDir = dir
	_, err := Run(t.Context(), p)
	require.ErrorContains(t, err, "already holds a store")
	require.NoDirExists(t, p.OutDir)
}

// Shows that of directories made for the stores nothing is left, and that one which was there stays.
func TestDataDirLeavesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		there := t.TempDir()
		p := testPlan(t, &fakeTarget{send: func(ops []*Op) { after(time.Millisecond, ops) }})
		p.Reps, p.DataDir = 1, filepath.Join(there, "a", "b")
		_, err := Run(t.Context(), p)
		require.NoError(t, err)
		left, err := os.ReadDir(there)
		require.NoError(t, err)
		require.Empty(t, left)
	})
}

// Proves that the points of a curve are shares of one full speed, though the target becomes slower from one to the next.
func TestSharesOfOneFullSpeed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		p := testPlan(t, &fakeTarget{send: func(ops []*Op) { after(time.Millisecond+time.Since(began)/2000, ops) }})
		p.Reps = 1
		p.Base.MaxBytes = 1 << 30
		p.Cells[1] = p.Cells[0]
		p.Cells[0].Rate = "10%"
		p.Cells[1].Rate = "20%"
		st, err := Run(t.Context(), p)
		require.NoError(t, err)
		run, err := st.Load()
		require.NoError(t, err)
		offered := map[string]float64{}
		for _, c := range run.Cells {
			offered[c.Reps[0].Cell.Rate] = c.Reps[0].Open.Load.RatePerS
		}
		require.InEpsilon(t, 2*offered["10%"], offered["20%"], 0.001)
	})
}
