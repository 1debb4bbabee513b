package report

import (
	"cmp"
	"fmt"
	"slices"

	"rmq/internal/measure/page"
	"rmq/internal/measure/results"
)

const objectiveLead = "Each round searches for the rate anew, and confirms it with a whole measurement. " +
	"It can exceed full speed, which limits the messages in flight."

// objective returns the latency that the cell searches its rate for, such as "p99:10ms"; "" without a search.
func (v *cellView) objective() string {
	if !v.Cell.SearchesRate() {
		return ""
	}
	return v.Cell.Extra[results.FactorObjective]
}

// keepsObjective reports whether most rounds have found a rate. The median of a rate and a 0 would be no measured rate.
func (v *cellView) keepsObjective() bool {
	kept := v.Runs.KeptRate()
	return 2*missedRounds(kept) < kept.N
}

func missedRounds(kept results.Estimate) int {
	return len(filter(kept.Values, func(rate float64) bool { return rate == 0 }))
}

// objectives returns the objectives of the run, in the order of the matrix.
func (r *Renderer) objectives() []string {
	return distinct(r.searching(), (*cellView).objective)
}

// searching returns the cells that search for the rate that keeps their objective.
func (r *Renderer) searching() []*cellView {
	return filter(r.cells, func(v *cellView) bool { return v.objective() != "" })
}

// noKeptRate returns why a cell has no rate that keeps its objective; "" if it has one.
func (v *cellView) noKeptRate() string {
	switch {
	case v.Open == nil:
		return "not measured"
	case v.broken() || v.Open.OnlyInvalid:
		return "BROKEN"
	case !v.keepsObjective():
		return "not kept"
	}
	return ""
}

// finalLatency returns the median of the objective's percentile in the final measurements that kept it, or that missed it.
// It is 0 if their load was not sustained.
func (v *cellView) finalLatency(kept bool) float64 {
	var all []float64
	for _, rep := range v.Open.Counted() {
		if t := rep.Open.Against(v.Cell); t.Kept == kept && t.LatencyUS > 0 {
			all = append(all, t.LatencyUS)
		}
	}
	return results.EstimateOf(all).Median
}

// objectiveTables shows the highest rate at which each cell keeps its objective.
func (r *Renderer) objectiveTables() *page.Block {
	all := page.Group("")
	others := r.without(results.FactorObjective)
	for objective, cells := range groupBy(r.searching(), (*cellView).objective) {
		t := &page.Table{Spare: []string{"of full speed"}}
		for _, v := range filter(cells, (*cellView).ran) {
			row := t.Row()
			row.Left("setting", shortName(v.Cell, others))
			v.keptColumns(row)
		}
		b := &page.Block{Title: "Highest throughput with " + phrase(results.FactorObjective, objective), Lead: objectiveLead}
		all.Add(b.Add(t))
	}
	if rows := r.keptStrips(); len(rows) > 0 {
		all.Add(r.chartOfCells(rows, "highest throughput within the objective (msg/s)"))
	}
	return all
}

func (v *cellView) keptColumns(row *page.Row) {
	why := v.noKeptRate()
	kept := v.Runs.KeptRate()
	row.Right("msg/s", cmp.Or(why, results.FormatCount(kept.Median)))
	if why != "" {
		return
	}
	if spread := countSpread(kept); spread != "" {
		row.Left("spread", spread)
	}
	row.Right("latency", usText(v.finalLatency(true)))
	if v.Closed != nil && v.rate().Median > 0 {
		row.Right("of full speed", results.FormatPercent(kept.Median/v.rate().Median))
	}
}

// missedObjectives names the cells for which some or all rounds have found no rate.
func (r *Renderer) missedObjectives() (said []sentence) {
	for _, v := range r.searching() {
		kept := v.Runs.KeptRate()
		if missedRounds(kept) == 0 || replays(v.Cell) && !v.keepsObjective() { // see fitSentences
			continue
		}
		text := fmt.Sprintf("%s: no rate kept %s in %d of %s", page.UpperFirst(shortName(v.Cell, r.without(results.FactorObjective))),
			phrase(results.FactorObjective, v.objective()), missedRounds(kept), count(kept.N, "round"))
		if us := v.finalLatency(false); us > 0 {
			text += "; at the lowest rate it was " + usText(us)
		}
		said = append(said, trouble(v, "%s.", text))
	}
	return said
}

// boundedSearches names the cells whose rate is too low if anything.
func (r *Renderer) boundedSearches() (said []sentence) {
	bounded := func(rep *results.Rep) bool {
		return slices.ContainsFunc(rep.Loads, func(t results.TriedLoad) bool { return t.EndedEarly })
	}
	for _, v := range r.cells {
		if slices.ContainsFunc(v.Runs.Reps, bounded) {
			said = append(said, trouble(v, "%s: a higher rate may keep the objective, but did not fit into --max-bytes.", page.UpperFirst(v.Name)))
		}
	}
	return said
}

// keptStrips returns the rows of the chart of the rates that keep the objectives.
func (r *Renderer) keptStrips() (rows []strip) {
	for _, v := range r.searching() {
		st := strip{name: v.Name, format: results.FormatCount}
		if v.noKeptRate() == "" {
			st = v.strip(v.Open, results.KeptMetric())
		}
		st.colour = r.colour(v.Cell)
		st.caveat = v.noKeptRate()
		rows = append(rows, st)
	}
	return rows
}
