package results

import (
	"slices"
	"strconv"
)

// FactorNeighbour is the rate of a modest producer beside the load, in msg/s, in Cell.Extra.
const FactorNeighbour = "neighbour"

// NeighbourPerS returns the rate of the cell's modest producer; 0 without one.
func (c Cell) NeighbourPerS() float64 {
	n, _ := strconv.Atoi(c.Extra[FactorNeighbour]) // a plan with another text is rejected
	return float64(n)
}

// Neighbour has the figures of a modest producer. Counts, throughput and latencies of its [Result] are the bulk job's alone.
type Neighbour struct {
	RatePerS  float64 `json:"rate_per_s"`
	SizeBytes int     `json:"size_bytes"`
	Counts    Counts  `json:"counts"`
	Latency   Latency `json:"latency_us"`      // from the due time to the ack
	Pacing    Latency `json:"pacing_error_us"` // a part of Latency
}

// Failed counts the sends that were rejected or got no response.
func (n *Neighbour) Failed() int64 {
	return n.Counts.FailedTotal() + n.Counts.Unfinished
}

// NeighbourSummary sums up a modest producer over the counted repetitions.
type NeighbourSummary struct {
	P50     Estimate `json:"p50_us"`
	P99     Estimate `json:"p99_us"`
	PaceP99 float64  `json:"pacing_p99_us"` // median
	Due     int64    `json:"due"`           // of all repetitions
	Failed  int64    `json:"failed"`        // likewise; see [Neighbour.Failed]
}

// summarizeNeighbour returns nil for a cell without a modest producer.
func (s *CellSummary) summarizeNeighbour() *NeighbourSummary {
	if len(s.values(Metric{pick: neighbourFailed})) == 0 {
		return nil
	}
	own := func(r *Result) *Neighbour { return r.Neighbour }
	total := func(pick picker) int64 { return int64(s.Estimate(Metric{pick: pick}).Sum()) }
	return &NeighbourSummary{
		P50:     s.Estimate(metricNamed(MetricNeighbourP50)),
		P99:     s.Estimate(metricNamed(MetricNeighbourP99)),
		PaceP99: s.median(within(own, func(n *Neighbour) float64 { return n.Pacing.P99 })),
		Due:     total(within(own, func(n *Neighbour) float64 { return float64(n.Counts.Due) })),
		Failed:  total(neighbourFailed),
	}
}

// HasNeighbour reports whether any cell has a modest producer.
func (r *Run) HasNeighbour() bool {
	return slices.ContainsFunc(r.Manifest.Cells, func(c Cell) bool { return c.NeighbourPerS() > 0 })
}
