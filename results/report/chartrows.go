package report

import (
	"fmt"
	"slices"

	"rmq/results"
)

// chartedCells is the most cells that the chart of all rates has room for.
const chartedCells = 32

// rateChart puts the rates of all cells on one axis.
func (r *Renderer) rateChart() chart {
	var strips []strip
	g := r.grid()
	for _, v := range r.cells {
		if !v.ran() || len(strips) == chartedCells {
			continue
		}
		name := head(g.rowFactor, v.Cell.Level(g.rowFactor))
		if g.colFactor != "" {
			name += ", " + head(g.colFactor, v.Cell.Level(g.colFactor))
		}
		if len(g.blocks) > 1 || r.comparesSystems() {
			name = v.Name
		}
		s := v.any()
		strips = append(strips, v.strip(s, name, (*results.Result).RatePerS, s.Rate, "", results.FormatCount))
	}
	if len(strips) == 0 {
		return chart{}
	}

	c := chart{
		picture: stripChart(strips, true, "throughput (acknowledged msg/s)"),
	}
	c.caption = `<span class="k-rep"></span> one run <span class="k-int"></span> spread and median`
	if r.anyBroken() {
		c.caption += ` <span class="k-bad">×</span> broken, left out`
	}
	return c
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
		name:    name,
		est:     est,
		format:  format,
		anchor:  v.Anchor(),
		invalid: s.OnlyInvalid,
	}
	i := 0 // index into est.Values, which has only the counted repetitions
	var rs []*results.Result
	for _, rep := range v.Runs.Reps {
		res := rep.Part(s.Part)
		if res == nil {
			continue
		}
		rs = append(rs, res)
		rv := repValue{
			block: rep.Block,
			v:     f(res),
			valid: res.Valid,
		}
		// Broken repetitions are counted only where there are no others.
		if res.Valid || s.OnlyInvalid {
			rv.outlier = slices.Contains(est.Outliers, i)
			i++
		}
		st.values = append(st.values, rv)
	}
	if axis != "" {
		st.limits = limitsOn(rs, axis)
	}
	return st
}

// forestMost is the most ratios that the chart shows one by one. With more it shows the main effects.
const forestMost = 10

// forestRows returns the effects on the rate as rows of a forestChart.
func (r *Renderer) forestRows() []forestRow {
	ofRate := func(effects []*results.Effect) []*results.Effect {
		return slices.DeleteFunc(slices.Clone(effects), func(e *results.Effect) bool {
			return e.Metric.Name != "tput"
		})
	}
	effects := ofRate(r.effects)
	if len(effects) > forestMost {
		effects = ofRate(results.MainEffects(r.effects))
	}

	var rows []forestRow
	for _, e := range sameClassFirst(effects) {
		row := forestRow{
			name:    phrase(e.Factor, e.To) + " / " + e.From,
			ratio:   e.Ratio,
			verdict: string(e.Ratio.Verdict),
			price:   !e.SameClass(),
		}
		if e.Cells > 0 {
			row.name += fmt.Sprintf(" (%s, %s)", e.ToSide, count(e.Cells, "setting"))
		} else if w := r.whereOf(e); w != "" {
			row.name += " (" + w + ")"
		}
		// Sides of different durability have no rank, so their classes replace the verdict.
		if row.price {
			row.verdict = fmt.Sprintf("%s instead of %s", e.ToSide, e.FromSide)
		}
		rows = append(rows, row)
	}
	return rows
}
