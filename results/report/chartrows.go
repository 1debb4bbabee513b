package report

import (
	"slices"

	"rmq/internal/page"
	"rmq/results"
)

// besideMatrix is the most rows of a chart that is drawn beside the matrix. A larger one has longer names, too.
const besideMatrix = 8

// withCharts returns the matrix with the charts of all its cells.
func (r *Renderer) withCharts(g page.Part) *page.Block {
	class := "first"
	if len(r.cells) > besideMatrix {
		class = ""
	}
	return page.Group(class, g).Add(r.meritCharts()...)
}

// meritCharts puts the throughput of all cells on one axis, and the p99 of those at a fixed rate on another.
func (r *Renderer) meritCharts() (charts []page.Part) {
	var rates, latencies, missing []strip
	p99 := func(r *results.Result) float64 { return r.Latency.Response.P99 }
	for _, v := range r.cells {
		st := strip{name: v.Name}
		rows := &missing
		if v.ran() {
			if v.Closed == nil {
				st = v.strip(v.any(), v.Name, p99, v.p99(), "", results.FormatUS)
				rows = &latencies
			} else {
				st = v.strip(v.any(), v.Name, (*results.Result).RatePerS, v.rate(), "", results.FormatCount)
				rows = &rates
			}
		}
		st.colour = r.colour(v.Cell)
		st.caveat = r.caveat(v)
		*rows = append(*rows, st)
	}

	add := func(rows []strip, what string) {
		if len(rows) > 0 {
			charts = append(charts, r.chartOfCells(append(rows, missing...), what))
			missing = nil
		}
	}
	add(rates, "throughput (acknowledged msg/s)")
	add(latencies, "p99 latency at the offered load")
	return charts
}

// chartOfCells draws a row for each cell on one axis.
func (r *Renderer) chartOfCells(rows []strip, what string) page.Chart {
	c := page.Chart{Picture: stripChart(rows, what)}
	c.Caption = `<span class="k-rep"></span> one round <span class="k-int"></span> spread and median`
	if r.anyBroken() {
		c.Caption += ` <span class="k-bad">×</span> broken, left out`
	}
	return c
}

// caveat returns why a cell, which may be nil, takes no place in a chart; "" if it does.
func (r *Renderer) caveat(v *cellView) string {
	switch {
	case v == nil || !v.ran():
		return "not measured"
	case v.broken():
		return "BROKEN"
	case !v.usable():
		return "not sustained"
	case v.any().Samples == 0:
		return "no samples"
	case !v.any().Ranked() && r.comparesSystems():
		return "not ranked"
	}
	return ""
}

// strip collects one number of a cell over all repetitions, invalid ones included. f reads it from a result, and est is
// its estimate. axis selects the limits to draw, "" for none.
func (v *cellView) strip(
	s *results.CellSummary,
	name string,
	f func(*results.Result) float64,
	est results.Estimate,
	axis string,
	format func(float64) string,
) strip {
	st := strip{
		name:   name,
		est:    est,
		format: format,
		anchor: v.Anchor(),
	}
	if est.N == 0 {
		return st
	}
	for _, rep := range v.Runs.Reps {
		res := rep.Part(s.Part)
		if res == nil || f(res) == 0 {
			continue
		}
		rv := repValue{
			block: rep.Block,
			v:     f(res),
			valid: res.Valid,
		}
		rv.outlier = slices.Contains(est.Outliers, slices.Index(est.Values, rv.v))
		st.values = append(st.values, rv)
	}
	if axis != "" {
		st.limits = limitsOn(s.Counted()[0].Part(s.Part), axis)
	}
	return st
}
