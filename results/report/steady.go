package report

import (
	"cmp"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"rmq/internal/page"
	"rmq/results"
)

// steadyPart is a part that was measured while retention ran, in its repetition nearest to the median.
type steadyPart struct {
	name   string
	caveat string
	colour int
	line   string // its CSS class; see steadyCharts
	cell   *cellView
	sum    *results.CellSummary
	result *results.Result
	rows   []results.Row // of the measured phase
}

func (r *Renderer) steadyParts() (all []steadyPart) {
	for v, s := range r.parts {
		rep := typical(s)
		p := steadyPart{name: v.Name, caveat: r.caveat(v), colour: r.colour(v.Cell), cell: v, sum: s, result: rep.Part(s.Part)}
		if p.result.Trend == nil {
			continue
		}
		if len(v.parts()) > 1 {
			p.name += ", " + partWord(s.Part)
		}
		rows, _ := r.partRows(rep, s.Part) // Open has checked the file
		for _, row := range rows {
			if row.Phase == results.PhaseMeasure {
				p.rows = append(p.rows, row)
			}
		}
		all = append(all, p)
	}
	return all
}

const steadyLead = "Retention ran, and consumers audited every message. The first third of the time against the last."

// steadyBlock says whether throughput and p99 drift while retention runs.
func (r *Renderer) steadyBlock(f page.Form) *page.Block {
	parts := r.steadyParts()
	b := (&page.Block{ID: "steady", Title: "Over time", Lead: steadyLead}).Add(steadyTable(parts))
	if f == page.ForHTML && len(parts) > 0 {
		s := newSVG(imageWidth, steadyHeight(parts), "chart", steadyTitle, "")
		drawSteady(s, parts)
		b.Add(page.Chart{Picture: s.close(), Wide: true})
	}
	return b
}

func steadyTable(parts []steadyPart) *page.Table {
	t := &page.Table{}
	for _, p := range parts {
		trend := p.result.Trend
		row := t.Row()
		row.Left("setting", p.name)
		row.Right("acked msg/s", results.FormatCount(trend.FirstPerS)+" → "+results.FormatCount(trend.LastPerS))
		row.Right("p99", usText(trend.FirstP99US)+" → "+usText(trend.LastP99US))
		row.Left("drift", cmp.Or(trend.Drift(), "none"))
	}
	return t
}

const (
	steadyTitle = "Throughput and p99 over time"
	panelH      = 190.0
	keyH        = 18.0
)

// steadyCharts divides parts among charts, so that each line differs from the others by its system's colour or its dashes.
func steadyCharts(parts []steadyPart) (charts [][]steadyPart) {
	lines := map[int]int{} // by colour
	for _, p := range parts {
		i := lines[p.colour] / len(dashes)
		if i == len(charts) {
			charts = append(charts, nil)
		}
		p.line = lineClass(p.colour, lines[p.colour])
		charts[i] = append(charts[i], p)
		lines[p.colour]++
	}
	return charts
}

func steadyHeight(parts []steadyPart) float64 {
	return (2*panelH+30)*float64(len(steadyCharts(parts))) + keyH*float64(len(parts))
}

// OverTime writes throughput and p99 of the steady cells as a self-contained SVG image; nothing for a run without any.
func (r *Renderer) OverTime(w io.Writer) error {
	parts := r.steadyParts()
	if len(parts) == 0 {
		return nil
	}
	s := newImage(steadyHeight(parts), steadyTitle)
	drawSteady(s, parts)
	_, err := io.WriteString(w, string(s.close())+"\n")
	return err
}

func drawSteady(s *svg, parts []steadyPart) {
	y := 0.0
	for _, some := range steadyCharts(parts) {
		fmt.Fprintf(&s.b, `<g transform="translate(0 %s)">`, num(y))
		drawSteadyPanels(s, some)
		s.b.WriteString("</g>")
		y += steadyHeight(some)
	}
}

// drawSteadyPanels draws a panel for throughput and one for p99, with a line for each part.
func drawSteadyPanels(s *svg, parts []steadyPart) {
	const x0, x1 = 64.0, imageWidth - 20
	var end, fastest float64
	p99 := extent{lo: math.Inf(1), hi: 1}
	for _, p := range parts {
		for _, row := range p.rows {
			end = max(end, row.TS+row.DurS)
			fastest = max(fastest, row.Acked)
			if row.P99 > 0 {
				p99.cover(row.P99)
			}
		}
	}
	tail := "p99 latency"
	if slices.ContainsFunc(parts, func(p steadyPart) bool { return p.sum.Part == results.PartClosed }) {
		tail = "p99 (at full speed: of the service time)"
	}
	xs := scale{hi: max(end, 1), from: x0, to: x1}

	for n, panel := range []struct {
		title  string
		ys     scale
		value  func(results.Row) float64
		format func(float64) string
	}{
		{"acknowledged msg/s", linearScale(fastest, panelH-10, 24), func(r results.Row) float64 { return r.Acked }, results.FormatCount},
		{tail, logScale(min(p99.lo, p99.hi), p99.hi, 2*panelH-10, panelH+24), func(r results.Row) float64 { return cmp.Or(r.P99, math.NaN()) }, results.FormatUS},
	} {
		s.text("axis", "start", 0, float64(n)*panelH+12, panel.title)
		for _, y := range panel.ys.ticks(5) {
			s.line("grid", x0, panel.ys.at(y), x1, panel.ys.at(y))
			s.text("tick", "end", x0-6, panel.ys.at(y)+3.5, panel.format(y))
		}
		for _, p := range parts {
			var line []point
			for _, row := range p.rows {
				line = append(line, point{xs.at(row.TS + row.DurS/2), panel.ys.at(panel.value(row))})
			}
			s.path(p.line, line)
		}
	}
	for _, x := range xs.ticks(8) {
		s.text("tick", "middle", xs.at(x), 2*panelH+6, seconds(x))
	}
	for i, p := range parts {
		y := 2*panelH + 30 + keyH*float64(i)
		s.path(p.line, []point{{x0, y}, {x0 + 22, y}})
		s.text("label", "start", x0+28, y+4, strings.TrimSuffix(p.name+", "+p.caveat, ", "))
	}
}
