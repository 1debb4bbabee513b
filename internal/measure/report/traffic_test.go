package report

import (
	"html"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/measure/results"
)

// Proves that systems under a ramp do not share a table with a steady rate, where equal means would hide one of them.
func TestRampHasItsOwnTable(t *testing.T) {
	steady := &cellView{Cell: results.Cell{Rate: "5000"}}
	ramp := &cellView{Cell: results.Cell{Rate: "1k..9k"}}
	r := &Renderer{varying: []string{"driver", "rate"}, cells: []*cellView{steady, ramp}}
	require.NotEqual(t, r.loadName(steady.Cell), r.loadName(ramp.Cell))
}

// Proves that a second without a response has no latency, rather than one of 0.
func TestStallHasNoLatency(t *testing.T) {
	rows := []results.Row{{DurS: 1, P99: 500}, {TS: 1, DurS: 1}}
	chart := string(seriesChart(rows, panelsOf(&results.Result{}, rows, nil), nil, ""))
	require.Contains(t, html.UnescapeString(chart), `["500 µs","n/a"]`)
	require.Contains(t, chart, "device writes: not measured")
}
