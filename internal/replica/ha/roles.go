package ha

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"rmq/internal/base/run"
	"rmq/internal/replica/ha/internal/failover"
	"rmq/internal/replica/ha/internal/role"
	"rmq/replication"
)

// roles runs the state machine that decides this node's role.
type roles struct {
	state   atomic.Pointer[role.State] // after the last actions
	fitness atomic.Uint32              // a [role.Fitness]

	mu      sync.Mutex // held over a step and its I/O; it comes before the locks of Service
	machine *role.Machine
	watch   watch
}

// occasion has what the actions of one event need beside the machine's decision.
type occasion struct {
	adopt     func(failover.Saved) error // for [role.Follow]
	promotion *promotion                 // for [role.Promote]
	frozen    bool                       // the step holds Service.applying
}

func (s *Service) state() *role.State {
	return s.roles.state.Load()
}

func (s *Service) fitness() role.Fitness {
	return role.Fitness(s.roles.fitness.Load())
}

// setUnfit adds or removes a reason not to lead. The other nodes get it at once.
func (s *Service) setUnfit(reason role.Fitness, has bool) {
	var was role.Fitness
	if has {
		was = role.Fitness(s.roles.fitness.Or(uint32(reason)))
	} else {
		was = role.Fitness(s.roles.fitness.And(^uint32(reason)))
	}
	if was.Has(reason) != has && s.state().Rules {
		s.wakeHeartbeats()
		s.changed()
	}
}

// step gives e to the machine, and performs its actions.
func (s *Service) step(e role.Event) error {
	return s.stepWith(&occasion{}, e)
}

func (s *Service) stepWith(at *occasion, e role.Event) error {
	s.roles.mu.Lock()
	defer s.roles.mu.Unlock()
	return s.stepLocked(at, e)
}

// stepLocked is stepWith for a caller that holds roles.mu.
func (s *Service) stepLocked(at *occasion, e role.Event) error {
	defer func() {
		if at.frozen {
			s.applying.Unlock()
		}
	}()
	m := s.roles.machine
	for {
		actions, err := m.Step(s.observe(), e)
		var done role.Done
		for i := 0; i < len(actions) && done.Err == nil; i++ {
			done.Err = s.perform(at, actions[i])
		}
		s.publish(m.State())
		switch {
		case m.Busy():
			e = done
		case errors.Is(err, role.ErrRival):
			return nil // the status has the reason
		default:
			return err
		}
	}
}

// observe returns the condition of this node. The caller holds roles.mu.
func (s *Service) observe() role.Observation {
	s.mu.Lock()
	defer s.mu.Unlock()
	o := role.Observation{
		Disk:     s.diskLocked(),
		Epoch:    s.rec.Epochs.Last(),
		Lost:     s.rec.Lost,
		Doubtful: s.doubtful,
		Loading:  !s.isReady(),
		Fitness:  s.fitness(),
	}
	st := s.state()
	o.Overdue, o.Silent = s.roles.watch.verdicts(st)
	o.Rival = s.lookout.rival.Load() != nil || st.Rules && st.Phase == failover.Waiting && s.objection() != nil
	// With automatic failover a node that has met no other may be the first of its name.
	unmet := s.rec.Group == 0 && o.Disk.End == 0 && !s.mStock && (!st.Rules || o.Disk.Heard > 0)
	emptied := s.rec.Lost && o.Disk.End == 0 // its log had a disk of its own
	o.Incomplete = st.Follows() && (o.Disk.End < s.rec.CompleteAt || unmet || emptied)
	return o
}

// diskLocked describes the log and the epoch file. The caller holds mu.
func (s *Service) diskLocked() failover.State {
	st := failover.State{Node: s.node, End: s.Appended()}
	st.Partner = s.rec.Partner
	st.Heard = max(s.rec.Heard, s.rec.Epochs.Last())
	st.LastEpoch, _ = s.rec.Epochs.At(st.End - 1)
	st.Preferred = s.rec.Epochs.newest().By == s.o.ID || len(s.rec.Epochs) == 0 && !s.o.Slave && !s.o.Learner
	return st
}

// isReady reports whether the log may change, see Options.Ready.
func (s *Service) isReady() bool {
	select {
	case <-s.o.Ready:
		return true
	default:
		return s.o.Ready == nil
	}
}

// publish makes now the state that other goroutines read, and wakes those that depend on the change.
func (s *Service) publish(now role.State) {
	was := s.state()
	if now == *was {
		return
	}
	s.roles.state.Store(&now)
	if now.Rules != was.Rules || now.Willing != was.Willing {
		s.changed()
		s.wakeHeartbeats()
		run.Wake(s.wakeWatch)
		run.Wake(s.witnesses.wake)
		run.Wake(s.turn)
	}
	if now.Turn == was.Turn {
		return
	}

	s.wait.reset()
	if now.Phase == failover.Starting {
		run.Wake(s.witnesses.wake)
	} else {
		s.lookout.rival.Store(nil)
	}
	if now.Rules {
		s.changed()
		s.wakeHeartbeats()
	}
	switch {
	case now.Phase == failover.Master && was.Phase == failover.Alone:
		s.roles.watch = watch{}
		now.Session.(*peerConn).pair.progress = progress{}
	case now.Phase == failover.Waiting && was.Phase != failover.Slave:
		run.Wake(s.turn)
	}
	if was.Phase == failover.Starting {
		s.holdOff.end()
	}
}

// freeze keeps a stream from changing the log until the step ends.
func (s *Service) freeze(at *occasion) {
	if !at.frozen {
		s.applying.Lock()
		at.frozen = true
	}
}

func (s *Service) perform(at *occasion, action role.Action) error {
	switch a := action.(type) {
	case role.Become:
		s.become(a)
	case role.Send:
		s.sendMessage(a.Conn.(*peerConn), a.Message, a.Behind)
	case role.Close:
		if c := a.Conn.(*peerConn); !c.pair.released.Load() {
			c.close()
		}
		s.freeze(at) // a frame may be half applied
	case role.CloseAll:
		for _, c := range s.connections() {
			c.close()
		}
	case role.Log:
		s.logDecision(a)
	case role.Claim:
		s.startClaim(a.Ticket)
	case role.Yield:
		s.startYield(a.Conn.(*peerConn))
	case role.Sync:
		return s.Flush(s.running)
	case role.CheckLoss:
		s.freeze(at)
		return at.promotion.check()
	case role.Confirm:
		return at.promotion.confirm(a.Save)
	case role.SaveLead:
		return s.saveLead(at, a)
	case role.SavePartner:
		return s.savePartner(at, a)
	case role.SaveFollower:
		return s.saveFollower(a)
	case role.Adopt:
		s.freeze(at)
		return at.adopt(a.Saved)
	}
	return nil
}

func (s *Service) logDecision(l role.Log) {
	var fields []any
	if c, ok := l.Peer.(*peerConn); ok {
		fields = append(fields, "peer", c.pair.peer.ID)
	}
	if w := s.roles.machine.State().Ticket.Witness; w != "" {
		fields = append(fields, "witness", w)
	}
	s.o.Logger.Log(context.Background(), l.Level, l.Text, fields...)
}

// become is the only function that changes the role.
func (s *Service) become(b role.Become) {
	partner, _ := b.Partner.(*peerConn)
	if b.Expects {
		s.transfer.expectSlave()
	}
	defer s.changed()

	if b.Role == role.Leader {
		s.submit.Lock() // each append is wholly before or after the change
		defer s.submit.Unlock()
		s.mu.Lock()
		defer s.mu.Unlock()
		switch {
		case s.closed:
		case s.Role() == replication.Leader:
			s.transfer.change(s.policyLocked(b.Rules, partner))
		default:
			s.prepareLeadLocked(b, partner)
			// The role changes last: appends begin as soon as they see it, and need the marks in place.
			s.role.Store(int32(b.Role))
		}
		return
	}

	if replication.Role(s.role.Swap(int32(b.Role))) == replication.Follower {
		return
	}
	// The first call ends all waits for slaves, the second those of appends that came in between. Then no append runs
	// any more, and readers see no more until a leader confirms more.
	s.transfer.follow()
	s.submit.Lock()
	s.transfer.follow()
	if b.Role == role.Follower {
		s.SetConfirm(s.Visible())
	}
	s.submit.Unlock()
	if b.Role != role.Follower {
		return
	}

	s.mu.Lock()
	s.master = s.rec.Leader
	s.mu.Unlock()
	for _, c := range s.slaveStreams() {
		if c != partner {
			c.close()
		}
	}
}

// prepareLeadLocked sets the marks for the first append of the newest epoch.
func (s *Service) prepareLeadLocked(b role.Become, partner *peerConn) {
	end := s.Appended()
	inherited := s.rec.Epochs.upTo(end-1).newest().By != s.o.ID
	showsAll := b.Shows == role.All || b.Shows == role.Inherited && inherited
	confirmed := end
	if !showsAll && (partner != nil || s.transfer.strict) {
		confirmed = s.Visible()
	}
	s.why = ""
	s.transfer.group.Store(s.rec.Group)
	s.transfer.lead(s.policyLocked(b.Rules, partner), confirmed)
	s.o.Logger.Info("this node leads",
		"epoch", s.rec.Epochs.Last(), "from", end, "mode", s.roleLocked().Mode, "group", fmt.Sprintf("%016x", s.rec.Group))
}

func (s *Service) policyLocked(rules bool, partner *peerConn) policy {
	s.rec.Paired = s.rec.Paired && rules
	// Until its slave has the setting too, a master keeps the promise that it has made so far.
	plain := !rules || !s.rec.Paired && len(s.rec.Slaves) > 0
	if partner == nil && plain {
		return policy{waits: s.mode == replication.Sync}
	}
	waits := partner != nil || s.transfer.strict
	return policy{waits: waits, pairOnly: waits, partner: partner}
}

// SetFailover changes Options.Failover. The rules hold until the partners have parted.
func (s *Service) SetFailover(on bool) {
	_ = s.step(role.Configure{Failover: on}) // it fails only after Close
}

// DeclineLead keeps a master with automatic failover from switching over to this node, or ends that. This node still
// takes over from one that stops or fails.
func (s *Service) DeclineLead(decline bool) {
	s.setUnfit(role.Declining, decline)
}

// Stopping announces Close. From now on a master with automatic failover gives this node the lead only by failing.
func (s *Service) Stopping() {
	s.setUnfit(role.Stopping, true)
}
