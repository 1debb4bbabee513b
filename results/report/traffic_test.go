package report

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/results"
)

// Proves that systems under a ramp do not share a table with a steady rate, where equal means would hide one of them.
func TestRampHasItsOwnTable(t *testing.T) {
	steady := &cellView{Cell: results.Cell{Rate: "5000"}}
	ramp := &cellView{Cell: results.Cell{Rate: "1k..9k"}}
	r := &Renderer{varying: []string{"driver", "rate"}, cells: []*cellView{steady, ramp}}
	require.NotEqual(t, r.loadName(steady.Cell), r.loadName(ramp.Cell))
}
