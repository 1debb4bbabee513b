package report_test

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/results"
	"rmq/results/report"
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
