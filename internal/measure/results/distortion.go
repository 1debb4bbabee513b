package results

import (
	"fmt"
	"slices"
)

const (
	// largeShare is the part of the cores or of the disk from which on other work changes what a figure means.
	largeShare = 0.25
	// Three idle raft groups take waitingShare of two cores.
	waitingShare = 0.1
	// swappedPages is more than the few pages that an idle process touches.
	swappedPages = 256
)

// distortion is a condition that changes what a reader should conclude. Most failed gates are none: rounds with and
// without them scatter alike.
type distortion struct {
	text  string
	gates []string                 // one of them has failed
	large func(*Result, Gate) bool // nil: any failure counts
}

var distortions = []distortion{
	{
		text:  "Other work took over a quarter of the CPU or disk, so figures are worse",
		gates: []string{nameForeignCPU, nameStealTime, nameForeignIO},
		large: func(_ *Result, g Gate) bool { return g.Amount > largeShare && g.Note != ofWritten },
	},
	{
		text:  "Waiting settings or other work lower all figures; --reps=4 runs each alone",
		gates: []string{nameForeignCPU},
		large: func(r *Result, g Gate) bool { return r.TurnS > 0 && g.Amount > waitingShare },
	},
	{text: "A CPU quota stopped the run again and again, so figures are those of the quota", gates: []string{nameQuota}},
	{
		text:  "The machine was swapping, so figures are worse",
		gates: []string{nameSwap},
		large: func(r *Result, g Gate) bool { return r.severity(g) > swappedPages },
	},
	{
		text:  "Late sends of the load generator make up half of a p99 or more",
		gates: []string{namePacing},
		large: func(r *Result, g Gate) bool { return r.severity(g) >= r.Latency.Response.P99/2 },
	},
	{text: "The load generator was near its CPU limit, so the target may do more", gates: []string{nameGenerator}},
	{text: "Some latencies exceed the histogram, so percentiles are too low", gates: []string{nameRange}},
}

// affects reports whether half of the rounds of some figure have the distortion. Fewer hardly move a median.
func (d distortion) affects(r *Run) bool {
	for _, c := range r.Cells {
		if c.Cell.Fault() == FaultPowerCut && slices.Contains(d.gates, nameForeignCPU) {
			continue // the simulated drive counts as other work
		}
		for _, part := range []Part{PartClosed, PartOpen} {
			var hit, rounds int
			for _, rep := range c.Reps {
				if res := rep.Part(part); res != nil && res.Valid {
					rounds++
					if d.hits(res) {
						hit++
					}
				}
			}
			if hit > 0 && 2*hit >= rounds {
				return true
			}
		}
	}
	return false
}

func (d distortion) hits(r *Result) bool {
	return slices.ContainsFunc(r.FailedGates(), func(g Gate) bool {
		return slices.Contains(d.gates, g.Name) && (d.large == nil || d.large(r, g))
	})
}

// Distortions returns a sentence for each condition of the machine or the load generator that changes what a figure means.
func (r *Run) Distortions() (said []string) {
	for _, d := range distortions {
		if d.affects(r) {
			said = append(said, d.text+".")
		}
	}
	return said
}

// largeFall is more than the throughput of a healthy round moves on a shared machine.
const largeFall = 1.0 / 3

// Fall returns the largest share by which the throughput at full speed fell from the first third of a round to the last.
// It is 0 unless that is a third or more.
func (s *CellSummary) Fall() (share float64) {
	for _, rep := range s.counted {
		for _, phase := range rep.Part(s.Part).Phases {
			// Archives have no series, so the note is the only record.
			var percent float64
			if _, err := fmt.Sscanf(phase.Note, "not_steady: the rate moved by %f", &percent); err == nil {
				share = max(share, -percent/100)
			}
		}
	}
	if s.Part != PartClosed || share < largeFall {
		return 0
	}
	return share
}

// tailSteal is the share of the cores from which on steal time can set a p99: it comes as stalls of milliseconds.
const tailSteal = 0.01

// Steal returns the share of the cores that the hypervisor took in at least half of the rounds; 0 if that is too little to
// raise a latency.
func (s *CellSummary) Steal() float64 {
	var shares []float64
	for _, rep := range s.counted {
		r := rep.Part(s.Part)
		stolen := share(r.Resources.StealS, float64(s.cpus)*r.spanS())
		if len(r.Hosts) > 0 {
			stolen = r.worstHost(func(h HostUse) *float64 { return h.StealS })
		}
		shares = append(shares, orZero(stolen))
	}
	slices.Sort(shares)
	if len(shares) == 0 || shares[len(shares)/2] <= tailSteal {
		return 0
	}
	return shares[len(shares)/2]
}

// Caveat returns in a few words why a verdict may not do the cell justice; "" without a reason. That the load did not
// saturate it matters only among systems: between settings it is part of the question.
func (s *CellSummary) Caveat(amongSystems bool) string {
	switch {
	case s.Grade == GradeNotSustained:
		return string(s.Grade)
	case s.compiling() >= CompilingCores:
		return "cold JVM"
	case s.Bottleneck == BottleneckGenerator:
		return "limited by the load generator"
	case s.Fall() > 0 && (!amongSystems || s.Unranked == ""):
		return "throughput fell within a round"
	case !amongSystems || s.Unranked == "":
		return ""
	case s.Bottleneck.OfLoad():
		return "not saturated"
	}
	return "slower under rmqbench than under its own tool"
}
