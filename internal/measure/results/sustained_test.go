package results_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/resultstest"
	"rmq/internal/measure/results"
)

var oneCell = resultstest.Matrix([]string{"sync"}, []int{1}, []int{64})

// overload makes the target take a share of what was offered. The rest has no answer.
func overload(r *results.Result, share float64) {
	r.Counts.Acked = int64(share * float64(r.Counts.Due))
	r.Counts.Unfinished = r.Counts.Due - r.Counts.Acked
	r.Throughput.AckedPerS = share * r.Throughput.OfferedPerS
}

// Proves that a load which the target does not take has a grade of its own, whatever else the overload has disturbed: nobody is
// accused of missing flushes or refused sends, and the cause is named.
func TestLoadNotTaken(t *testing.T) {
	for name, c := range map[string]struct {
		edit  func(r *results.Result)
		cause string
	}{
		"hardly any": {func(r *results.Result) {
			overload(r, 0.0002)
			r.Resources.DevFlushes, r.Latency.Service = new(int64(200)), results.Latency{}
		}, "had no response"},
		"half of it": {func(r *results.Result) { overload(r, 0.5) }, "had no response"},
		"refused": {func(r *results.Result) {
			overload(r, 0.9)
			r.Counts.Failed, r.Counts.Unfinished = map[string]int64{"SYSTEM_BUSY": r.Counts.Unfinished}, 0
		}, "sends failed: SYSTEM_BUSY"},
		"others used the machine": {func(r *results.Result) {
			overload(r, 0.5)
			r.Resources.ForeignCPUS = new(2 * 0.6 * r.MeasuredS)
		}, "other processes used 60 % of the CPU"},
		"another leader": {func(r *results.Result) {
			overload(r, 0.5)
			r.Events = []results.Event{{Kind: results.EventLeader, TS: 2.6, Detail: "a > b"}}
		}, "the leader changed after 2.60 s"},
	} {
		t.Run(name, func(t *testing.T) {
			cell, rep, env, probe := goodRep(t, "sync")
			r := rep.Open
			c.edit(r)
			r.Judge(cell, env, probe)
			require.Equal(t, results.GradeNotSustained, r.Grade, "%+v", r.FailedGates())
			run := load(t, write(t, resultstest.Options{Cells: oneCell, Reps: 1, Edit: func(rep *results.Rep) { c.edit(rep.Open) }}))
			s := run.Summarize().Part(results.PartOpen)[0]
			require.Contains(t, s.NotTaken(), c.cause)
			require.False(t, s.Comparable())
			require.Zero(t, s.P50.N+s.P99.N+s.P999.N, "latencies that say how long the test was")
		})
	}
}

// Proves that messages of the last moment may be on their way, that a loss breaks a result also under a load that was not taken,
// and that a full speed of nothing is no figure.
func TestLoadTaken(t *testing.T) {
	cell, rep, env, probe := goodRep(t, "sync")
	r := rep.Open
	r.Throughput.AckedPerS = r.Throughput.OfferedPerS * (1 - 0.2/r.MeasuredS) // the answers of 0.2 s came after the end
	r.Judge(cell, env, probe)
	require.Equal(t, results.GradeClean, r.Grade, "%+v", r.FailedGates())
	overload(r, 0.5)
	r.Verify.Lost = 1
	r.Judge(cell, env, probe)
	require.Equal(t, results.GradeBroken, r.Grade)

	r = rep.Closed
	r.Counts, r.Throughput, r.Latency = results.Counts{}, results.Throughput{}, results.Latencies{}
	r.Judge(cell, env, probe)
	require.Equal(t, results.GradeNotSustained, r.Grade, "%+v", r.FailedGates())
}

// Proves that a flood is not sustained, and not broken, when its whole phase is shorter than the last moment.
func TestShortFloodIsNotSustained(t *testing.T) {
	cell, rep, env, probe := goodRep(t, "sync")
	r := rep.Open
	r.MeasuredS, r.AskedS = 0.1, 0.1
	r.Throughput.OfferedPerS = 3e6
	r.Counts.Due = 300_000
	overload(r, 0.1)
	r.Judge(cell, env, probe)
	require.Equal(t, results.GradeNotSustained, r.Grade, "%+v", r.FailedGates())
}

// Proves that one repetition of three that was not sustained counts with what it has, and two of them leave no latency.
func TestSomeNotSustained(t *testing.T) {
	for late, want := range map[int]results.Grade{1: results.GradeDisturbed, 2: results.GradeNotSustained} {
		run := load(t, write(t, resultstest.Options{Cells: oneCell, Reps: 3, Edit: func(rep *results.Rep) {
			if rep.Block < late {
				overload(rep.Open, 0.5)
			}
		}}))
		s := run.Summarize().Part(results.PartOpen)[0]
		require.Equal(t, want, s.Grade)
		require.Equal(t, want == results.GradeDisturbed, s.P99.N == 3)
		for _, x := range results.Compare(run, run, results.CompareOptions{}).Cells {
			require.Equal(t, s.Comparable() || x.Metric.Part == results.PartClosed, x.Ranked(), "%s: %q", x.Metric.Name, x.Warnings)
		}
	}
}

// Proves that a longer --duration is advised where the answers came after the end, and not where sends were refused.
func TestDurationIsAdvisedWhereItHelps(t *testing.T) {
	for _, refused := range []int64{0, 64} {
		run := load(t, write(t, resultstest.Options{Cells: oneCell, Reps: 1, Edit: func(rep *results.Rep) {
			rep.Closed.Throughput = results.Throughput{}
			rep.Closed.Counts = results.Counts{Failed: map[string]int64{"not the leader": refused}}
		}}))
		cause := run.Summarize().Part(results.PartClosed)[0].NotTaken()
		require.Equal(t, refused == 0, strings.Contains(cause, "--duration"), cause)
		require.Equal(t, refused > 0, strings.Contains(cause, "not the leader"), cause)
	}
}

// Proves that the cost of a million messages counts neither the load generator nor what neighbours wrote to the device.
func TestCostIsThatOfTheTarget(t *testing.T) {
	run := load(t, write(t, resultstest.Options{Cells: oneCell, Reps: 1, Edit: func(rep *results.Rep) {
		rep.Closed.Counts.Acked = 2_000_000
		res := &rep.Closed.Resources
		res.ProcCPUS = new(30.0)
		res.TargetCPUS = new(8.0)
		res.EngineCPUS = res.TargetCPUS
		res.DevWriteBytes = new(int64(90e9))
		res.DevFinalBytes = new(int64(2e9))
	}}))
	s := run.Summarize().Part(results.PartClosed)[0]
	require.InDelta(t, 4, *s.CPUSPerM, 1e-9)
	require.InDelta(t, 15, *s.ClientCPUSPerM, 1e-9)
	require.InDelta(t, 1e9, *s.BytesPerM, 1)
}

// Counters that cover half of the measured time must not halve the cost of a message.
func TestCostAllowsForTheSpanOfCounters(t *testing.T) {
	run := load(t, write(t, resultstest.Options{Cells: oneCell, Reps: 1, Edit: func(rep *results.Rep) {
		rep.Closed.Counts.Acked = 2_000_000
		res := &rep.Closed.Resources
		res.SpanS = rep.Closed.MeasuredS / 2
		res.TargetCPUS = new(4.0)
		res.EngineFlushes = new(int64(1000))
		res.DevFinalBytes = new(int64(2e9))
	}}))
	s := run.Summarize().Part(results.PartClosed)[0]
	require.InDelta(t, 4, *s.TargetCPUSPerM, 1e-9)
	require.InDelta(t, 1000, s.GroupSize, 1e-9)
	require.InDelta(t, 1e9, *s.BytesPerM, 1, "it covers the whole run")
}
