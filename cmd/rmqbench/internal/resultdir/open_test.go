package resultdir

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/resultstest"
	"rmq/internal/measure/results"
)

func load(t *testing.T, dir string) *results.Run {
	t.Helper()
	st, err := Open(dir)
	require.NoError(t, err)
	run, err := st.Load()
	require.NoError(t, err)
	require.NoError(t, st.Check(run))
	return run
}

// Proves that runs which differ only in their seed are rounds of one cell, that another build stays apart, and that a
// corrupt run is named instead of skipped.
func TestDirectoryOfRuns(t *testing.T) {
	dir := t.TempDir()
	_, err := Open(dir)
	require.ErrorIs(t, err, results.ErrNoRun)

	cells := []results.Cell{{Driver: "wire", Flush: "sync", Repl: "none", Topics: 1, SizeBytes: 64, Producers: 1, Window: 1}}
	for i, name := range []string{"old-0", "old-1", "own-0"} {
		st, err := resultstest.Write(dir+"/"+name, resultstest.Options{Cells: cells, Reps: 1})
		require.NoError(t, err)
		m, err := st.Manifest()
		require.NoError(t, err)
		m.Seed = int64(i)
		m.Version = name[:3]
		require.NoError(t, st.WriteManifest(m))
	}
	run := load(t, dir)
	require.Equal(t, [][]int{{0, 1}, {0}}, run.Manifest.Order)
	require.Equal(t, "own-0", run.Cells[1].Cell.Level("run"))

	require.NoError(t, os.WriteFile(dir+"/old-1/manifest.json", []byte("{"), 0o644))
	_, err = Open(dir)
	require.ErrorContains(t, err, "old-1")
}

// Proves that messages which could not be read after a power cut do not become a loss.
func TestUnreadIsNotLost(t *testing.T) {
	dir := t.TempDir()
	trials := []results.CutTrial{{Acked: 9, Missing: 9, Why: "down"}, {Acked: 9, Missing: 2, BackS: 1}}
	require.NoError(t, (&results.PowerCuts{Systems: []*results.Cut{{Trials: trials}}}).Write(dir))
	reps := load(t, dir).Cells[0].Reps
	require.Equal(t, &results.Fault{Kind: "powercut", Acked: 9, Unread: 9, Why: "down"}, reps[0].Open.Fault)
	require.Equal(t, &results.Fault{Kind: "powercut", Acked: 9, Lost: 2, OutageS: new(1.0)}, reps[1].Open.Fault)
}

// Proves that a failover run keeps the losses of void trials and between trials.
func TestFailoverKeepsEveryLoss(t *testing.T) {
	dir := t.TempDir()
	clients := []results.FailoverClientTrial{{Client: "probe", Lost: 2}}
	f := &results.Failover{LostBetween: 1, Trials: []*results.FailoverTrial{
		{Event: "kill", Audited: true, Clients: clients},
		{Event: "kill", Audited: true, Clients: clients, Void: "idle"},
	}}
	require.NoError(t, results.WriteFailover(dir, f))
	lost := map[string]int64{}
	for _, c := range load(t, dir).Cells {
		require.Len(t, c.Reps, 1)
		lost[c.Cell.Fault()] = c.Reps[0].Open.Fault.Lost
	}
	require.Equal(t, map[string]int64{"kill": 2, "between-trials": 3}, lost)
}
