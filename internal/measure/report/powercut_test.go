package report_test

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/resultstest"
	"rmq/internal/measure/nextack"
	"rmq/internal/measure/report"
	"rmq/internal/measure/results"
)

// Proves that the table of power cuts tells a guarantee that was kept from one that was broken, and from none. A system that did
// not come back, or could not be read, is not accused of a loss. The file is as 1.0 wrote it.
func TestPowerCutTable(t *testing.T) {
	var rows []string
	cut := func(name string, class results.Class, rest string) {
		rows = append(rows, fmt.Sprintf(`{"cell": {"driver": %q}, "durability_class": %q, "target": {"name": %[1]q, "config": {"sync": "yes"}}, %[3]s}`,
			name, class, rest))
	}
	cut("Careful", results.ClassD1, `"trials": [{"acked": 37000, "back_s": 0.5}]`)
	cut("Careless", results.ClassD5, `"trials": [{"acked": 1000, "back_s": 1}, {"acked": 1000, "missing": 2, "back_s": 2}]`)
	cut("Quick", results.ClassD1a, `"trials": [{"acked": 148000, "missing": 148000, "back_s": 0.3, "why": "messages could not be read: no such stream"}]`)
	cut("Hasty", results.ClassD1a, `"trials": [{"acked": 148000, "missing": 9000, "back_s": 0.3}]`)
	cut("Stuck", results.ClassD5, `"trials": [{"acked": 900, "missing": 900, "why": "it did not come back: no epoch"}]`)
	cut("Shaky", results.ClassD1, `"trials": [{"acked": 900, "missing": 900}, {"acked": 900, "back_s": 1}]`)
	cut("Absent", results.ClassD1, `"absent": "it is not installed"`)
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(dir+"/powercut.json", []byte(`{"schema": 1, "load_s": 3, "systems": [`+strings.Join(rows, ",")+`]}`), 0o644))
	st, err := results.Find(dir)
	require.NoError(t, err)
	r, err := report.New(st)
	require.NoError(t, err)
	t.Setenv("COLUMNS", "80")
	var b bytes.Buffer
	require.NoError(t, r.Text(&b))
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

// Proves that each client has a row, that the headline has the slowest, and that a sick leader adds its latencies.
func TestFailoverTable(t *testing.T) {
	trial := func(outageS float64, fastS *float64) results.Fault {
		latency := &nextack.Latency{FastS: fastS, BeforeS: new(0.001), AfterS: new(0.3)}
		return results.Fault{
			Acked: 100, OutageS: &outageS, Latency: latency, Elections: new(int64(1)),
			Clients: []results.ClientFault{{Client: "Java", OutageS: new(4 * outageS), Latency: latency}},
		}
	}
	dir := t.TempDir()
	trials := map[string][]results.Fault{"wire": {trial(0.01, nil), trial(0.02, new(2.0)), trial(0.03, nil)}}
	require.NoError(t, resultstest.WriteTrials(dir, results.Manifest{Tool: results.ToolFailover}, "sync", trials))
	r, err := report.Open(dir)
	require.NoError(t, err)
	var b bytes.Buffer
	require.NoError(t, r.Markdown(&b))
	require.Contains(t, b.String(), "after a median of 80 ms; 0 acknowledged messages lost in 3 trials.")
	require.Regexp(t, `Go[ |]+3[ |]+20 ms[ |]+30 ms[ |]+300[ |]+0[ |]+kept`, b.String())
	require.Regexp(t, `Java[ |]+3[ |]+80 ms[ |]+120 ms`, b.String())
	require.Regexp(t, `Go[ |]+never[ |]+1 ms[ |]+300 ms[ |]+1 `, b.String())
}
