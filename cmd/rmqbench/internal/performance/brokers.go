package performance

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"rmq/internal/verdict"
	"rmq/results"
	"rmq/results/report"
)

type contest struct{ report.Contest }

// outcome prints the verdict with its ratio.
func (c contest) outcome() string {
	switch verdict.Outcome(c.Verdict) {
	case verdict.Better:
		return "better: rmq wins, " + c.Ratio
	case verdict.Worse:
		return "worse: rmq loses, " + c.Ratio
	}
	return c.Verdict + ", " + c.Ratio
}

// subject names the figure and the load.
func (c contest) subject() string {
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

// contests returns the comparisons with other brokers: throughput first, and those of one subject together.
func (r *Report) contests() (all []contest) {
	for _, step := range []string{brokers, batching, steady} {
		if r.runs[step] == nil {
			continue
		}
		for _, c := range r.runs[step].Contests() {
			// The latency to the consumer includes most of that to the ack, so such a cell would count twice.
			if c.Cell.Consumers == 0 || !strings.HasPrefix(c.Figure, "p99 at") {
				all = append(all, contest{c})
			}
		}
	}
	slices.SortStableFunc(all, func(a, b contest) int {
		return cmp.Or(cmp.Compare(b.Figure, a.Figure), cmp.Compare(a.Cell.Window, b.Cell.Window))
	})
	return all
}

func (r *Report) contestRows() (t rows) {
	for _, c := range r.contests() {
		t.add(c.subject(), c.Class.Means(), c.Ours, c.Rival, c.outcome(), cmp.Or(c.Caveat, none))
	}
	return t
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
