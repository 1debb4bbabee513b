package raftlog

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"rmq/internal/run"
)

// The timeouts of the library follow the round trips between the nodes. A heartbeat and its answer take one round
// trip, plus the library's pause between two heartbeats. A leader whose lease is shorter does not lead for long, and
// over slower links no node leads at all. While the links are fast the timeouts are as configured.
//
// They change in steps, and each step doubles them. The lease is fixed for the life of an instance, so a step replaces
// the instance. Two round trips count: the one that a node needs to reach a majority, and the one to its leader. So
// one slow node has longer timeouts and does not slow the others down.
const (
	maxPace     = 3         // the most doublings of the timeouts
	paceTrips   = 5         // round trips that fit into the heartbeat timeout
	paceSamples = 4         // the shortest of this many round trips counts: a stalled machine is not a slow link
	paceCalm    = 120       // measurements in a row that must allow a step down
	paceTimeout = deadAfter // of a measurement
)

// trips are the newest round trips to a peer. Its peer's mu guards it.
type trips struct {
	taken [paceSamples]time.Duration
	n     int
}

// add takes a measurement.
func (r *trips) add(d time.Duration) {
	r.taken[r.n%paceSamples] = d
	r.n++
}

// least is the shortest of the newest round trips, 0 as long as there are too few.
func (r *trips) least() time.Duration {
	if r.n < paceSamples {
		return 0
	}
	return slices.Min(r.taken[:])
}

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

		for _, p := range n.net.known() {
			p.measure()
		}
	}
	return nil
}

// roundTrips returns those that the timeouts of this node have to cover: to the quickest voters that make a majority
// with it, and to the leader. 0 if they have not been measured.
func (n *Node) roundTrips() (toMajority, toLeader time.Duration) {
	n.mu.Lock()
	servers := n.config.Servers
	n.mu.Unlock()
	leader := raft.ServerID(n.Status().Leader)

	voters := 0
	var taken []time.Duration
	for _, s := range servers {
		if s.Suffrage == raft.Voter {
			voters++
		}
		if string(s.ID) == n.net.self() {
			continue
		}
		trip := n.net.peer(s.ID, s.Address).trip()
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

// trip is the round trip to a peer that is connected; 0 if it has not been measured.
func (p *peer) trip() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.control == nil {
		return 0
	}
	return p.trips.least()
}

// measure takes the time of a round trip and fetches the peer's vitals, unless the last one has not ended.
func (p *peer) measure() {
	if !p.online() || !p.measuring.CompareAndSwap(false, true) {
		return
	}
	p.net.group.TryGo("measure", func(context.Context) error {
		defer p.measuring.Store(false)
		var pong vitals
		began := time.Now()
		if err := p.askWithin(paceTimeout, kindPing, []byte{}, &pong); err != nil {
			return nil // it is measured again
		}
		p.mu.Lock()
		p.trips.add(time.Since(began))
		p.vitals = pong
		p.mu.Unlock()
		return nil
	})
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
	n.net.patience.Store(int64(n.heartbeat() / 2))
	n.o.Logger.Warn("the timeouts of this node follow the round trips to the others",
		"heartbeat timeout", n.heartbeat(), "before", old)

	n.mu.Lock()
	closing := n.closing
	n.mu.Unlock()
	if n.instance.Load() == nil || closing {
		return // the next one has them
	}
	err := n.restartRaft(nil)
	if err != nil && !errors.Is(err, errNotReady) && ctx.Err() == nil {
		n.fatal(err)
	}
}
