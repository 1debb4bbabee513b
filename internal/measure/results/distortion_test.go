package results_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
	"rmq/internal/lab/resultstest"
	"rmq/internal/measure/results"
)

// Proves that a failed check gets a warning only if it is large and in half of the rounds.
func TestDistortions(t *testing.T) {
	labtest.Long(t)
	for want, edit := range map[string]func(r *results.Result, size float64){
		"Other work": func(r *results.Result, size float64) { r.Resources.ForeignCPUS = new(size * r.MeasuredS) },
		"swapping":   func(r *results.Result, size float64) { r.Resources.SwapInOut = new(int64(size * 1000)) },
		"Late sends": func(r *results.Result, size float64) { r.Pacing.P99 = size * r.Latency.Response.P99 },
		"Waiting settings": func(r *results.Result, size float64) {
			r.TurnS = 0.1
			r.Resources.ForeignCPUS = new(size * r.MeasuredS / 2)
		},
	} {
		warnings := func(size float64, rounds int) string {
			o := resultstest.Options{Cells: resultstest.Matrix([]string{"sync"}, []int{1}, []int{64}), DurS: 1, Edit: func(r *results.Rep) {
				if r.Block < rounds {
					edit(r.Open, size)
				}
			}}
			return strings.Join(load(t, write(t, o)).Distortions(), " ")
		}
		require.Contains(t, warnings(1, 2), want)
		require.Empty(t, warnings(1, 1))
		require.Empty(t, warnings(0.2, 3))
	}
}

// Proves that a large share of the few writes to a disk that was not probed is no warning.
func TestForeignWritesWithoutProbe(t *testing.T) {
	cell := resultstest.Matrix([]string{"async"}, []int{1}, []int{64})[0]
	r := &results.Result{Part: results.PartClosed, MeasuredS: 1}
	r.Resources.ForeignDevBytes = new(int64(50e6))
	r.Resources.DevWriteBytes = new(int64(60e6))
	r.Throughput.AckedPerS = 5000
	r.Judge(cell, nil, nil)
	require.Equal(t, results.GradeDisturbed, r.Grade)
	run := results.Run{Cells: []*results.CellRuns{{Cell: cell, Reps: []*results.Rep{{Closed: r}}}}}
	require.Empty(t, run.Distortions())
}
