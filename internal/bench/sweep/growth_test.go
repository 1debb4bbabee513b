package sweep

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/resultstest"
	"rmq/internal/measure/results"
)

// TestGrowthComparesRounds makes up a run in which the second setting costs twice the CPU and half as much memory more in each turn,
// however much the turns differ, and one consumer group gets all messages.
func TestGrowthComparesRounds(t *testing.T) {
	o := &Options{Out: t.TempDir()}
	dir := filepath.Join(o.Out, "topics")
	cells := resultstest.Matrix([]string{"async"}, []int{1000, 10000}, []int{4})
	for i := range cells {
		cells[i].Driver, cells[i].Rate = "wire", "max"
	}
	_, err := resultstest.Write(dir, resultstest.Options{Cells: cells, Reps: 6, Edit: func(r *results.Rep) {
		turn := float64(1 + r.Block)
		cost, memory := 10*turn, 100e6
		if r.Cell.Topics == 10000 {
			cost, memory = 20*turn, 150e6
		}
		c := r.Closed
		sent := float64(c.Counts.Acked)
		c.Throughput.ConsumedPerS = sent / c.MeasuredS // all, by one group
		c.Resources.TargetCPUS, c.Resources.TargetRSSAnonMaxBytes = new(cost*2*sent/1e6), int64(memory)
	}})
	require.NoError(t, err)
	tables, err := growthTables(o)
	require.NoError(t, err)
	require.Contains(t, string(markdown(tables)), "| topics, of 8 queues each | 1000, 10000 | 35 µs, 70 µs | 2.00 (2.00–2.00), worse | 95.4 MiB, 143 MiB | 1.50 (1.50–1.50), worse |")
}
