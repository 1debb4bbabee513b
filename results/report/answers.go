package report

import (
	"fmt"
	"slices"

	"rmq/replication/modes"
	"rmq/results"
)

// step holds the effects of one step of one factor on one metric, at all settings of the other factors.
type step []*results.Effect

// answers describes the effect of each step on the figure that cells are ranked by. It leaves flush and replication to
// the choices, where there are any.
func (r *Renderer) answers() (said []sentence) {
	if r.comparesSystems() {
		return nil // the tables of systems show it, class by class
	}

	chosen := len(r.fields()) > 0
	steps := map[[4]string]step{}
	var order [][4]string
	for _, e := range r.effects {
		// Beside full speed each cell has its latency at a load of its own.
		to := r.byID[e.ToID]
		_, sameLoad := to.merit()
		tells := e.Metric.Name == "tput" || e.Metric.Name == "p99" && sameLoad || e.Metric.Name == results.MetricNeighbourP99
		if to.objective() != "" {
			tells = e.Metric.Name == results.FactorObjective
		}
		// Of the steps between replication modes, only those from a single node get a sentence.
		betweenModes := e.Factor == "repl" && modes.Named(e.From).Replicated()
		inChoices := chosen && (e.Factor == "flush" || e.Factor == "repl")
		if !tells || e.Ratio.Value <= 0 || betweenModes || inChoices {
			continue
		}

		key := [4]string{e.Metric.Name, e.Factor, e.From, e.To}
		if steps[key] == nil {
			order = append(order, key)
		}
		steps[key] = append(steps[key], e)
	}
	for _, key := range order {
		said = append(said, r.answerOn(steps[key]))
	}
	return said
}

func (r *Renderer) answerOn(s step) sentence {
	first := s[0]
	var ratios []float64
	for _, e := range s {
		if e.Metric.Lower {
			ratios = append(ratios, 1/e.Ratio.Value)
		} else {
			ratios = append(ratios, e.Ratio.Value)
		}
	}
	text := fmt.Sprintf("%s: %s the %s of %s", upperFirst(head(first.Factor, first.To)),
		times(results.GeometricMean(ratios)), first.Metric.Title(), head(first.Factor, first.From))
	// The mean alone would hide that the settings disagree.
	if least, most := slices.Min(ratios), slices.Max(ratios); most > 1.1*least {
		text += fmt.Sprintf(" (%s to %s by setting)", ratioOf(least), ratioOf(most))
	}
	text += s.doubt(r.meanRatio(s)) + "."

	if slices.ContainsFunc(s, func(e *results.Effect) bool { return !e.SameClass() }) {
		text += " The durability class differs."
	}
	unusable := func(c *results.CellSummary) bool {
		level := c.Cell.Level(first.Factor)
		return !c.Comparable() && (level == first.From || level == first.To)
	}
	if slices.ContainsFunc(r.sum.Part(first.Metric.Part), unusable) {
		text += " That leaves out settings that are broken or not sustained."
	}
	missed := func(v *cellView) bool {
		level := v.Cell.Level(first.Factor)
		return v.objective() != "" && missedRounds(v.Runs.KeptRate()) > 0 && (level == first.From || level == first.To)
	}
	if slices.ContainsFunc(r.cells, missed) {
		text += " That leaves out settings that have missed the objective."
	}
	return sentence{Text: text, Cell: r.byID[first.ToID]}
}

// meanRatio tests the mean over the settings of a step, in the rounds that all of them have. A single setting of a
// large matrix needs many more rounds, since its p is corrected for all the others.
func (r *Renderer) meanRatio(s step) results.Ratio {
	from := map[int][]float64{} // by round
	to := map[int][]float64{}
	m := s[0].Metric
	for _, e := range s {
		for id, side := range map[string]map[int][]float64{e.FromID: from, e.ToID: to} {
			for _, rep := range r.sum.Find(id, m.Part).Counted() {
				side[rep.Block] = append(side[rep.Block], m.Value(rep.Part(m.Part)))
			}
		}
	}
	var a, b []float64
	for round := range from {
		if len(from[round]) == len(s) && len(to[round]) == len(s) {
			a = append(a, results.GeometricMean(from[round]))
			b = append(b, results.GeometricMean(to[round]))
		}
	}
	return results.PairedRatio(a, b, results.DefaultBand)
}

// doubt qualifies the ratio of a step; "" if the rounds prove a difference.
func (s step) doubt(mean results.Ratio) string {
	proven := func(r results.Ratio) bool { return r.Verdict == results.Faster || r.Verdict == results.Slower }
	outsideBand := func(e *results.Effect) bool { return max(e.Ratio.Value, 1/e.Ratio.Value) > 1+mean.Band }
	switch {
	case proven(mean):
		return ""
	case mean.N < fewRuns:
		return fmt.Sprintf("; too few rounds to be sure: %d, and %d are needed", mean.N, fewRuns)
	case mean.Verdict == results.Same && !slices.ContainsFunc(s, outsideBand):
		return fmt.Sprintf(", which is the same within %g %%", 100*mean.Band)
	case mean.Verdict == results.Same || slices.ContainsFunc(s, func(e *results.Effect) bool { return proven(e.Ratio) }):
		return ", but single settings differ"
	}
	return "; the spread is too wide to be sure"
}

// times prints a ratio in words: "0.45 times", "7.1 times".
func times(v float64) string {
	if v >= 2 || v < 0.01 {
		return results.FormatSig3(v) + " times"
	}
	return ratioText(v) + " times"
}
