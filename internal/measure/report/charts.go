package report

import (
	"cmp"
	"encoding/json"
	"fmt"
	"html"
	"html/template"
	"math"
	"slices"
	"strings"

	"rmq/internal/measure/results"
)

// limitMark is a limit of the probe on a chart.
type limitMark struct {
	label string
	value float64
}

// limitsOn returns the limits of a result on one axis; none for "".
func limitsOn(r *results.Result, axis string) (ms []limitMark) {
	for _, l := range r.Limits.Lines {
		if m := (limitMark{l.Label, l.Value}); axis != "" && l.Axis == axis && !slices.Contains(ms, m) {
			ms = append(ms, m)
		}
	}
	return ms
}

// A reading is a value of one interval of a series; NaN where it was not measured.
type reading func(results.Row) float64

func ackedPerS(r results.Row) float64 { return r.Acked }

// tailUS is NaN for an interval without a response: a stall must not look like a latency of 0.
func tailUS(r results.Row) float64 { return cmp.Or(r.P99, math.NaN()) }

// orNaN returns the value of a counter that the host may not offer.
func orNaN[T int64 | float64](v *T) float64 {
	if v == nil {
		return math.NaN()
	}
	return float64(*v)
}

// steps returns two points for each interval: a slope between two intervals would show a burst as a ramp.
func steps(rows []results.Row, value reading) (line []point) {
	for _, r := range rows {
		line = append(line, point{r.TS, value(r)}, point{r.TS + r.DurS, value(r)})
	}
	return line
}

// panelsOf returns the panels of the time series of a round: throughput, latency, then the resources. The other rounds
// are faint lines in the background.
func panelsOf(res *results.Result, rows []results.Row, others [][]results.Row) (all []*plot) {
	line := func(name string, nth int, value reading) series {
		if !slices.ContainsFunc(rows, func(r results.Row) bool { return !math.IsNaN(value(r)) }) {
			name += ": " + notMeasured
		}
		return series{name: name, colour: nth, dash: nth, points: steps(rows, value)}
	}
	add := func(name, unit, limitAxis string, value reading) *plot {
		p := &plot{
			y:      axis{format: func(v float64) string { return results.FormatIn(v, unit) }, binary: strings.HasPrefix(unit, "B")},
			height: 70,
			lines:  []series{line(name, 0, value)},
			limits: limitsOn(res, limitAxis),
			panel:  true,
		}
		for _, other := range others {
			p.faint = append(p.faint, steps(other, value))
		}
		all = append(all, p)
		return p
	}
	beside := func(p *plot, name string, value reading) {
		p.lines = append(p.lines, line(name, 1, value))
	}

	rate := add("acknowledged messages", "1/s", results.AxisRate, ackedPerS)
	if res.Part == results.PartOpen { // in a closed loop nothing is due
		beside(rate, "offered", func(r results.Row) float64 { return r.Offered })
	}
	latency := add(latencyWord(res.Part)+" p99", "us", results.AxisLatency, tailUS)
	beside(latency, "p50", func(r results.Row) float64 { return cmp.Or(r.P50, math.NaN()) })
	add("backlog, msg", "", "", func(r results.Row) float64 { return float64(r.Backlog) })
	add("CPU, cores", "", "", func(r results.Row) float64 { return r.CPU })
	add("device writes", "B/s", results.AxisDevWrite, func(r results.Row) float64 { return orNaN(r.DevWrite) })
	flushes := add("flushes", "1/s", results.AxisFlushes, func(r results.Row) float64 { return orNaN(r.Flushes) })
	beside(flushes, "at the device", func(r results.Row) float64 { return orNaN(r.DevFlushes) })
	add("dirty memory", "B", results.AxisDirty, func(r results.Row) float64 { return orNaN(r.DirtyBytes) })
	return all
}

// seriesChart stacks the panels of one round under one time axis, one cursor and the marks of its events.
func seriesChart(rows []results.Row, panels []*plot, events []results.Event, what string) template.HTML {
	if len(rows) == 0 {
		return ""
	}
	const w, top = 1100.0, 30.0
	s := newSVG(w, top, "chart series", what, `tabindex="0"`)
	var xs scale
	var cursor cursorData
	for _, p := range panels {
		p.x.tight = true
		// The script of the page fills in the value under the cursor.
		s.text("read", "end", w, s.h+13, "")
		cursor.add(p)
		xs, _ = p.draw(s)
	}
	bottom := s.h
	axis{title: "time since the start of measuring", format: secondsTick, ticks: xs.ticks(12)}.drawAcross(s, xs, bottom-12, bottom)

	// Times before zero are warm-up.
	if xs.lo < 0 {
		s.rect("warmup", xs.from, top, xs.at(0)-xs.from, bottom-top, 0)
		s.text("tick", "start", xs.from, top-19, "warm-up")
	}
	drawEvents(s, events, xs, top, bottom)

	// The cursor waits outside the picture until the script of the page moves it.
	s.line("cursor", -10, top, -10, bottom)
	for _, r := range rows {
		cursor.X = append(cursor.X, math.Round(xs.at(r.TS+r.DurS/2)))
		cursor.T = append(cursor.T, fmt.Sprintf("%.4g to %.4g s", r.TS, r.TS+r.DurS))
	}
	data, _ := json.Marshal(cursor) // it has only finite numbers and strings
	s.attrs += ` data-s="` + html.EscapeString(string(data)) + `"`
	return s.close()
}

// cursorData lets the page's script move the cursor: the position and the time of each row, and the text of each panel there.
type cursorData struct {
	X []float64  `json:"x"`
	T []string   `json:"t"`
	V [][]string `json:"v"`
}

func (d *cursorData) add(p *plot) {
	var texts []string
	for step := range slices.Chunk(p.lines[0].points, 2) {
		text := "n/a"
		if v := step[0].y; !math.IsNaN(v) {
			text = p.y.format(v)
		}
		texts = append(texts, text)
	}
	d.V = append(d.V, texts)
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
	var parts []string
	for kind, some := range groupBy(events, func(e results.Event) string { return e.Kind }) {
		parts = append(parts, fmt.Sprintf("%s %s × %d", cmp.Or(eventGlyphs[kind], "·"), kind, len(some)))
	}
	return strings.Join(parts, "   ")
}
