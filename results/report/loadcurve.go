package report

import (
	"cmp"
	"fmt"
	"html/template"
	"math"
	"slices"

	"rmq/internal/page"
	"rmq/results"
)

// curveLegend explains the figures of a curve.
const curveLegend = "Latencies count from the due time, on a schedule at that load."

// loadCurve is one setting at several rates: how the latency grows with the load.
type loadCurve struct {
	name    string      // the levels of the other varying factors; "" where there are none
	points  []*cellView // by rate
	tooHigh []string    // the loads that were not sustained
}

// leastPoints is the fewest points that make a curve.
const leastPoints = 3

// loadCurves returns the curves of a run that varies the rate.
func (r *Renderer) loadCurves() []*loadCurve {
	if !slices.Contains(r.varying, "rate") {
		return nil
	}

	rest := r.without("rate")
	var curves []*loadCurve
	for _, v := range r.cells {
		// A load that was not sustained stays a point: the table shows how much of it was taken.
		if v.Open == nil || v.Open.OnlyInvalid {
			continue
		}
		name := ""
		if len(rest) > 0 {
			name = shortName(v.Cell, rest)
		}
		i := slices.IndexFunc(curves, func(c *loadCurve) bool {
			return c.name == name
		})
		if i < 0 {
			i = len(curves)
			curves = append(curves, &loadCurve{name: name})
		}
		curves[i].points = append(curves[i].points, v)
	}

	curves = slices.DeleteFunc(curves, func(c *loadCurve) bool {
		return len(c.points) < leastPoints
	})
	for _, c := range curves {
		slices.SortStableFunc(c.points, func(a, b *cellView) int {
			return cmp.Compare(a.Open.Offered, b.Open.Offered)
		})
	}
	return curves
}

// onlyCurves reports whether curves show all usable cells of the run, so that no matrix is needed.
func (r *Renderer) onlyCurves() bool {
	shown := map[*cellView]bool{}
	for _, c := range r.loadCurves() {
		for _, v := range c.points {
			shown[v] = true
		}
	}
	needsMatrix := func(v *cellView) bool {
		broken := v.Open != nil && v.Open.OnlyInvalid
		return v.ran() && !shown[v] && !broken
	}
	return len(shown) > 0 && !slices.ContainsFunc(r.cells, needsMatrix)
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

// curveCharts draws the curves, all with the same scale of latencies.
func (r *Renderer) curveCharts() (charts []page.Part) {
	curves := r.loadCurves()
	lo, hi := math.Inf(1), 0.0
	for _, c := range curves {
		// Latencies end where the target does not take the load any more.
		c.points = slices.DeleteFunc(c.points, func(v *cellView) bool {
			if !v.Open.Comparable() {
				c.tooHigh = append(c.tooHigh, results.FormatRate(v.Open.Offered))
			}
			return v.Open.P99.N == 0
		})
		for _, v := range c.points {
			lo = math.Min(lo, v.Open.P50.Interval.Lo)
			hi = math.Max(hi, v.Open.P99.Interval.Hi)
		}
	}

	for _, c := range curves {
		title := "Latency over load"
		if c.name != "" {
			title += ": " + c.name
		}
		if hi > 0 {
			charts = append(charts, page.Chart{
				Title:   title,
				Picture: c.chart(lo, hi),
			})
		}
	}
	return charts
}

// chart draws p50 and p99 from the due time over the rate. A dashed line is full speed.
func (c *loadCurve) chart(lo, hi float64) template.HTML {
	const (
		w, h        = 560.0, 300.0
		left, right = 58.0, 16.0
		top, bottom = 26.0, 44.0
	)
	var most float64
	var full []float64
	for _, v := range c.points {
		most = math.Max(most, v.Open.Rate.Median)
		if v.Closed != nil {
			full = append(full, v.Closed.Rate.Median)
		}
	}
	limit := results.Median(full)
	if len(full) > 0 {
		// The axis reaches full speed, so that the chart shows how far the points are from it.
		most = math.Max(most, limit)
	}
	xs := linearScale(most, left, w-right)
	ys := logScale(lo, hi, h-bottom, top)

	s := newSVG(w, h, "chart", "Latency over load", "")
	for _, y := range ys.ticks(6) {
		s.line("grid", left, ys.at(y), w-right, ys.at(y))
		s.text("tick", "end", left-6, ys.at(y)+3.5, results.FormatUS(y))
	}
	for _, x := range xs.ticks(6) {
		s.line("grid", xs.at(x), top, xs.at(x), h-bottom)
		s.text("tick", "middle", xs.at(x), h-bottom+15, results.FormatCount(x))
	}
	s.text("axis", "middle", (left+w-right)/2, h-8, "throughput (msg/s)")
	if len(full) > 0 {
		s.line("limit", xs.at(limit), top, xs.at(limit), h-bottom)
		s.text("limit-text", "end", xs.at(limit)-4, h-bottom-6, "full speed "+results.FormatCount(limit))
	}

	series := []struct {
		line, mark string // CSS classes
		key        string
		of         func(*results.CellSummary) results.Estimate
	}{
		{
			line: "line2",
			mark: "swatch2",
			key:  "p50",
			of:   func(s *results.CellSummary) results.Estimate { return s.P50 },
		},
		{
			line: "line1",
			mark: "mark1",
			key:  "p99",
			of:   func(s *results.CellSummary) results.Estimate { return s.P99 },
		},
	}
	for _, l := range series {
		var ps []point
		for _, v := range c.points {
			x := xs.at(v.Open.Rate.Median)
			y := ys.clamp(l.of(v.Open).Median)
			ps = append(ps, point{x, y})
		}
		s.path(l.line, ps)
		for i, v := range c.points {
			rate := results.FormatRate(v.Open.Rate.Median)
			tip := fmt.Sprintf("%s at %s: %s", l.key, rate, results.FormatUS(l.of(v.Open).Median))
			drawSpread(s, l.line, l.of(v.Open), ps[i].x, ys)
			s.dot(l.mark, ps[i].x, ps[i].y, 3, tip)
		}
	}

	s.rect("swatch1", left, 8, 14, 3, 1)
	s.text("key1", "start", left+19, 13, "p99 latency")
	s.rect("swatch2", left+110, 8, 14, 3, 1)
	s.text("key2", "start", left+129, 13, "p50")
	if len(c.tooHigh) > 0 {
		s.text("none", "end", w-right, 13, "not sustained at "+c.tooHigh[0])
	}
	return s.close()
}
