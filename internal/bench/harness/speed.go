package harness

import (
	"math"
	"sync/atomic"

	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
)

// lowestSpeed ends the search for the speed of a trace. A try then takes ten times its length.
const lowestSpeed = 0.1

// rateRange bounds the search for the highest rate, in msg/s.
type rateRange struct {
	floor, ceiling float64
	// asked is the rate of a trace as recorded; 0 for other loads. Whether it is kept must not depend on the steps.
	asked float64
}

// searchRange returns the bounds for a load with that throughput at full speed.
func (w *Workload) searchRange(full float64) rateRange {
	o := w.outline()
	if !o.Recorded() {
		return rateRange{floor: max(1, min(lowestRate, full/10)), ceiling: math.Inf(1)}
	}
	// A short trace that keeps the objective when it is sent all at once has no highest speed.
	ceiling := max(o.PerS, float64(o.Messages)/shortestReplay.Seconds())
	return rateRange{floor: lowestSpeed * o.PerS, ceiling: ceiling, asked: o.PerS}
}

// bound adjusts the rate that a bracket wants to try next; 0 ends the search.
func (r rateRange) bound(rate float64, b *bracket) float64 {
	undecided := b.kept < r.asked && (len(b.missed) == 0 || b.missed[len(b.missed)-1] > r.asked)
	switch {
	case b.kept >= r.ceiling:
		return 0
	case undecided && rate < r.asked:
		return r.asked
	}
	return min(rate, r.ceiling)
}

// allowance ends a try of a trace, which may last hours, once so many messages were late that it must miss its
// objective. Safe for concurrent use.
type allowance struct {
	goal factor.Goal
	left atomic.Int64 // late messages
	win  *window
}

// newAllowance returns nil unless the part is such a try.
func (p *partRun) newAllowance() *allowance {
	goal, err := factor.Objective(p.wl.Cell.Extra[results.FactorObjective])
	samples := p.wl.outline().Messages
	if err != nil || !p.trial || samples == 0 || p.from != results.FactorObjective {
		return nil
	}
	if goal.EndToEnd {
		samples *= int64(Groups(p.wl.Cell))
	}
	a := &allowance{goal: goal, win: p.win}
	a.left.Store(int64(float64(samples)*(1-goal.Percentile/100)) + 1) // a percentile rounds its rank
	return a
}

// charge takes the latency of a response or, with endToEnd, of a delivery.
func (a *allowance) charge(latency, now int64, endToEnd bool) {
	if endToEnd == a.goal.EndToEnd && latency > int64(a.goal.Limit) && a.left.Add(-1) < 0 {
		a.win.stop(now, "the objective was missed")
	}
}
