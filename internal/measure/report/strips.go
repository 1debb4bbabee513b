package report

import (
	"fmt"
	"html/template"
	"math"

	"rmq/internal/measure/results"
)

// strip is one row of dots: a value per repetition, median, interval and limit.
type strip struct {
	name   string
	values []repValue
	est    results.Estimate
	limits []limitMark
	format func(float64) string
	anchor string // the cell that its name links to
	caveat string // why it takes no place among the other rows
	marks  string // after its figure
	colour int    // of its system
}

// text is the figure of the row, with its caveat.
func (r strip) text() string {
	if r.est.N == 0 {
		return orDash(r.caveat)
	}
	return joined(" ", r.format(r.est.Median)+r.marks, r.caveat)
}

// dots returns a dot for each value.
func dots(values []float64) (all []repValue) {
	for _, v := range values {
		all = append(all, repValue{block: -1, v: v, valid: true})
	}
	return all
}

// repValue is one dot of a strip.
type repValue struct {
	block   int // -1: not known
	v       float64
	valid   bool // the repetition is not broken
	outlier bool // v is beyond the Tukey fences
}

// roundsChart draws rows of dots, each on a scale of its own with its ends labelled.
func roundsChart(rows []strip) template.HTML {
	const margin, rowH = 118.0, 56.0
	s := newSVG(halfWidth, 10, "chart", "Rounds: one dot per round, bar = spread", "")
	for _, r := range rows {
		mid := s.h + rowH/2
		s.h += rowH
		lo, hi := stripRange([]strip{r})
		sc := closeScale(lo, hi, margin, s.w-margin)
		s.line("base", sc.from, mid, sc.to, mid)
		stripEnds(s, r, sc, mid+20)
		r.draw(s, sc, mid)
	}
	return s.close()
}

// stripChart draws rows of dots on one axis.
func stripChart(rows []strip, what string) template.HTML {
	left, right := stripMargins(rows)
	w := left + 380 + right
	// Long names make the chart scroll, rather than shrink until nobody can read them.
	size := fmt.Sprintf(`style="min-width:%.0fpx;max-width:%.0fpx"`, 0.8*w, 1.2*w)
	s := newSVG(w, 0, "chart", what+": one dot per round, bar = spread", size)
	drawStrips(s, rows, what, left, w-right)
	return s.close()
}

// stripMargins returns the room for the names and for the figures.
func stripMargins(rows []strip) (left, right float64) {
	for _, r := range rows {
		left = max(left, textWidth(r.name)*1.2+24)
		right = max(right, textWidth(r.text())*1.4+16)
	}
	return left, right
}

// drawStrips appends rows that share an axis between two coordinates.
func drawStrips(s *svg, rows []strip, what string, from, to float64) {
	const rowH = 26.0
	top := s.h + 10
	lo, hi := stripRange(rows)
	sc := linearScale(hi, from, to)
	// On a linear axis the small rows would all look alike.
	if lo > 0 && hi > 12*lo {
		sc = logScale(lo*0.9, hi*1.05, from, to)
	}
	axis{title: what, format: rows[0].format}.drawAcross(s, sc, top, top+float64(len(rows))*rowH)
	for i, r := range rows {
		r.draw(s, sc, top+(float64(i)+0.5)*rowH)
		s.line("base", from, top+float64(i+1)*rowH, to, top+float64(i+1)*rowH)
	}
}

// stripEnds labels the least and the largest repetition of a row with a scale of its own.
func stripEnds(s *svg, r strip, sc scale, y float64) {
	if len(r.values) == 0 {
		return
	}
	lo, hi := stripRange([]strip{{values: r.values}})
	a, b := r.format(lo), r.format(hi)
	// The label of the least value is left out where the two would overlap.
	if sc.at(hi)-sc.at(lo) > textWidth(a)/2+textWidth(b)/2+8 {
		s.text("tick", "middle", sc.at(lo), y, a)
	}
	s.text("tick", "middle", sc.at(hi), y, b)
}

// draw draws the row at the height mid, between its name and its figure.
func (r strip) draw(s *svg, sc scale, mid float64) {
	if r.anchor != "" {
		s.link(r.anchor)
	}
	s.text("label", "end", sc.from-10, mid+4, r.name)
	if r.anchor != "" {
		s.endLink()
	}
	fmt.Fprintf(&s.b, `<g class="sys%d">`, r.colour)
	r.drawMarks(s, sc, mid)
	s.b.WriteString("</g>")
	s.text("value", "start", sc.to+12, mid+4, r.text())
}

// drawMarks draws the limits, the spread, the median and the dots.
func (r strip) drawMarks(s *svg, sc scale, mid float64) {
	// A bar needs an axis that starts at zero, and a figure that may be set against the others.
	if sc.lo == 0 && r.est.N > 0 && r.caveat == "" {
		s.rect("amount", sc.from, mid-7, sc.at(r.est.Median)-sc.from, 14, 2)
	}
	for _, m := range r.limits {
		x := sc.at(m.value)
		if x < sc.from || x > sc.to {
			continue
		}
		s.line("limit", x, mid-14, x, mid+12)
		anchor := "middle"
		if x > sc.to-60 {
			anchor = "end"
		}
		s.text("limit-text", anchor, x, mid-17, "limit "+r.format(m.value))
	}

	if lo, hi, ok := spread(r.est); ok {
		// The least width keeps a narrow spread visible.
		width := math.Max(sc.clamp(hi)-sc.clamp(lo), 1.5)
		s.rect("interval", sc.clamp(lo), mid-5, width, 10, 3)
	}
	if r.est.N > 0 {
		x := sc.clamp(r.est.Median)
		s.line("median", x, mid-8, x, mid+8)
	}

	for _, v := range r.values {
		tip := r.format(v.v)
		if v.block >= 0 {
			tip = fmt.Sprintf("round %d: %s", v.block+1, tip)
		}
		x := sc.clamp(v.v)
		switch {
		case !v.valid:
			s.cross("bad", x, mid, 4, tip+", broken and left out")
		case v.outlier:
			s.dot("outlier", x, mid, 4.5, tip+", beyond the Tukey fences, kept")
		default:
			s.dot("rep", x, mid, 3.5, tip)
		}
	}
}

// stripRange returns the range that an axis must cover for the rows: their values, which include their spreads, and nearby limits.
func stripRange(rows []strip) (lo, hi float64) {
	lo, hi = math.Inf(1), 0
	for _, r := range rows {
		for _, v := range r.values {
			lo = math.Min(lo, v.v)
			hi = math.Max(hi, v.v)
		}
	}
	if math.IsInf(lo, 1) {
		lo = 0
	}

	// A limit far above the values would press them together.
	top := hi
	for _, r := range rows {
		for _, m := range r.limits {
			if m.value <= 1.6*top {
				lo = math.Min(lo, m.value)
				hi = math.Max(hi, m.value)
			}
		}
	}
	return lo, hi
}
