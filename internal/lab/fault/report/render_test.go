package main

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/fault"
	"rmq/internal/measure/report"
)

// Proves that the documentation says what the results say, and that every result stands in a cell of the matrix, so that
// none is left out.
func TestReportIsCurrent(t *testing.T) {
	all, err := fault.Load("..")
	require.NoError(t, err)
	have, err := os.ReadFile("../../../../docs/reference/faults.md")
	require.NoError(t, err)
	text, err := render(all)
	require.NoError(t, err)
	require.Equal(t, string(have), text, "run `make generate`")
	have, err = os.ReadFile("../../../../docs/reference/costs.md")
	require.NoError(t, err)
	want, err := report.ReplaceSection(have, recoverySection, []byte(renderRecovery(all)))
	require.NoError(t, err)
	require.Equal(t, string(want), string(have), "run `make generate`")
	for _, r := range all.All {
		if r.Cell != fault.Soak {
			require.NotEqual(t, fault.NoCell, fault.Row(r.Cell).Promise(r.Mode), "%s %s", r.Cell, r.Mode)
		}
	}
}

// Proves that a broken promise is shown red with what was found, and a cell that was not played as such; and that results are read back as they were saved, one for each cell.
func TestRender(t *testing.T) {
	dir := t.TempDir()
	save := func(r *fault.Result, runs ...fault.Run) {
		s, err := fault.Load(dir)
		require.NoError(t, err)
		for i := range runs {
			r.Add(&runs[i])
		}
		require.NoError(t, s.Save(r))
	}
	save(&fault.Result{Cell: fault.Soak, Mode: "aA", Env: fault.Environment{Commit: "abc"}}, fault.Run{Seconds: 60, Acked: 1000, Allowed: 7, Replicas: 2, Faults: map[string]int{"full disk": 2}},
		fault.Run{Seconds: 90, Acked: 500, Faults: map[string]int{"full disk": 1, "wiped member": 1}})
	save(&fault.Result{Cell: "F01", Mode: "nA"}, fault.Run{Acked: 99})
	save(&fault.Result{Cell: "F01", Mode: "nA"}, fault.Run{Key: 7, Acked: 1234567, RTO: []float64{3, 1, 2}, Strikes: 2}, fault.Run{Key: 8, Acked: 1, Notes: []string{"a note"}})
	save(&fault.Result{Cell: "F01", Mode: "nS"}, fault.Run{Key: 9, Acked: 5, Lost: 1, Why: []string{"1 acknowledged\nmessage is lost"}})
	save(&fault.Result{Cell: "F12", Mode: "nA"}, fault.Run{Key: 1, Acked: 9, Lost: 3, W: fault.Bound{Reported: 4096, Measured: 900}})
	require.NoError(t, fault.SaveExploration(dir, 0, &fault.Exploration{Stories: 9, Red: []string{"a story"}, Fixed: 3}))
	all, err := fault.Load(dir)
	require.NoError(t, err)
	require.Len(t, all.All, 4)
	require.Equal(t, fault.Soak, all.All[3].Cell)
	require.Equal(t, fault.Bound{Reported: 4096, Measured: 900}, all.Of("F12", "nA").Sum.W)
	text, err := render(all)
	require.NoError(t, err)
	for _, want := range []string{
		"| all | **RED** all: lost 1 of 5 | all: not run |",
		"- **RED** F01 nS: key 9: 1 acknowledged message is lost", "- F01: a note",
		"Open failures: 2.", "- **RED** a story", "open failures: 1.", "| W: lost 3 of 9 |",
		"4 runs, 2 faults, 1,234,582 acknowledged messages, 1 lost where none may be, 1 failed",
		"| aA | 2 | 2 | 4 | 1,500 | 0 | 7 | 2 |", "Build: abc.\n\n| mode", "Build: not recorded for all runs.\n\nA cell",
	} {
		require.Contains(t, text, want)
	}

	save(&fault.Result{Cell: "F41", Mode: "rA"}, fault.Run{RTO: []float64{3, 1}})
	save(&fault.Result{Cell: "F41", Mode: "rS"}, fault.Run{RTO: []float64{2}})
	all, err = fault.Load(dir)
	require.NoError(t, err)
	require.Contains(t, renderRecovery(all), "| the leader is isolated | a producer | 2, 3 | 3 |")
}
