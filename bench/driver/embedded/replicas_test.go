package embedded_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/bench/harness"
	"rmq/internal/lab/labtest"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
)

// Proves for every replication and flush mode that what nodes in one process acknowledge is in the log of the leader,
// that the replicas hold it too, and that the result says what class it is of and how far the nodes were.
func TestReplicas(t *testing.T) {
	labtest.Long(t)
	var cells []results.Cell
	for _, flush := range factor.Flushes {
		for _, repl := range []string{"async", "sync", "raft"} {
			c := cellOf(flush, "pwrite")
			c.Repl, c.Rate = repl, "max"
			cells = append(cells, c)
		}
	}
	st, err := harness.Run(t.Context(), smallPlan(t, cells, nil))
	require.NoError(t, err)
	run, err := st.Load()
	require.NoError(t, err)
	classes := map[results.Class]bool{}
	for _, c := range run.Cells {
		r := c.Reps[0].Closed
		name := c.Cell.ID()
		require.Positive(t, r.Counts.Acked, name)
		require.Zero(t, r.Counts.FailedTotal(), "%s: %v", name, r.Counts.Failed)
		require.NotNil(t, r.Verify, name)
		require.True(t, r.Verify.OK(), "%s: %+v", name, r.Verify)
		require.NotNil(t, r.Replication, name)
		nodes := 2
		if c.Cell.Repl == "raft" {
			nodes = 3
		}
		require.Len(t, r.Replication.Nodes, nodes, name)
		for _, n := range r.Replication.Nodes {
			require.Positive(t, n.LogBytes, "%s %s", name, n.ID)
		}
		require.Equal(t, c.Cell.Repl == "async", r.Replication.ClockS > 0, "the clock runs until an asynchronous slave has everything")
		classes[r.Class] = true
	}
	require.Len(t, classes, 6)
}

// Proves that the audit finds one changed byte in the log of a slave.
func TestDivergedReplica(t *testing.T) {
	labtest.Long(t)
	c := cellOf("async", "pwrite")
	c.Repl = "sync"
	c.Rate = "200"
	var dir string
	p := smallPlan(t, []results.Cell{c}, func(o *engine.Options) { dir = o.Dir })
	p.Base.Duration = 100 * time.Millisecond
	p.Progress = func(s harness.Progress) {
		if s.Phase != results.PhaseVerify {
			return
		}
		f, err := os.OpenFile(filepath.Join(dir, "n1", "commitlog", "00000000000000000000"), os.O_WRONLY, 0)
		require.NoError(t, err)
		_, err = f.WriteAt([]byte{0xff}, 16) // the flag of the first record
		require.NoError(t, errors.Join(err, f.Close()))
	}
	_, err := harness.Run(t.Context(), p)
	require.ErrorContains(t, err, "at position 16,")
}
