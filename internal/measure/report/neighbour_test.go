package report_test

import (
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
	"rmq/internal/lab/resultstest"
	"rmq/internal/measure/report"
	"rmq/internal/measure/results"
)

const neighbour = " neighbour=1000"

// beside is a round in which the bulk job has 200 k msg/s and a p99 of 777 ms.
func beside(p99MS float64, failed int64) truth {
	return truth{PerS: 200_000, P99US: 777_000, NeighbourP99US: 1000 * p99MS, NeighbourFailed: failed}
}

func ofNeighbours(t *testing.T, outcomes ...outcome) *report.Renderer {
	t.Helper()
	dir := t.TempDir()
	_, err := resultstest.Write(dir, known(3, outcomes...))
	require.NoError(t, err)
	r, err := report.Open(dir)
	require.NoError(t, err)
	return r
}

// Proves that each shape of a report shows the modest producer with its spread, and the bulk job's latency only by that name.
func TestNeighbourInEveryShape(t *testing.T) {
	labtest.Long(t)
	t.Setenv("COLUMNS", "200")
	first := is("async none"+neighbour, beside(4, 0), beside(8, 5), beside(12, 0))
	for name, outcomes := range map[string][]outcome{
		"one cell": {first},
		"matrix":   {first, is("sync none"+neighbour, beside(40, 0))},
		"systems":  {first, is("async none driver=kafka"+neighbour, beside(40, 0))},
	} {
		t.Run(name, func(t *testing.T) {
			r := ofNeighbours(t, outcomes...)
			html := func(w io.Writer) error { return r.HTML(w, report.HTMLOptions{}) }
			for _, write := range []func(io.Writer) error{r.Text, r.Markdown, html} {
				page := strings.ReplaceAll(written(t, write), "\u00a0", " ")
				for _, want := range []string{"200 k", "2 ms (1 .. 3 ms)", "8 ms (4 .. 12 ms)", "5 of 6000"} {
					require.Contains(t, page, want)
				}
			}
			require.NotRegexp(t, `(?m)^([^b\n]|b[^u])*777`, written(t, r.Text))
			require.Empty(t, said(t, r, "777"))
			require.Len(t, said(t, r, "5 of 6000 sends of the modest producer failed"), 1)
		})
	}
}

// Proves that exports carry the modest producer's figures, and that those with one latency leave the bulk job's out.
func TestNeighbourExports(t *testing.T) {
	r := ofNeighbours(t, is("async none"+neighbour, beside(8, 5)))
	for format, want := range map[string]string{
		"csv":                   `,neighbour_p50_us,neighbour_p99_us,neighbour_failed,.*\n.*,2000,8000,5,`,
		"benchstat":             `200000 msg/s 2000000 neighbour-p50-ns 8000000 neighbour-p99-ns 5 neighbour-failed\n`,
		"bencher":               `"neighbour-latency-p99": \{\s+"value": 8000000,`,
		"github-action-latency": `neighbour p99",\s+"unit": "us",\s+"value": 8000,`,
	} {
		text := written(t, func(w io.Writer) error { return r.Export(w, format) })
		require.Regexp(t, want, text)
		if format != "csv" {
			require.NotContains(t, text, "777")
		}
	}
}

// Proves that effects and comparisons go by the modest producer's latency, unless rejected sends have made it look short.
func TestNeighbourIsCompared(t *testing.T) {
	steps := func(failed int64) *report.Renderer {
		return ofNeighbours(t, is("async none x=1"+neighbour, beside(8, 0)), is("async none x=2"+neighbour, beside(2, failed)))
	}
	compared := func(r *report.Renderer) *results.CellComparison {
		b, a, err := r.Run().Split("x", "2")
		require.NoError(t, err)
		for _, c := range results.Compare(a, b, results.CompareOptions{}).Cells {
			if c.Metric.Name == results.MetricNeighbourP99 {
				return c
			}
		}
		require.FailNow(t, "the modest producer is not compared")
		return nil
	}

	served := steps(0)
	require.Len(t, said(t, served, "x 2 vs x 1: modest producer's p99, 0.25 ×"), 1)
	require.InDelta(t, 4, compared(served).Ratio.Value, 0.01)

	rejected := steps(1)
	require.Empty(t, said(t, rejected, "1: modest"))
	require.Equal(t, results.NotComparable, compared(rejected).Ratio.Verdict)
}
