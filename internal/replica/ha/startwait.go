package ha

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"rmq/internal/base/run"
	"rmq/internal/replica/ha/internal/failover"
	"rmq/internal/replica/ha/internal/role"
)

// The start-up wait. An operator may promote a slave while its master is down, and then start the old master with its
// old configuration. It must not take messages beside its successor, and must not show messages that no slave has:
// consumers that read them would skip as many messages of the new master. So a master that has had slaves starts
// read-only. The wait ends when every slave has connected and reports no newer leader, or after [Options.HoldOff].
// A promoted slave calls its former master every announcePeriod, which is shorter.

// startWaitWhy is the reason that the node gives while it is read-only.
const startWaitWhy = "it has just started, and waits a moment for its slaves: one of them may have been promoted"

// holdOff is the state of the start-up wait.
type holdOff struct {
	over     chan struct{}
	end      func()          // closes over, once
	reported map[string]bool // the slaves that have connected; guarded by Service.mu
}

func newHoldOff() holdOff {
	over := make(chan struct{})
	return holdOff{over: over, end: sync.OnceFunc(func() { close(over) }), reported: map[string]bool{}}
}

// begin starts the role of this node: it follows, waits read-only, or leads.
func (s *Service) begin(ctx context.Context, follower bool) error {
	s.mu.Lock()
	start := role.Start{Past: s.past()}
	hadSlaves := len(s.rec.Slaves) > 0
	if follower {
		// Only a master keeps epochs that begin after its log's end: its slaves may have their bytes.
		s.rec.Epochs = s.rec.Epochs.upTo(s.Appended())
		if s.master == "" {
			s.master = s.rec.Leader
			s.mClient = s.rec.Client
		}
		if s.rec.Role == roleLeader {
			s.rec.Role = "" // the promotion was that of another node
		}
	}
	// Publish a copy: the next save overwrites the record while others read the epochs.
	s.epochs.Store(new(s.rec.Epochs))
	s.mu.Unlock()

	s.explainStart(follower, hadSlaves)
	err := s.step(start)
	if err == nil {
		err = s.lookout.survey(ctx, s.o.HoldOff)
	}
	if err == nil && !hadSlaves {
		err = s.step(role.Waited{})
	}
	if s.state().Phase != failover.Starting || !hadSlaves {
		s.holdOff.end()
	}
	return err
}

// ownSide describes the log of a master for [decide].
func (s *Service) ownSide() side {
	me := side{Hello: s.identity(), Group: s.recordedGroup()}
	me.Min = s.Min()
	me.End = s.Written()
	return me
}

// explainStart logs a role that differs from the configuration, and sets the reason for a wait.
func (s *Service) explainStart(follower, hadSlaves bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	log := s.o.Logger
	switch {
	case s.o.Failover || s.rec.Partner != "":
	case follower && !s.o.Slave:
		log.Warn("another broker was promoted while this one was away: this master starts as its slave",
			"leader", s.rec.Leader, "fix", "set brokerRole=SLAVE and a brokerId above 0, or promote this node")
	case follower:
	case s.o.Slave:
		log.Warn("this slave was promoted: it starts as master", "fix", "set brokerRole to a master's and brokerId=0")
	case s.mode != s.o.Mode:
		log.Warn("this master and its slave stay in dual write, though brokerRole is ASYNC_MASTER here",
			"fix", "set brokerRole=SYNC_MASTER; "+
				"to end dual write, start this broker with that once, and then with ASYNC_MASTER")
	}

	switch {
	case follower:
	case s.rec.Lost:
		s.explainLostLocked()
	case hadSlaves:
		s.why = startWaitWhy
	}
}

func (s *Service) explainLostLocked() {
	s.why = fmt.Sprintf("the machine went down under asynchronous flush, or its disk failed or was restored, "+
		"so slaves may hold acked messages that this log has lost: waiting to hear of %d of %v; "+
		"or promote this node and accept the loss",
		s.rec.mustHear(s.o.InSyncReplicas), s.rec.Replicas)
	s.o.Logger.Warn("this broker takes no messages yet", "why", s.why)
}

// limitStartWait ends the start-up wait when its time is over.
func (s *Service) limitStartWait(ctx context.Context) error {
	s.mu.Lock()
	wait := s.o.HoldOff
	if s.rec.Lease {
		wait = max(wait, byeLease)
	}
	s.mu.Unlock()
	if run.Sleep(ctx, wait, s.holdOff.over) {
		s.endStartWait()
	}
	return nil
}

// reportAndWait counts peer as reported, and blocks until the start-up wait ends. peer has completed its handshake and
// has no newer leader.
func (s *Service) reportAndWait(ctx context.Context, peer side) error {
	if s.state().Phase != failover.Starting {
		return nil
	}
	if err := s.checkEnd(peer); err != nil {
		return err
	}
	s.mu.Lock()
	s.holdOff.reported[peer.ID] = true
	missing := slices.ContainsFunc(s.rec.Slaves, func(id string) bool { return !s.holdOff.reported[id] })
	s.mu.Unlock()
	if !missing {
		s.endStartWait()
	}
	return s.awaitStart(ctx)
}

// checkEnd keeps a starting master read-only if peer has more of its log. A new epoch would truncate the peer.
// This holds for an asynchronous master after a power cut too: a synced page that its disk has lost looks the same.
func (s *Service) checkEnd(peer side) error {
	s.roles.mu.Lock() // the wait does not end meanwhile
	defer s.roles.mu.Unlock()
	if s.state().Phase != failover.Starting {
		return nil
	}
	me := s.ownSide()
	s.mu.Lock()
	defer s.mu.Unlock()
	if !decide(me, peer).Ahead || s.rec.Lost {
		return nil
	}
	rec := s.rec
	rec.Lost = true
	rec.Replicas = []string{peer.ID}
	if err := s.saveLocked(rec); err != nil {
		return err
	}
	s.explainLostLocked()
	return nil
}

// awaitStart blocks until the start-up wait ends, if there is one.
func (s *Service) awaitStart(ctx context.Context) error {
	select {
	case <-s.holdOff.over:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (s *Service) endStartWait() {
	defer s.holdOff.end() // once it leads, if it does
	if err := s.step(role.Waited{}); err != nil && s.running.Err() == nil {
		s.o.Logger.Error("this node cannot lead", "err", err, "fix", "correct what the error names and start it again")
		s.mu.Lock()
		s.why = "it cannot lead: " + err.Error()
		s.mu.Unlock()
		s.changed()
	}
}
