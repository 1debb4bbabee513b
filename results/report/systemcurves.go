package report

import (
	"fmt"
	"io"
	"math"
	"slices"

	"rmq/results"
)

// systemColours is the number of systems that have a colour of their own; see style.css.
const systemColours = 7

// curvesLegend explains a chart of all systems.
const curvesLegend = "p99 from the due time over the load. A line ends where the system does not take more."

// colour returns the colour of a system in all charts: ours first, then the others in the order of the run.
func (r *Renderer) colour(c results.Cell) int {
	drivers := []string{"ours"}
	for _, v := range r.cells {
		if !slices.Contains(drivers, v.Cell.Driver) {
			drivers = append(drivers, v.Cell.Driver)
		}
	}
	return min(slices.Index(drivers, c.Driver), systemColours-1)
}

// points returns the cells of the schedules that a system sustained, the smallest first.
func (s system) points() (taken []*cellView) {
	taken = slices.DeleteFunc(slices.Clone(s.at), func(v *cellView) bool {
		return !v.usable()
	})
	slices.SortFunc(taken, func(a, b *cellView) int {
		return int(a.schedule() - b.schedule())
	})
	return taken
}

// curved returns the tables that make a chart: those with a system that sustained two loads or more.
func curved(tables []*systemsTable) []*systemsTable {
	return slices.DeleteFunc(slices.Clone(tables), func(t *systemsTable) bool {
		return !slices.ContainsFunc(t.systems, func(s system) bool {
			return len(s.points()) > 1
		})
	})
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
			for _, v := range s.points() {
				f.loads.cover(v.schedule())
				f.us.cover(v.Open.P99.Median)
			}
		}
	}
	return f
}

// drawCurves draws one line for each system of a table.
func (r *Renderer) drawCurves(s *svg, t *systemsTable, f frame) {
	const (
		left, right = 58.0, 22.0
		top, bottom = 8.0, 42.0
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
	s.text("axis", "middle", (x0+x1)/2, y0+33, "throughput (msg/s)")

	for _, sys := range t.systems {
		var ps []point
		taken := sys.points()
		for _, v := range taken {
			x := xs.at(v.schedule())
			y := ys.clamp(v.Open.P99.Median)
			ps = append(ps, point{x, y})
		}
		s.path(r.line(sys), ps)
		for i, v := range taken {
			tip := fmt.Sprintf("%s at %s: p99 %s",
				sys.name, results.FormatRate(v.schedule()), results.FormatUS(v.Open.P99.Median))
			class := fmt.Sprintf("dot%d", r.colour(sys.of))
			s.dot(class, ps[i].x, ps[i].y, 3, tip)
		}
	}
}

// line returns the CSS class of a system's line.
func (r *Renderer) line(s system) string {
	class := fmt.Sprintf("system of%d", r.colour(s.of))
	if s.lingers {
		class += " dashed"
	}
	return class
}

// drawKeys draws the key of the systems of some tables in rows from y on, and returns the y at which it ends.
func (r *Renderer) drawKeys(s *svg, tables []*systemsTable, y, width float64) float64 {
	const rowH = 18.0
	const line = 22.0 // length of the sample of a line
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
			s.path(r.line(sys), []point{{x, y + 9}, {x + line, y + 9}})
			s.text("label", "start", x+line+6, y+13, sys.name)
			x += need
		}
	}
	return y + rowH
}

// systemCurves returns the charts of a report, one for each table.
func (r *Renderer) systemCurves() (charts []part) {
	tables := curved(r.systems())
	f := frameOf(tables)
	for _, t := range tables {
		const w, h = 560.0, 320.0
		s := newSVG(w, h, "chart", "Latency over load, all systems", "")
		f.y = r.drawKeys(s, []*systemsTable{t}, 0, w)
		f.w = w
		f.h = h - f.y
		r.drawCurves(s, t, f)
		charts = append(charts, chart{
			title:   "Latency over load: " + t.heading(),
			picture: s.close(),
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
	h := keys + float64(rows)*(titleH+chartH)

	s := newImage(h, "Latency over load, all systems")
	r.drawKeys(s, tables, 0, width)
	f.w = width / columns
	f.h = chartH
	for i, t := range tables {
		f.x = float64(i%columns) * f.w
		f.y = keys + float64(i/columns)*(titleH+chartH) + titleH
		s.text("value", "start", f.x, f.y-24, upperFirst(t.class.Means()))
		s.text("label", "start", f.x, f.y-7, t.load)
		r.drawCurves(s, t, f)
	}
	_, err := io.WriteString(w, string(s.close())+"\n")
	return err
}
