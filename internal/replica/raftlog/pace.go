package raftlog

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"rmq/internal/base/run"
	"rmq/internal/replica/raftlog/internal/meter"
)

// heartbeat is the heartbeat timeout at present: as configured, or doubled for slow links.
func (n *Node) heartbeat() time.Duration {
	return n.o.HeartbeatTimeout << n.paced.Load()
}

// maxPatience limits what a configured heartbeat timeout adds to a call. A stop waits for the calls to frozen members.
const maxPatience = 2 * time.Second

// setPace doubles the configured timeouts step times: that of heartbeats, and that of a call to a peer.
func (n *Node) setPace(step int) {
	n.paced.Store(int32(step))
	n.net.Patience.Store(int64(min(n.o.HeartbeatTimeout/2, maxPatience) << step))
}

// pace keeps measuring the round trips to all peers, and changes the timeouts when those require it.
func (n *Node) pace(ctx context.Context) error {
	var pace meter.Pace
	for range run.Ticks(ctx, n.o.times.measure) {
		toMajority, toLeader := n.roundTrips()
		n.majorityTrip.Store(int64(toMajority))
		step := pace.Step(max(toMajority, toLeader), n.o.HeartbeatTimeout)
		// A busy leader has long round trips too, and a hand-over would add to its load.
		later := step > int(n.paced.Load()) && n.prop.current() != nil && meter.LeaseHolds(toMajority, n.heartbeat())
		if step != int(n.paced.Load()) && !later && !n.o.times.unpaced {
			n.repace(ctx, step)
		}
		for _, p := range n.net.Known() {
			p.Measure()
		}
	}
	return nil
}

// roundTrips returns those that the timeouts of this node have to cover, or 0 if they have not been measured. So one slow
// node has longer timeouts, and does not slow the others down.
func (n *Node) roundTrips() (toMajority, toLeader time.Duration) {
	leader := raft.ServerID(n.Status().Leader)
	var toVoters []time.Duration
	for _, s := range n.members.Servers() {
		var trip time.Duration
		if string(s.ID) != n.net.Self() {
			trip = n.net.Peer(s.ID, s.Address).Trip()
		}
		if s.Suffrage == raft.Voter {
			toVoters = append(toVoters, trip)
		}
		if s.ID == leader {
			toLeader = trip
		}
	}
	return meter.MajorityTrip(toVoters), toLeader
}

// repace replaces the instance by one with other timeouts, because its lease is fixed. A leader hands over first.
func (n *Node) repace(ctx context.Context, step int) {
	old := n.heartbeat()
	err := n.stepDown(ctx)
	if ctx.Err() != nil {
		return
	}
	if err != nil {
		n.o.Logger.Info("the timeouts change; no other member took the lead for that moment", "error", err)
	}

	n.setPace(step)
	n.o.Logger.Warn("the timeouts of this node follow the round trips to the others",
		"heartbeat timeout", n.heartbeat(), "before", old)

	if n.instance.Load() != nil && !n.closing.Load() { // else the next instance has them
		n.renewRaft()
	}
}
