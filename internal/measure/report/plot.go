package report

import (
	"fmt"
	"math"
	"slices"

	"rmq/internal/measure/page"
	"rmq/internal/measure/results"
)

// plot is a chart of lines over two axes, with its key above and its notes below.
type plot struct {
	title  string
	x, y   axis
	height float64 // between the ends of the vertical axis
	lines  []series
	notes  []string
	faint  [][]point   // lines in the background
	limits []limitMark // on the vertical axis
	// A panel is a low plot in a stack, which has one horizontal axis below all.
	panel bool
}

// axis describes one direction of a plot. It covers the lines of the plot, and all that was passed to cover.
type axis struct {
	title  string
	format func(float64) string
	log    bool      // otherwise it includes zero
	ticks  []float64 // nil: round numbers
	tight  bool      // it ends at its values, not at round numbers
	binary bool      // bytes: round numbers in powers of 1024
	lo, hi float64
}

// series is one line of a plot.
type series struct {
	name    string // in the key; "" leaves it out
	colour  int
	dash    int                // an index of dashes
	points  []point            // a y of NaN breaks the line
	rounds  []results.Estimate // of each point, which then gets a dot and a whisker; may be nil
	stopped bool               // a cross ends the line
	limit   float64            // gets a stroke on the horizontal axis; 0: none
	level   bool               // a single point is drawn as a line across the plot
}

// add appends the median of some rounds.
func (l *series) add(x float64, rounds results.Estimate) {
	l.points = append(l.points, point{x, rounds.Median})
	l.rounds = append(l.rounds, rounds)
}

// cover widens the axis to include the values that it can show.
func (a *axis) cover(values ...float64) {
	for _, v := range values {
		if math.IsNaN(v) || a.log && v <= 0 {
			continue
		}
		if v < a.lo || a.log && a.lo == 0 {
			a.lo = v
		}
		a.hi = max(a.hi, v)
	}
}

// between returns the scale of the axis between two coordinates.
func (a axis) between(from, to float64) scale {
	switch {
	case a.tight && a.hi > a.lo:
		return scale{lo: a.lo, hi: a.hi, from: from, to: to, log: a.log}
	case a.log:
		// One value near zero would press all others together.
		return logScale(max(a.lo, a.hi/1e6), a.hi, from, to)
	case a.binary:
		return binaryScale(a.hi, from, to)
	}
	return linearScale(a.hi, from, to)
}

// drawAcross draws a horizontal axis below bottom, with its grid from top on.
func (a axis) drawAcross(s *svg, sc scale, top, bottom float64) {
	if a.ticks == nil {
		a.ticks = sc.ticks(7)
	}
	taken := 0.0 // up to the end of the last label
	for _, t := range a.ticks {
		s.line("grid", sc.at(t), top, sc.at(t), bottom)
		// A label that would touch the one before it is left out; its grid line stays.
		if half := textWidth(a.format(t))/2 + 4; sc.at(t)-half > taken {
			s.text("tick", "middle", sc.at(t), bottom+15, a.format(t))
			taken = sc.at(t) + half
		}
	}
	s.text("axis", "middle", (sc.from+sc.to)/2, bottom+33, a.title)
	s.h = bottom + 44
}

// cover widens the axes to include lines with their spreads.
func (p *plot) cover(lines []series) {
	for _, l := range lines {
		for _, at := range l.points {
			p.x.cover(at.x)
			p.y.cover(at.y)
		}
		for _, e := range l.rounds {
			p.y.cover(e.Interval.Lo, e.Interval.Hi)
		}
	}
}

// sameAxes makes plots beside each other comparable. It returns none if no plot has a point.
func sameAxes(plots []*plot) []*plot {
	for _, p := range plots {
		for _, other := range plots {
			p.cover(other.lines)
		}
		if p.y.hi == 0 {
			return nil
		}
	}
	return plots
}

// halfWidth fits a chart that shares its row of a page with another.
const halfWidth = 560.0

// draw appends the plot to s at its full width. It returns the scales, for further marks.
func (p *plot) draw(s *svg) (xs, ys scale) {
	const left, right = 68.0, 28.0
	p.drawKey(s)
	s.paragraph("axis", p.y.title)
	top := s.h + 10

	p.cover(p.lines)
	p.x.cover(p.x.ticks...)
	p.cover([]series{{points: slices.Concat(p.faint...)}})
	// A limit far above the lines would flatten them, and is only named at the edge.
	for _, m := range filter(p.limits, func(m limitMark) bool { return m.value <= 4*p.y.hi }) {
		p.y.cover(m.value)
	}
	xs = p.x.between(left, s.w-right)
	ys = p.y.between(top+p.height, top)
	ticks := ys.ticks(6)
	if p.panel && !p.y.log {
		ticks = []float64{0, ys.hi / 2, ys.hi}
	}
	for _, y := range ticks {
		s.line("grid", xs.from, ys.at(y), xs.to, ys.at(y))
		s.text("tick", "end", left-6, ys.at(y)+3.5, p.y.format(y))
	}
	s.h = ys.from + 12
	if !p.panel {
		p.x.drawAcross(s, xs, ys.to, ys.from)
	}

	for _, line := range p.faint {
		s.path("faint", place(line, xs, ys))
	}
	p.drawLimits(s, xs, ys)
	for _, l := range p.lines {
		p.drawLine(s, l, xs, ys)
	}
	for _, note := range p.notes {
		s.paragraph("none", note)
	}
	return xs, ys
}

func (p *plot) drawLine(s *svg, l series, xs, ys scale) {
	ps := place(l.points, xs, ys)
	s.path(lineClass(l.colour, l.dash), ps)
	for i, e := range l.rounds {
		if lo, hi, ok := spread(e); ok {
			s.whisker(fmt.Sprint("whisker of", l.colour), point{ps[i].x, ys.clamp(lo)}, point{ps[i].x, ys.clamp(hi)}, point{4, 0})
		}
		tip := fmt.Sprintf("%s at %s: %s", l.name, p.x.format(l.points[i].x), p.y.format(e.Median))
		s.dot(fmt.Sprint("dot", l.colour), ps[i].x, ps[i].y, 3, tip)
	}
	if last := len(ps) - 1; l.stopped && last >= 0 {
		s.cross(lineClass(l.colour, 0), ps[last].x, ps[last].y, 6, "it does not get further")
	}
	if l.level && len(ps) == 1 {
		s.line(lineClass(l.colour, l.dash), xs.from, ps[0].y, xs.to, ps[0].y)
	}
	if l.limit > 0 {
		s.line(lineClass(l.colour, l.dash), xs.at(l.limit), ys.from, xs.at(l.limit), ys.from-23)
	}
}

// drawLimits draws the limits that are on the scale, and names those that are off it.
func (p *plot) drawLimits(s *svg, xs, ys scale) {
	edge := ys.to
	var labelled []float64
	for _, m := range p.limits {
		text := m.label + " " + p.y.format(m.value)
		if m.value > ys.hi {
			edge += 12
			s.text("limit-text", "start", xs.from+4, edge, "↑ off scale: "+text)
			continue
		}
		s.line("limit", xs.from, ys.at(m.value), xs.to, ys.at(m.value))
		y := ys.at(m.value) - 4
		for slices.ContainsFunc(labelled, func(other float64) bool { return math.Abs(other-y) < 12 }) {
			y += 12
		}
		labelled = append(labelled, y)
		s.text("limit-text", "end", xs.to-4, y, "limit: "+text)
	}
}

// place returns the coordinates of values.
func place(values []point, xs, ys scale) (ps []point) {
	for _, v := range values {
		ps = append(ps, point{xs.clamp(v.x), ys.clamp(v.y)})
	}
	return ps
}

// drawKey appends the names of the lines, in as many rows as they need.
func (p *plot) drawKey(s *svg) {
	const rowH = 18.0
	const sample = 22.0 // the length of the sample of a line
	x := s.w
	for _, l := range p.lines {
		if l.name == "" {
			continue
		}
		need := sample + 6 + textWidth(l.name)*1.15 + 18
		if x+need > s.w {
			x = 0
			s.h += rowH
		}
		s.path(lineClass(l.colour, l.dash), []point{{x, s.h - 9}, {x + sample, s.h - 9}})
		s.text("label", "start", x+sample+6, s.h-5, l.name)
		x += need
	}
}

// drawPlots appends plots below each other, each under its title.
func drawPlots(s *svg, plots []*plot) *svg {
	for _, p := range plots {
		s.paragraph("value", page.UpperFirst(p.title))
		p.draw(s)
	}
	return s
}
