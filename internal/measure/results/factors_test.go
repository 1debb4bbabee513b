package results_test

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/resultstest"
	"rmq/internal/measure/results"
)

// Proves that connections with a producer each are one factor, and two where producers share them.
func TestConnectionsAreAFactor(t *testing.T) {
	varying := func(levels ...[2]string) []string {
		var cells []results.Cell
		for _, l := range levels {
			c := resultstest.Matrix([]string{"async"}, []int{1}, []int{map[string]int{"16": 16, "256": 256}[l[0]]})[0]
			if l[1] != "" {
				c.Extra = map[string]string{"connections": l[1]}
			}
			cells = append(cells, c)
		}
		return (&results.Run{Manifest: &results.Manifest{Cells: cells}}).VaryingFactors()
	}
	require.Equal(t, []string{"connections"}, varying([2]string{"16", "16"}, [2]string{"256", "256"}))
	require.Equal(t, []string{"connections"}, varying([2]string{"256", "16"}, [2]string{"256", "256"}))
	require.Equal(t, []string{"producers"}, varying([2]string{"16", "16"}, [2]string{"256", "16"}))
	require.Equal(t, []string{"producers"}, varying([2]string{"16", ""}, [2]string{"256", ""}))
}

// Proves that most repetitions decide whether consumers got to the end while messages came, not the first one.
func TestBacklogOfRepetitions(t *testing.T) {
	st, err := resultstest.Write(filepath.Join(t.TempDir(), "run"), resultstest.Options{Reps: 3, DurS: 1, Edit: func(r *results.Rep) {
		r.Closed.Backlog = &results.Backlog{Messages: 10, DrainS: 1, AfterLoad: r.Block == 0}
	}})
	require.NoError(t, err)
	run, err := st.Load()
	require.NoError(t, err)
	for _, s := range run.Summarize().Cells {
		if s.Part == results.PartClosed {
			require.False(t, s.Backlog.AfterLoad)
		}
	}
}

// Proves that the name of a load says what is sent and not who takes it.
func TestWorkload(t *testing.T) {
	c := results.Cell{Driver: "kafka", Flush: "sync", Repl: "raft", Write: "pwrite", Topics: 1, Queues: 8, SizeBytes: 1024, Producers: 64, Window: 1, Arrival: "uniform", Keys: "uniform", Entropy: 1,
		Extra: map[string]string{"linger": "5ms"}}
	require.Equal(t, "rmqbench-3 t1-q8-1KiB-p64-w1", (&results.Manifest{WorkloadVersion: results.WorkloadVersion}).Workload(c))
	c.Driver, c.Rate, c.Window, c.Consumers, c.Extra = "wire", "50%", 64, 2, map[string]string{"groups": "4"}
	require.Equal(t, "rmqbench-3 t1-q8-1KiB-p64-w64-c2-groups=4", (&results.Manifest{WorkloadVersion: results.WorkloadVersion}).Workload(c))
}
