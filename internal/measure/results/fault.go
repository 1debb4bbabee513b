package results

import (
	"fmt"
	"maps"
)

// FactorFault is the key in [Cell].Extra of the fault that ends each load of the cell.
const FactorFault = "fault"

// Kinds of faults: the levels of [FactorFault].
const (
	FaultKill     = "kill"     // SIGKILL of the leader, which stays dead if another node can replace it
	FaultFreeze   = "freeze"   // SIGSTOP of the leader for a fixed time
	FaultPowerCut = "powercut" // all nodes lose power at once, and start again
	FaultMachine  = "machine"  // the leader falls silent for good: its store and its unsent bytes are gone
)

// Fault returns the kind of the cell's fault, or "" if it has none.
func (c Cell) Fault() string { return c.Extra[FactorFault] }

// WithoutFault returns the cell with the same setting and no fault.
func (c Cell) WithoutFault() Cell {
	c.Extra = maps.Clone(c.Extra)
	delete(c.Extra, FactorFault)
	return c
}

// RulesOutLoss reports whether every message that was acknowledged in that class must survive the cell's fault.
func RulesOutLoss(c Cell, class Class) bool {
	kill, powerOne, powerAll := class.Survives()
	switch c.Fault() {
	case FaultPowerCut:
		return powerAll == "yes"
	case FaultMachine:
		return powerOne == "yes" // without waiting for that node to return
	}
	replaced := c.Fault() == FaultKill || c.Mode().FailsOver()
	return kill == "yes" && (!replaced || !c.Mode().Lags())
}

// NeedsOperator reports whether the cell's fault takes the leader away, and no other node replaces it by itself. A service
// manager can restart a single node after a kill.
func (c Cell) NeedsOperator() bool {
	gone := c.Fault() == FaultMachine || c.Fault() == FaultKill && c.Mode().HasSlaves()
	return gone && !c.Mode().FailsOver()
}

// Fault holds the effects of the fault at the end of a measured phase. Each round is one trial.
type Fault struct {
	Kind  string `json:"kind"`
	Acked int64  `json:"acked"` // over all phases
	Lost  int64  `json:"lost"`  // acknowledged, and missing from queues that were read to their end
	// LostS is the time from the acknowledgement of the oldest lost message to the fault.
	LostS float64 `json:"lost_s"`
	// Unread counts the acknowledged messages that could not be looked for. If there are any, the loss is unknown.
	Unread     int64 `json:"unread,omitempty"`
	Duplicated int64 `json:"duplicated"`
	Corrupted  int64 `json:"corrupted,omitempty"` // delivered with another body
	// OutageS is the time from the fault, or from the return of the power, to the end of the longest silence that began
	// within 300 ms; nil if acknowledgements did not resume, or if a machine was lost and [Cell.NeedsOperator].
	OutageS *float64 `json:"outage_s,omitempty"`
	// Why is the reason why the system did not come back, or its messages could not be read; otherwise "".
	Why string `json:"why,omitempty"`
}

const nameFault = "fault"

// faultGate checks the durability class against the audit after a fault. A loss that the class allows is only a figure.
func faultGate(l *gateList, c Cell, r *Result) {
	const limit = "no loss that the class rules out"
	f := r.Fault
	audit := Verify{Acked: f.Acked, Lost: f.Lost, Unread: f.Unread, Corrupted: f.Corrupted}
	switch {
	case f.Acked == 0:
		l.unverified(nameFault, limit, "nothing was acknowledged before the fault")
	case f.Corrupted > 0 || f.Lost+f.Unread > 0 && RulesOutLoss(c, r.Class):
		g := l.add(nameFault, audit.Said(), limit, false)
		g.Breaks = true
		g.Note = fmt.Sprintf("after --fault=%s, %s, which %s (%s) rules out", f.Kind, g.Value, r.Class, r.Class.Means())
		if f.Why != "" {
			g.Note += "; " + f.Why
		}
	case f.Unread > 0:
		l.unverified(nameFault, limit, f.Why)
	default:
		l.add(nameFault, fmt.Sprintf("lost %d of %d", f.Lost, f.Acked), limit, true).Breaks = true
	}
}

// unanswered returns the number of messages that never got a response. A fault ends the load while some are in flight.
func (r *Result) unanswered() int64 {
	if r.Fault != nil {
		return 0
	}
	return r.Counts.Unfinished
}
