package raftlog

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"rmq/internal/run"
	"rmq/replication/raftlog/internal/serverid"
	"rmq/replication/raftlog/internal/transport"
)

// The library keeps a leader for as long as its heartbeats arrive. This file and starve.go replace one that cannot
// commit, or that is much slower than a follower. All limits are relative to the other members, so a group that is slow
// throughout keeps its leader. None of it affects safety: a wrong verdict costs an election.

const (
	// A member is much slower than another if it takes slowFactor times as long, and a margin more.
	slowFactor = 4
	diskMargin = 25 * time.Millisecond
	linkMargin = 100 * time.Millisecond

	// slowWrite is reported even if all members are that slow.
	slowWrite = 500 * time.Millisecond

	// An election takes two syncs in a row, and a third if a voter is busy with one.
	electionSyncs      = 3
	maxElectionTimeout = 15 * time.Second
)

// The parts that can be impaired.
const (
	partDisk = "disk"
	partLink = "link"
)

// impairment is a fault that keeps a running node from leading well.
type impairment struct {
	part, why string
	cut       bool // entries do not get through at all
}

// fitness is the verdict of a node about itself. An unfit node leaves elections to the others, and gets no hand-over.
type fitness struct {
	impaired atomic.Pointer[impairment] // nil: none
	starves  atomic.Bool                // at the last look this leader's entries did not reach a follower
	bestTrip atomic.Int64               // the shortest round trip to a majority so far, in nanoseconds; 0: none
	declines atomic.Bool                // see [Node.DeclineLead]

	mu         sync.Mutex
	restsUntil time.Time // it was impaired or stalled not long ago
}

func (f *fitness) unfit(now time.Time) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.impaired.Load() != nil || f.declines.Load() || now.Before(f.restsUntil)
}

func (f *fitness) rest(d time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.restsUntil = time.Now().Add(d)
}

// DeclineLead makes this node leave elections to the others and get no hand-over, or ends that. It is still elected if
// no other member can be.
func (n *Node) DeclineLead(decline bool) {
	n.fitness.declines.Store(decline)
}

// Impairment returns what slows this node down, "disk" or "link", and a line for the operator; "" if nothing does. cut is
// set if its entries do not reach the other members at all.
func (n *Node) Impairment() (part, why string, cut bool) {
	if i := n.fitness.impaired.Load(); i != nil {
		return i.part, i.why, i.cut
	}
	if write := n.disk.median(); write > slowWrite {
		return partDisk, fmt.Sprintf("the disk is slow: a write takes %v: check that of %s", rounded(write), n.o.dir()), false
	}
	if i := n.slowedLink(); i != nil {
		return i.part, i.why, false
	}
	return "", "", false
}

// slowedLink describes links that have become much slower than they were, and than those of another member. The verdict
// of outpaced misses them at a follower, and at a leader that has handed over to change its timeouts. A member that has
// always been far away is not impaired.
func (n *Node) slowedLink() *impairment {
	mine := transport.Vitals{Trip: time.Duration(n.majorityTrip.Load())}
	best := transport.Vitals{Trip: time.Duration(n.fitness.bestTrip.Load())}
	if slowerPart(&mine, &best) == "" {
		return nil
	}
	if faster := n.fasterVoters(&mine); len(faster) > 0 {
		return n.slowerThan(&mine, &faster[0])
	}
	return nil
}

func rounded(d time.Duration) time.Duration { return d.Round(100 * time.Microsecond) }

// impair records and logs a verdict.
func (n *Node) impair(i *impairment) {
	if was := n.fitness.impaired.Swap(i); was == nil || was.part != i.part || was.cut != i.cut {
		n.o.Logger.Error("this node should not lead for now", "group", n.o.Group, "id", n.net.Self(), "error", i.why)
	}
}

// slowerPart returns the part in which a is much slower than b, or "".
func slowerPart(a, b *transport.Vitals) string {
	switch {
	case b.Write > 0 && a.Write > slowFactor*b.Write+diskMargin:
		return partDisk
	case b.Trip > 0 && a.Trip > slowFactor*b.Trip+linkMargin:
		return partLink
	}
	return ""
}

// fasterVoters returns the voters that are much faster than this node in one part, and not much slower in the other.
func (n *Node) fasterVoters(mine *transport.Vitals) []voter {
	others, _ := n.otherVoters()
	return slices.DeleteFunc(others, func(v voter) bool {
		return slowerPart(mine, &v.Vitals) == "" || slowerPart(&v.Vitals, mine) != ""
	})
}

// slowerThan describes this node beside a faster voter.
func (n *Node) slowerThan(mine *transport.Vitals, v *voter) *impairment {
	name := serverid.Name(string(v.ID))
	if slowerPart(mine, &v.Vitals) == partDisk {
		return &impairment{part: partDisk, why: fmt.Sprintf("the disk is slow: a write takes %v, and %v at %s: check that of %s",
			rounded(mine.Write), rounded(v.Write), name, n.o.dir())}
	}
	return &impairment{part: partLink, why: fmt.Sprintf("the links are slow: a round trip to a majority takes %v, and %v at %s: "+
		"check the network of this node", rounded(mine.Trip), rounded(v.Trip), name)}
}

// outpaced hands over once this leader has been much slower than a follower for some time. False: that member does not
// take over.
func (n *Node) outpaced(t *leadership) bool {
	mine := n.vitals()
	faster := n.fasterVoters(&mine)
	if len(faster) == 0 {
		t.slowSince = time.Time{}
		return true
	}
	if t.slowSince.IsZero() {
		t.slowSince = time.Now()
	}
	if time.Since(t.slowSince) < n.o.times.slow {
		return true
	}

	n.impair(n.slowerThan(&mine, &faster[0]))
	for _, v := range faster {
		if n.fitToLead(v.Server) {
			return n.handTo(t, v.Server, "the faster member does not take over")
		}
	}
	return true
}

// convalesce ends an impairment whose cause is gone.
func (n *Node) convalesce(ctx context.Context) {
	i := n.fitness.impaired.Load()
	if i == nil || n.fitness.starves.Load() {
		return
	}
	mine := n.vitals()
	if i.cut && !n.linksCarry(ctx) || !i.cut && len(n.fasterVoters(&mine)) > 0 {
		return
	}
	n.fitness.rest(n.o.times.rest)
	if n.fitness.impaired.CompareAndSwap(i, nil) {
		n.o.Logger.Info("this node keeps up with the others again", "group", n.o.Group, "id", n.net.Self(), "part", i.part)
	}
}

// referee watches the progress of commits while this node leads, and its part in elections while it does not.
func (n *Node) referee(ctx context.Context) error {
	var commits commitWatch
	led := time.Now() // when a leader was last known
	for now := range run.Ticks(ctx, n.o.times.measure) {
		in := n.instance.Load()
		others, majority := n.otherVoters()
		var starved []voter
		if in != nil && in.raft.State() == raft.Leader {
			starved = commits.starved(n, in, others, now)
		} else {
			commits = commitWatch{}
			n.net.Yields.Store(false)
		}
		n.fitness.starves.Store(len(starved) > 0)
		if len(starved) > 0 {
			n.giveWay(starved, majority)
		}
		if in == nil {
			continue
		}
		n.timeElections(in, others, majority)

		// An unfit node may have the only log that can win. So it holds back only while the others have a chance.
		if _, leader := in.raft.LeaderWithID(); leader != "" {
			led = now
		}
		chance := len(others) >= majority && now.Sub(led) < 2*n.heartbeat()+4*in.raft.ReloadableConfig().ElectionTimeout
		n.net.Abstains.Store(chance && n.fitness.unfit(now))
	}
	return nil
}

// timeElections gives an election the time that the votes of a majority need to reach their disks.
func (n *Node) timeElections(in *instance, others []voter, majority int) {
	syncTime := func(v *transport.Vitals) time.Duration { return max(v.Write, v.Vote) }
	var theirs []time.Duration
	for _, v := range others {
		theirs = append(theirs, syncTime(&v.Vitals))
	}
	slices.Sort(theirs)
	mine := n.vitals()
	need := slices.Max(append(theirs[:min(majority-1, len(theirs))], syncTime(&mine)))
	timeout := min(electionSyncs*need, maxElectionTimeout)
	n.net.VotePatience.Store(int64(timeout))

	c := in.raft.ReloadableConfig()
	if timeout = max(timeout, c.HeartbeatTimeout); timeout != c.ElectionTimeout {
		c.ElectionTimeout = timeout
		if err := in.raft.ReloadConfig(c); err != nil {
			n.o.Logger.Warn("the election timeout cannot follow the speed of the disks", "error", err)
		}
	}
}
