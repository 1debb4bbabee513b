package ha

import (
	"context"
	"fmt"

	"rmq/internal/run"
	"rmq/replication"
)

// startsAsFollower decides the role at a start. The epoch file outranks the configuration: a promoted slave leads, and its
// former master follows.
func (s *Service) startsAsFollower() bool {
	rec := &s.rec
	switch {
	case rec.Role == roleFollower:
		return true
	case s.o.Failover && (!s.o.Slave || s.o.Symmetric):
		wasSlave := rec.Asked == "slave" || rec.Asked == "" && rec.Leader != ""
		return rec.Role != roleLeader && (wasSlave || len(rec.Epochs) == 0)
	case !s.o.Slave:
		return false
	}
	// But an operator who has configured it as a slave since its promotion has chosen another master, and a copied directory
	// records the promotion of another node.
	if rec.Asked != "" && rec.Asked != s.o.asked() || rec.Epochs.newest().By != s.o.ID {
		rec.Role = ""
	}
	return rec.Role != roleLeader
}

// begin starts the role of this node: it follows, waits read-only, or leads.
func (s *Service) begin(follower bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	// Only a master keeps epochs that begin after its log's end: its slaves may have their bytes.
	if follower {
		s.rec.Epochs = s.rec.Epochs.upTo(s.Appended())
	}
	// Publish a copy: the next save overwrites the record while others read the epochs.
	epochs := s.rec.Epochs
	s.epochs.Store(&epochs)

	log := s.o.Logger
	switch {
	case follower:
		if !s.o.Slave && !s.pair.active() {
			log.Warn("another broker was promoted while this one was away: this master starts as its slave",
				"leader", s.rec.Leader, "fix", "set brokerRole=SLAVE and a brokerId above 0, or promote this node")
		}
		if s.master == "" {
			s.master = s.rec.Leader
			s.mClient = s.rec.Client
		}
		s.role.Store(int32(replication.Follower))
		s.changed()
		return nil
	case s.o.Slave && !s.pair.active():
		log.Warn("this slave was promoted: it starts as master", "fix", "set brokerRole to a master's and brokerId=0")
	}

	if s.mode != s.o.Mode && !s.o.Slave && !s.pair.active() {
		log.Warn("this master and its slave stay in dual write, though brokerRole is ASYNC_MASTER here",
			"fix", "set brokerRole=SYNC_MASTER; "+
				"to end dual write, start this broker with that once, and then with ASYNC_MASTER")
	}

	// One of the slaves may have been promoted, see startwait.go.
	if len(s.rec.Slaves) > 0 {
		s.why = startWaitWhy
		s.started = make(chan struct{})
	}
	if s.rec.Lost {
		s.why = fmt.Sprintf("the machine went down under asynchronous flush, or its disk failed, "+
			"so slaves may hold acked messages that this log has lost: waiting to hear of %d of %v; "+
			"or promote this node and accept the loss",
			s.rec.mustHear(s.o.InSyncReplicas), s.rec.Replicas)
		log.Warn("this broker takes no messages yet", "why", s.why)
	}
	if s.rec.Lost || s.started != nil {
		s.role.Store(int32(replication.ReadOnly))
		s.changed()
		return nil
	}
	return s.leadLocked(takeover{})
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

// takeover describes how a node comes to lead. The zero value is the restart of a master.
type takeover struct {
	promoted bool // it replaces another master
	lossless bool // see [Epoch.Lossless]
	showsAll bool // readers see its whole log at once, even where one copy does not count
}

// leadLocked starts a new epoch at the end of the log. The caller holds mu and appends nothing meanwhile. The epoch is
// on disk before its first message is taken, so that no two leaders use the same number.
func (s *Service) leadLocked(t takeover) error {
	rec := s.rec
	s.addEpoch(&rec, t.promoted, t.lossless)
	if t.promoted || s.pair.active() {
		rec.lead()
	}
	if err := s.saveLocked(rec); err != nil {
		return err
	}
	s.takeOfficeLocked(nil, t.showsAll)
	return nil
}

// addEpoch adds an epoch of this node at the end of the log to rec. The caller holds mu.
func (s *Service) addEpoch(rec *record, promoted, lossless bool) {
	if rec.Group == 0 {
		rec.Group = newGroup()
	}
	end := s.Appended()
	rec.Peers = s.peersUntil(end)
	rec.Lease = false
	rec.Lost = false
	rec.Mode = s.mode.String()
	rec.Asked = s.o.asked()
	if s.Flushed() >= end {
		// All earlier acked messages are on this disk.
		rec.Replicas = nil
	}
	epoch := Epoch{
		Epoch:    rec.next(s.o.ID, promoted),
		Start:    end,
		By:       s.o.ID,
		Run:      s.incarnation,
		Lossless: lossless,
	}
	rec.Epochs = rec.Epochs.add(epoch).prune(s.Min())
}

// takeOfficeLocked begins to take appends in the newest epoch.
func (s *Service) takeOfficeLocked(partner *peerConn, showsAll bool) {
	end := s.Appended()
	confirmed := end
	if !showsAll && (partner != nil || s.transfer.strict) {
		confirmed = s.Visible()
	}
	s.why = ""
	s.failsOver.Store(s.pair.active())
	s.transfer.group.Store(s.rec.Group)
	s.transfer.lead(s.policyLocked(partner), confirmed)
	// The role changes last: appends begin as soon as they see it, and need the marks in place.
	s.role.Store(int32(replication.Leader))
	s.o.Logger.Info("this node leads",
		"epoch", s.rec.Epochs.Last(), "from", end, "mode", s.roleLocked().Mode, "group", fmt.Sprintf("%016x", s.rec.Group))
	s.changed()
	run.Wake(s.pair.wake)
}

func (s *Service) policyLocked(partner *peerConn) policy {
	s.rec.Paired = s.rec.Paired && s.failsOver.Load()
	// Until its slave has the setting too, a master keeps the promise that it has made so far.
	plain := !s.failsOver.Load() || !s.rec.Paired && len(s.rec.Slaves) > 0
	if partner == nil && plain {
		return policy{waits: s.mode == replication.Sync}
	}
	waits := partner != nil || s.transfer.strict
	return policy{waits: waits, pairOnly: waits, partner: partner}
}

// dropPartialRecord prepares the log of a slave for an epoch of its own. A stream can end inside a record, which nobody
// was told is stored.
func (s *Service) dropPartialRecord(ctx context.Context) error {
	if err := s.awaitOwn(ctx); err != nil {
		return err
	}
	s.applying.Lock()
	defer s.applying.Unlock()
	end, err := s.WholeEnd(ctx)
	if err == nil && end < s.Written() {
		err = s.Retract(ctx, end)
	}
	return err
}

// stopLeading makes this node a follower, and reports whether it was none.
func (s *Service) stopLeading() bool {
	s.mu.Lock() // keeps leadLocked from making this node lead meanwhile
	was := s.Role()
	s.role.Store(int32(replication.Follower))
	s.mu.Unlock()
	if was == replication.Follower {
		return false
	}

	// The first call ends all waits for slaves, the second those of appends that came in between. Then no append runs
	// any more, and readers see no more until the new leader confirms more.
	s.transfer.follow()
	s.submit.Lock()
	s.transfer.follow()
	s.SetConfirm(s.Visible())
	s.submit.Unlock()
	return true
}

// demote makes this master a slave of leader, because a peer has reported a newer epoch.
func (s *Service) demote(epoch int64, leader, client string) error {
	return s.pair.step(func(m *pairMachine) error {
		if epoch <= s.epochs.Load().Last() {
			return nil // it has won an election meanwhile
		}
		return s.stepDown(m, func(rec *record) {
			s.o.Logger.Warn("another broker is master now: this one becomes its slave",
				"master", leader, "epoch", epoch, "own", rec.Epochs.Last())
			rec.Leader = leader
			rec.Client = client
			rec.Heard = max(rec.Heard, epoch)
		})
	})
}

// stepDown makes this master a slave of the node that choose puts into the record.
func (s *Service) stepDown(m *pairMachine, choose func(*record)) error {
	if !s.stopLeading() {
		return nil
	}
	m.Overrule(false)

	s.mu.Lock()
	defer s.mu.Unlock()
	rec := s.rec
	rec.Role = roleFollower
	rec.Former = ""
	rec.Mode = s.mode.String()
	rec.Asked = s.o.asked()
	choose(&rec)

	s.master = rec.Leader
	s.mClient = rec.Client
	s.mClientSent = false
	s.why = ""
	clear(s.reported)
	clear(s.compared)
	s.endStartWaitLocked()

	err := s.saveLocked(rec)
	for c := range s.conns {
		c.close()
	}
	s.changed()
	run.Wake(s.turn)
	return err
}
