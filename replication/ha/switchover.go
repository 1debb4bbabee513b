package ha

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"rmq/internal/run"
	"rmq/replication"
	"rmq/replication/ha/internal/failover"
)

// A switch-over holds appends until the successor has the whole log. A paired master then releases it. Any other master
// saves that it follows its successor, and says so in each hello until that node leads: no message can get lost or be late.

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
		return s.pair.view.Load().Phase == failover.Slave || s.Role() == replication.Leader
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
	switch {
	case c == nil:
		return nil, fmt.Errorf("%s is not connected: start it; mqadmin haStatus lists the slaves", cmp.Or(id, "its slave"))
	case s.pair.active():
		var v *pairView
		paired := await(ctx, switchOverWait, func() bool {
			v = s.pair.view.Load()
			return v.Phase == failover.Master
		})
		if !paired {
			return nil, errors.New("it has no partner: set enableControllerMode=true at the slave, and let that catch up")
		}
		if c = v.Session; id != "" && id != c.pair.peer.ID {
			return nil, fmt.Errorf("%s is a spare: choose the partner, %s, or stop that first", id, c.pair.peer.ID)
		}
	case c.pair.peer.Pair == nil:
		return nil, fmt.Errorf("%s runs an older release: upgrade it first, or use mqshutdown and promote", c.pair.peer.ID)
	}

	to := c.pair.peer
	if c.pair.lastBeat().Declines {
		return nil, fmt.Errorf("%s is stopping, or could serve no clients: see mqadmin health", to.ID)
	}
	if err := s.reach(ctx, to.Listen); err != nil {
		return nil, fmt.Errorf("it could not follow %s at %s: %w: check brokerIP1 and haListenPort there", to.ID, to.Listen, err)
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

	to := c.pair.peer
	return s.pair.step(func(m *pairMachine) error {
		paired := m.View().Session == c
		if s.Role() != replication.Leader || !paired && s.pair.active() {
			return errors.New("the pair has changed meanwhile: repeat the switch-over")
		}
		s.o.Logger.Info("switch-over: this master steps down", "successor", to.ID, "end", s.Written())
		if paired {
			m.Release()
			return nil
		}
		err := s.stepDown(m, func(rec *record) {
			rec.Leader = to.Listen
			rec.Client = to.Client
			rec.Successor = to.ID
		})
		if err == nil {
			return nil
		}
		// No hello has named the successor.
		s.mu.Lock()
		defer s.mu.Unlock()
		s.transfer.expectSlave()
		s.takeOfficeLocked(nil, true)
		m.Overrule(true)
		return fmt.Errorf("%s stays the master: %w", s.o.ID, err)
	})
}

// succeed makes this slave lead if former has stepped down in its favour.
func (s *Service) succeed(ctx context.Context, former side) error {
	if former.Successor != s.o.ID || !s.isReady() {
		return nil
	}
	return s.pair.step(func(m *pairMachine) error {
		s.mu.Lock()
		rec := s.rec
		s.mu.Unlock()
		// After any later change of the master this node has heard of a newer epoch.
		current := rec.Group == former.Group && max(rec.Heard, rec.Epochs.Last()) == former.Epochs.Last()
		if !current || s.Role() != replication.Follower {
			return nil
		}
		if forkPoint(rec.Epochs, s.Written(), former.Epochs, former.End) < former.End {
			return fmt.Errorf("%s has stepped down for this node, which has lost the end of the log since: "+
				"run 'mqadmin promote -b %s --accept-loss'", former.ID, former.Client)
		}
		m.Leave(m.View().Session)
		if err := s.Flush(ctx); err != nil {
			return err
		}

		s.mu.Lock()
		defer s.mu.Unlock()
		s.transfer.expectSlave()
		if err := s.leadLocked(takeover{promoted: true, lossless: true, showsAll: true}); err != nil {
			return err
		}
		m.Overrule(true)
		return nil
	})
}

// release lets the partner of a node that stops continue without a witness.
func (p *pair) release() {
	c := p.view.Load().Session
	if c == nil || !p.bound.Load() {
		return
	}
	// In the background, because the machine may be waiting for the disk.
	p.s.group.TryGo("release", func(context.Context) error {
		p.do((*pairMachine).Release)
		return nil
	})
	run.Sleep(context.Background(), releaseWait, c.pair.done)
}
