// Package nextack defines the outage that every command of rmqbench reports: the time from a fault until a client has
// acknowledgements again.
//
// The first acknowledgement after a fault would be too optimistic. A signal takes effect a moment after it is sent, and a
// leader that is asked to stop serves for a little longer. So the outage ends with the longest silence that begins
// within [Onset] of the fault:
//
//	      fault                       Onset
//	acks  | | | | |               | | |:| |          | | | |
//	        0     └── silence ────┘    :  └─ later ──┘
//	        └─────── outage ──────┘
//
// A silence is a time without an acknowledgement in which a message waits or has failed. The pause between two messages
// is no silence, so the rule is the same at any rate.
package nextack

import (
	"cmp"
	"math"
	"slices"
	"time"
)

const (
	// Onset is the time in which a fault takes effect. The outage is final once a message that was sent later has been
	// acknowledged.
	Onset = 300 * time.Millisecond
	// Baseline is the time before a fault that shows the usual behaviour.
	Baseline = time.Second
	// Never is the time of something that did not happen.
	Never = math.MaxInt64
)

// Send is one message of a client, with its times in ns since the fault.
type Send struct {
	Due, Sent int64
	Done      int64 // when it got its response, or Never
	Failed    bool
}

// After returns the end of the outage in ns since the fault, or Never if it lasted until the observation ended.
//
// A silence is put down to the fault if it is longer than late, or than any in the baseline. Without such a silence,
// the outage ends with the first acknowledgement of a message that was sent after the fault.
func After(sends []Send, until, late int64) int64 {
	sends = slices.Clone(sends)
	var longest silence
	usual := int64(Never)
	for _, s := range silences(sends, until) {
		switch {
		case s.end < -int64(Baseline):
		case s.end < 0 && usual == Never:
			usual = s.length
		case s.end < 0:
			usual = max(usual, s.length)
		case s.begin < int64(Onset) && s.length > longest.length:
			longest = s
		}
	}

	first := int64(Never)
	for _, s := range sends {
		if !s.Failed && s.Sent >= 0 && s.Done <= until {
			first = min(first, s.Done)
		}
	}
	if longest.length > min(usual, late) {
		return max(first, longest.end)
	}
	return first
}

type silence struct {
	begin, length int64
	end           int64 // an acknowledgement, or Never
}

// silences returns the silence before each acknowledgement and the one after the last, oldest first. It sorts sends.
func silences(sends []Send, until int64) (all []silence) {
	slices.SortFunc(sends, func(a, b Send) int { return cmp.Compare(a.Done, b.Done) })
	end := int64(Never)
	waiting := int64(Never) // the first due time of the messages with a later response
	add := func(lastAck int64) {
		begin := max(lastAck, waiting)
		all = append(all, silence{begin: begin, length: min(end, until) - begin, end: end})
	}
	for _, s := range slices.Backward(sends) {
		if !s.Failed && s.Done <= until {
			add(s.Done)
			end = s.Done
		}
		waiting = min(waiting, s.Due)
	}
	add(math.MinInt64)
	slices.Reverse(all)
	return all
}
