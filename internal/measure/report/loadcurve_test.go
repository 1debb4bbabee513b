package report_test

import (
	"bytes"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
	"rmq/internal/lab/resultstest"
	"rmq/internal/measure/report"
	"rmq/internal/measure/results"
)

// curves is a run of two flush modes at four shares of full speed, named in another order; latencies grow with the load.
func curves() resultstest.Options {
	var cells []results.Cell
	for _, c := range resultstest.Matrix([]string{"async", "sync"}, []int{1}, []int{64}) {
		for _, rate := range []string{"90%", "10%", "50%", "70%"} {
			c.Rate = rate
			cells = append(cells, c)
		}
	}
	return resultstest.Options{Cells: cells, Reps: 1, DurS: 2, Edit: func(r *results.Rep) {
		share, _ := strconv.ParseFloat(strings.TrimSuffix(r.Cell.Rate, "%"), 64)
		r.Open.Throughput.AckedPerS, r.Open.Throughput.OfferedPerS = share*1000, share*1000
		r.Open.Latency.Response.P50, r.Open.Latency.Response.P99 = share*10, share*100
		r.Open.Load.RatePerS = share * 1000
		r.Closed.Throughput.AckedPerS = 100_000
	}}
}

// Proves that a run at several rates becomes a curve for each setting, by load, in every form, and that no sentence
// compares full speeds that were measured again and again.
func TestLatencyOverLoad(t *testing.T) {
	r := open(t, curves())
	var text, md, page bytes.Buffer
	require.NoError(t, r.Text(&text))
	require.NoError(t, r.Markdown(&md))
	require.NoError(t, r.HTML(&page, report.HTMLOptions{LinkBase: "-"}))
	require.Regexp(t, `(?s)async flush +10% +10 k +100 µs +1 ms .*50% +50 k +500 µs +5 ms .*70% .*90% .*sync flush +10%`, text.String())
	require.Regexp(t, `(?s)\| async flush \| 10% +\| +10 k .*\| sync flush +\| 10%`, md.String())
	require.Equal(t, 2, strings.Count(page.String(), ` latency over load"><h4>`))
	for _, form := range []string{text.String(), md.String()} {
		require.NotContains(t, form, "times the throughput of rate")
	}
}

// Proves that the screen of one setting says what consumers did with a backlog.
func TestBacklogIsTold(t *testing.T) {
	o := oneCell()
	o.Cells[0].Consumers, o.Cells[0].Extra = 2, map[string]string{"groups": "3", "backlog": "1GiB"}
	o.Edit = func(r *results.Rep) {
		r.Open.Backlog = &results.Backlog{Messages: 1 << 20, Bytes: 1 << 30, DrainS: 4, ConsumedPerS: 262_144}
	}
	var text bytes.Buffer
	require.NoError(t, open(t, o).Text(&text))
	require.Contains(t, text.String(), ", 1GiB backlog, 3 consumer groups\n")
	require.Contains(t, strings.Join(strings.Fields(text.String()), " "), "backlog 1.05 M messages drained in 4 s, at 262 k msg/s per consumer group, while ")
}

// withCurve adds a load with a median p50 of 200 µs, one with too few messages to be shown, and one that is not sustained.
func withCurve(o resultstest.Options) resultstest.Options {
	return edited(o, func(r *results.Rep) {
		us := []float64{900, 100, 200}[r.Block]
		r.Curve = []results.LoadPoint{
			{OfferedPerS: 2e3, AckedPerS: 2e3, Latency: results.Latency{N: 2000, P50: us, P99: 2 * us}, Sustained: true},
			{OfferedPerS: 1e3, AckedPerS: 1e3, Latency: results.Latency{N: 1000, P50: 1, P99: 1}, Sustained: true},
			{OfferedPerS: 18e3, AckedPerS: 15e3, Latency: results.Latency{P50: 9e6, P99: 9e6}},
		}
	})
}

// Proves that a matrix has the curves of all modes and the floor in one chart for each percentile and number of topics,
// and their points in the details.
func TestCurvesOfMatrix(t *testing.T) {
	labtest.Long(t)
	t.Setenv("COLUMNS", "200")
	r := open(t, withFloor(withCurve(atEqualLoad(1, 256))))
	for _, title := range []string{"p50 latency over load: 1 topic", "p99 latency over load: 256 topics"} {
		chart := chartOf(t, r, title)
		require.Regexp(t, `>async flush<.*>sync flush<.*>floor<.*not sustained at 18 k`, chart)
		require.Equal(t, 2*2+1, strings.Count(chart, "<circle"))
	}
	require.Regexp(t, `async flush, 1 topic +2 k +200 µs +400 µs .* 40 k\n +10 k +300 µs.*\n +15 k of 18 k +– +–`, written(t, r.Details))
	require.NotContains(t, written(t, r.Text), "200 µs")
}

// Proves that the settings of one mode are the curves, and that nine of them take two charts.
func TestManyCurves(t *testing.T) {
	labtest.Long(t)
	o := withCurve(atEqualLoad(1, 2, 3, 4, 5, 6, 7, 8, 9))
	o.Cells = o.Cells[:9]
	o.Reps = 1
	require.Equal(t, 2, strings.Count(pageOf(t, open(t, o)), `aria-label="p50 latency over load"`))
}
