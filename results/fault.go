package results

// FactorFault is the key in [Cell].Extra of the fault that ends each load of the cell.
const FactorFault = "fault"

// Kinds of faults: the levels of [FactorFault].
const (
	FaultKill     = "kill"     // SIGKILL of the leader, which stays dead if another node can replace it
	FaultFreeze   = "freeze"   // SIGSTOP of the leader for a fixed time
	FaultPowerCut = "powercut" // all nodes lose power at once, and start again
)

// Fault returns the kind of the cell's fault, or "" if it has none.
func (c Cell) Fault() string { return c.Extra[FactorFault] }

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
	// OutageS is the time from the fault, or from the return of the power, to the next acknowledgement; nil if none came.
	OutageS *float64 `json:"outage_s,omitempty"`
	// Why is the reason why the system did not come back, or its messages could not be read; otherwise "".
	Why string `json:"why,omitempty"`
}
