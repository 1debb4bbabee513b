package meter

import (
	"slices"
	"time"
)

const (
	maxPace   = 3   // the most doublings of the timeouts
	paceTrips = 5   // round trips that fit into the heartbeat timeout
	paceCalm  = 120 // measurements in a row that must allow a step down
)

// Pace makes the timeouts of the library follow the round trips between the members. A heartbeat and its response take
// one round trip, plus the library's pause between two heartbeats. A leader whose lease is shorter does not lead for long,
// and over slower links no member leads at all. The zero value leaves the timeouts as configured.
type Pace struct {
	step int
	calm int
}

// Step takes a round trip, and returns how often the configured heartbeat timeout must be doubled. That rises at once, and
// falls after the links have been fast for a while.
func (p *Pace) Step(trip, beat time.Duration) int {
	need := paceFor(trip, beat)
	// A step down needs twice the margin, so that a round trip near a threshold does not change the step back and forth.
	relaxed := paceFor(2*trip, beat)
	p.calm++
	switch {
	case need > p.step:
		*p = Pace{step: need}
	case relaxed >= p.step:
		p.calm = 0
	case p.calm >= paceCalm:
		*p = Pace{step: relaxed}
	}
	return p.step
}

// LeaseHolds reports whether a leader with this heartbeat timeout keeps its lease, though with less margin than [Pace] asks for.
func LeaseHolds(trip, beat time.Duration) bool { return 2*trip <= beat }

// paceFor returns the number of times that beat must be doubled to cover trip with its margin.
func paceFor(trip, beat time.Duration) int {
	step := 0
	for step < maxPace && paceTrips*trip > beat<<step {
		step++
	}
	return step
}

// MajorityTrip returns the round trip to the quickest voters that make a majority with this member, or 0. trips has one
// for each voter, which is 0 for this member and for those that are not measured; the call reorders them.
func MajorityTrip(trips []time.Duration) time.Duration {
	others := max(len(trips)/2, 1)
	trips = slices.DeleteFunc(trips, func(d time.Duration) bool { return d == 0 })
	if len(trips) == 0 {
		return 0
	}
	slices.Sort(trips)
	return trips[min(others, len(trips))-1]
}
