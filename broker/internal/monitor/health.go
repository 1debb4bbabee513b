package monitor

import (
	"fmt"
	"slices"
	"time"

	"rmq/broker/internal/node"
	"rmq/internal/steady"
	"rmq/remoting/protocol"
	"rmq/replication"
)

// Alive returns the reasons to replace the process: faults that it cannot recover from. A stalled disk is not one.
// The next process would wait for it too, and this one resumes by itself.
func (svc *Service) Alive() []string {
	if err := svc.Poison.Load(); err != nil {
		why := fmt.Sprintf("the store has failed: %v: start the broker again, it recovers what is on the disk", *err)
		return []string{why}
	}
	return nil
}

// quietMaster is the silence after which a slave counts as cut off from its master. Apache's master sends something
// every 5 seconds.
const quietMaster = 15 * time.Second

// unready returns the reasons why a node cannot play its part in replication.
func unready(st replication.Status) []string {
	inSync := func(p replication.Peer) bool {
		return p.InSync
	}
	syncMaster := st.Role == replication.Leader && st.Mode.Properties().WaitsForSlave()

	switch {
	case st.Role == replication.ReadOnly:
		return []string{"no messages are taken: " + st.Why}
	case syncMaster && !slices.ContainsFunc(st.Peers, inSync):
		return []string{"no slave is in sync, so sends fail with SLAVE_NOT_AVAILABLE: start one, or see mqadmin haStatus"}
	case st.Refilling:
		return []string{"this member is copying the log and has no vote yet: do not stop another one meanwhile"}
	case st.Role == replication.Follower && st.Quiet < 0:
		return []string{"this slave has not found its master yet"}
	case st.Role == replication.Follower && st.Quiet > quietMaster:
		why := fmt.Sprintf("this slave has heard nothing of its master for %v: start that again, or promote a slave; "+
			"if the master runs, check the link and its MTU",
			st.Quiet.Round(time.Second))
		return []string{why}
	}
	return nil
}

// Notes returns faults that an operator should mend although the broker is ready. One is a difference between the
// files of members. A rolling change makes them differ for a while, and would stall if the first member became unready.
func (svc *Service) Notes() (notes []string) {
	for _, d := range svc.Reconfig.Differences() {
		if !svc.Reconfig.LetsIn(&d) {
			notes = append(notes, svc.Reconfig.Describe(&d))
		}
	}
	if b := svc.Absent.Load(); b != nil {
		notes = append(notes, b.Err.Error())
	}
	if svc.Damage.WaitsForDisk() {
		notes = append(notes, node.DiskFails)
	}
	if svc.Serving.Load() {
		if i := svc.Impairment(); i.Part != "" && !i.Cut {
			notes = append(notes, i.Why)
		}
	}
	notes = append(notes, svc.clockNotes()...)
	return notes
}

// clockNotes describes a wall clock that disagrees with store times.
func (svc *Service) clockNotes() (notes []string) {
	if step := svc.StoreClock.Ignored(); step != 0 {
		notes = append(notes, fmt.Sprintf("the wall clock has stepped by %v, which store times ignore for %v: correct it if it is wrong",
			step, steady.Patience))
	}
	if !svc.Serving.Load() || svc.Conf().ResetStoreTime {
		return notes
	}
	if ahead := time.UnixMilli(svc.Store.Stats().LastStoreTime).Sub(svc.Clock()); ahead > time.Minute {
		notes = append(notes, fmt.Sprintf("store times are %v ahead of the clock: correct it, or restart each node with resetStoreTime=true",
			ahead.Round(time.Second)))
	}
	return notes
}

// Ready returns the reasons to send the broker no work now.
func (svc *Service) Ready() []string {
	if !svc.Serving.Load() {
		return []string{"the broker is starting or stopping"}
	}

	not := svc.Alive()
	c := svc.Conf()
	known, all := svc.Register.Registrar.Registered()
	if all > 0 && known == 0 {
		text := fmt.Sprintf("none of %d name servers knows the broker, so that clients do not find it: see namesrvAddr=%v",
			all, c.NamesrvAddr)
		if err := svc.Register.Registrar.Failure(); err != nil {
			text += ": " + err.Error()
		}
		not = append(not, text)
	}

	// Alive has already reported a poisoned store. The store and replication may give the same reason; list it once.
	if svc.Poison.Load() == nil {
		if err := svc.Can.State.Refusal(); err != nil {
			not = append(not, "no messages are taken: "+err.Error())
		}
	}
	if i := svc.Impairment(); i.Cut {
		not = append(not, i.Why)
	}
	if why := svc.Storage.WaitsAtCorruption(); why != "" {
		not = append(not, why)
	}
	for _, why := range unready(svc.Store.Status()) {
		if !slices.Contains(not, why) {
			not = append(not, why)
		}
	}

	// Of the differences between members, only missing access control makes this one unready. Notes has the others.
	for _, d := range svc.Reconfig.Differences() {
		if svc.Reconfig.LetsIn(&d) {
			not = append(not, "access control is off at this member: "+svc.Reconfig.Describe(&d))
		}
	}
	if c.BrokerPermission&(protocol.PermRead|protocol.PermWrite) == 0 {
		not = append(not, "brokerPermission allows neither reading nor writing")
	}
	return not
}
