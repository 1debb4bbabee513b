package results_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
	"rmq/internal/lab/resultstest"
	"rmq/internal/measure/results"
)

func speed(f func(block int) float64) func(results.Cell, int) float64 {
	return func(_ results.Cell, block int) float64 { return f(block) }
}

func compare(t *testing.T, a, b resultstest.Options, opt results.CompareOptions) *results.Comparison {
	t.Helper()
	return results.Compare(load(t, write(t, a)), load(t, write(t, b)), opt)
}

// Proves the exit codes of "slower by more than 5 %": 1 when it is shown, 3 when it cannot be told, 0 when it is shown
// not to be; and that a sentence says which.
func TestExitCodes(t *testing.T) {
	labtest.Long(t)
	one := resultstest.Matrix([]string{"sync"}, []int{1}, []int{64})
	base := resultstest.Options{Cells: one, Reps: 6}
	for name, c := range map[string]struct {
		speed func(int) float64
		want  int
		why   string
	}{
		"10 % slower":         {func(int) float64 { return 0.90 }, 1, "B is slower by more than 5 %"},
		"just inside":         {func(int) float64 { return 0.97 }, 0, "B is not slower by more than 5 %"},
		"same":                {func(int) float64 { return 1 }, 0, "B is not"},
		"faster":              {func(int) float64 { return 1.2 }, 0, "B is not"},
		"straddles the bound": {func(b int) float64 { return []float64{0.85, 1.05}[b%2] }, 3, "cannot tell whether B is slower by more than 5 %: "},
	} {
		t.Run(name, func(t *testing.T) {
			b := base
			b.Speed = speed(c.speed)
			cmp := compare(t, base, b, results.CompareOptions{})
			require.Equal(t, c.want, exitCode(cmp))
			_, why := cmp.SlowerBy(0.05)
			require.True(t, strings.HasPrefix(why, c.why), why)
		})
	}
	t.Run("one repetition cannot tell", func(t *testing.T) {
		a := resultstest.Options{Cells: one, Reps: 1}
		code, why := compare(t, a, a, results.CompareOptions{}).SlowerBy(0.05)
		require.Equal(t, 3, code)
		require.Contains(t, why, "has 1 round, which gives no interval")
	})
	t.Run("one slow cell of two is enough", func(t *testing.T) {
		two := resultstest.Options{Cells: resultstest.Matrix([]string{"sync", "async"}, []int{1}, []int{64}), Reps: 7}
		slow := two
		slow.Speed = func(c results.Cell, _ int) float64 {
			if c.Flush == "async" {
				return 0.8
			}
			return 1.3
		}
		require.Equal(t, 1, exitCode(compare(t, two, slow, results.CompareOptions{})))
	})
	t.Run("no common cell", func(t *testing.T) {
		a := resultstest.Options{Cells: resultstest.Matrix([]string{"sync"}, []int{1, 8}, []int{64}), Reps: 2}
		b := resultstest.Options{Cells: resultstest.Matrix([]string{"sync"}, []int{64, 256}, []int{64}), Reps: 2}
		c := compare(t, a, b, results.CompareOptions{})
		require.Equal(t, 3, exitCode(c))
		require.Contains(t, c.Warnings, "No cell is in both runs.")
		_, why := c.SlowerBy(0.05)
		require.Equal(t, "cannot tell whether B is slower by more than 5 %: no cell is in both runs", why)
	})
	t.Run("latency decides when asked", func(t *testing.T) {
		b := base
		b.Edit = func(r *results.Rep) { r.Open.Latency.Response.P99 *= 1.5 }
		ms, err := results.ParseMetrics("p99")
		require.NoError(t, err)
		require.Equal(t, 1, exitCode(compare(t, base, b, results.CompareOptions{Metrics: ms})))
		require.Equal(t, 0, exitCode(compare(t, base, b, results.CompareOptions{})))
	})
}

// Proves that differing options come out by name with both values, and that a factor with one level
// on each side does not keep the cells apart.
func TestDifferingOptionsAndMatching(t *testing.T) {
	labtest.Long(t)
	a := resultstest.Options{Cells: resultstest.Matrix([]string{"sync"}, []int{1, 8}, []int{64}), Reps: 7}
	b := a
	b.Cells = resultstest.Matrix([]string{"sync"}, []int{1, 8}, []int{64})
	for i := range b.Cells {
		b.Cells[i].Write = "mmap"
	}
	b.Env = func(e *results.Env) { e.Host.Kernel = "6.6.0"; e.Host.Sysctl["vm.dirty_ratio"] = "40" }
	c := compare(t, a, b, results.CompareOptions{})
	require.Equal(t, []results.Difference{{Name: "write", A: "pwrite", B: "mmap"}, {Name: "kernel", A: "6.18.5", B: "6.6.0"}, {Name: "vm.dirty_ratio", A: "20", B: "40"}}, c.Differ)
	require.Len(t, c.Cells, 6, "two cells in three metrics")
	require.Equal(t, "topics 1", c.Cells[0].Name)
	require.Equal(t, results.Slower, c.Cells[0].Ratio.Verdict)
	require.True(t, c.Cells[0].Ratio.Paired)
	require.InDelta(t, 0.58, c.Summary["tput"], 0.02)
	require.Equal(t, 1, exitCode(c))
}

// Proves that runs of different durability classes get a ratio, as a price, and no rank.
func TestClassesAreNotRanked(t *testing.T) {
	a := resultstest.Options{Cells: resultstest.Matrix([]string{"sync"}, []int{1}, []int{64}), Reps: 6}
	b := a
	b.Env = func(e *results.Env) { e.Disk.FSType = "tmpfs" }
	b.Speed = speed(func(int) float64 { return 2 })
	c := compare(t, a, b, results.CompareOptions{})
	for _, x := range c.Cells {
		require.Equal(t, results.NotComparable, x.Ratio.Verdict)
		require.NotZero(t, x.Ratio.Value)
		require.Contains(t, x.Warnings[0], "D1 (fsync, 1 node) against D1a")
	}
	require.InDelta(t, 2, c.Cells[0].Ratio.Value, 0.1)
	require.Empty(t, c.Summary)
	require.Equal(t, 3, exitCode(c))
}

// Proves that an invalid repetition takes no part and is told, and that a cell without a valid one
// cannot be compared.
func TestInvalidRepetitionsStayOut(t *testing.T) {
	a := resultstest.Options{Cells: resultstest.Matrix([]string{"sync"}, []int{1}, []int{64}), Reps: 7}
	b := a
	b.Edit = func(r *results.Rep) {
		if r.Block == 2 {
			r.Closed.Throughput.AckedPerS /= 100
			r.Closed.Counts.Failed = map[string]int64{"busy": 9}
		}
	}
	c := compare(t, a, b, results.CompareOptions{})
	require.Equal(t, results.Same, c.Cells[0].Ratio.Verdict)
	require.Equal(t, 6, c.Cells[0].Ratio.N)
	require.Contains(t, c.Cells[0].Warnings, "1 of 7 rounds left out: errors")

	b.Edit = func(r *results.Rep) { r.Closed.Verify.Lost = 1 }
	c = compare(t, a, b, results.CompareOptions{})
	require.Equal(t, results.NotComparable, c.Cells[0].Ratio.Verdict)
	require.Contains(t, c.Cells[0].Warnings[0], "no valid round in B: verify")
}

// Proves that another seed makes the comparison unpaired and says so, and what else is warned of.
func TestWarnings(t *testing.T) {
	labtest.Long(t)
	a := resultstest.Options{Cells: resultstest.Matrix([]string{"sync"}, []int{1, 8, 64}, []int{64}), Reps: 3, Label: "smoke"}
	b := a
	b.Seed, b.Label = 4, ""
	b.Manifest = func(m *results.Manifest) {
		m.Complete, m.Reason = false, "interrupted"
		m.Started, m.Ended = m.Started.AddDate(0, 0, 1), m.Ended.AddDate(0, 0, 1)
	}
	b.Env = func(e *results.Env) { e.Toolchain.Dirty = true }
	c := compare(t, a, b, results.CompareOptions{})
	require.Equal(t, []string{
		"Incomplete: B.",
		"Too short to judge by: A.",
		"Built from changed sources: B.",
		"A and B ran one after the other; a change of the machine in between looks like a difference.",
		"A and B differ in seed, order or number of cells, so their rounds cannot be matched: a difference takes longer to show.",
	}, c.Warnings)
	require.False(t, c.Cells[0].Ratio.Paired)
}

// Proves that an unknown metric is refused with the list of known ones.
func TestParseMetrics(t *testing.T) {
	_, err := results.ParseMetrics("tput,p95")
	require.ErrorContains(t, err, `metric "p95": want one of tput, p50, p99, p99.9, objective, neighbour-p50, neighbour-p99, e2e-p99, catch-up, catch-up-p99`)
	ms, err := results.ParseMetrics("tput, p99")
	require.NoError(t, err)
	require.Len(t, ms, 2)
}

// Proves that effects within one run are paired by block, oriented, and marked where the sides
// promise different things.
func TestEffects(t *testing.T) {
	labtest.Long(t)
	cells := resultstest.Matrix([]string{"async", "sync"}, []int{1, 256}, []int{64})
	r := load(t, write(t, resultstest.Options{Cells: cells, Reps: 6}))
	tput, err := results.MetricByName("tput")
	require.NoError(t, err)
	es := r.Effects(r.Summarize(), tput, 0.03)
	require.Len(t, es, 4, "two factors, one step each, at two levels of the other")
	byName := map[string]*results.Effect{}
	for _, e := range es {
		byName[e.Factor+"|"+e.Where] = e
	}
	flush := byName["flush|topics 1"]
	require.NotNil(t, flush)
	require.Equal(t, "sync", flush.To)
	require.False(t, flush.SameClass())
	require.Less(t, flush.Ratio.Value, 0.5)
	topics := byName["topics|flush sync"]
	require.NotNil(t, topics)
	require.True(t, topics.SameClass())
	require.InDelta(t, 0.904, topics.Ratio.Value, 0.03)

	main := results.MainEffects(es)
	require.Len(t, main, 3, "flush over both topic counts; topics within D1a and within D1")
	require.Equal(t, 2, main[0].Cells)
	require.Equal(t, "flush", main[0].Factor)
	require.LessOrEqual(t, main[0].Least, main[0].Ratio.Value)
	require.GreaterOrEqual(t, main[0].Most, main[0].Ratio.Value)
	require.Equal(t, 6, main[0].Ratio.N, "one pair a block, however many cells")
	require.Equal(t, results.ClassD1a, main[1].ToSide)
	require.Equal(t, results.ClassD1, main[2].ToSide)
}

// Proves that two levels of one run can be set against each other, and that modes which survive the same failures are ranked.
func TestCompareTwoLevels(t *testing.T) {
	labtest.Long(t)
	cells := resultstest.Replicated([]string{"sync"}, []string{"none", "async", "sync", "raft"}, []int{1})
	run := load(t, write(t, resultstest.Options{Cells: cells, Reps: 6, DurS: 1, Edit: func(r *results.Rep) {
		if r.Cell.Repl == "raft" {
			r.Closed.Resources.StealS = new(0.8 * r.Closed.MeasuredS)
		}
	}}))
	raft, others, err := run.Only("repl", "raft", "sync").Split("repl", "raft")
	require.NoError(t, err)
	c := results.Compare(others, raft, results.CompareOptions{Stricter: true})
	require.Equal(t, results.Slower, c.Cells[0].Ratio.Verdict, "%+v", c.Cells[0])
	require.Equal(t, "Disturbed: 0 of 12 measurements of A, 6 of 12 of B: CPU taken by the hypervisor up to 40 %.", c.Disturbed)
	_, _, err = run.Only("repl", "raft", "group").Split("repl", "raft")
	require.ErrorContains(t, err, "cells with and without repl=raft are needed")
}

// Proves that two parts of one run are compared round by round, even if one has more cells.
func TestPartsOfOneRunArePaired(t *testing.T) {
	cells := resultstest.Matrix([]string{"async", "sync"}, []int{1, 8}, []int{64})[:3]
	b, a, err := load(t, write(t, resultstest.Options{Cells: cells, DurS: 1})).Split("topics", "8")
	require.NoError(t, err)
	require.True(t, results.Compare(a, b, results.CompareOptions{}).Cells[0].Ratio.Paired)
}

// Proves that a comparison of different loads has a warning.
func TestWorkloadVersionsAreWarnedOf(t *testing.T) {
	st := write(t, resultstest.Options{Reps: 1, DurS: 1})
	a, b := load(t, st), load(t, st)
	b.Manifest.WorkloadVersion = 99
	require.Contains(t, strings.Join(results.Compare(a, b, results.CompareOptions{}).Warnings, " "), "and B 99: their loads differ")
}

// Proves that power cuts compare by loss and outage, and by the speed of their simulated drive only on request.
func TestPowerCutsDoNotCompareSpeed(t *testing.T) {
	cut := resultstest.Matrix([]string{"async"}, []int{1}, []int{64})[0].With(map[string]string{results.FactorFault: results.FaultPowerCut})
	run := resultstest.Options{Cells: []results.Cell{cut}, Reps: 2}
	var names []string
	for _, c := range compare(t, run, run, results.CompareOptions{}).Cells {
		names = append(names, c.Metric.Name)
	}
	require.Equal(t, []string{results.MetricOutage, results.MetricLost}, names)

	tput, _ := results.MetricByName("tput")
	asked := compare(t, run, run, results.CompareOptions{Metrics: []results.Metric{tput}}).Cells[0]
	require.Contains(t, strings.Join(asked.Warnings, "; "), "simulated drive")
}

// Proves that a latency has no ratio if a slower cell of its run has set its load, but keeps it at half its own throughput.
func TestLatencyAtAnotherLoad(t *testing.T) {
	at := func(offered, full float64) resultstest.Options {
		o := smallest()
		o.Edit = func(r *results.Rep) {
			r.Closed.Throughput.AckedPerS = full
			r.Open.Load.RateFrom = results.RateEqual
			r.Open.Throughput = results.Throughput{OfferedPerS: offered, AckedPerS: offered}
		}
		return o
	}
	for _, c := range []struct {
		b       resultstest.Options
		missing string
	}{{at(1e3, 1e4), "different loads"}, {at(1e3, 2e3), ""}, {at(5e3, 4e4), ""}} {
		p50 := compare(t, at(5e3, 1e4), c.b, results.CompareOptions{}).Cells[1]
		require.Equal(t, "p50", p50.Metric.Name)
		require.Equal(t, c.missing, p50.Missing)
		require.Equal(t, c.missing == "", p50.Ranked())
	}
}

// exitCode is that of --fail-if-slower=5%.
func exitCode(c *results.Comparison) int {
	code, _ := c.SlowerBy(0.05)
	return code
}
