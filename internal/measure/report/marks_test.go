package report_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
	"rmq/internal/lab/resultstest"
	"rmq/internal/measure/results"
)

// Proves that a large fall within one round, and steal time in most, mark their figures, and that noise does not.
func TestMarks(t *testing.T) {
	labtest.Long(t)
	with := func(percent int, stolenCores ...float64) string {
		return written(t, open(t, edited(atEqualLoad(1), func(r *results.Rep) {
			if r.Cell.Flush == "async" {
				return
			}
			r.Open.Resources.StealS = &stolenCores[r.Block]
			if r.Block == 0 {
				r.Closed.Phases[2].Note = fmt.Sprintf("not_steady: the rate moved by %+d %% from the first third to the last", percent)
			}
		})).Text)
	}
	require.Regexp(t, `(?s)40 k\n.*20 k↓.*p99 6 ms‡.*↓ Throughput fell.*sync flush by 51 %.*‡ Steal time`, with(-51, 0.1, 0.1, 0))
	require.Contains(t, with(0, 0.03, 0.03, 0.03), "p99 6 ms‡")
	require.NotRegexp(t, `↓|‡`, with(-20, 0.02, 0.02, 0.02))
	require.NotRegexp(t, `↓|‡`, with(+60, 0.2, 0, 0))
}

// withFloor gives all cells a ceiling of 50 k msg/s, and a p50 of 250 µs at 10 k msg/s.
func withFloor(o resultstest.Options) resultstest.Options {
	o.Manifest = func(m *results.Manifest) {
		var ids []string
		for _, c := range m.Cells {
			ids = append(ids, c.ID())
		}
		for _, x := range []float64{0.5, 1, 4} {
			m.Floors = append(m.Floors,
				results.Floor{Cells: ids, Part: results.PartClosed, AckedPerS: x * 50e3},
				results.Floor{Cells: ids, Part: results.PartOpen, OfferedPerS: 10e3, Latency: results.Latency{P50: x * 250, P99: x * 400}})
		}
	}
	return o
}

// Proves that a report has the median floor in one line, and marks only the figures near it.
func TestFloor(t *testing.T) {
	const line = "50 k msg/s, p50 250 µs, p99 400 µs on a server that does nothing"
	o := withFloor(atEqualLoad(1))
	require.Regexp(t, `(?s)40 k†.*p50 300 µs†\n +p99 900 µs\n.*20 k\n.*p50 2 ms\n.*`+line+`.*† Near the floor`, written(t, open(t, o).Text))

	o.Cells = o.Cells[1:]
	text := written(t, open(t, o).Text)
	require.Contains(t, text, line)
	require.NotContains(t, text, "†")
}
