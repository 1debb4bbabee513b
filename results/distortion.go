package results

import (
	"slices"
)

const (
	// largeShare is the part of the cores or of the disk from which on other work changes what a figure means.
	largeShare = 0.25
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
	case !amongSystems || s.Unranked == "":
		return ""
	case s.Bottleneck.OfLoad():
		return "not saturated"
	}
	return "slower under rmqbench than under its own tool"
}
