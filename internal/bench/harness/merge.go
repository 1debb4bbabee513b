package harness

import (
	"cmp"
	"math"
	"slices"

	"rmq/internal/measure/results"
)

// Merge joins the outcomes of the shares of a task, which were measured at the same time. Counts add up, and every
// percentile comes from merged histograms. It changes the first outcome.
func (t Task) Merge(shares []*Outcome) *Outcome {
	out := shares[0]
	r := out.Result
	for _, o := range shares[1:] {
		addResult(r, o.Result)
		out.Hists = addHists(out.Hists, o.Hists)
		out.Rows = addRows(out.Rows, o.Rows)
		if o.Spectrum != nil {
			all := slices.Clone(o.Spectrum)
			all.Merge(out.Spectrum)
			out.setBreakdown(all)
		}
	}

	for _, h := range out.Hists {
		l := results.Summarize(h.H)
		if !h.Whole {
			if i := rowAt(out.Rows, h.TS); i >= 0 {
				out.Rows[i].P50 = l.P50
				out.Rows[i].P99 = l.P99
				out.Rows[i].Max = l.Max
			}
			continue
		}
		switch h.Name {
		case results.HistResponse:
			r.Latency.Response = l
		case results.HistService:
			r.Latency.Service = l
		case results.HistQueueing:
			r.Latency.Queueing = &l
		case results.HistPacing:
			r.Pacing = &l
		case results.HistFailed:
			r.Latency.Failed = &l
		case results.HistE2E:
			r.Latency.EndToEnd = &l
		}
	}
	out.overTime(t.Workload.Cell)
	return out
}

// sum adds two optional counters. It is unknown if either is.
func sum[T int64 | float64](a, b *T) *T {
	if a == nil || b == nil {
		return nil
	}
	return new(*a + *b)
}

// addResult adds all of b to a that is no latency.
func addResult(a, b *results.Result) {
	a.Load.Producers += b.Load.Producers
	a.Load.Outstanding += b.Load.Outstanding
	a.Load.RatePerS += b.Load.RatePerS
	a.Load.BurstBacklog += b.Load.BurstBacklog
	addCounts(&a.Counts, b.Counts)

	x, y := &a.Throughput, b.Throughput
	x.OfferedPerS += y.OfferedPerS
	x.AckedPerS += y.AckedPerS
	x.ConsumedPerS += y.ConsumedPerS
	x.DeliveredPerS = sum(x.DeliveredPerS, y.DeliveredPerS)
	x.BodyBytesPerS += y.BodyBytesPerS
	x.LogBytesPerS += y.LogBytesPerS

	u, v := &a.Resources, b.Resources
	u.GenCPUS = sum(u.GenCPUS, v.GenCPUS)
	u.ProcCPUS = sum(u.ProcCPUS, v.ProcCPUS)
	u.GenCores += v.GenCores
	u.LogBytes += v.LogBytes

	if a.Verify != nil && b.Verify != nil {
		addVerify(a.Verify, b.Verify)
	}
	for i, g := range b.Groups {
		a.Groups[i].Read += g.Read
		a.Groups[i].Missing += g.Missing
		a.Groups[i].Damaged += g.Damaged
		a.Groups[i].Twice += g.Twice
	}
	if p, q := a.Backlog, b.Backlog; p != nil && q != nil {
		consumed := p.ConsumedPerS*p.DrainS + q.ConsumedPerS*q.DrainS
		p.Messages += q.Messages
		p.Bytes += q.Bytes
		p.BuildS = max(p.BuildS, q.BuildS)
		p.DrainS = max(p.DrainS, q.DrainS)
		p.ConsumedPerS = consumed / p.DrainS
		p.AfterLoad = p.AfterLoad || q.AfterLoad
	}
	if p, q := a.Replication, b.Replication; p != nil && q != nil {
		p.Alone = p.Alone || q.Alone
		p.CatchUpS = max(p.CatchUpS, q.CatchUpS)
		p.ClockS = max(p.ClockS, q.ClockS)
	}

	a.Worst = append(a.Worst, b.Worst...)
	slices.SortStableFunc(a.Worst, func(p, q results.Sample) int { return cmp.Compare(q.ResponseUS, p.ResponseUS) })
	a.Worst = a.Worst[:min(len(a.Worst), worstKept)]
	a.Notes = append(a.Notes, b.Notes...)
}

func addCounts(a *results.Counts, b results.Counts) {
	a.Due += b.Due
	a.Sent += b.Sent
	a.Acked += b.Acked
	a.Delayed += b.Delayed
	a.Unfinished += b.Unfinished
	a.Consumed += b.Consumed
	a.OutOfRange += b.OutOfRange
	a.BelowZero += b.BelowZero
	for name, n := range b.Failed {
		if a.Failed == nil {
			a.Failed = map[string]int64{}
		}
		addFailed(a.Failed, name, n)
	}
}

func addVerify(a, b *results.Verify) {
	a.TookS = max(a.TookS, b.TookS)
	a.Acked += b.Acked
	a.ByQueue += b.ByQueue
	a.ByScan += b.ByScan
	a.Lost += b.Lost
	a.Unread += b.Unread
	a.Expired += b.Expired
	a.Duplicated += b.Duplicated
	a.Corrupted += b.Corrupted
	a.Reordered += b.Reordered
	a.Unacked += b.Unacked
	a.Undelivered += b.Undelivered
	a.Note = cmp.Or(a.Note, b.Note)
}

// sameTime reports whether two times of a series are the start of the same interval.
func sameTime(a, b float64) bool { return math.Abs(a-b) < 0.001 }

func rowAt(rows []results.Row, ts float64) int {
	return slices.IndexFunc(rows, func(r results.Row) bool { return sameTime(r.TS, ts) })
}

func addHists(a, b []results.Hist) []results.Hist {
	for _, h := range b {
		i := slices.IndexFunc(a, func(o results.Hist) bool {
			return o.Name == h.Name && o.Whole == h.Whole && sameTime(o.TS, h.TS)
		})
		if i < 0 {
			a = append(a, h)
		} else {
			a[i].H.Merge(h.H)
		}
	}
	return a
}

// addRows adds up the loads. Percentiles cannot be added: the rows that have a histogram get them from there.
func addRows(a, b []results.Row) []results.Row {
	for _, row := range b {
		i := rowAt(a, row.TS)
		if i < 0 {
			a = append(a, row)
			continue
		}
		p := a[i]
		a[i] = results.Row{
			Part: p.Part, Phase: p.Phase, TS: p.TS, DurS: p.DurS,
			Offered: p.Offered + row.Offered, Acked: p.Acked + row.Acked, Consumed: p.Consumed + row.Consumed,
			Errors: p.Errors + row.Errors, Backlog: p.Backlog + row.Backlog, CPU: p.CPU + row.CPU, Max: max(p.Max, row.Max),
		}
	}
	slices.SortFunc(a, func(p, q results.Row) int { return cmp.Compare(p.TS, q.TS) })
	return a
}
