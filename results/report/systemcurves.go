package report

import (
	"fmt"
	"io"
	"slices"

	"rmq/internal/page"
	"rmq/results"
)

// curvesLegend explains a chart of all systems.
const curvesLegend = "p99 latency over the load, with its spread. A line ends where the system does not take more."

const curvesTitle = "Latency over load, all systems"

// systemPlots returns a plot for each table that has two schedules or more, with a line for each system.
func (r *Renderer) systemPlots(tables []*systemsTable) (plots []*plot) {
	names := map[int][]string{} // of the lines of each colour, so that a line has the same dashes in all plots
	for _, t := range tables {
		loads := schedulesOf(t.systems)
		if len(loads) < 2 {
			continue
		}
		p := &plot{
			title:  t.heading(),
			x:      axis{title: "offered load (msg/s)", format: results.FormatCount, log: true, ticks: loads, tight: true},
			y:      axis{title: "p99 latency", format: results.FormatUS, log: true},
			height: 220,
		}
		if r.scheduled() < 2 {
			p.notes = []string{"one round: no spread"}
		}
		for _, s := range t.systems {
			line, note := r.systemLine(s, loads)
			names[line.colour] = appendNew(names[line.colour], s.name)
			line.dash = slices.Index(names[line.colour], s.name)
			p.lines = append(p.lines, line)
			p.notes = appendNew(p.notes, note)
		}
		plots = append(plots, p)
	}
	return sameAxes(plots)
}

// systemLine returns the p99 at the loads that a system sustained. note names the first load without a point or a rank.
func (r *Renderer) systemLine(s system, loads []float64) (line series, note string) {
	line = series{name: s.name, colour: r.colour(s.of)}
	for _, load := range loads {
		v := s.under(load)
		if why := r.caveat(v); why != "" && note == "" {
			note = fmt.Sprintf("%s: %s at %s", s.name, why, results.FormatRate(load))
		}
		if v != nil && v.usable() && v.Open.P99.N > 0 {
			line.add(load, v.Open.P99)
		}
	}
	return line, note
}

// systemCurves returns the charts of a report, one for each table.
func (r *Renderer) systemCurves() (charts []page.Part) {
	for _, p := range r.systemPlots(r.systems()) {
		s := newChart(halfWidth, curvesTitle)
		p.draw(s)
		charts = append(charts, page.Chart{Title: "Latency over load: " + p.title, Picture: s.close()})
	}
	return charts
}

// Curves writes the latency of all systems over the load as a self-contained SVG image, with a chart for each promise
// and load. It writes nothing for a run without schedules.
func (r *Renderer) Curves(w io.Writer) error {
	plots := r.systemPlots(r.published())
	if len(plots) == 0 {
		return nil
	}
	return drawPlots(newChart(imageWidth, curvesTitle), plots).writeImage(w)
}
