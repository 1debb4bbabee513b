package report_test

import (
	"cmp"
	"encoding/csv"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
	"rmq/internal/lab/resultstest"
	"rmq/internal/measure/report"
	"rmq/internal/measure/results"
)

func pageOf(t *testing.T, r *report.Renderer) string {
	t.Helper()
	return written(t, func(w io.Writer) error { return r.HTML(w, report.HTMLOptions{}) })
}

// edited changes each round of a run after its truth is applied.
func edited(o resultstest.Options, edit func(*results.Rep)) resultstest.Options {
	first := o.Edit
	o.Edit = func(r *results.Rep) {
		first(r)
		edit(r)
	}
	return o
}

// Proves that a pair has the same verdict, ratio and interval in every output.
func TestOneVerdictEverywhere(t *testing.T) {
	labtest.Long(t)
	t.Setenv("COLUMNS", "200")
	const a, b, fixed = "async none", "async none driver=kafka", " rate=1000"
	for want, run := range map[string]resultstest.Options{
		`better.* 36.5 × \(11.\d to 8\d.\d\)`: known(4, perS(a, 203, 310, 420), perS(b, 10)),
		`tied.* 1.04 × \(1.04 to 1.04\)`:      known(4, perS(a, 104), perS(b, 100)),
		`undecided.* 1.2\d × \(`:              known(4, p99(a+fixed, 7.9, 19.2, 9.4), p99(b+fixed, 12.6, 7.7, 7.3)),
		`worse.* 2.00 × \(2.00 to 2.00\)`:     known(4, p99(a+fixed, 8), p99(b+fixed, 4)),
	} {
		r := open(t, run)
		ours, rival, err := r.Run().Split("driver", "ours")
		require.NoError(t, err)
		c := results.Compare(rival, ours, results.CompareOptions{})
		for _, write := range []func(io.Writer) error{
			r.Text, r.Markdown, r.JSON,
			func(w io.Writer) error { return report.CompareText(w, c) },
			func(w io.Writer) error { return report.CompareHTML(w, c) },
			func(w io.Writer) error { return report.Overview(w, []*report.Renderer{r}, nil) },
		} {
			require.Regexp(t, want, written(t, write))
		}
		first, _, _ := strings.Cut(pageOf(t, r), "<table")
		require.Regexp(t, `class="mark .*`+want, first, "the verdict comes before the figures")
	}
}

// Proves that a cold rival is a caveat and no veto, and that the counts of both sides are beside the verdict and in the CSV.
func TestCaveatsAndCounts(t *testing.T) {
	r := open(t, edited(known(4, perS("async none", 100), perS("async none driver=kafka", 50)), func(r *results.Rep) {
		r.Closed.Resources.TargetSyscalls = new(int64(100_000))
		r.Closed.Resources.DevFinalBytes = new(int64(0))
		if r.Cell.Driver == "kafka" {
			r.Closed.Resources.CompileCPUS = 1
		}
	}))
	require.Contains(t, written(t, r.Details), "- rmq vs kafka: better in throughput, 2.00 × (2.00 to 2.00)\n"+
		"  Caveat: kafka: cold JVM.\n  Per message: system calls 0.50 vs 1, syncs 1 vs 1, disk bytes 0 vs 0\n")
	require.True(t, r.Contests()[0].Proven)
	require.Contains(t, written(t, func(w io.Writer) error { return r.Export(w, "csv") }), ",0.5,1,,0,")
}

// Proves that the CSV has a 0 for an objective that no rate has kept, and no field for a loop without an objective.
func TestCSVKeepsZero(t *testing.T) {
	r := open(t, known(1, is("async none objective=p99:1ms", truth{PerS: 1e5, SearchedPerS: 100, P99US: 9000})))
	rows, err := csv.NewReader(strings.NewReader(written(t, func(w io.Writer) error { return r.Export(w, "csv") }))).ReadAll()
	require.NoError(t, err)
	column := slices.Index(rows[0], "objective_per_s")
	require.Equal(t, []string{"", "0"}, []string{rows[1][column], rows[2][column]})
}

// Proves that a run with a rate and an objective has its checks, and that it shows and shades by the p99.
func TestFixedRate(t *testing.T) {
	const goal = " rate=5000 objective=p99:20ms"
	o := edited(known(3, p99("async none"+goal, 2), p99("sync none"+goal, 7, 15, 333), p99("sync raft"+goal, 90),
		perS("async raft"+goal, 0, 1)), func(r *results.Rep) { cmp.Or(r.Open, &results.Result{}).TurnS = 0.1 })
	o.Manifest = func(m *results.Manifest) { m.BudgetS = 60 }
	r := open(t, o)
	golden(t, "checks.txt", []byte(written(t, r.Text)))
	page := pageOf(t, r)
	require.Regexp(t, `mark better.*kept, 2`, page)
	require.Regexp(t, `heat6"[^/]*p99 2 ms`, page)
	require.Regexp(t, `heat0"[^/]*p99 90 ms`, page)
}

// Proves that a first look at all modes fits one screen even with a warning, and has its details on request.
func TestQuickFitsOneScreen(t *testing.T) {
	t.Setenv("COLUMNS", "80")
	cells := resultstest.Replicated([]string{"async", "sync"}, []string{"none", "async", "sync", "raft"}, []int{1})
	r := open(t, resultstest.Options{Cells: cells, Reps: 1, DurS: 1, Label: "smoke", Edit: func(r *results.Rep) {
		r.Closed.Resources.ForeignCPUS = new(1.0)
	}, Env: func(e *results.Env) { e.Host.Sysctl["vm.dirty_expire_centisecs"] = "60000" }})
	text := written(t, r.Text)
	require.LessOrEqual(t, strings.Count(text, "\n"), 25, text)
	require.NotRegexp(t, `undecided|D3f|isturbed`, text)
	require.Regexp(t, `(?s)Ratios.*Fsync, 2 nodes \(sync flush, sync slave\)`, written(t, r.Details))
}

// Proves that a terminal cuts a long list of verdicts, but not the regression at its end.
func TestManyVerdicts(t *testing.T) {
	labtest.Long(t)
	var cells []outcome
	for i, rate := range []float64{100, 100, 100, 100, 100, 100, 100, 50} {
		cells = append(cells, perS(fmt.Sprint("async none flushIntervalCommitLog=", i), rate))
	}
	require.Contains(t, written(t, open(t, known(2, cells...)).Text), "Ratios in throughput\n- flushIntervalCommitLog 7 ")
	text := written(t, open(t, known(4, cells...)).Text)
	require.Regexp(t, `interval in this run\n- flushIntervalCommitLog 7 .*\s+worse`, text)
	require.Equal(t, 5, strings.Count(text, "tied"))
	require.Contains(t, text, "All 7 verdicts")
}

// Proves that a sentence keeps the spelling of a key, and that compare names no factor without a level.
func TestNames(t *testing.T) {
	o := known(2, perS("async none", 100), is("async none flushIntervalCommitLog=5", truth{PerS: 1e5, Broken: true}))
	require.NotContains(t, written(t, open(t, o).Markdown), "FlushInterval")
	require.NotContains(t, against(t, o, o).Cells[0].Name, "flushInterval")
}

// Proves that three rounds show a ratio without an interval or a verdict in every form, and that scripts still get both.
func TestFewRounds(t *testing.T) {
	r := open(t, known(3, perS("async none", 200), perS("async none driver=kafka", 100)))
	ours, rival, err := r.Run().Split("driver", "ours")
	require.NoError(t, err)
	c := results.Compare(rival, ours, results.CompareOptions{})
	for _, text := range []string{
		written(t, r.Text), written(t, r.Details), written(t, r.Markdown), pageOf(t, r),
		written(t, func(w io.Writer) error { return report.CompareText(w, c) }),
		written(t, func(w io.Writer) error { return report.CompareHTML(w, c) }),
	} {
		require.Contains(t, text, "2.00 ×")
		require.Contains(t, text, "A verdict needs 4 rounds")
		require.NotRegexp(t, `better(,| in|\n)|undecided|2.00 to`, text)
	}
	require.Contains(t, written(t, r.JSON), `"verdict": "better"`)
	require.Equal(t, 0, exitCode(c))
}

// Proves that a larger budget is advised only for a verdict that would get more rounds.
func TestAdviceOnBudget(t *testing.T) {
	labtest.Long(t)
	advised := func(noisyP99 bool, config map[string]string) bool {
		o := edited(known(4, p99("async none rate=1000 x=1", 9), p99("async none rate=1000 x=2", 90)), func(r *results.Rep) {
			if l := &r.Open.Latency.Response; r.Cell.Extra["x"] == "2" && r.Block%2 == 0 {
				l.P50 /= 50
				if noisyP99 {
					l.P99 /= 50
				}
			}
		})
		o.Manifest = func(m *results.Manifest) { m.BudgetS, m.Config = 60, config }
		text := written(t, open(t, o).Text)
		require.Contains(t, text, "undecided in latency p50")
		return strings.Contains(text, "--budget")
	}
	require.True(t, advised(true, nil))
	require.False(t, advised(false, nil))
	require.False(t, advised(true, map[string]string{"schedule-reps": "4"}))
}
