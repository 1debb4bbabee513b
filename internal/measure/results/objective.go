package results

import (
	"cmp"
	"slices"

	"rmq/internal/measure/factor"
)

// FactorObjective is a latency that the open part must keep, in Cell.Extra: "p99:10ms".
const FactorObjective = "objective"

// SearchesRate reports whether the rate of the open part is the highest that keeps an objective.
func (c Cell) SearchesRate() bool { return c.Extra[FactorObjective] != "" && !c.FixedRate() }

// ChecksObjective reports whether the cell must keep an objective at a fixed rate; see [ObjectiveCheck].
func (c Cell) ChecksObjective() bool { return c.Extra[FactorObjective] != "" && c.FixedRate() }

// latencies returns those that an objective limits.
func (r *Result) latencies(goal factor.Goal) Latency {
	if goal.EndToEnd {
		return *cmp.Or(r.Latency.EndToEnd, &Latency{})
	}
	return r.Latency.Response
}

// latencyOf returns the percentile of an objective in µs. Older results have only the usual percentiles, and one for
// which they have too few messages is at most the maximum.
func (r *Result) latencyOf(goal factor.Goal) float64 {
	l := r.latencies(goal)
	return cmp.Or(l.at(goal.Percentile), r.Latency.Objective, l.Max)
}

// TriedLoad is one offered load, judged by an objective.
type TriedLoad struct {
	RatePerS  float64 `json:"rate_per_s"`
	LatencyUS float64 `json:"latency_us,omitempty"` // of the objective's percentile; 0 if the load was not sustained
	Kept      bool    `json:"kept"`
	// EndedEarly marks a load that was within the objective, but that --max-bytes ended too early to count.
	EndedEarly bool `json:"ended_early,omitempty"`
}

// Against judges a graded open part by the objective of its cell.
func (r *Result) Against(c Cell) TriedLoad {
	t := TriedLoad{RatePerS: r.Load.RatePerS}
	goal := c.goal()
	faulty := slices.ContainsFunc(r.FailedGates(), func(g Gate) bool { return g.Breaks && g.Name != nameMeasured })
	if r.Grade == GradeNotSustained || faulty || r.latencies(goal).N == 0 {
		return t
	}
	t.LatencyUS = r.latencyOf(goal)
	within := t.LatencyUS <= goal.LimitUS()
	t.Kept = within && r.Grade != GradeBroken
	t.EndedEarly = within && r.Grade == GradeBroken
	return t
}

// keptRate returns the rate of a graded result if it keeps the objective of the cell, else 0.
func (r *Result) keptRate(c Cell) float64 {
	if r.Part != PartOpen || c.Extra[FactorObjective] == "" || !r.Against(c).Kept {
		return 0
	}
	if r.Load.Uneven {
		return r.Load.RatePerS // the responses to a last burst may come after the end
	}
	return min(r.Load.RatePerS, r.RatePerS())
}

// KeptRate returns the highest rate that keeps the objective of the cell. A round that has found none counts as 0, and
// a broken one is left out.
func (c *CellRuns) KeptRate() Estimate {
	var rates []float64
	for _, rep := range c.Reps {
		if rep.Open != nil && rep.Open.Valid {
			rates = append(rates, rep.Open.KeptPerS)
		}
	}
	return EstimateOf(rates)
}
