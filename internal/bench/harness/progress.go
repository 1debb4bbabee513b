package harness

import (
	"time"

	"rmq/internal/measure/results"
)

// PhaseMeasured is reported once for each part, when its load has ended. Rate and p99 then cover the whole part.
const PhaseMeasured = "measured"

// Measured returns the progress that reports a result.
func Measured(r *results.Result) Progress {
	return Progress{
		Part: r.Part, Phase: PhaseMeasured, RatePerS: r.Throughput.AckedPerS, OfferedPerS: r.Throughput.OfferedPerS,
		DeliveredPerS: r.Throughput.DeliveredPerS, P99US: r.Latency.Response.P99,
	}
}

// Progress is the current state of a run.
type Progress struct {
	Step        int // cells × blocks, from 1; 0 outside of them
	Steps       int // 0 in a run with turns
	Block       int
	Cell        string
	Part        results.Part
	Phase       string // one of results.Phase…, PhaseMeasured, PhaseSearch, PhaseRound, "curve", "floor", "clean-up", "probe", "drift" or "warning"
	Detail      string
	RatePerS    float64
	OfferedPerS float64 // of an open loop, with PhaseMeasured
	// DeliveredPerS is what the slowest consumer group got, with PhaseMeasured; nil without consumers.
	DeliveredPerS *float64
	P99US         float64
	// NeighbourP99US is the p99 of the modest producer, with PhaseMeasured; nil without one.
	NeighbourP99US *float64
	ETA            time.Duration // of the run; 0: not known yet
}
