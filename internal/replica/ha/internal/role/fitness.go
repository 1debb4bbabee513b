package role

import "strings"

// Fitness has the reasons why a node should not lead. The zero value is fit.
type Fitness uint32

// The reasons.
const (
	Declining Fitness = 1 << iota // its broker would serve no clients
	Stopping
	Full
	Stalled // its disk hangs or has failed
)

// Has reports whether f has one of the reasons.
func (f Fitness) Has(reasons Fitness) bool {
	return f&reasons != 0
}

// claims reports whether the node takes over from a partner that is lost. One that declines or stops does, and hands the
// lead back when it can.
func (f Fitness) claims() bool {
	return !f.Has(Full | Stalled)
}

// succeeds reports whether the node takes over from a master that stops.
func (f Fitness) succeeds() bool {
	return !f.Has(Stopping | Full | Stalled)
}

func (f Fitness) String() string {
	var all []string
	for i, why := range []string{"it could serve no clients", "it is stopping", "its disk is full", "its disk is stalled or has failed"} {
		if f.Has(1 << i) {
			all = append(all, why)
		}
	}
	return strings.Join(all, ", and ")
}
