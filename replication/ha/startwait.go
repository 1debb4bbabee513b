package ha

import (
	"context"
	"slices"
	"time"

	"rmq/replication"
)

// The start-up wait. An operator may promote a slave while its master is down, and then start the old master with its
// old configuration. It must not take messages beside its successor, and must not show messages that no slave has:
// consumers that read them would skip as many messages of the new master. So a master that has had slaves starts
// read-only. The wait ends when every slave has connected and reports no newer leader, or after [Options.HoldOff].
// A promoted slave calls its former master every announcePeriod, which is shorter.

// startWaitWhy is the reason that the node gives while it is read-only.
const startWaitWhy = "it has just started, and waits a moment for its slaves: one of them may have been promoted"

// byeLease is the time for which a master that stopped in order promises not to lead again. It gives the promise to
// one slave that has its whole log. A promotion of that slave within this time provably loses nothing. Without the
// promise there is no proof: a restarted master leads again when it cannot reach its slaves. The promise delays only
// a start within this time.
const byeLease = 2500 * time.Millisecond

// leaveWait bounds the wait of a stopping master for a slave to have everything.
const leaveWait = 100 * time.Millisecond

// leaveLead looks for a slave that has the whole log and promises it the leadership. It returns the connection of that
// slave, or nil; the caller sends the promise with the last frame. No appends run any more.
func (s *Service) leaveLead(conns []*peerConn) *peerConn {
	end := s.Written()

	// A heartbeat draws a fresh ack from each slave. Connections that do not take it are left out.
	conns = slices.DeleteFunc(slices.Clone(conns), func(c *peerConn) bool {
		return !c.last(func(*Header) {})
	})

	hasAll := func(c *peerConn) bool {
		return c.acked.Load() >= end && c.stamp.Load() != 0
	}
	var heir *peerConn
	for late := time.Now().Add(leaveWait); heir == nil; time.Sleep(time.Millisecond) {
		if len(conns) == 0 || time.Now().After(late) {
			return nil
		}
		if i := slices.IndexFunc(conns, hasAll); i >= 0 {
			heir = conns[i]
		}
	}

	// The promise is on disk before it is sent: the next start of this node has to keep it.
	s.mu.Lock()
	defer s.mu.Unlock()
	rec := s.rec
	rec.Lease = true
	if err := s.saveLocked(rec); err != nil {
		s.o.Logger.Warn("the stop cannot be announced to the slave: its promotion will need --accept-loss", "err", err)
		return nil
	}
	return heir
}

// stampUnit is the unit of the time stamps in the flags of a frame, see [Service.stamp].
const stampUnit = 10 * time.Millisecond

// stamp is this node's clock in 15 bits, for the flags of an ack; it is never 0. The last frame of a master returns
// the newest stamp that it received. That proves to the slave that the master was still running then, however long the
// frame took.
func (s *Service) stamp() uint16 {
	ticks := uint16(s.hops.now() / int64(stampUnit))
	return ticks<<1 | 1
}

// stamped returns the latest time at which stamp could have returned n.
func (s *Service) stamped(n uint16) time.Time {
	now := time.Now()
	ticks := (s.stamp()-n)>>1 + 1
	return now.Add(-stampUnit * time.Duration(ticks))
}

// limitStartWait ends the start-up wait when its time is over.
func (s *Service) limitStartWait(ctx context.Context) error {
	s.mu.Lock()
	wait := s.o.HoldOff
	if s.rec.Lease {
		wait = max(wait, byeLease)
	}
	s.mu.Unlock()

	t := time.NewTimer(wait)
	defer t.Stop()
	select {
	case <-t.C:
	case <-s.started:
		return nil
	case <-ctx.Done():
		return nil
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.endStartWaitLocked()
	return nil
}

// reportAndWait counts peer as reported, and blocks until the start-up wait ends. peer has completed its handshake and
// has no newer leader.
func (s *Service) reportAndWait(ctx context.Context, peer side) error {
	if s.started == nil {
		return nil
	}

	s.mu.Lock()
	s.reported[peer.ID] = true
	missing := slices.ContainsFunc(s.rec.Slaves, func(id string) bool {
		return !s.reported[id]
	})
	if !missing {
		s.endStartWaitLocked()
	}
	s.mu.Unlock()
	return s.awaitStart(ctx)
}

// awaitStart blocks until the start-up wait ends, if there is one.
func (s *Service) awaitStart(ctx context.Context) error {
	if s.started == nil {
		return nil
	}
	select {
	case <-s.started:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// endStartWaitLocked ends the start-up wait. The node leads from now on, unless it was demoted meanwhile, or its
// replicas have to report first. The caller holds mu.
func (s *Service) endStartWaitLocked() {
	if s.started == nil {
		return
	}
	select {
	case <-s.started:
		return
	default:
	}

	defer close(s.started) // once it leads, if it does
	if s.closed || s.Role() != replication.ReadOnly || s.rec.Lost {
		return
	}
	if err := s.leadLocked(takeover{}); err != nil {
		s.why = "it cannot lead: " + err.Error()
		s.o.Logger.Error("this node cannot lead", "err", err, "fix", "correct what the error names and start it again")
		s.changed()
	}
}
