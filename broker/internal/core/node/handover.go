package node

import (
	"time"

	"rmq/internal/replica/ha"
)

// HoldSends makes new sends wait for the next leader, until ResumeSends or the next stage. The log would reject them during
// a hand-over, and Apache's producers use up their retries within milliseconds.
func (n *Node) HoldSends() {
	n.roles.mu.Lock()
	defer n.roles.mu.Unlock()
	n.roles.yielded = time.Now()
	n.roles.held.Store(true)
}

// ResumeSends ends HoldSends.
func (n *Node) ResumeSends() { n.roles.held.Store(false) }

// TakesSends reports whether this node leads, and is not handing over.
func (n *Node) TakesSends() bool { return !n.roles.held.Load() && n.Leads() }

// Settled reports whether this node has taken over the tables, and is not handing over.
func (n *Node) Settled() bool { return !n.roles.held.Load() && n.Writes() }

// yieldTime is the time after the start of a hand-over in which a change of leader counts as its result.
const yieldTime = 2 * time.Second

// Yielded reports whether this node has just handed the lead over, or tried to.
func (n *Node) Yielded() bool { return n.yieldedWithin(yieldTime) }

// RouteLife is the 30 s for which Apache's clients keep a route, and some time to fetch the next.
const RouteLife = 32 * time.Second

// InOldRoutes reports whether clients may still have a route from before this node's last hand-over.
func (n *Node) InOldRoutes() bool { return n.yieldedWithin(yieldTime + RouteLife) }

func (n *Node) yieldedWithin(d time.Duration) bool {
	n.roles.mu.Lock()
	defer n.roles.mu.Unlock()
	return time.Since(n.roles.yielded) < d
}

// LeadMoves reports whether clients may take a node for the leader that is not, because their routes are old. That is so in
// a mode with failover, and once a pair has changed its master.
func (n *Node) LeadMoves() bool {
	n.roles.mu.Lock()
	defer n.roles.mu.Unlock()
	st := &n.roles.status
	if st.Mode.Properties().FailsOver() {
		return true
	}
	return n.InPair() && (st.Epoch >= ha.PromotionStep || n.roles.led || n.roles.held.Load())
}

// Forwards reports whether this node passes the requests that it cannot serve on to the leader.
func (n *Node) Forwards() bool {
	return n.Conf().WriteForwarding && n.LeadMoves()
}

// BeginStop makes this node unfit to lead.
func (n *Node) BeginStop() {
	if n.Can.Pair != nil {
		n.Can.Pair.Stopping()
	}
}
