package results

import (
	"fmt"
	"maps"

	"rmq/internal/measure/factor"
	"rmq/internal/measure/nextack"
)

// FactorFault is the key in [Cell].Extra of the fault that ends each load of the cell.
const FactorFault = "fault"

// Kinds of faults: the levels of [FactorFault].
const (
	FaultKill     = "kill"     // SIGKILL of the leader, which stays dead if another node can replace it
	FaultFreeze   = "freeze"   // SIGSTOP of the leader for a fixed time
	FaultPowerCut = "powercut" // all nodes lose power at once, and start again
	FaultMachine  = "machine"  // the leader falls silent for good: its store and its unsent bytes are gone

	FaultStop           = "stop"             // SIGTERM of the leader
	FaultHandover       = "handover"         // the leader is asked to hand over
	FaultPartition      = "partition"        // the links of the leader to the other nodes are cut
	FaultSlow           = "slow"             // the traffic of one replica is delayed
	FaultMTU            = "mtu"              // the links of the leader to its followers pass small packets only
	FaultSlowLeaderDisk = "slow-leader-disk" // the syncs of the leader are slow
	FaultSlowAllDisks   = "slow-all-disks"   // the syncs of all nodes are slower still
)

// The tools of runs that measure only faults.
const (
	ToolFailover = "rmqbench failover"
	ToolPowerCut = "rmqbench powercut"
)

// Fault returns the kind of the cell's fault, or "" if it has none.
func (c Cell) Fault() string { return c.Extra[FactorFault] }

// WithoutFault returns the cell with the same setting and no fault.
func (c Cell) WithoutFault() Cell {
	c.Extra = maps.Clone(c.Extra)
	for _, name := range []string{FactorFault, factor.FaultTime, factor.After, factor.Prefill} {
		delete(c.Extra, name)
	}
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
	replaced := c.endsLeader() || c.Mode().FailsOver()
	return kill == "yes" && (!replaced || !c.Mode().Lags())
}

// NeedsOperator reports whether the cell's fault takes the leader away, and no other node replaces it by itself. A service
// manager can restart a single node after a kill.
func (c Cell) NeedsOperator() bool {
	gone := c.Fault() == FaultMachine || c.endsLeader() && c.Mode().HasSlaves()
	return gone && !c.Mode().FailsOver()
}

func (c Cell) endsLeader() bool { return c.Fault() == FaultKill || c.Fault() == FaultStop }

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

	// Only a sick leader has these.
	Latency   *nextack.Latency `json:"latency,omitempty"`
	Elections *int64           `json:"elections,omitempty"` // the terms that began during the fault, if the mode elects

	Clients []ClientFault `json:"clients,omitempty"` // beside the system's own
}

// ClientFault holds the effects of a fault on a further kind of client, as in [Fault].
type ClientFault struct {
	Client  string           `json:"client"`
	OutageS *float64         `json:"outage_s,omitempty"`
	Latency *nextack.Latency `json:"latency,omitempty"`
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
