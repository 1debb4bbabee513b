package report

import (
	"cmp"
	"encoding/json"
	"fmt"
	"html"
	"html/template"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/HdrHistogram/hdrhistogram-go"

	"rmq/results"
)

// limitMark is a limit of the probe on a chart.
type limitMark struct {
	label string
	value float64
}

// limitsOn collects the limit lines of one axis, each label once, from the first repetition that
// has them.
func limitsOn(rs []*results.Result, axis string) []limitMark {
	var ms []limitMark
	for _, r := range rs {
		for _, l := range r.Limits.Lines {
			sameLabel := func(m limitMark) bool {
				return m.label == l.Label
			}
			if l.Axis == axis && !slices.ContainsFunc(ms, sameLabel) {
				ms = append(ms, limitMark{l.Label, l.Value})
			}
		}
		if len(ms) > 0 {
			break
		}
	}
	return ms
}

// near splits limits into those that fit on a scale for values up to hi, and those far above it.
func near(ms []limitMark, hi float64) (on, off []limitMark) {
	for _, m := range ms {
		if m.value <= 4*hi {
			on = append(on, m)
		} else {
			off = append(off, m)
		}
	}
	return on, off
}

// ninesChart draws percentiles on a nines axis: response as a solid line, service beside it. The gap between them is
// the time that messages waited in the generator. Lines are dotted where fewer than ten samples are above them.
func ninesChart(response, service *hdrhistogram.Histogram, limits []limitMark, open bool) template.HTML {
	const (
		w, h        = 560.0, 320.0
		left, right = 58.0, 16.0
		top, bottom = 26.0, 44.0
	)
	if response == nil || response.TotalCount() == 0 {
		return ""
	}
	resp := ninesCurve(response)
	var svc []curvePoint
	if service != nil && service.TotalCount() > 0 {
		svc = ninesCurve(service)
	}

	lo, hi := math.Inf(1), 0.0
	for _, c := range [][]curvePoint{resp, svc} {
		for _, p := range c {
			lo = math.Min(lo, p.us)
			hi = math.Max(hi, p.us)
		}
	}
	on, off := near(limits, hi)
	for _, m := range on {
		lo = math.Min(lo, m.value)
		hi = math.Max(hi, m.value)
	}
	// One value near zero would press all others together.
	lo = math.Max(lo, hi/1e6)
	ys := logScale(lo, hi, h-bottom, top)
	xmax := math.Max(resp[len(resp)-1].x, 2)
	xs := scale{
		lo:   0,
		hi:   xmax,
		from: left,
		to:   w - right,
	}

	what := fmt.Sprintf("Latency by percentile, %d samples", response.TotalCount())
	s := newSVG(w, h, "chart", what, "")
	for _, y := range ys.ticks(6) {
		s.line("grid", left, ys.at(y), w-right, ys.at(y))
		s.text("tick", "end", left-6, ys.at(y)+3.5, results.FormatUS(y))
	}
	lastLabel := 0.0 // the right edge of the last label drawn
	for _, p := range []float64{50, 90, 99, 99.9, 99.99, 99.999, 99.9999, 99.99999} {
		x := nines(p)
		if x > xmax+1e-9 {
			break
		}
		s.line("grid", xs.at(x), top, xs.at(x), h-bottom)
		label := fmt.Sprintf("p%g", p)
		anchor := "middle"
		half := textWidth(label) / 2
		if xs.at(x)+half > w {
			anchor = "end"
			half *= 2
		}
		// A label that would touch the one before it is left out; its grid line stays.
		if xs.at(x)-half < lastLabel+6 {
			continue
		}
		lastLabel = xs.at(x) + half
		s.text("tick", anchor, xs.at(x), h-bottom+15, label)
	}
	s.text("axis", "middle", (left+w-right)/2, h-8, "percentile (each step right of p90 is one more nine)")

	for _, m := range on {
		y := ys.at(m.value)
		s.line("limit", left, y, w-right, y)
		label := "limit: " + m.label + " " + results.FormatUS(m.value)
		s.text("limit-text", "end", w-right-4, y-4, label)
	}
	offScale(s, off, w-right-4, top+12, results.FormatUS)

	// at returns the solid or the dotted part of a curve. The dotted part begins at the last solid point, so that the
	// two join.
	at := func(c []curvePoint, sure bool) []point {
		var ps []point
		for i, p := range c {
			beforeDotted := i+1 < len(c) && !c[i+1].sure
			joins := !sure && beforeDotted
			if p.sure == sure || joins {
				ps = append(ps, point{xs.at(p.x), ys.clamp(p.us)})
			}
		}
		return ps
	}
	// In a closed loop response equals service, so one line is enough.
	if len(svc) > 0 && open {
		all := func(c []curvePoint) []point {
			return append(at(c, true), at(c, false)...)
		}
		s.area("gap", all(resp), all(svc))
		s.path("line2", at(svc, true))
		s.path("line2 dotted", at(svc, false))
	}
	s.path("line1", at(resp, true))
	s.path("line1 dotted", at(resp, false))

	last := resp[len(resp)-1]
	label := "max " + results.FormatUS(last.us)
	s.dot("mark1", xs.at(last.x), ys.at(last.us), 3, label)
	s.text("key1", "end", xs.at(last.x)-6, ys.at(last.us)-6, label)

	if open {
		s.rect("swatch1", left, 8, 14, 3, 1)
		s.text("key1", "start", left+19, 13, "latency, from the due time")
		s.rect("swatch2", left+206, 8, 14, 3, 1)
		s.text("key2", "start", left+225, 13, "service time, from the send")
	} else {
		s.rect("swatch1", left, 8, 14, 3, 1)
		s.text("key1", "start", left+19, 13, "service time (closed loop: nothing is due)")
	}
	return s.close()
}

// offScale names limits that are beyond a chart's range.
func offScale(s *svg, off []limitMark, x, y float64, f func(float64) string) {
	for i, m := range off {
		label := "↑ off scale: " + m.label + " " + f(m.value)
		s.text("limit-text", "end", x, y+float64(i)*13, label)
	}
}

// curvePoint is one percentile of a latency.
type curvePoint struct {
	x    float64 // on the nines axis
	us   float64
	sure bool // at least ten samples are above it
}

// ninesCurve samples a histogram evenly on the nines axis and ends at the maximum.
func ninesCurve(h *hdrhistogram.Histogram) []curvePoint {
	n := float64(h.TotalCount())
	end := math.Log10(n)
	const step = 0.04
	var ps []curvePoint
	for i := 0; ; i++ {
		x := float64(i) * step
		if x >= end {
			break
		}
		p := 100 * (1 - math.Pow(10, -x))
		ps = append(ps, curvePoint{
			x:    x,
			us:   float64(h.ValueAtPercentile(p)) / 1000,
			sure: results.SupportsPercentile(p, h.TotalCount()),
		})
	}
	last := curvePoint{
		x:  math.Max(end, 0.3),
		us: float64(h.Max()) / 1000,
	}
	return append(ps, last)
}

// strip is one row of dots: a value per repetition, median, interval and limit.
type strip struct {
	name   string
	values []repValue
	est    results.Estimate
	limits []limitMark
	format func(float64) string
	anchor string // the cell that its name links to
	caveat string // why it takes no place among the other rows
	colour int    // of its system
}

// text is the figure of the row, with its caveat.
func (r strip) text() string {
	if r.est.N == 0 {
		return orDash(r.caveat)
	}
	return r.format(r.est.Median) + spaced(r.caveat)
}

// repValue is one dot of a strip.
type repValue struct {
	block   int
	v       float64
	valid   bool // the repetition is not broken
	outlier bool // v is beyond the Tukey fences
}

// stripChart draws rows of repetition dots. shared puts all rows on one axis; otherwise each row
// has its own, with its ends labelled.
func stripChart(rows []strip, shared bool, what string) template.HTML {
	w := 560.0
	left := 118.0
	right := 118.0
	rowH := 56.0
	top := 10.0
	if shared {
		left = 40
		right = 72
		rowH = 26
		for _, r := range rows {
			left = math.Max(left, textWidth(r.name)*1.2+24)
			right = math.Max(right, textWidth(r.text())*1.4+16)
		}
		w = left + 380 + right
	}
	bottom := 8.0
	if shared {
		bottom = 40
	}
	h := top + float64(len(rows))*rowH + bottom

	// Long names make the chart scroll, rather than shrink until nobody can read them.
	size := ""
	if shared {
		size = fmt.Sprintf(`style="min-width:%.0fpx;max-width:%.0fpx"`, 0.8*w, 1.2*w)
	}
	s := newSVG(w, h, "chart", what+": one dot per round, bar = spread", size)
	var common scale
	if shared {
		lo, hi := stripRange(rows)
		common = linearScale(hi, left, w-right)
		// On a linear axis the small rows would all look alike.
		if hi/math.Max(lo, 1e-12) > 12 {
			common = logScale(lo*0.9, hi*1.05, left, w-right)
		}
		taken := 0.0 // up to the end of the last label
		for _, t := range common.ticks(8) {
			s.line("grid", common.at(t), top, common.at(t), h-bottom)
			label := rows[0].format(t)
			if half := textWidth(label)/2 + 4; common.at(t)-half > taken {
				s.text("tick", "middle", common.at(t), h-bottom+15, label)
				taken = common.at(t) + half
			}
		}
		s.text("axis", "middle", (left+w-right)/2, h-8, what)
	}

	for i, r := range rows {
		mid := top + float64(i)*rowH + rowH/2
		sc := common
		if !shared {
			lo, hi := stripRange(rows[i : i+1])
			sc = closeScale(lo, hi, left, w-right)
			s.line("base", left, mid, w-right, mid)
			stripEnds(s, r, sc, mid+20)
		} else if i > 0 {
			s.line("base", left, mid-rowH/2, w-right, mid-rowH/2)
		}

		if r.anchor != "" {
			s.link(r.anchor)
		}
		s.text("label", "end", left-10, mid+4, r.name)
		if r.anchor != "" {
			s.endLink()
		}

		fmt.Fprintf(&s.b, `<g class="sys%d">`, r.colour)
		// A bar needs an axis that starts at zero.
		if shared && !sc.log && r.est.N > 0 {
			s.rect("amount", sc.from, mid-7, sc.at(r.est.Median)-sc.from, 14, 2)
		}
		stripRow(s, r, sc, mid, shared)
		if shared {
			stripBeyond(s, r, sc, mid)
		}
		s.b.WriteString("</g>")
		s.text("value", "start", w-right+12, mid+4, r.text())
	}
	return s.close()
}

// stripEnds labels the least and the largest repetition of a row with a scale of its own.
func stripEnds(s *svg, r strip, sc scale, y float64) {
	lo, hi := math.Inf(1), math.Inf(-1)
	for _, v := range r.values {
		lo = math.Min(lo, v.v)
		hi = math.Max(hi, v.v)
	}
	if math.IsInf(lo, 1) {
		return
	}

	a, b := r.format(lo), r.format(hi)
	// The label of the least value is left out where the two would overlap.
	if sc.at(hi)-sc.at(lo) > textWidth(a)/2+textWidth(b)/2+8 {
		s.text("tick", "middle", sc.at(lo), y, a)
	}
	s.text("tick", "middle", sc.at(hi), y, b)
}

// stripRow draws the limits, the spread, the median and the dots of one row at the height mid.
func stripRow(s *svg, r strip, sc scale, mid float64, shared bool) {
	for _, m := range r.limits {
		x := sc.at(m.value)
		if x < sc.from || x > sc.to {
			continue
		}
		s.line("limit", x, mid-14, x, mid+12)
		if !shared {
			anchor := "middle"
			if x > sc.to-60 {
				anchor = "end"
			}
			s.text("limit-text", anchor, x, mid-17, "limit "+r.format(m.value))
		}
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
		tip := fmt.Sprintf("round %d: %s", v.block+1, r.format(v.v))
		x := sc.clamp(v.v)
		switch {
		case !v.valid:
			s.cross("bad", x, mid, 4, tip+", broken and left out")
		case v.outlier && !shared:
			s.dot("outlier", x, mid, 4.5, tip+", beyond the Tukey fences, kept")
		default:
			s.dot("rep", x, mid, 3.5, tip)
		}
	}
}

// stripBeyond names the lowest limit of a row if all its limits are beyond the common scale. The text goes on the side
// that the dots leave free.
func stripBeyond(s *svg, r strip, sc scale, mid float64) {
	lowest := math.Inf(1)
	for _, m := range r.limits {
		lowest = math.Min(lowest, m.value)
	}
	if math.IsInf(lowest, 1) || sc.at(lowest) <= sc.to {
		return
	}

	_, hi := stripRange([]strip{{values: r.values, est: r.est}})
	text := "limit " + r.format(lowest) + " →"
	if sc.at(hi) < sc.to-textWidth(text)-16 {
		s.text("limit-text", "end", sc.to-4, mid+4, text)
	} else {
		s.text("limit-text", "start", sc.from+6, mid+4, text)
	}
}

// stripRange returns the range that an axis must cover for the rows: their values, intervals and nearby limits.
func stripRange(rows []strip) (lo, hi float64) {
	lo, hi = math.Inf(1), 0
	for _, r := range rows {
		for _, v := range r.values {
			lo = math.Min(lo, v.v)
			hi = math.Max(hi, v.v)
		}
		if r.est.Interval.Known && r.est.Interval.Lo > 0 {
			lo = math.Min(lo, r.est.Interval.Lo)
			hi = math.Max(hi, r.est.Interval.Hi)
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

// panel is one graph of the stacked time series.
type panel struct {
	name   string
	value  func(*results.Row) (float64, bool) // false where the host does not offer it
	second func(*results.Row) (float64, bool) // a thinner line beside it, may be nil
	key    string                             // names the second line
	format func(float64) string
	limits []limitMark
	binary bool // bytes: round numbers in powers of 1024
}

// seriesChart stacks the panels of one repetition under one time axis, one cursor and the event
// marks; the other repetitions are faint lines in the background.
func seriesChart(
	rows []results.Row,
	others [][]results.Row,
	panels []panel,
	events []results.Event,
	what string,
) template.HTML {
	if len(rows) == 0 {
		return ""
	}

	const (
		w           = 1100.0
		left, right = 172.0, 92.0
		top, bottom = 30.0, 34.0
		ph          = 74.0 // the height of a panel
		gap         = 16.0 // between panels
	)
	h := top + float64(len(panels))*(ph+gap) + bottom
	t0, t1 := rows[0].TS, rows[0].TS
	for _, r := range rows {
		t0 = math.Min(t0, r.TS)
		t1 = math.Max(t1, r.TS+r.DurS)
	}
	xs := scale{
		lo:   t0,
		hi:   math.Max(t1, t0+1),
		from: left,
		to:   w - right,
	}

	s := newSVG(w, h, "chart series", what, cursorData(rows, panels, xs)+` tabindex="0"`)
	// Times before zero are warm-up.
	if t0 < 0 {
		s.rect("warmup", xs.at(t0), top, xs.at(0)-xs.at(t0), h-bottom-top-gap, 0)
		s.text("tick", "start", xs.at(t0), top-19, "warm-up")
	}
	for _, t := range xs.ticks(12) {
		s.line("grid", xs.at(t), top, xs.at(t), h-bottom-gap+4)
		s.text("tick", "middle", xs.at(t), h-bottom-gap+18, fmt.Sprintf("%g s", t))
	}
	s.text("axis", "middle", (left+w-right)/2, h-4, "time since the start of measuring")

	y := top
	for _, p := range panels {
		drawPanel(s, p, rows, others, xs, left, w-right, y, ph)
		y += ph + gap
	}
	drawEvents(s, events, xs, top, h-bottom-gap)
	// The cursor waits outside the picture until the script of the page moves it.
	s.line("cursor", -10, top, -10, h-bottom-gap)
	return s.close()
}

// drawPanel draws one panel of height ph, with its top at y.
func drawPanel(
	s *svg,
	p panel,
	rows []results.Row,
	others [][]results.Row,
	xs scale,
	left, right, y, ph float64,
) {
	s.line("base", left, y+ph, right, y+ph)
	s.text("label", "start", 0, y+14, p.name)
	if p.key != "" {
		s.text("key2", "start", 0, y+30, p.key)
	}

	// One scale covers both lines and all repetitions.
	hi := 0.0
	offered := false
	for _, r := range append([][]results.Row{rows}, others...) {
		for i := range r {
			for _, f := range []func(*results.Row) (float64, bool){p.value, p.second} {
				if f == nil {
					continue
				}
				if v, ok := f(&r[i]); ok {
					hi = math.Max(hi, v)
					offered = true
				}
			}
		}
	}
	if !offered {
		s.text("none", "start", left+8, y+ph/2+4, "not offered by this host")
		return
	}

	// A limit far above the data would flatten it, and is only named at the edge.
	on, off := near(p.limits, math.Max(hi, 1e-9))
	for _, m := range on {
		hi = math.Max(hi, m.value)
	}
	sc := linearScale(hi, y+ph, y+4)
	if p.binary {
		sc = binaryScale(hi, y+ph, y+4)
	}
	for _, t := range []float64{0, sc.hi / 2, sc.hi} {
		s.line("grid", left, sc.at(t), right, sc.at(t))
		if t > 0 {
			s.text("tick", "end", left-6, sc.at(t)+4, p.format(t))
		}
	}

	mid := func(r *results.Row) float64 {
		return xs.at(r.TS + r.DurS/2)
	}
	line := func(rs []results.Row, f func(*results.Row) (float64, bool)) []point {
		ps := make([]point, len(rs))
		for i := range rs {
			v, ok := f(&rs[i])
			ps[i] = point{mid(&rs[i]), sc.at(v)}
			if !ok {
				ps[i].y = math.NaN() // breaks the path
			}
			ps[i].x = math.Min(math.Max(ps[i].x, left), right)
		}
		return ps
	}

	for _, o := range others {
		s.path("faint", line(o, p.value))
	}
	for _, m := range on {
		s.line("limit", left, sc.at(m.value), right, sc.at(m.value))
		label := "limit: " + m.label + " " + p.format(m.value)
		s.text("limit-text", "start", left+4, sc.at(m.value)+11, label)
	}
	offScale(s, off, right-4, y+14, p.format)
	if p.second != nil {
		s.path("line2", line(rows, p.second))
	}
	ps := line(rows, p.value)
	s.path("line1", ps)
	if len(ps) <= 40 {
		for _, q := range ps {
			if !math.IsNaN(q.y) {
				s.dot("mark1", q.x, q.y, 2, "")
			}
		}
	}
	// The script of the page fills in the value under the cursor.
	s.text("read", "start", right+8, y+ph/2+4, "")
}

// eventGlyphs are the marks of events; the caption has their names.
var eventGlyphs = map[string]string{
	results.EventRoll:       "▲",
	results.EventCheckpoint: "◆",
	results.EventFlush:      "●",
	results.EventStall:      "✕",
	results.EventGC:         "○",
	results.EventClean:      "■",
	results.EventRestart:    "↺",
	results.EventElection:   "☆",
	results.EventLeader:     "★",
}

// maxEventMarks bounds the marks of one kind on a chart.
const maxEventMarks = 60

// drawEvents draws a line from top to bottom for each event inside the scale, with its glyph above.
func drawEvents(s *svg, events []results.Event, xs scale, top, bottom float64) {
	seen := map[string]int{}
	for _, e := range events {
		if e.TS < xs.lo || e.TS > xs.hi {
			continue
		}
		seen[e.Kind]++
		if seen[e.Kind] > maxEventMarks {
			continue
		}

		x := xs.at(e.TS)
		s.line("event", x, top, x, bottom)
		glyph := cmp.Or(eventGlyphs[e.Kind], "·")
		tip := fmt.Sprintf("%s at %s s", e.Kind, results.FormatSig3(e.TS))
		if e.Detail != "" {
			tip += ": " + e.Detail
		}
		if e.TookUS > 0 {
			tip += ", took " + results.FormatUS(e.TookUS)
		}
		fmt.Fprintf(&s.b, `<text class="event-mark" x="%s" y="%s" text-anchor="middle">%s%s</text>`,
			num(x), num(top-6), glyph, title(tip))
	}
}

// eventLegend names each mark, with the number of its events.
func eventLegend(events []results.Event) string {
	n := map[string]int{}
	for _, e := range events {
		n[e.Kind]++
	}
	var parts []string
	for _, k := range slices.Sorted(maps.Keys(n)) {
		g := cmp.Or(eventGlyphs[k], "·")
		parts = append(parts, fmt.Sprintf("%s %s × %d", g, k, n[k]))
	}
	return strings.Join(parts, "   ")
}

// cursorData returns the data with which the page's script moves the cursor: the position of each row, and the text of
// each panel there.
func cursorData(rows []results.Row, panels []panel, xs scale) string {
	type data struct {
		X []float64  `json:"x"`
		T []string   `json:"t"`
		V [][]string `json:"v"`
	}
	var d data
	for i := range rows {
		row := &rows[i]
		d.X = append(d.X, math.Round(xs.at(row.TS+row.DurS/2)*10)/10)
		d.T = append(d.T, fmt.Sprintf("%.4g to %.4g s", row.TS, row.TS+row.DurS))
	}
	for _, p := range panels {
		var vs []string
		for i := range rows {
			t := "n/a"
			if v, ok := p.value(&rows[i]); ok {
				t = p.format(v)
			}
			vs = append(vs, t)
		}
		d.V = append(d.V, vs)
	}

	b, err := json.Marshal(d)
	if err != nil {
		return ""
	}
	return `data-s="` + html.EscapeString(string(b)) + `"`
}
