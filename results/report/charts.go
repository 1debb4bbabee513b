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

	"rmq/results"
)

// limitMark is a limit of the probe on a chart.
type limitMark struct {
	label string
	value float64
}

// limitsOn returns the limits of a result on one axis.
func limitsOn(r *results.Result, axis string) (ms []limitMark) {
	for _, l := range r.Limits.Lines {
		if m := (limitMark{l.Label, l.Value}); l.Axis == axis && !slices.Contains(ms, m) {
			ms = append(ms, m)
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

// drawLimits draws the limits that are on the scale, and names those that are off it.
func drawLimits(s *svg, on, off []limitMark, xs, ys scale, format func(float64) string) {
	for _, m := range on {
		s.line("limit", xs.from, ys.at(m.value), xs.to, ys.at(m.value))
		s.text("limit-text", "end", xs.to-4, ys.at(m.value)-4, "limit: "+m.label+" "+format(m.value))
	}
	for i, m := range off {
		s.text("limit-text", "start", xs.from+4, ys.to+float64(i+1)*12, "↑ off scale: "+m.label+" "+format(m.value))
	}
}

// panel is one graph of the stacked time series.
type panel struct {
	name   string
	value  func(*results.Row) float64 // NaN where the host does not offer it
	second func(*results.Row) float64 // a thinner line beside it, may be nil
	key    string                     // names the second line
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
	elapsed := axis{title: "time since the start of measuring", format: secondsTick, ticks: xs.ticks(12)}
	elapsed.drawAcross(s, xs, top, h-bottom-gap+4)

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
	first := overTime(rows, p.value)
	var second []point
	if p.second != nil {
		second = overTime(rows, p.second)
	}
	all := slices.Concat(first, second, overTime(slices.Concat(others...), p.value))
	hi := -1.0
	for _, at := range all {
		if at.y > hi { // never for NaN
			hi = at.y
		}
	}
	if hi < 0 {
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

	for _, o := range others {
		s.path("faint", place(overTime(o, p.value), xs, sc))
	}
	drawLimits(s, on, off, xs, sc, p.format)
	s.path("line2", place(second, xs, sc))
	ps := place(first, xs, sc)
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

// overTime returns a value of each row at the middle of its interval.
func overTime(rows []results.Row, value func(*results.Row) float64) (ps []point) {
	for i := range rows {
		ps = append(ps, point{rows[i].TS + rows[i].DurS/2, value(&rows[i])})
	}
	return ps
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
			if v := p.value(&rows[i]); !math.IsNaN(v) {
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
