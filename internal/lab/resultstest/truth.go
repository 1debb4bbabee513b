package resultstest

import (
	"cmp"
	"strconv"

	"rmq/internal/measure/results"
)

// Truth is the exact outcome of a cell in one round. The zero value was not measured.
type Truth struct {
	PerS   float64 // the most that the target takes; a higher fixed rate is not sustained
	P99US  float64 // 0: 1 ms; negative: there are no samples
	Broken bool    // a message was lost
	// SearchedPerS is the rate that the search for an objective ends with. The cell then has both loops.
	SearchedPerS float64
	// Claimed leaves out the nodes' counts of syncs.
	Claimed bool
	// NeighbourP99US is the p99 of a modest producer, and four times its p50; 0: the cell has none.
	NeighbourP99US  float64
	NeighbourFailed int64
}

// Known returns the options of a run without noise, whose conclusions a test knows beforehand. A cell with a number as
// its rate has an open loop, any other a closed one. A driver that is not rmq's becomes a system of that name.
func Known(cells []results.Cell, rounds int, truth func(c results.Cell, round int) Truth) Options {
	return Options{Cells: cells, Reps: rounds, DurS: 2, Edit: func(rep *results.Rep) {
		t := truth(rep.Cell, rep.Block)
		closed, open := rep.Closed, rep.Open
		rep.Closed, rep.Open = nil, nil
		switch rate, err := strconv.ParseFloat(rep.Cell.Rate, 64); {
		case t.PerS == 0:
		case t.SearchedPerS > 0:
			open.Load.RatePerS = t.SearchedPerS
			open.Load.RateFrom = results.FactorObjective
			rep.Open = t.apply(rep.Cell, open, t.SearchedPerS)
			t.Broken = false
			rep.Closed = t.apply(rep.Cell, closed, t.PerS)
		case err != nil:
			rep.Closed = t.apply(rep.Cell, closed, t.PerS)
		default:
			open.Load.RatePerS = rate
			open.Load.RateFrom = "given"
			rep.Open = t.apply(rep.Cell, open, rate)
		}
	}}
}

// apply replaces the made-up figures of r.
func (t Truth) apply(c results.Cell, r *results.Result, offered float64) *results.Result {
	taken := min(t.PerS, offered)
	due, acked := int64(offered*r.MeasuredS), int64(taken*r.MeasuredS)
	r.Counts = results.Counts{Due: due, Sent: due, Acked: acked, Unfinished: due - acked}
	r.Throughput = results.Throughput{OfferedPerS: offered, AckedPerS: taken}
	r.Verify = &results.Verify{Acked: acked, ByQueue: acked, ByScan: acked}
	if t.Broken {
		r.Verify.Lost = 1
	}

	r.Latency = results.Latencies{}
	if p99 := cmp.Or(t.P99US, 1000); p99 > 0 {
		r.Latency.Response = results.Latency{N: acked, Mean: p99 / 2, P50: p99 / 2, P99: p99, Max: 2 * p99}
		r.Latency.Service = r.Latency.Response
	}
	if p99 := t.NeighbourP99US; p99 > 0 {
		due := int64(c.NeighbourPerS() * r.MeasuredS)
		r.Neighbour = &results.Neighbour{
			RatePerS: c.NeighbourPerS(),
			Counts:   results.Counts{Due: due, Acked: due - t.NeighbourFailed, Failed: map[string]int64{"busy": t.NeighbourFailed}},
			Latency:  results.Latency{N: due - t.NeighbourFailed, P50: p99 / 4, P99: p99},
		}
	}
	r.Pacing = nil
	r.Worst = nil

	// The target is the bottleneck, so that it is ranked.
	r.Resources = results.Resources{
		SpanS: r.MeasuredS, ProcCPUS: new(0.3 * r.MeasuredS), TargetCPUS: new(1.6 * r.MeasuredS), EngineFlushes: &acked,
	}
	countSyncs(c, r)
	if r.Syncs == nil {
		r.Target = &results.Target{Name: c.Driver}
	}
	if t.Claimed {
		r.Syncs = &results.Syncs{}
	}
	return r
}
