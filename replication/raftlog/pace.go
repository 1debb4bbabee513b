package raftlog

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"rmq/internal/run"
	"rmq/replication/raftlog/internal/transport"
)

// The timeouts of the library follow the round trips between the nodes. A heartbeat and its answer take one round
// trip, plus the library's pause between two heartbeats. A leader whose lease is shorter does not lead for long, and
// over slower links no node leads at all. While the links are fast the timeouts are as configured.
//
// They change in steps, and each step doubles them. The lease is fixed for the life of an instance, so a step replaces
// the instance. Two round trips count: the one that a node needs to reach a majority, and the one to its leader. So
// one slow node has longer timeouts and does not slow the others down.
const (
	maxPace   = 3   // the most doublings of the timeouts
	paceTrips = 5   // round trips that fit into the heartbeat timeout
	paceCalm  = 120 // measurements in a row that must allow a step down
)

// paceFor returns the number of times that beat must be doubled to cover trip with its margin.
func paceFor(trip, beat time.Duration) int {
	step := 0
	for step < maxPace && paceTrips*trip > beat<<step {
		step++
	}
	return step
}

// heartbeat is the heartbeat timeout at present: as configured, or doubled for slow links.
func (n *Node) heartbeat() time.Duration {
	return n.o.HeartbeatTimeout << n.paced.Load()
}

// pace keeps measuring the round trips to all peers, and changes the timeouts when those require it. Longer
// ones are taken at once, shorter ones after the links have been fast for a while.
func (n *Node) pace(ctx context.Context) error {
	calm := 0
	for range run.Ticks(ctx, n.o.times.measure) {
		toMajority, toLeader := n.roundTrips()
		n.majorityTrip.Store(int64(toMajority))
		if best := time.Duration(n.fitness.bestTrip.Load()); toMajority > 0 && (best == 0 || toMajority < best) {
			n.fitness.bestTrip.Store(int64(toMajority))
		}
		trip := max(toMajority, toLeader)
		need := paceFor(trip, n.o.HeartbeatTimeout)
		// A step down needs twice the margin, so that a round trip near a threshold does not change the step back
		// and forth.
		relaxed := paceFor(2*trip, n.o.HeartbeatTimeout)
		now := int(n.paced.Load())
		switch {
		case need > now:
			calm = 0
			n.repace(ctx, need)
		case relaxed < now:
			calm++
			if calm >= paceCalm {
				calm = 0
				n.repace(ctx, relaxed)
			}
		default:
			calm = 0
		}

		for _, p := range n.net.Known() {
			p.Measure()
		}
	}
	return nil
}

// roundTrips returns those that the timeouts of this node have to cover: to the quickest voters that make a majority
// with it, and to the leader. 0 if they have not been measured.
func (n *Node) roundTrips() (toMajority, toLeader time.Duration) {
	servers := n.members.Servers()
	leader := raft.ServerID(n.Status().Leader)

	voters := 0
	var taken []time.Duration
	for _, s := range servers {
		if s.Suffrage == raft.Voter {
			voters++
		}
		if string(s.ID) == n.net.Self() {
			continue
		}
		trip := n.net.Peer(s.ID, s.Address).Trip()
		if trip > 0 && s.Suffrage == raft.Voter {
			taken = append(taken, trip)
		}
		if s.ID == leader {
			toLeader = trip
		}
	}

	if len(taken) > 0 {
		slices.Sort(taken)
		// This node is one of the majority, so it needs voters/2 others.
		others := min(max(voters/2, 1), len(taken))
		toMajority = taken[others-1]
	}
	return toMajority, toLeader
}

// repace replaces the instance by one with other timeouts. A leader hands over first.
func (n *Node) repace(ctx context.Context, step int) {
	old := n.heartbeat()
	if n.prop.current() != nil {
		hctx, cancel := context.WithTimeout(ctx, n.o.times.drain+2*old)
		err := n.Handover(hctx)
		if err != nil && ctx.Err() == nil {
			n.o.Logger.Info("the timeouts change; no other member took the lead for that moment", "error", err)
		}
		cancel()
	}
	if ctx.Err() != nil {
		return
	}

	n.paced.Store(int32(step))
	n.net.Patience.Store(int64(n.heartbeat() / 2))
	n.o.Logger.Warn("the timeouts of this node follow the round trips to the others",
		"heartbeat timeout", n.heartbeat(), "before", old)

	n.mu.Lock()
	closing := n.closing
	n.mu.Unlock()
	if n.instance.Load() == nil || closing {
		return // the next one has them
	}
	err := n.restartRaft(nil)
	if err != nil && !errors.Is(err, transport.ErrNotReady) && ctx.Err() == nil {
		n.fatal(err)
	}
}
