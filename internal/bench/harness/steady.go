package harness

import (
	"slices"

	"rmq/internal/measure/results"
)

// Steady reports whether retention runs while a cell is measured. Its messages cannot be read back afterwards, so its
// consumers audit them as they pass.
func Steady(c results.Cell) bool { return c.Extra[results.FactorRetain] != "" }

const (
	// steadyRows bounds the intervals of a steady cell or an uneven load, each of which keeps a histogram.
	steadyRows = 200
)

// RetainedSegment returns the size of log segments for a log that keeps so many bytes: retention removes whole segments.
func RetainedSegment(retain int64) int64 {
	return min(max(retain/8>>20, 1)<<20, 1<<30)
}

// outruns reports whether the slowest consumer group is behind by a third of what is kept. Producers at full speed then
// wait for it: once retention overtakes a consumer, a run measures how the system collapses, not what it sustains.
func (p *partRun) outruns() bool {
	return 3*(p.stored()-p.leastConsumed())*p.wl.recordBytes() >= p.wl.Cell.Bytes(results.FactorRetain)
}

// verifyPassed returns the outcome of the tally.
func (p *partRun) verifyPassed() *results.Verify {
	acked, missing, gaveUp := p.tally.Close()
	v := &results.Verify{Acked: acked, ByQueue: acked - slices.Max(missing), NoScan: "audited by the consumers while retention ran"}
	p.recordGroups(v, missing)

	// A group that fell behind by half of what is kept may have been overtaken, since queues do not fill evenly.
	// That is a load which was not sustained, and no fault.
	retain := p.wl.Cell.Bytes(results.FactorRetain)
	behind := func(s snapshot) bool { return 2*(s.acked-s.consumed)*p.wl.recordBytes() >= retain }
	damaged := func(g results.GroupRead) bool { return g.Damaged > 0 }
	if (gaveUp || slices.ContainsFunc(p.snaps, behind)) && !slices.ContainsFunc(p.groups, damaged) {
		v.Expired = slices.Max(missing)
		v.Undelivered = 0
	}
	return v
}

// overTime derives from the series how a steady cell has drifted, and how a backlog has affected the producers.
func (o *Outcome) overTime(c results.Cell) {
	r := o.Result
	if third := r.MeasuredS / 3; Steady(c) && !r.Load.Uneven {
		r.Trend = &results.Trend{
			FirstPerS: o.rate(0, third), FirstP99US: o.p99(0, third),
			LastPerS: o.rate(2*third, r.MeasuredS), LastP99US: o.p99(2*third, r.MeasuredS),
		}
	}
	if b := r.Backlog; b != nil && len(o.Rows) > 0 {
		// The first second of a longer warm-up has the start of the connections.
		b.P99BeforeUS = o.p99(min(o.Rows[0].TS+1, -1), 0)
		b.P99DuringUS = o.p99(0, b.DrainS)
	}
}

// p99 returns that of the responses in the intervals which begin between two times of the series.
func (o *Outcome) p99(from, to float64) float64 {
	all := results.NewHistogram()
	for _, h := range o.Hists {
		if !h.Whole && h.TS >= from && h.TS < to {
			all.Merge(h.H)
		}
	}
	return us(all.ValueAtPercentile(99))
}

// rate returns the acknowledgements a second in the same intervals.
func (o *Outcome) rate(from, to float64) float64 {
	var acked, span float64
	for _, row := range o.Rows {
		if row.TS >= from && row.TS < to {
			acked += row.Acked * row.DurS
			span += row.DurS
		}
	}
	if span == 0 {
		return 0
	}
	return acked / span
}

// validateSteady checks the factor retain.
func (w *Workload) validateSteady(complain func(format string, args ...any)) {
	c := w.Cell
	switch {
	case !Steady(c):
	case c.Consumers == 0:
		complain("--retain with --consumers=0: only consumers can audit messages that retention removes, use --consumers=1 or more")
	case c.Extra[FactorBacklog] != "" || w.Kill:
		complain("--retain with --backlog or --kill: those read old messages, measure them apart")
	}
}
