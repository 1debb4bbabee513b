package performance

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"rmq/internal/page"
	"rmq/results"
	"rmq/results/report"
)

// subject names the figure and the load.
func subject(c report.Contest) string {
	if c.Figure != "throughput" {
		return c.Figure
	}
	text := fmt.Sprintf("throughput, %d × %d", c.Cell.Producers, c.Cell.Window)
	if c.Cell.SizeBytes != 1<<10 {
		text += ", " + c.Cell.Level("size")
	}
	switch {
	case c.Cell.Extra[results.FactorRetain] != "":
		text += ", retention"
	case c.Cell.Consumers > 0:
		text += ", consumers"
	}
	return text
}

// contests returns the comparisons with other brokers in some steps.
func (r *Report) contests(steps ...string) page.Rows {
	var runs []*report.Renderer
	for _, step := range steps {
		if run := r.runs[step]; run != nil {
			runs = append(runs, run)
		}
	}
	t := report.ContestRows(runs, subject)
	return rows(t[1:]).under(t[0]...)
}

// memory lists the peak of each single server without the page cache, the smallest first.
func (r *Report) memory() string {
	cells := r.all(brokers, streaming)
	slices.SortStableFunc(cells, func(a, b cell) int { return cmp.Compare(a.TargetRSSAnon, b.TargetRSSAnon) })
	var said []string
	for _, c := range cells {
		said = append(said, c.system()+" "+results.FormatBytes(float64(c.TargetRSSAnon)))
	}
	return listed(said)
}

func listed(items []string) string { return cmp.Or(strings.Join(items, ", "), notMeasured) }

func (r *Report) neighbourRows() (t rows) {
	for _, c := range r.all(brokers, neighbour) {
		n := cmp.Or(c.Neighbour, &results.NeighbourSummary{})
		t.add(c.system(), c.time(n.P50.Median), c.time(n.P99.Median), c.time(n.PaceP99), fmt.Sprint(n.Failed), c.rankedThroughput())
	}
	return t
}
