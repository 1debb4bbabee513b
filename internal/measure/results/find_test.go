package results_test

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/resultstest"
	"rmq/internal/measure/results"
)

func find(t *testing.T, dir string) *results.Run {
	t.Helper()
	st, err := results.Find(dir)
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
	_, err := results.Find(dir)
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
	run := find(t, dir)
	require.Equal(t, [][]int{{0, 1}, {0}}, run.Manifest.Order)
	require.Equal(t, "own-0", run.Cells[1].Cell.Level("run"))

	require.NoError(t, os.WriteFile(dir+"/old-1/manifest.json", []byte("{"), 0o644))
	_, err = results.Find(dir)
	require.ErrorContains(t, err, "old-1")
}

// Proves that messages which could not be read after a power cut do not become a loss.
func TestUnreadIsNotLost(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(dir+"/powercut.json", []byte(`{"schema": 1, "systems": [{"trials": [
		{"acked": 9, "missing": 9, "why": "down"}, {"acked": 9, "missing": 2, "back_s": 1}]}]}`), 0o644))
	reps := find(t, dir).Cells[0].Reps
	require.Equal(t, &results.Fault{Kind: "powercut", Acked: 9, Unread: 9, Why: "down"}, reps[0].Open.Fault)
	require.Equal(t, &results.Fault{Kind: "powercut", Acked: 9, Lost: 2, OutageS: new(1.0)}, reps[1].Open.Fault)
}

// Proves that a failover run keeps the losses of void trials and between trials.
func TestFailoverKeepsEveryLoss(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(dir+"/failover.json", []byte(`{"schema": 1, "lost_between": 1, "trials": [
		{"event": "kill", "audited": true, "clients": [{"client": "probe", "lost": 2}]},
		{"event": "kill", "audited": true, "clients": [{"client": "probe", "lost": 2}], "void": "idle"}]}`), 0o644))
	lost := map[string]int64{}
	for _, c := range find(t, dir).Cells {
		require.Len(t, c.Reps, 1)
		lost[c.Cell.Fault()] = c.Reps[0].Open.Fault.Lost
	}
	require.Equal(t, map[string]int64{"kill": 2, "between-trials": 3}, lost)
}

// Proves that added power cuts replace the rows that they measure again and keep the others, that another seed adds trials,
// and that a benchmark beside them stays alone.
func TestAddedPowerCuts(t *testing.T) {
	cut := func(dir string, seed, acked int64, drivers ...string) {
		trials := map[string][]results.Fault{}
		for _, d := range drivers {
			trials[d] = []results.Fault{{Acked: acked}}
		}
		require.NoError(t, resultstest.WriteTrials(dir, results.Manifest{Tool: results.ToolPowerCut, Seed: seed}, "sync", trials))
	}
	acked := func(run *results.Run) map[string][]int64 {
		all := map[string][]int64{}
		for rep, part := range run.Measurements {
			all[rep.Cell.Driver] = append(all[rep.Cell.Driver], part.Fault.Acked)
		}
		return all
	}
	dir := t.TempDir()
	cut(dir, 1, 1, "kafka", "nats")
	cut(dir+"/runs/a", 1, 2, "kafka", "ours")
	cut(dir+"/runs/b", 2, 3, "nats")
	require.Equal(t, map[string][]int64{"kafka": {2}, "nats": {1, 3}, "ours": {2}}, acked(find(t, dir)))

	dir = t.TempDir()
	_, err := resultstest.Write(dir, resultstest.Options{Cells: resultstest.Matrix([]string{"sync"}, []int{1}, []int{64}), Reps: 1})
	require.NoError(t, err)
	cut(dir+"/runs/a", 1, 4, "ours")
	require.Len(t, find(t, dir).Cells, 1)
	require.Empty(t, find(t, dir).Cells[0].Cell.Fault())
	st, err := results.PowerCutsIn(dir)
	require.NoError(t, err)
	cuts, err := st.Load()
	require.NoError(t, err)
	require.Equal(t, map[string][]int64{"ours": {4}}, acked(cuts))
}
