//go:build drills

package drills

import (
	"time"

	"rmq/internal/lab/cluster"
	"rmq/internal/measure/results"
)

// F40
func cutReplication(x *trial) {
	x.up()
	leader := x.awaitLeader()
	for _, s := range []cluster.LinkState{{Hole: true}, {Reset: true}} {
		x.cutOff(leader, s)
	}
	x.settle()
}

// cutOff changes the links of the master of a pair for a while.
func (x *trial) cutOff(leader *node, s cluster.LinkState) {
	x.Helper()
	x.moment(300 * time.Millisecond)
	x.strike()
	slave := x.others(leader)[0]
	x.between(leader, slave, s)
	if !x.waitsForSlave() {
		x.resumes(15 * time.Second)
	}
	time.Sleep(2*time.Second + time.Duration(x.rnd.Int64N(int64(2*time.Second)))) // how long the link is cut
	x.between(leader, slave, cluster.LinkState{})
	if x.waitsForSlave() {
		x.goesOn(0)
	}
	x.l.awaitAcks(x, 50)
	x.awaitPartner()
}

// F41
func (x *trial) isolateLeader() {
	x.Helper()
	leader := x.event(results.FaultPartition, 3*time.Second) // how long there are two who may think they lead
	x.rules(leader)
	x.caughtUpUnderLoad(leader)
}

// F42
func oneWays(x *trial) {
	x.up()
	leader := x.awaitLeader()
	others := x.others(leader)
	cuts := []func(){
		func() { x.link(leader, others[0]).Set(cluster.LinkState{Hole: true}) },
		func() { x.link(others[1], leader).Set(cluster.LinkState{Hole: true}) },
		func() { x.between(others[0], others[1], cluster.LinkState{Hole: true}) }, // the leader is the bridge
		func() { x.link(leader, others[0]).Set(cluster.LinkState{Mute: true}) },
		func() { x.isolate(leader, cluster.LinkState{Deaf: true}) },
	}
	if x.takesOver { // the witness is the bridge
		cuts = []func(){
			func() { x.between(leader, others[0], cluster.LinkState{Mute: true}) },
			func() { x.between(leader, others[0], cluster.LinkState{Deaf: true}) },
			func() { x.isolate(x.awaitLeader(), cluster.LinkState{Deaf: true}) },
		}
	}
	for _, cut := range cuts {
		x.awaitPartner()
		x.strike()
		cut()
		x.resumes(20 * time.Second)
		time.Sleep(time.Second) // how long it lasts
		x.setLinks(cluster.LinkState{})
		x.goesOn(30)
	}
	x.settle()
}

// F43
func flap(x *trial) {
	x.up()
	x.strike()
	for range 12 {
		for _, k := range x.lab.Links("") {
			if x.rnd.IntN(2) == 0 {
				k.Set([]cluster.LinkState{{Reset: true}, {Hole: true}, {Mute: true}}[x.rnd.IntN(3)])
			}
		}
		time.Sleep(time.Duration(50+x.rnd.IntN(250)) * time.Millisecond) // how fast they flap
		x.setLinks(cluster.LinkState{})
		time.Sleep(time.Duration(50+x.rnd.IntN(250)) * time.Millisecond) // how fast they flap
	}
	x.goesOn(50)
	x.settle()
}

// F44
func slowLinks(x *trial) {
	x.up()
	for _, s := range []cluster.LinkState{{Delay: 2 * time.Millisecond}, {Delay: 20 * time.Millisecond}, {Delay: 200 * time.Millisecond}, {BytesPerSec: 125_000}} {
		x.strike()
		x.setLinks(s)
		x.resumes(20 * time.Second)
		time.Sleep(2 * time.Second) // how long it lasts
		x.setLinks(cluster.LinkState{})
		x.goesOn(0)
	}
	x.settle()
}
