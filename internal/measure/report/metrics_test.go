package report_test

import (
	"encoding/csv"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/measure/report"
	"rmq/internal/measure/results"
)

func trial(outageS float64, lost int64) results.Fault {
	return results.Fault{Kind: results.FaultKill, Acked: 1e4, Lost: lost, OutageS: &outageS}
}

// ofTrials returns a run with the sides x=0 and x=1. A trial that loses messages or stays down is broken.
func ofTrials(t *testing.T, sides ...[]results.Fault) *report.Renderer {
	t.Helper()
	run := &results.Run{Manifest: &results.Manifest{RunID: "trials", Complete: true}}
	for side, trials := range sides {
		rounds := &results.CellRuns{Cell: known(1, perS(fmt.Sprint("sync raft rate=1000 fault=kill sync_delay=5ms x=", side))).Cells[0]}
		for block, f := range trials {
			part := &results.Result{Part: results.PartOpen, Fault: &f, Valid: f.Lost == 0 && f.OutageS != nil}
			rounds.Reps = append(rounds.Reps, &results.Rep{Cell: rounds.Cell, Block: block, Open: part})
		}
		run.Cells = append(run.Cells, rounds)
	}
	r, err := report.New(results.Gather(t.TempDir(), run))
	require.NoError(t, err)
	return r
}

// Proves that compare judges outage and loss, also where a figure is 0 or missing, and that no broken trial drops out.
func TestCompareFaults(t *testing.T) {
	safe := []results.Fault{trial(1, 0), trial(1, 0), trial(1, 0)}
	lossy := []results.Fault{trial(2, 500), trial(2, 600), trial(2, 700)}
	for name, c := range map[string]struct {
		a, b             []results.Fault
		want             string
		byOutage, byLoss int // exit codes
	}{
		"neither loses": {safe, safe, "B vs A in lost messages: 0 vs 0 on average", 0, 0},
		"B loses":       {safe, lossy, "B is worse in lost messages: 600 vs 0 on average", 1, 1},
		"A loses":       {lossy, safe, "B is better in lost messages: 0 vs 600 on average", 0, 0},
		"both lose":     {lossy, lossy, "B has 1.00 × the lost messages", 0, 0},
		"one round":     {safe[:1], safe[:1], "B vs A in lost messages: 0 vs 0", 3, 3},
		"B loses once":  {safe, []results.Fault{trial(1, 0), trial(1, 0), trial(1, 30)}, "worse in lost messages: 10 vs 0", 0, 1},
		"B stays down":  {safe, []results.Fault{trial(0.1, 0), trial(0.1, 0), {Unread: 9}}, "B has rounds in which sends did not resume", 3, 3},
	} {
		t.Run(name, func(t *testing.T) {
			r := ofTrials(t, c.a, c.b)
			b, a, err := r.Run().Split("x", "1")
			require.NoError(t, err)
			found := results.Compare(a, b, results.CompareOptions{})
			require.Len(t, found.Cells, 2, "neither side has a throughput or a latency")
			require.Contains(t, written(t, func(w io.Writer) error { return report.CompareHTML(w, found) }), c.want)
			written(t, func(w io.Writer) error { return report.CompareJSON(w, found) })
			written(t, r.JSON)
			require.Equal(t, c.byOutage, exitCode(found))

			loss, err := results.ParseMetrics(results.MetricLost)
			require.NoError(t, err)
			require.Equal(t, c.byLoss, exitCode(results.Compare(a, b, results.CompareOptions{Metrics: loss})))
		})
	}
}

// Proves that a run has a verdict on the loss of a side whose rounds are all broken by it, without a caveat on those.
func TestVerdictOnLoss(t *testing.T) {
	r := ofTrials(t, []results.Fault{trial(1, 0), trial(1, 0)}, []results.Fault{trial(1, 5), trial(1, 5)})
	require.Contains(t, written(t, r.Markdown), "worse in lost messages, 5 vs 0 on average.\n")
}

// Proves that a round whose two loads were both struck counts with the worse trial.
func TestWorseTrialOfRoundCounts(t *testing.T) {
	run := ofTrials(t, []results.Fault{trial(1, 7)}).Run()
	run.Cells[0].Reps[0].Closed = &results.Result{Part: results.PartClosed, Valid: true, Fault: new(trial(1, 0))}
	lost, err := results.MetricByName(results.MetricLost)
	require.NoError(t, err)
	require.Equal(t, []float64{7}, run.Summarize().Cells[0].Estimate(lost).Values)
}

// columnsOf returns the fields of an export by their headings.
func columnsOf(t *testing.T, r *report.Renderer, format string) map[string][]string {
	t.Helper()
	lines, err := csv.NewReader(strings.NewReader(written(t, func(w io.Writer) error { return r.Export(w, format) }))).ReadAll()
	require.NoError(t, err)
	columns := map[string][]string{}
	for _, line := range lines[1:] {
		for i, field := range line {
			columns[lines[0][i]] = append(columns[lines[0][i]], field)
		}
	}
	return columns
}

// Proves that the exports tell a 0 from what was not measured, and give no figure to a side that once stayed down.
func TestExportsOfFaults(t *testing.T) {
	r := ofTrials(t, []results.Fault{trial(1.5, 0), trial(0.5, 8)}, []results.Fault{trial(0.1, 0), {Unread: 9}})
	columns := columnsOf(t, r, "csv")
	for name, want := range map[string]string{
		"outage_s":     "1.5,0.5,0.1,",
		"lost":         "0,8,0,",
		"recovered":    "1,1,1,0",
		"acked_per_s":  ",,,",
		"p99_us":       ",,,",
		"sync_delay_s": "0.005,0.005,0.005,0.005",
	} {
		require.Equal(t, want, strings.Join(columns[name], ","), name)
	}
	for format, want := range map[string]string{
		"benchstat":             " 500000000 outage-ns 8 lost\n",
		"bencher":               `"value": 8`,
		"github-action-latency": `"value": 8`,
	} {
		text := written(t, func(w io.Writer) error { return r.Export(w, format) })
		require.Contains(t, text, want)
		require.NotContains(t, text, "x=1")
	}
}

// Proves that each metric has a name and a column of its own, and that the series has a line for each second.
func TestCSVHasEveryMetric(t *testing.T) {
	r := ofNeighbours(t, perS("async none", 100))
	columns := columnsOf(t, r, "csv")
	require.Equal(t, "16", columns["cpu_us_per_msg"][0])
	require.Equal(t, "1024", columns["size_bytes"][0])
	for _, m := range results.Metrics() {
		named, err := results.MetricByName(m.Name)
		require.NoError(t, err)
		require.Contains(t, columns, named.Column)
		require.Regexp(t, `^[0-9.]*$`, columns[m.Column][0], m.Name)
		delete(columns, m.Column)
	}
	require.Subset(t, columnsOf(t, r, "series")["t_s"], []string{"0", "1"})
}

// exitCode is that of --fail-if-slower=5%.
func exitCode(c *results.Comparison) int {
	code, _ := c.SlowerBy(0.05)
	return code
}
