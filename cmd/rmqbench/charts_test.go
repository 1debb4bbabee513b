package main

import (
	"encoding/xml"
	"io"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/resultstest"
	"rmq/internal/measure/results"
)

// Proves that every chart of a page becomes a valid file, and that a single file gets the main chart.
func TestSaveCharts(t *testing.T) {
	t.Chdir(t.TempDir())
	command := func(line string) {
		var stderr strings.Builder
		require.Equal(t, exitOK, realMain(strings.Fields(line), io.Discard, &stderr), stderr.String())
	}
	cell := resultstest.Matrix([]string{"sync"}, []int{1}, []int{64})[0]
	for dir, other := range map[string]map[string]string{"run": {"x": `<../"&`}, "faults": {results.FactorFault: results.FaultKill}} {
		_, err := resultstest.Write(dir, resultstest.Options{Cells: []results.Cell{cell, cell.With(other)}, Reps: 1, DurS: 1, Edit: func(r *results.Rep) {
			r.Curve = []results.LoadPoint{{OfferedPerS: 1e3, Latency: results.Latency{N: 5000, P50: 1, P99: 2}, Sustained: true}}
		}})
		require.NoError(t, err)
	}

	command("report run --svg charts/ --html page.html")
	files, err := filepath.Glob("charts/*.svg")
	require.NoError(t, err)
	require.Len(t, files, strings.Count(textOf(t, "page.html"), "<figure"))
	for _, file := range files {
		var root struct{ XMLName xml.Name }
		require.NoError(t, xml.Unmarshal([]byte(textOf(t, file)), &root), file)
		require.Equal(t, "http://www.w3.org/2000/svg", root.XMLName.Space)
	}

	for line, want := range map[string]string{"report run": ">p99 latency over load<", "report faults": "Losses are sums", "compare run run": ">Ratios<"} {
		command(line + " --svg one.svg")
		require.Contains(t, textOf(t, "one.svg"), want)
	}
}
