package report_test

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/resultstest"
	"rmq/internal/measure/report"
	"rmq/internal/measure/results"
)

// Proves that the table of power cuts tells a promise that was kept from one that was broken, and from none. A system that did not
// come back, or could not be read, is not accused of a loss, times of a busy machine are marked, and the run can be
// read again.
func TestPowerCutTable(t *testing.T) {
	cut := func(name string, class results.Class, trials ...results.CutTrial) *results.Cut {
		return &results.Cut{Class: class, Target: results.Target{Name: name, Config: map[string]string{"sync": "yes"}}, Trials: trials}
	}
	run := &results.PowerCuts{LoadS: 3, Systems: []*results.Cut{
		cut("Careful", results.ClassD1, results.CutTrial{Acked: 37_000, BackS: 0.5}),
		cut("Careless", results.ClassD5, results.CutTrial{Acked: 1000, BackS: 1}, results.CutTrial{Acked: 1000, Missing: 2, BackS: 2}),
		cut("Quick", results.ClassD1a, results.CutTrial{Acked: 148_000, Missing: 148_000, BackS: 0.3, Why: "messages could not be read: no such stream"}),
		cut("Hasty", results.ClassD1a, results.CutTrial{Acked: 148_000, Missing: 9000, BackS: 0.3}),
		cut("Stuck", results.ClassD5, results.CutTrial{Acked: 900, Missing: 900, Why: "it did not come back: no epoch", ForeignCPU: 0.6}),
		cut("Shaky", results.ClassD1, results.CutTrial{Acked: 900, Missing: 900}, results.CutTrial{Acked: 900, BackS: 1}),
		{Class: results.ClassD1, Target: results.Target{Name: "Absent"}, Absent: "it is not installed"},
	}}
	dir := t.TempDir()
	_, err := results.ReadPowerCuts(dir)
	require.ErrorIs(t, err, results.ErrNoRun)
	require.NoError(t, run.Write(dir))
	again, err := results.ReadPowerCuts(dir)
	require.NoError(t, err)
	t.Setenv("COLUMNS", "80")
	var b bytes.Buffer
	require.NoError(t, report.NewPowerCuts(again).Text(&b))
	golden(t, "powercut.txt", b.Bytes())
}

// Proves that a run shows what its faults lost, and claims "none lost" only of the other settings.
func TestOutageAndLoss(t *testing.T) {
	calm := results.Cell{Driver: "wire", Flush: "async", Repl: "none", Topics: 1, SizeBytes: 64, Producers: 1, Window: 1, Rate: "max"}
	cut := calm.With(map[string]string{results.FactorFault: results.FaultPowerCut})
	st, err := resultstest.Write(t.TempDir(), resultstest.Options{Cells: []results.Cell{calm, cut}, Reps: 2, Edit: func(r *results.Rep) {
		if r.Cell.Fault() != "" {
			r.Open = nil
			r.Closed.Verify = nil
			r.Closed.Fault = &results.Fault{Kind: results.FaultPowerCut, Acked: 100, Lost: 7, OutageS: new(0.5)}
		}
	}})
	require.NoError(t, err)
	r, err := report.New(st)
	require.NoError(t, err)
	var b bytes.Buffer
	require.NoError(t, r.Markdown(&b))
	require.Contains(t, b.String(), "1 setting without a fault, none lost")
	require.Regexp(t, `powercut[ |]+2[ |]+500 ms[ |]+500 ms[ |]+200[ |]+14`, b.String())
}
