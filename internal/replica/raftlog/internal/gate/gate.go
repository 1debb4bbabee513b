// Package gate names the guards of a raft log, so that tests can switch each off.
package gate

import (
	"fmt"
	"sync/atomic"
)

// Gate is one of the rules that make replication from the page cache equivalent to replication from the
// disk, or one of the guards against what the library gets wrong. Tests switch one off, to show that it
// is needed.
type Gate uint32

// The guards.
const (
	Follower        Gate = 1 << iota // a follower answers once its disk has the entries
	Leader                           // the leader neither sends nor acts on a commit that its own disk lacks
	Inline                           // entries other than messages are synced before they count
	Truncate                         // a cut lowers what is durable before anything else
	Snapshot                         // a snapshot waits for the log below it
	ClampSend                        // hazard H1, where appends leave
	ClampReceive                     // hazard H1, where they come in
	OneVote                          // hazard H2: term and candidate of a vote are one record
	FailForward                      // hazard H3: a refused append breaks the pipeline
	ReplayCommitted                  // hazard H5: the library does not replay what is committed while it starts
	FreshInstance                    // hazard H6: a snapshot is installed by an instance that begins with it
	RestartStuck                     // hazard H7: an instance that refuses to apply is replaced
)

var gateNames = map[string]Gate{
	"follower": Follower,
	"leader":   Leader,
	"inline":   Inline,
	"truncate": Truncate,
	"snapshot": Snapshot,
	"clamp":    ClampSend | ClampReceive,
	"vote":     OneVote,
	"pipeline": FailForward,
	"replay":   ReplayCommitted,
	"install":  FreshInstance,
	"transfer": RestartStuck,
}

// Parse reads the name of a guard: follower, leader, inline, truncate or snapshot, the five gating
// rules, or clamp, vote, pipeline, replay, install or transfer, against what the library gets wrong.
func Parse(name string) (Gate, error) {
	g, ok := gateNames[name]
	if !ok {
		return 0, fmt.Errorf("gate %q: "+
			"use follower, leader, inline, truncate, snapshot, clamp, vote, pipeline, replay, install or transfer", name)
	}
	return g, nil
}

// Set is the set of guards that are switched off; nil and zero: none.
type Set struct{ bits atomic.Uint32 }

// Off reports whether any guard of x is switched off.
func (g *Set) Off(x Gate) bool {
	return g != nil && Gate(g.bits.Load())&x != 0
}

// SwitchOff adds x to the set.
func (g *Set) SwitchOff(x Gate) {
	g.bits.Or(uint32(x))
}

// Reset switches all guards on again.
func (g *Set) Reset() {
	g.bits.Store(0)
}
