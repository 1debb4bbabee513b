package embedded_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/bench/harness"
	"rmq/internal/lab/labtest"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
)

// Proves that in every mode the parts of a message add up, and that it has exactly the waits of its mode.
func TestPartsOfEachMode(t *testing.T) {
	labtest.Long(t)
	var cells []results.Cell
	for _, flush := range factor.Flushes {
		for _, repl := range []string{"none", "async", "sync", "raft"} {
			c := cellOf(flush, "pwrite")
			c.Repl = repl
			c.Rate = "1000"
			cells = append(cells, c)
		}
	}
	p := smallPlan(t, cells, nil)
	p.Base.Warmup = 0
	p.Base.Duration = 100 * time.Millisecond
	for _, c := range cells {
		task := harness.Task{Workload: p.Base, Part: results.PartOpen, RatePerS: 1000, Trial: true}
		task.Workload.Cell = c
		out, err := task.Run(t.Context(), p.Drivers["embedded"], t.TempDir(), harness.Hooks{})
		require.NoError(t, err)
		require.NotNil(t, out.Result.Breakdown, c.ID())

		sums := map[string]float64{}
		for _, w := range out.Result.Worst {
			require.InDelta(t, w.ResponseUS, w.Spent.TotalUS(), 1, c.ID())
			for part, us := range w.Spent.All {
				sums[part] += us
			}
		}
		require.Positive(t, sums["write"], c.ID())
		require.Equal(t, c.Flush == "sync", sums["sync"] > 0, c.ID())
		require.Equal(t, c.Mode().Waits(), sums["replica"] > 0, c.ID())
	}
}
