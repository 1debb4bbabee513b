package results

import (
	"cmp"
	"fmt"
)

const nameKill = "kill"

// KillFault describes how the target broke the guarantee of its class under a kill or the fault of its cell; "" if it did not.
func (r *Result) KillFault() string {
	for _, g := range r.FailedGates() {
		if g.Name == nameFault {
			return g.Note
		}
	}
	if r.AfterKill == nil {
		return ""
	}
	v := *r.AfterKill
	if r.Class == ClassD0b {
		v.Lost = 0
	}
	if v.OK() {
		return ""
	}
	return "after a kill, " + cmp.Or(v.Said(), "log and queues differ")
}

// killGate checks the durability class against the audit after a kill.
func killGate(l *gateList, r *Result) {
	const limit = "no loss that the class rules out"
	switch v := r.AfterKill; {
	case v == nil:
	case v.Acked == 0:
		l.unverified(nameKill, limit, "nothing was acknowledged before the kill")
	default:
		fault := r.KillFault()
		l.require(nameKill, fmt.Sprintf("lost %d of %d", v.Lost+v.Unread, v.Acked), limit, fault == "", fault)
	}
}
