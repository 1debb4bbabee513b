package ha

import (
	"slices"
	"time"
)

// A lease changes no role. It proves to a slave without automatic failover that its promotion loses nothing.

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
