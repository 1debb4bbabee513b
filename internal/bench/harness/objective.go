package harness

import (
	"context"
	"math"
	"slices"
	"time"

	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
)

const (
	objectiveTry  = 2 * time.Second
	objectiveStep = 1.1 // the search ends when a kept and a missed rate are so close
	usualTries    = 8   // for the estimate of the time
	maxTries      = 28
	lowestRate    = 100 // msg/s, unless full speed is low too; a try then still has 200 messages
)

// bracket encloses the highest rate that keeps an objective.
type bracket struct {
	kept   float64   // 0: none is known yet
	missed []float64 // descending, and above kept; a rate that was missed twice is there twice
}

// next takes the outcome of a try, and returns the rate of the next one, or 0 at the end.
func (b *bracket) next(t results.TriedLoad, floor float64) float64 {
	if t.Kept {
		b.kept = t.RatePerS
		b.missed = slices.DeleteFunc(b.missed, func(rate float64) bool { return rate <= b.kept })
	} else {
		b.missed = append(b.missed, t.RatePerS)
	}
	last := len(b.missed) - 1
	if last < 0 {
		return 2 * b.kept // a schedule may have more messages in flight than full speed had
	}
	switch missed := b.missed[last]; {
	case b.kept == 0 && missed > floor:
		return max(missed/4, floor)
	case b.kept > 0 && missed > objectiveStep*b.kept:
		return math.Sqrt(b.kept * missed)
	case slices.Index(b.missed, missed) == last:
		return missed // one stall of the machine may have caused the miss that ends the search
	}
	return 0
}

// addObjective adds the figures that the objective of a cell is judged by, if it has one.
func (o *Outcome) addObjective(c results.Cell) {
	goal, err := factor.Objective(c.Extra[results.FactorObjective])
	name := results.HistResponse
	if goal.EndToEnd {
		name = results.HistE2E
	}
	h := results.FindHist(o.Hists, results.PartOpen, name)
	if err != nil || h == nil {
		return
	}
	o.Result.Latency.Objective = us(h.ValueAtPercentile(goal.Percentile))
	if goal.Percentile > 99 && !results.SupportsPercentile(goal.Percentile, h.TotalCount()) {
		o.Result.Latency.Objective = us(h.Max()) // too few messages: it is at most that
	}
	for _, bar := range h.Distribution() {
		if bar.From > int64(goal.Limit) {
			o.Result.Counts.Late += bar.Count
		}
	}
}

// highestRate measures the open part at the highest rate that keeps the objective of the cell, or at the lowest that it
// has tried. Short tries find the rate, and only a whole measurement confirms it. Each round searches anew, so that the
// spread includes the luck of the search.
func (r *matrixRun) highestRate(ctx context.Context, rep *results.Rep, w Workload) (*Outcome, error) {
	measure := func(t Task) (*Outcome, results.TriedLoad, error) {
		t.Workload = t.Workload.at(t.RatePerS)
		t.Part = results.PartOpen
		t.RateFrom = results.FactorObjective
		out, err := r.part(ctx, rep, t)
		if err != nil {
			return nil, results.TriedLoad{}, err
		}
		r.judge(rep.Cell, out.Result)
		tried := out.Result.Against(rep.Cell)
		tried.RatePerS = t.RatePerS // the shares of several hosts may be rounded
		rep.Loads = append(rep.Loads, tried)
		return out, tried, nil
	}

	full := rep.Closed.RatePerS()
	within := w.searchRange(full)
	floor := within.floor
	var b bracket
	for rate := within.bound(full, &b); rate > 0 && len(rep.Loads) < maxTries; {
		_, tried, err := measure(Task{Workload: w.shortened(), RatePerS: rate, Again: true, Trial: true})
		if err != nil {
			return nil, err
		}
		rate = within.bound(b.next(tried, floor), &b)
	}
	r.done += w.searchTime()

	if b.kept == 0 {
		floor = max(floor, within.asked) // no speed helps, so show the trace as recorded
	}

	// A try can miss a checkpoint or write-back. No rate gets a second chance, and the steps down grow.
	rate := max(b.kept, floor)
	for attempt, step := 0, 0.8; ; attempt, step = attempt+1, step*step {
		out, tried, err := measure(Task{Workload: w, RatePerS: rate, attempt: attempt})
		if err != nil || tried.Kept || rate <= floor {
			return out, err
		}
		// A lower rate must not hide a fault, but it does fit into --max-bytes.
		if out.Result.Grade == results.GradeBroken && tried.LatencyUS == 0 {
			return out, nil
		}
		r.total += w.partTime()
		rate = max(rate*step, floor)
	}
}

// shortened returns the load of one try.
func (w *Workload) shortened() Workload {
	short := *w
	short.Duration = min(w.Duration, objectiveTry)
	short.Warmup = min(w.Warmup, objectiveTry/4)
	short.Kill = false
	return short
}

// partTime estimates the time of one part.
func (w *Workload) partTime() time.Duration {
	return w.Duration + w.Warmup + w.Settle + w.afterFault() + partOverhead
}

// searchTime estimates the time of the tries in one round.
func (w *Workload) searchTime() time.Duration {
	if !w.Cell.SearchesRate() {
		return 0
	}
	short := w.shortened()
	short = short.at(w.outline().PerS) // the speeds of a trace are not known yet
	return usualTries * short.partTime()
}
