package report

import (
	"cmp"
	"html/template"
	"slices"
	"strings"

	"rmq/internal/page"
	"rmq/results"
)

// curveLegend explains the figures of a curve.
const curveLegend = "Latencies count from the due time, on a schedule at that load."

// loadCurve is one setting at several rates: how the latency grows with the load.
type loadCurve struct {
	name   string      // the levels of the other varying factors; "" where there are none
	points []*cellView // by rate
}

// leastPoints is the fewest points that make a curve.
const leastPoints = 3

// loadCurves returns the curves of a run that varies the rate.
func (r *Renderer) loadCurves() []*loadCurve {
	if !slices.Contains(r.varying, "rate") {
		return nil
	}

	// A load that was not sustained stays a point: the table shows how much of it was taken.
	usable := filter(r.cells, func(v *cellView) bool { return v.Open != nil && !v.Open.OnlyInvalid })
	var curves []*loadCurve
	for name, points := range groupBy(usable, settingOf(r.without("rate"))) {
		slices.SortStableFunc(points, func(a, b *cellView) int {
			return cmp.Compare(a.Open.Offered, b.Open.Offered)
		})
		if len(points) >= leastPoints {
			curves = append(curves, &loadCurve{name, points})
		}
	}
	return curves
}

// onlyCurves reports whether curves show all usable cells of the run, so that no matrix is needed.
func (r *Renderer) onlyCurves() bool {
	shown := 0
	for _, c := range r.loadCurves() {
		shown += len(c.points)
	}
	usable := filter(r.ran(), func(v *cellView) bool { return v.Open == nil || !v.Open.OnlyInvalid })
	return shown > 0 && shown == len(usable)
}

// curveTable has a row for each rate of each curve.
func (r *Renderer) curveTable() *page.Table {
	t := &page.Table{}
	for _, c := range r.loadCurves() {
		name := c.name // only in its first row
		for _, v := range c.points {
			row := t.Row()
			if c.name != "" {
				row.Left("setting", name)
				name = ""
			}
			row.Left("load", v.Cell.Rate)
			row.Right("msg/s", taken(v.Open))
			row.Right("p50", usText(v.Open.P50.Median))
			row.Right("p99", usText(v.Open.P99.Median))
			row.Right("p99.9", p999Text(v.Open))
			row.Right("max", usText(v.Open.Max))
			if v.Closed != nil {
				row.Right("full speed", results.FormatCount(v.Closed.Rate.Median))
			}
		}
	}
	return t
}

// curveCharts draws p50 and p99 from the due time over the rate, all curves with the same scale of latencies.
func (r *Renderer) curveCharts() (charts []page.Part) {
	curves := r.loadCurves()
	latency := axis{format: results.FormatUS, log: true}
	for _, c := range curves {
		for _, v := range c.points {
			latency.cover(v.Open.P50.Interval.Lo, v.Open.P99.Interval.Hi)
		}
	}
	if latency.hi == 0 {
		return nil
	}
	for _, c := range curves {
		title := strings.TrimSuffix("Latency over load: "+c.name, ": ")
		charts = append(charts, page.Chart{Title: title, Picture: c.chart(latency)})
	}
	return charts
}

// chart draws one curve. A dashed line is full speed.
func (c *loadCurve) chart(latency axis) template.HTML {
	p := &plot{x: axis{title: "throughput (msg/s)", format: results.FormatCount}, y: latency, height: 230}
	p99 := series{name: "p99 latency"}
	p50 := series{name: "p50", colour: 1}
	var full []float64
	for _, v := range c.points {
		// Latencies end where the target does not take the load any more.
		if !v.Open.Comparable() && p.notes == nil {
			p.notes = []string{"not sustained at " + results.FormatRate(v.Open.Offered)}
		}
		if v.Open.P99.N > 0 {
			p99.add(v.Open.Rate.Median, v.Open.P99)
			p50.add(v.Open.Rate.Median, v.Open.P50)
		}
		if v.Closed != nil {
			full = append(full, v.Closed.Rate.Median)
		}
	}
	p.lines = []series{p99, p50}

	// The axis reaches full speed, so that the chart shows how far the points are from it.
	limit := results.Median(full)
	p.x.cover(limit)
	s := newChart(halfWidth, "Latency over load")
	xs, ys := p.draw(s)
	if len(full) > 0 {
		s.line("limit", xs.at(limit), ys.to, xs.at(limit), ys.from)
		s.text("limit-text", "end", xs.at(limit)-4, ys.from-6, "full speed "+results.FormatCount(limit))
	}
	return s.close()
}
