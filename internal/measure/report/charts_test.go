package report_test

import (
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
	"rmq/internal/measure/report"
	"rmq/internal/measure/results"
)

// chartOf returns the first chart of a page whose title begins so.
func chartOf(t *testing.T, r *report.Renderer, title string) string {
	t.Helper()
	_, rest, found := strings.Cut(written(t, func(w io.Writer) error { return r.HTML(w, report.HTMLOptions{}) }), `aria-label="`+title)
	require.True(t, found, title)
	chart, _, _ := strings.Cut(rest, "</svg>")
	return chart
}

// numbers returns the groups of all matches of a pattern.
func numbers(t *testing.T, text, pattern string) (all []float64) {
	t.Helper()
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		for _, group := range match[1:] {
			v, err := strconv.ParseFloat(group, 64)
			require.NoError(t, err)
			all = append(all, v)
		}
	}
	return all
}

// Proves that the chart of a large run has every setting, and room for the labels of its axis beside long names.
func TestChartDropsNoSetting(t *testing.T) {
	labtest.Long(t)
	var outcomes []outcome
	for i := range 40 {
		outcomes = append(outcomes, perS(fmt.Sprintf("async none %s=%d", strings.Repeat("x", 80), i), float64(i*i)))
	}
	chart := chartOf(t, open(t, known(1, outcomes...)), "throughput")
	require.Equal(t, 40, strings.Count(chart, `class="label"`))
	require.Equal(t, 1, strings.Count(chart, ">not measured<"))
	ticks := numbers(t, chart, `class="tick" x="([\d.]+)"`)
	require.Greater(t, len(ticks), 2)
	for i := range ticks[1:] {
		require.Greater(t, ticks[i+1]-ticks[i], 25.0)
	}
}

// Proves that charts at fixed rates show latency with its percentile and its spread, and name a load that was too high.
func TestChartsAtFixedRates(t *testing.T) {
	labtest.Long(t)
	r := open(t, known(3, p99("async none rate=8000", 1, 2, 3), perS("sync none rate=8000", 2)))
	require.Regexp(t, `class="interval".*"value"[^>]*>2 ms<.*"value"[^>]*>not sustained<`, chartOf(t, r, "p99 latency"))

	curve := []outcome{p99("async none rate=1000", 1, 2), p99("async none rate=2000", 2, 3), perS("async none rate=8000", 2)}
	chart := chartOf(t, open(t, known(2, curve...)), "p99 latency over load")
	require.Equal(t, 2, strings.Count(chart, "whisker of0"))
	require.Regexp(t, `>p99 latency<.*>not sustained at 8 k msg/s<`, chart)

	chart = written(t, open(t, known(2, append(curve, perS("async none rate=1000 driver=nats", 0.1))...)).Curves)
	require.Equal(t, 2, strings.Count(chart, "whisker of0"))
	require.Regexp(t, `>p99 latency<.*nats: not sustained at 1 k msg/s<`, chart)
}

// Proves that the published picture admits all that the tables do, and that a system has its colour in every chart.
func TestChartsOfSystems(t *testing.T) {
	labtest.Long(t)
	o := known(3, perS("async none driver=kafka", 50), perS("async none", 80, 100, 150),
		is("async none driver=nats", truth{PerS: 9e5, Broken: true}), perS("async none driver=a", 2), perS("async none driver=b", 1))
	o.Manifest = func(m *results.Manifest) {
		referee := &results.Referee{Tool: "its tool", ToolPerS: []float64{200e3}, OursPerS: []float64{50e3}}
		m.Searches = []*results.Search{{Cell: o.Cells[0].ID(), Tries: []results.Try{{}}, Referee: referee}}
	}
	exact := o.Edit
	o.Edit = func(r *results.Rep) {
		exact(r)
		r.Closed.Trend = &results.Trend{}
	}
	r := open(t, o)

	picture := written(t, r.Picture)
	require.Regexp(t, `>kafka with its tool<.*>200 k msg/s not ranked<.*>100 k msg/s<.*>50 k msg/s not ranked<.*>nats<.*>BROKEN<`, picture)
	require.Equal(t, []float64{1, 0, 1, 11, 10, 0}, numbers(t, picture, `class="sys(\d+)`))
	require.Regexp(t, `"sys0"><rect class="interval".*?>80 k msg/s<.*?>150 k msg/s<`, picture)

	inOrderOfTheRun := []float64{1, 0, 2, 11, 10}
	chart := chartOf(t, r, "throughput")
	require.Contains(t, chart, ">50 k not ranked<")
	require.Equal(t, inOrderOfTheRun, numbers(t, chart, `class="sys(\d+)"`))
	require.Equal(t, inOrderOfTheRun, numbers(t, written(t, r.OverTime), `class="system of(\d+)"[^>]*><text class="label"`))
}

// Proves that two modes of one class keep a row each.
func TestModesOfOneClass(t *testing.T) {
	o := known(1, perS("async none driver=kafka", 50), perS("sync none driver=kafka", 40))
	o.Env = func(e *results.Env) { e.Disk.FSType = "tmpfs" }
	require.Regexp(t, `>kafka, async flush<.*>50 k.*>kafka, sync flush<.*>40 k`, written(t, open(t, o).Picture))
}
