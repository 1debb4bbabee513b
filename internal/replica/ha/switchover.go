package ha

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/replica/ha/internal/failover"
	"rmq/internal/replica/ha/internal/role"
	"rmq/replication"
)

// A switch-over holds appends until the successor has the whole log, and then releases that node.

const (
	switchOverWait = 10 * time.Second // for a successor to be ready, and again for it to lead
	holdWait       = 2 * time.Second  // for which appends are held at most; clients time out after 3 s
)

// Transfer makes a slave the master, without a loss, and returns when this node follows it. id "" is the best one.
func (s *Service) Transfer(ctx context.Context, id string) error {
	if !s.switching.TryLock() {
		return errors.New("another switch-over is under way")
	}
	defer s.switching.Unlock()
	if s.Role() != replication.Leader {
		return s.notLeader()
	}
	if id == s.o.ID {
		return nil
	}
	c, err := s.successor(ctx, id)
	if err != nil {
		return fmt.Errorf("%s stays the master: %w", s.o.ID, err)
	}

	if err := s.o.Events.HandOver(func() error { return s.switchTo(ctx, c) }); err != nil {
		return err
	}
	to := c.pair.peer
	settled := await(ctx, switchOverWait, func() bool {
		return s.state().Phase == failover.Slave || s.Role() == replication.Leader
	})
	switch {
	case s.Role() == replication.Leader:
		return fmt.Errorf("%s is the master again, since the connection to %s broke: repeat the switch-over", s.o.ID, to.ID)
	case !settled:
		return fmt.Errorf("%s has stepped down, and does not follow %s yet: that broker leads once the two are connected; "+
			"if it is gone for good, run 'mqadmin promote -b %s --accept-loss'", s.o.ID, to.ID, s.o.Client)
	}
	return nil
}

// await polls done for the time d, and returns its last result.
func await(ctx context.Context, d time.Duration, done func() bool) bool {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	for !done() {
		if !run.Sleep(ctx, time.Millisecond, nil) {
			return false
		}
	}
	return true
}

// successor returns the stream to a slave that can take over, once it has caught up.
func (s *Service) successor(ctx context.Context, id string) (*peerConn, error) {
	var c *peerConn
	for _, other := range s.slaveStreams() {
		if cmp.Or(id, other.pair.peer.ID) == other.pair.peer.ID && (c == nil || other.acked.Load() > c.acked.Load()) {
			c = other
		}
	}
	if partner, ok := s.state().Session.(*peerConn); ok && id == "" {
		c = partner
	}
	if c == nil {
		return nil, fmt.Errorf("%s is not connected: start it; mqadmin haStatus lists the slaves", cmp.Or(id, "its slave"))
	}

	to := c.pair.peer
	await(ctx, holdWait, func() bool { return !c.pair.beats.Load() || c.pair.beat.Load() != nil || c.closed.Load() })
	if err := s.state().MayHandOver(s.link(c)); err != nil {
		return nil, fmt.Errorf("%s cannot take over: %w", to.ID, err)
	}
	if err := s.reach(ctx, to.Listen); err != nil {
		return nil, fmt.Errorf("it could not follow %s at %s: %w: check brokerIP2 and haListenPort there", to.ID, to.Listen, err)
	}
	return c, s.awaitCopy(ctx, c, switchOverWait)
}

// reach checks that a node responds at addr.
func (s *Service) reach(ctx context.Context, addr string) error {
	ctx, cancel := context.WithTimeout(ctx, holdWait)
	defer cancel()
	conn, err := s.o.Dial(ctx, addr)
	if err != nil {
		return err
	}
	c := newPeerConn(s, conn)
	defer c.close()
	defer context.AfterFunc(ctx, c.close)()
	_, err = c.greet()
	return cmp.Or(ctx.Err(), err)
}

// awaitCopy waits until all appends so far can be acknowledged, and the slave of c has them.
func (s *Service) awaitCopy(ctx context.Context, c *peerConn, d time.Duration) error {
	end := s.Appended()
	has := func() bool { return c.acked.Load() >= end && s.Visible() >= end }
	await(ctx, d, func() bool { return has() || c.closed.Load() })
	if !has() || c.closed.Load() {
		return fmt.Errorf("%s has not caught up within %v: check its disk and its link", c.pair.peer.ID, d)
	}
	return nil
}

// switchTo steps down in favour of the slave of c.
func (s *Service) switchTo(ctx context.Context, c *peerConn) error {
	resume := make(chan struct{})
	s.submit.Lock()
	s.held = resume
	s.submit.Unlock()
	defer func() {
		s.submit.Lock()
		s.held = nil
		s.submit.Unlock()
		close(resume)
	}()
	if err := s.awaitCopy(ctx, c, holdWait); err != nil {
		return fmt.Errorf("%s stays the master: %w", s.o.ID, err)
	}

	if err := s.step(role.HandOver{To: s.link(c)}); err != nil {
		return fmt.Errorf("%s stays the master: %w", s.o.ID, err)
	}
	return nil
}

// startYield performs [role.Yield].
func (s *Service) startYield(c *peerConn) {
	s.group.TryGo("yield", func(context.Context) error {
		if s.logged.Due("yield") {
			s.o.Logger.Warn("the disk of this master is full: it hands the lead to its slave", "slave", c.pair.peer.ID)
		}
		if err := s.Transfer(s.running, c.pair.peer.ID); err != nil && s.logged.Due("yield failed") {
			s.o.Logger.Warn("cannot hand the lead over, trying again", "err", err)
		}
		return nil
	})
}

// releaseDeclined is in the rejection by a successor that cannot take over. Its former master looks for these words.
const releaseDeclined = "has stepped down for this node, which has lost the end of the log since"

// takeBack makes a former master lead again after its successor has declined. That node cannot lead later either: its log
// grows only under a master. heard is the newest epoch that this node knew before it asked.
func (s *Service) takeBack(heard int64) {
	// On another goroutine, because a promotion ends the one that follows.
	s.group.TryGo("take back", func(ctx context.Context) error {
		_, err := s.Obey(ctx, Order{AcceptLoss: true, Replaces: heard, declined: true})
		switch {
		case err == nil:
			s.o.Logger.Warn("switch-over undone: the successor has lost the end of the log, and this node leads again")
		case s.logged.Due("take back"):
			s.o.Logger.Warn("the successor has lost the end of the log, and this node cannot lead again", "err", err)
		}
		return nil
	})
}
