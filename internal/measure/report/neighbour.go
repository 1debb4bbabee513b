package report

import (
	"fmt"

	"rmq/internal/measure/page"
	"rmq/internal/measure/results"
)

const neighbourLead = "The modest producer sends on a schedule, over a connection and to a topic of its own. " +
	"Its latency counts from the due time, so it includes the time by which the load generator was late."

// neighbour returns the figures of the cell's modest producer; nil without one.
func (v *cellView) neighbour() *results.NeighbourSummary {
	if v.any() == nil {
		return nil
	}
	return v.any().Neighbour
}

// whose begins the name of a cell's own latency, where it could be taken for that of a modest producer.
func (v *cellView) whose() string {
	if v.neighbour() != nil {
		return "bulk "
	}
	return ""
}

// withSpread prints a latency and its spread: "1.2 ms (1.1 .. 1.4 ms)".
func withSpread(e results.Estimate) string {
	lo, hi, ok := spread(e)
	if !ok || lo == hi {
		return usText(e.Median)
	}
	return fmt.Sprintf("%s (%s)", usText(e.Median), rangeText([]float64{lo, hi}, usText))
}

// failedText prints the failed sends of a modest producer: "0", "12 of 6000".
func failedText(n *results.NeighbourSummary) string {
	if n.Failed == 0 {
		return "0"
	}
	return fmt.Sprintf("%d of %d", n.Failed, n.Due)
}

// neighbourColumns adds the figures of a modest producer to a row.
func neighbourColumns(row *page.Row, n *results.NeighbourSummary) {
	row.Right("modest p50", withSpread(n.P50))
	row.Right("modest p99", withSpread(n.P99))
	row.Right("failed", failedText(n))
	row.Right("sent late, p99", usText(n.PaceP99))
}

// neighbourTable sets the latency of each modest producer beside the throughput of its bulk job.
func (r *Renderer) neighbourTable() *page.Block {
	t := &page.Table{Spare: []string{"sent late, p99", "durability"}}
	for _, v := range r.cells {
		n := v.neighbour()
		if n == nil {
			continue
		}
		row := t.Row()
		row.Left("setting", v.Name)
		row.Left("durability", v.class())
		row.Right("bulk msg/s", v.marked(taken(v.any())))
		if spread := countSpread(v.rate()); spread != "" {
			row.Left("spread", spread)
		}
		neighbourColumns(row, n)
	}
	return (&page.Block{Title: "A modest producer beside the bulk job", Lead: neighbourLead}).Add(t)
}

// addNeighbour adds the modest producer to the headline of a single cell.
func (v *cellView) addNeighbour(f *page.Facts) {
	if n := v.neighbour(); n != nil {
		f.Add("modest", fmt.Sprintf("p50 %s, p99 %s, %s failed", withSpread(n.P50), withSpread(n.P99), failedText(n)))
		f.Add("", fmt.Sprintf("from the due time, at %s; sent late by %s at p99", results.FormatRate(v.Cell.NeighbourPerS()), usText(n.PaceP99)))
	}
}

// failedNeighbours names the cells in which sends of the modest producer have failed.
func (r *Renderer) failedNeighbours() (said []sentence) {
	for _, v := range r.cells {
		if n := v.neighbour(); n != nil && n.Failed > 0 {
			const format = "%s: %s sends of the modest producer failed, so its latency is not compared."
			said = append(said, trouble(v, format, page.UpperFirst(v.Name), failedText(n)))
		}
	}
	return said
}
