package lead

import (
	"time"

	"rmq/internal/replica/ha"
	"rmq/replication"
)

// HoldSends makes new sends wait for the next leader, until ResumeSends or the next stage. The log would reject them during
// a hand-over, and Apache's producers use up their retries within milliseconds.
func (l *Lead) HoldSends() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.yielded = time.Now()
	l.held.Store(true)
}

// ResumeSends ends HoldSends.
func (l *Lead) ResumeSends() {
	l.held.Store(false)
	l.announce()
}

// TakesSends reports whether this node leads, and is not handing over.
func (l *Lead) TakesSends() bool { return !l.held.Load() && l.Leads() }

// Settled reports whether this node has taken over the tables, and is not handing over.
func (l *Lead) Settled() bool { return !l.held.Load() && l.Writes() }

// yieldTime is the time after the start of a hand-over in which a change of leader counts as its result.
const yieldTime = 2 * time.Second

// Yielded reports whether this node has just handed the lead over, or tried to.
func (l *Lead) Yielded() bool { return l.yieldedWithin(yieldTime) }

// RouteLife is the 30 s for which Apache's clients keep a route, and some time to fetch the next.
const RouteLife = 32 * time.Second

// InOldRoutes reports whether clients may still have a route from before this node's last hand-over.
func (l *Lead) InOldRoutes() bool { return l.yieldedWithin(yieldTime + RouteLife) }

func (l *Lead) yieldedWithin(d time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return time.Since(l.yielded) < d
}

// LeadMoves reports whether clients may take a node for the leader that is not, because their routes are old. That is so in
// a mode with failover, and once a pair has changed its master.
func (l *Lead) LeadMoves() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.role.Mode.FailsOver() {
		return true
	}
	return l.InPair() && (l.role.Epoch >= ha.PromotionStep || l.led || l.held.Load())
}

// Forwards reports whether this node passes the requests that it cannot serve on to the leader.
func (l *Lead) Forwards() bool {
	return l.env.Conf().WriteForwarding && l.LeadMoves()
}

// BeginStop makes this node unfit to lead.
func (l *Lead) BeginStop() {
	if l.Can.Pair != nil {
		l.Can.Pair.Stopping()
	}
}

// MayTruncate reports whether a master must expect to lose the records that it has not acknowledged: it has a successor,
// or may get one at any moment. Their senders must not get codes 10 to 12, which clients count as stored.
func (l *Lead) MayTruncate() bool {
	return l.InPair() && (l.Mode().FailsOver() || l.Can.Roles.Role() != replication.Leader)
}
