package report

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"rmq/internal/measure/page"
	"rmq/internal/measure/results"
)

// curvesLegend explains a chart of all systems.
const curvesLegend = "p99 latency over the load, with its spread. A line ends where the system does not take more."

const (
	// mostCurves is the number that a reader can distinguish in one chart.
	mostCurves  = 8
	floorColour = 6 // grey
)

// curveColours differ most from each other, and from that of the floor.
var curveColours = [mostCurves]int{0, 1, 2, 4, 3, 8, 10, 11}

// curvePanel is the curves of one chart.
type curvePanel struct {
	title  string // the levels that they share; "" if there is no other chart
	curves []*loadCurve
}

// modePanels gives each mode a curve, and each setting of the other factors a panel.
// With one mode, those settings are the curves.
func (r *Renderer) modePanels() (panels []curvePanel) {
	apart := r.without("rate", "flush", "repl")
	within := r.without(append([]string{"rate"}, apart...)...)
	if len(within) == 0 {
		within, apart = apart, nil
	}
	// A mode looks the same in all panels. Where both factors vary, its colour is the replication and its dash the flush.
	byColour := settingOf(within)
	byDash := settingOf(nil)
	if slices.Contains(within, "flush") && slices.Contains(within, "repl") {
		byColour = levelOf("repl")
		byDash = levelOf("flush")
	}
	for title, curves := range groupBy(r.loadCurves(), func(c *loadCurve) string { return settingOf(apart)(c.cells[0]) }) {
		for _, c := range curves {
			v := c.cells[0]
			c.name = settingOf(within)(v)
			c.colour = curveColours[slices.Index(distinct(r.cells, byColour), byColour(v))%mostCurves]
			c.dash = slices.Index(distinct(r.cells, byDash), byDash(v))
		}
		panels = append(panels, panelsFor(title, curves)...)
	}
	return panels
}

// systemPanels gives each system a curve, and each table a panel.
func (r *Renderer) systemPanels(tables []*systemsTable) (panels []curvePanel) {
	names := map[int][]string{} // of the lines of each colour, so that a line has the same dashes in all plots
	for _, t := range tables {
		var curves []*loadCurve
		for _, s := range t.systems {
			cells := slices.Clone(s.at)
			if s.cell != nil && !slices.Contains(cells, s.cell) {
				cells = append(cells, s.cell)
			}
			c := newCurve(s.name, cells)
			c.colour = r.colour(s.of)
			names[c.colour] = appendNew(names[c.colour], s.name)
			c.dash = slices.Index(names[c.colour], s.name)
			curves = append(curves, c)
		}
		panels = append(panels, panelsFor(t.heading(), curves)...)
	}
	return panels
}

// panelsFor divides curves into panels of about equal size; none if all are single points.
func panelsFor(title string, curves []*loadCurve) (panels []curvePanel) {
	if !slices.ContainsFunc(curves, (*loadCurve).hasLine) {
		return nil
	}
	n := (len(curves) + mostCurves - 1) / mostCurves
	for some := range slices.Chunk(curves, (len(curves)+n-1)/n) {
		panels = append(panels, curvePanel{title, some})
	}
	return panels
}

// curvePlots returns a plot of one percentile for each panel, all with the same axes.
func (r *Renderer) curvePlots(panels []curvePanel, of percentile) (plots []*plot) {
	// A linear axis shows the knee of a curve best, but not if it presses the lower loads together.
	const widestLinear = 40
	loads := axis{log: true}
	for _, panel := range panels {
		p := &plot{title: panel.title, y: axis{title: of.name + " latency", format: results.FormatUS, log: true}, height: 260}
		for _, c := range panel.curves {
			line := series{name: c.name, colour: c.colour, dash: c.dash, limit: c.limit}
			loads.cover(c.limit)
			for _, at := range c.points {
				if e := at.latency(of); e.N > 0 {
					line.add(at.offered, e)
					loads.cover(at.offered)
				}
			}
			p.lines = append(p.lines, line)
		}
		if floor := panel.floor(of); len(floor.points) > 0 {
			p.lines = append(p.lines, floor)
		}
		p.notes = r.curveNotes(panel)
		plots = append(plots, p)
	}
	for _, p := range plots {
		p.x = axis{title: "offered load (msg/s)", format: results.FormatCount, log: loads.hi > widestLinear*loads.lo, tight: true}
		p.x.cover(loads.lo/1.1, loads.hi*1.05)
	}
	return sameAxes(plots)
}

func (panel curvePanel) cells() (all []*cellView) {
	for _, c := range panel.curves {
		all = append(all, c.cells...)
	}
	return all
}

// floor returns the latency of a server that does nothing, at the loads at which it was measured.
func (panel curvePanel) floor(of percentile) series {
	var all []results.Floor
	for _, v := range panel.cells() {
		all = append(all, filter(v.floors, func(f results.Floor) bool { return f.Part == results.PartOpen && of.of(f.Latency) > 0 })...)
	}
	slices.SortStableFunc(all, func(a, b results.Floor) int { return cmp.Compare(a.OfferedPerS, b.OfferedPerS) })
	line := series{name: "floor", colour: floorColour, dash: dotted, level: true}
	for offered, same := range groupBy(all, func(f results.Floor) float64 { return f.OfferedPerS }) {
		line.add(offered, results.Estimate{Median: medianOf(same, func(f results.Floor) float64 { return of.of(f.Latency) })})
	}
	return line
}

// curveNotes explains the marks of a chart, and names the first load of each curve that has no point or no rank.
func (r *Renderer) curveNotes(panel curvePanel) (notes []string) {
	var gaps []string
	for _, c := range panel.curves {
		if c.limit > 0 {
			notes = appendNew(notes, "A stroke on the load axis is the limit: the throughput at full speed.")
		}
		if why := r.gap(c); why != "" {
			gaps = append(gaps, joined(": ", c.name, why))
		}
	}
	if floor := floorText(panel.cells()); floor != "" {
		notes = append(notes, "Floor: "+floor+".")
	}
	if slices.ContainsFunc(panel.cells(), func(v *cellView) bool { return v.latencies().Steal() > 0 }) {
		notes = append(notes, "Steal time raises some of these latencies.")
	}
	return appendNew(notes, strings.Join(gaps, "; "))
}

func (r *Renderer) gap(c *loadCurve) string {
	if i := slices.IndexFunc(c.points, func(at loadPoint) bool { return !at.sustained }); i >= 0 {
		return "not sustained at " + results.FormatRate(c.points[i].offered)
	}
	if v := find(c.cells, func(v *cellView) bool { return v.schedule() > 0 && r.caveat(v) != "" }); v != nil {
		return fmt.Sprintf("%s at %s", r.caveat(v), results.FormatRate(v.schedule()))
	}
	if len(c.points) == 0 {
		return "no latency"
	}
	return ""
}

// curveCharts returns the charts of p50 and p99 for each panel.
func (r *Renderer) curveCharts() (charts []page.Part) {
	panels := r.modePanels()
	if r.comparesSystems() {
		panels = r.systemPanels(r.systems())
	}
	medians := r.curvePlots(panels, p50Latency)
	tails := r.curvePlots(panels, p99Latency)
	for i := range min(len(medians), len(tails)) {
		for _, p := range []*plot{medians[i], tails[i]} {
			title := joined(": ", p.y.title+" over load", p.title)
			s := newChart(halfWidth, title)
			p.draw(s)
			charts = append(charts, page.Chart{Title: title, Picture: s.close()})
		}
	}
	return charts
}

// Curves writes the latency of all systems over the load as a self-contained SVG image, with a chart for each promise
// and load. It writes nothing unless a system was measured at several loads.
func (r *Renderer) Curves(w io.Writer) error {
	plots := r.curvePlots(r.systemPanels(r.published()), p99Latency)
	if len(plots) == 0 {
		return nil
	}
	return drawPlots(newChart(imageWidth, "Latency over load, all systems"), plots).writeImage(w)
}
