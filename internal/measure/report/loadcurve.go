package report

import (
	"cmp"
	"slices"

	"rmq/internal/measure/page"
	"rmq/internal/measure/results"
)

// loadCurve is one setting at several offered loads: how the latency grows with the load.
type loadCurve struct {
	name   string
	cells  []*cellView // one for each level of --rate
	points []loadPoint // the lowest load first
	limit  float64     // the throughput at full speed; 0: not measured
	colour int
	dash   int
}

// loadPoint has the rounds at one offered load.
type loadPoint struct {
	offered   float64
	rounds    []results.LoadPoint
	sustained bool
	cell      *cellView // of which it is the open part; nil for a further load
}

// latency has no rounds if the load was not sustained: it would only measure the length of the test.
func (at loadPoint) latency(p percentile) results.Estimate {
	if !at.sustained {
		return results.Estimate{}
	}
	return estimateOf(at.rounds, func(round results.LoadPoint) float64 { return p.of(round.Latency) })
}

// onCurve reports whether the open part of a cell is a point. A ramp or a burst has no single load.
func (v *cellView) onCurve() bool {
	return v.Open != nil && !v.Open.OnlyInvalid && !v.Open.Counted()[0].Open.Load.Uneven
}

// leastSamples gives the p99 of a further load 50 slower messages. With fewer, a curve zigzags.
const leastSamples = 5000

// newCurve collects the open parts of cells that differ only in their rate, and the further loads of their rounds.
func newCurve(name string, cells []*cellView) *loadCurve {
	c := &loadCurve{name: name, cells: cells}
	full := filter(cells, func(v *cellView) bool { return v.Closed != nil && !v.broken() })
	c.limit = medianOf(full, func(v *cellView) float64 { return v.rate().Median })

	var further []results.LoadPoint
	for _, v := range filter(cells, (*cellView).onCurve) {
		own := loadPoint{offered: v.offered(), sustained: v.Open.Comparable(), cell: v}
		for _, rep := range v.Open.Counted() {
			own.rounds = append(own.rounds, results.LoadPoint{AckedPerS: rep.Open.RatePerS(), Latency: rep.Open.Latency.Response})
		}
		c.points = append(c.points, own)
		for _, rep := range v.Runs.Reps {
			if !slices.ContainsFunc(rep.Parts(), func(part *results.Result) bool { return !part.Valid }) {
				further = append(further, rep.Curve...)
			}
		}
	}
	for offered, rounds := range groupBy(further, func(p results.LoadPoint) float64 { return p.OfferedPerS }) {
		kept := filter(rounds, func(p results.LoadPoint) bool { return p.Sustained })
		at := loadPoint{offered: offered, rounds: rounds, sustained: 2*len(kept) > len(rounds)}
		var samples int64
		for _, round := range rounds {
			samples += round.Latency.N
		}
		if samples >= leastSamples || !at.sustained {
			c.points = append(c.points, at)
		}
	}
	slices.SortStableFunc(c.points, func(a, b loadPoint) int { return cmp.Compare(a.offered, b.offered) })
	return c
}

func (c *loadCurve) hasLine() bool { return len(c.points) > 1 }

// loadCurves returns a curve for each setting that has a latency; none unless one has several.
func (r *Renderer) loadCurves() (curves []*loadCurve) {
	for name, cells := range groupBy(r.ran(), settingOf(r.without("rate"))) {
		if c := newCurve(name, cells); len(c.points) > 0 {
			curves = append(curves, c)
		}
	}
	if !slices.ContainsFunc(curves, (*loadCurve).hasLine) {
		return nil
	}
	return curves
}

// onlyCurves reports whether every cell is one of three or more rates of a setting. The table of points then replaces the matrix.
func (r *Renderer) onlyCurves() bool {
	shown := 0
	for _, c := range r.loadCurves() {
		if n := len(filter(c.cells, (*cellView).onCurve)); n >= 3 {
			shown += n
		}
	}
	return shown > 0 && shown == len(r.ran())
}

// curveTable has a row for each point of each curve.
func (r *Renderer) curveTable() *page.Table {
	t := &page.Table{Spare: []string{"max", "p99.9"}}
	for _, c := range r.loadCurves() {
		name := c.name // only in its first row
		for _, at := range c.points {
			row := t.Row()
			if c.name != "" {
				row.Left("setting", name)
				name = ""
			}
			if at.cell != nil && slices.Contains(r.varying, "rate") {
				row.Left("load", at.cell.Cell.Rate)
			}
			at.columns(row)
			if c.limit > 0 {
				row.Right("full speed", results.FormatCount(c.limit))
			}
		}
	}
	return t
}

func (at loadPoint) columns(row *page.Row) {
	load := results.FormatCount(at.offered)
	if !at.sustained {
		load = results.FormatCount(medianOf(at.rounds, func(p results.LoadPoint) float64 { return p.AckedPerS })) + " of " + load
	}
	row.Right("msg/s", load)
	for _, p := range []percentile{p50Latency, p99Latency} {
		text := usText(at.latency(p).Median)
		if at.cell != nil {
			text += at.cell.latencyMarks(p)
		}
		row.Right(p.name, text)
	}
	tail := at.latency(percentile{of: func(l results.Latency) float64 { return l.P999 }})
	most := at.latency(percentile{of: func(l results.Latency) float64 { return l.Max }})
	row.Right("p99.9", usText(tail.Median))
	row.Right("max", usText(slices.Max(append(most.Values, 0))))
}

// curveBlock has the charts of all curves, and on request their points.
func (r *Renderer) curveBlock(detailed bool) *page.Block {
	b := page.Group("", page.Group("grid", r.curveCharts()...))
	switch {
	case r.onlyCurves() && !r.comparesSystems():
		b.Add(r.curveTable(), page.Aside("Latencies count from the due time, on a schedule at that load."), page.Aside(r.floorLine()))
	case detailed:
		b.Add(page.Folding("Latency at each offered load", r.curveTable()))
	}
	return b
}
