package report

import (
	"fmt"
	"io"
	"math"
	"slices"

	"rmq/internal/page"
	"rmq/results"
)

// curvesLegend explains a chart of all systems.
const curvesLegend = "p99 latency over the load, with its spread. A line ends where the system does not take more."

// points returns the cells of the schedules that a system sustained, the smallest first.
func (s system) points() (taken []*cellView) {
	taken = slices.DeleteFunc(slices.Clone(s.at), func(v *cellView) bool {
		return !v.usable() || v.Open.P99.N == 0
	})
	slices.SortFunc(taken, func(a, b *cellView) int {
		return int(a.schedule() - b.schedule())
	})
	return taken
}

// curved returns the tables that make a chart: those with two schedules or more, unless no system has sustained any.
func curved(tables []*systemsTable) []*systemsTable {
	tables = slices.DeleteFunc(slices.Clone(tables), func(t *systemsTable) bool { return len(schedulesOf(t.systems)) < 2 })
	if frameOf(tables).us.hi == 0 {
		return nil
	}
	return tables
}

// curveNotes names the systems of a table that lack a point or a rank, with the first load at which they do.
func (r *Renderer) curveNotes(t *systemsTable) (notes []string) {
	for _, s := range t.systems {
		for _, load := range t.schedules {
			if why := r.caveat(s.under(load)); why != "" {
				notes = append(notes, fmt.Sprintf("%s: %s at %s", s.name, why, results.FormatRate(load)))
				break
			}
		}
	}
	return notes
}

// noteH is the height of a note below a chart.
const noteH = 14.0

// drawSpread draws the spread of an estimate at x.
func drawSpread(s *svg, class string, e results.Estimate, x float64, ys scale) {
	if lo, hi, ok := spread(e); ok {
		s.whisker("whisker "+class, point{x, ys.clamp(lo)}, point{x, ys.clamp(hi)}, point{4, 0})
	}
}

// frame is the position and size of a chart, and the range that its axes cover.
type frame struct {
	x, y  float64
	w, h  float64
	loads extent // messages a second
	us    extent // p99
}

// extent is a range of values.
type extent struct{ lo, hi float64 }

// cover widens the extent to include v.
func (e *extent) cover(v float64) {
	e.lo = min(e.lo, v)
	e.hi = max(e.hi, v)
}

// frameOf covers the points of all tables, so that charts beside each other are comparable.
func frameOf(tables []*systemsTable) frame {
	none := extent{lo: math.Inf(1)}
	f := frame{loads: none, us: none}
	for _, t := range tables {
		for _, s := range t.systems {
			for _, v := range s.at {
				f.loads.cover(v.schedule())
			}
			for _, v := range s.points() {
				f.us.cover(v.Open.P99.Interval.Lo)
				f.us.cover(v.Open.P99.Interval.Hi)
			}
		}
	}
	return f
}

// drawCurves draws one line for each system of a table.
func (r *Renderer) drawCurves(s *svg, t *systemsTable, f frame) {
	const (
		left, right = 58.0, 22.0
		top, bottom = 24.0, 42.0
	)
	x0, x1 := f.x+left, f.x+f.w-right
	y0, y1 := f.y+f.h-bottom, f.y+top
	xs := logScale(f.loads.lo, f.loads.hi, x0, x1)
	ys := logScale(f.us.lo, f.us.hi, y0, y1)
	// The schedules are the ticks of the load axis, so it ends at them and not at round numbers.
	xs.lo = f.loads.lo
	xs.hi = max(f.loads.hi, f.loads.lo*1.01)

	for _, y := range ys.ticks(5) {
		s.line("grid", x0, ys.at(y), x1, ys.at(y))
		s.text("tick", "end", x0-6, ys.at(y)+3.5, results.FormatUS(y))
	}
	for _, x := range t.schedules {
		s.line("grid", xs.at(x), y1, xs.at(x), y0)
		s.text("tick", "middle", xs.at(x), y0+15, results.FormatCount(x))
	}
	s.text("axis", "middle", (x0+x1)/2, y0+33, "offered load (msg/s)")
	s.text("axis", "start", f.x, y1-12, "p99 latency")
	if r.scheduled() < 2 {
		s.text("none", "end", x1, y1-12, "one round: no spread")
	}
	for i, note := range r.curveNotes(t) {
		s.text("none", "start", x0, f.y+f.h+noteH*float64(i)+8, note)
	}

	classes := r.lineClasses()
	for _, sys := range t.systems {
		var ps []point
		taken := sys.points()
		for _, v := range taken {
			x := xs.at(v.schedule())
			y := ys.clamp(v.Open.P99.Median)
			ps = append(ps, point{x, y})
		}
		s.path(classes[sys.name], ps)
		for i, v := range taken {
			tip := fmt.Sprintf("%s at %s: p99 %s",
				sys.name, results.FormatRate(v.schedule()), results.FormatUS(v.Open.P99.Median))
			class := fmt.Sprintf("dot%d", r.colour(sys.of))
			drawSpread(s, fmt.Sprint("of", r.colour(sys.of)), v.Open.P99, ps[i].x, ys)
			s.dot(class, ps[i].x, ps[i].y, 3, tip)
		}
	}
}

// lineClasses returns the CSS class of the line of each system, by its name.
func (r *Renderer) lineClasses() map[string]string {
	classes := map[string]string{}
	lines := map[int]int{} // by colour
	tables := r.systems()
	for _, v := range r.cells {
		for _, t := range tables {
			for _, s := range t.systems {
				if s.cell == v && classes[s.name] == "" {
					colour := r.colour(s.of)
					classes[s.name] = lineClass(colour, lines[colour])
					lines[colour]++
				}
			}
		}
	}
	return classes
}

// drawKeys draws the key of the systems of some tables in rows from y on, and returns the y at which it ends.
func (r *Renderer) drawKeys(s *svg, tables []*systemsTable, y, width float64) float64 {
	const rowH = 18.0
	const line = 22.0 // length of the sample of a line
	classes := r.lineClasses()
	var seen []string
	x := 0.0
	for _, t := range tables {
		for _, sys := range t.systems {
			if sys.cell == nil || slices.Contains(seen, sys.name) {
				continue
			}
			seen = append(seen, sys.name)
			need := line + 6 + textWidth(sys.name)*1.15 + 18
			if x > 0 && x+need > width {
				x = 0
				y += rowH
			}
			s.path(classes[sys.name], []point{{x, y + 9}, {x + line, y + 9}})
			s.text("label", "start", x+line+6, y+13, sys.name)
			x += need
		}
	}
	return y + rowH
}

// systemCurves returns the charts of a report, one for each table.
func (r *Renderer) systemCurves() (charts []page.Part) {
	tables := curved(r.systems())
	f := frameOf(tables)
	for _, t := range tables {
		const w, h = 560.0, 320.0
		s := newSVG(w, h+noteH*float64(len(r.curveNotes(t))), "chart", "Latency over load, all systems", "")
		f.y = r.drawKeys(s, []*systemsTable{t}, 0, w)
		f.w = w
		f.h = h - f.y
		r.drawCurves(s, t, f)
		charts = append(charts, page.Chart{
			Title:   "Latency over load: " + t.heading(),
			Picture: s.close(),
		})
	}
	return charts
}

// Curves writes the latency of all systems over the load as a self-contained SVG image, with a chart for each promise
// and load. It writes nothing for a run without schedules.
func (r *Renderer) Curves(w io.Writer) error {
	tables := curved(r.published())
	if len(tables) == 0 {
		return nil
	}

	const (
		width   = imageWidth
		chartH  = 250.0
		titleH  = 42.0
		columns = 2
	)
	f := frameOf(tables)
	rows := (len(tables) + columns - 1) / columns
	// The height of the image depends on the key, so the key is first drawn into a chart that is thrown away.
	sizer := newSVG(0, 0, "", "", "")
	keys := r.drawKeys(sizer, tables, 0, width) + 10
	rowH := 0.0
	for _, t := range tables {
		rowH = max(rowH, titleH+chartH+noteH*float64(len(r.curveNotes(t))))
	}
	h := keys + float64(rows)*rowH

	s := newImage(h, "Latency over load, all systems")
	r.drawKeys(s, tables, 0, width)
	f.w = width / columns
	f.h = chartH
	for i, t := range tables {
		f.x = float64(i%columns) * f.w
		f.y = keys + float64(i/columns)*rowH + titleH
		s.text("value", "start", f.x, f.y-24, page.UpperFirst(t.class.Means()))
		s.text("label", "start", f.x, f.y-7, t.load)
		r.drawCurves(s, t, f)
	}
	_, err := io.WriteString(w, string(s.close())+"\n")
	return err
}
