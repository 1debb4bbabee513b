package report

import (
	"slices"

	"rmq/internal/measure/page"
	"rmq/internal/measure/results"
)

// besideMatrix is the most rows of a chart that is drawn beside the matrix. A larger one has longer names, too.
const besideMatrix = 8

// meritCharts puts the throughput of all cells on one axis, and the p99 of those at a fixed rate on another.
func (r *Renderer) meritCharts() (charts []page.Part) {
	var rates, latencies, missing []strip
	for _, v := range r.cells {
		st := strip{name: v.Name}
		rows := &missing
		if v.Closed != nil {
			st = v.strip(v.Closed, throughput.Metric)
			rows = &rates
		} else if v.Open != nil {
			st = v.strip(v.Open, metricNamed("p99"))
			rows = &latencies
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

// strip collects a metric of one part of a cell over all repetitions, invalid ones included.
func (v *cellView) strip(s *results.CellSummary, m results.Metric) strip {
	st := strip{name: v.Name, format: m.Format, anchor: v.Anchor()}
	// The latencies of a load that was not taken would only measure the length of the test.
	if m.Lower && s.Grade == results.GradeNotSustained {
		return st
	}
	st.est = s.Estimate(m)
	for _, rep := range v.Runs.Reps {
		res := rep.Part(s.Part)
		if res == nil || m.Value(res) == 0 {
			continue
		}
		rv := repValue{
			block: rep.Block,
			v:     m.Value(res),
			valid: res.Valid,
		}
		rv.outlier = slices.Contains(st.est.Outliers, slices.Index(st.est.Values, rv.v))
		st.values = append(st.values, rv)
	}
	return st
}
