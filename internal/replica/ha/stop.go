package ha

import (
	"context"
	"errors"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/replica/ha/internal/failover"
	"rmq/internal/replica/ha/internal/role"
)

// partWait bounds the time for which a node that closes tries to leave one node alone.
const partWait = 2 * time.Second

// part lets one node of a pair continue without a witness, and without this one.
func (s *Service) part() {
	s.mu.Lock()
	closed := s.closed
	s.mu.Unlock()
	if closed || !s.state().Rules {
		return
	}
	s.Stopping()

	// In the background, because the machine may be waiting for the disk.
	done := make(chan struct{})
	s.group.TryGo("part", func(context.Context) error {
		defer close(done)
		ctx, cancel := context.WithTimeout(s.running, partWait)
		defer cancel()
		for last := false; !s.tryToPart(ctx, last) && !last; {
			last = !run.Sleep(ctx, 5*time.Millisecond, nil)
		}
		return nil
	})
	run.Sleep(context.Background(), partWait+releaseWait, done)
}

// tryToPart sends the machine [role.Stop], and reports whether that need not be repeated.
func (s *Service) tryToPart(ctx context.Context, last bool) bool {
	st := s.state()
	parted := st.Phase == failover.Waiting && s.hasPartner() && !s.isPartnerAt(ctx)

	// The links must be those of the state that the machine decides in.
	s.roles.mu.Lock()
	stop := role.Stop{Last: last, Expects: s.transfer.expects(), Parted: parted}
	conns := s.slaveStreams()
	if c, ok := s.state().Session.(*peerConn); ok {
		conns = []*peerConn{c}
	}
	for _, c := range conns {
		l := s.link(c)
		l.CaughtUp = c.acked.Load() >= s.Appended()
		stop.Links = append(stop.Links, l)
	}
	err := s.stepLocked(&occasion{}, stop)
	s.roles.mu.Unlock()

	for _, c := range conns {
		if c.pair.released.Load() {
			run.Sleep(s.running, releaseWait, c.pair.done)
		}
	}
	// After a hand-over the error is that of its save.
	return err == nil && s.state().Turn == st.Turn || err != nil && !errors.Is(err, role.ErrNeeded)
}

// isPartnerAt reports whether the other node of the epoch file responds, and has this one as its partner. It waits
// as long as ctx allows, since a slow partner may be waiting for this node.
func (s *Service) isPartnerAt(ctx context.Context) bool {
	s.mu.Lock()
	addr := s.rec.Leader
	s.mu.Unlock()
	g, err := s.lookout.greet(ctx, addr)
	return err == nil && g.Pair != nil && g.Pair.Partner == s.node
}
