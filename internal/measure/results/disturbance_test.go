package results_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/resultstest"
	"rmq/internal/measure/results"
)

// Proves that a disturbance is named by its worst measurement, wherever that is in the run.
func TestDisturbanceNamesTheWorst(t *testing.T) {
	factor := []float64{1, 3, 2} // of each round
	for want, disturb := range map[string]func(r *results.Rep, by float64){
		"late sends up to 30 ms": func(r *results.Rep, by float64) {
			r.Open.Pacing.P99 = by * 10e3
		},
		"swapping up to 30 pages": func(r *results.Rep, by float64) {
			r.Closed.Resources.SwapInOut = new(int64(by * 10))
		},
		"free disk space down to 4.0 %": func(r *results.Rep, by float64) {
			r.Closed.Resources.FreeDiskFrac = new(0.12 / by)
		},
		"steps of the clock up to 300 ms": func(r *results.Rep, by float64) {
			r.Closed.Resources.ClockStepUS = new(-by * 100e3)
		},
	} {
		run := load(t, write(t, resultstest.Options{
			Cells: resultstest.Matrix([]string{"async"}, []int{1}, []int{4}),
			Reps:  len(factor),
			Edit:  func(r *results.Rep) { disturb(r, factor[r.Block]) },
		}))
		require.Equal(t, want, run.Disturbance().Said())
	}
}
