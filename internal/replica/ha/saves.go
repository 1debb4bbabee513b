package ha

import (
	"cmp"
	"slices"

	"rmq/engine"
	"rmq/internal/replica/ha/internal/failover"
	"rmq/internal/replica/ha/internal/role"
	"rmq/replication"
)

// past returns what the epoch file records of earlier roles.
func (s *Service) past() role.Past {
	rec := &s.rec
	return role.Past{
		New:        len(rec.Epochs) == 0,
		Follower:   rec.Role == roleFollower,
		Leader:     rec.Role == roleLeader,
		Reassigned: rec.Asked != "" && rec.Asked != s.o.asked() || rec.Epochs.newest().By != s.o.ID,
		WasSlave:   rec.Asked == "slave" || rec.Asked == "" && rec.Leader != "",
	}
}

// hasPartner reports whether the epoch file names a partner.
func (s *Service) hasPartner() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.rec.Partner != ""
}

// saveRole saves the record that change makes. Before a takeover it removes a partial record: a stream can end inside one,
// which was never acknowledged.
func (s *Service) saveRole(at *occasion, epoch role.Beginning, change func(*record)) error {
	if epoch == role.TookOver {
		if err := s.awaitOwn(s.running); err != nil {
			return err
		}
		s.freeze(at)
		end, err := s.WholeEnd(s.running)
		if err == nil && end < s.Written() {
			err = s.Retract(s.running, end)
		}
		if err != nil {
			return err
		}
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return engine.ErrClosed
	}
	rec := s.rec
	change(&rec)
	if err := s.saveLocked(rec); err != nil {
		return err
	}
	s.transfer.group.Store(rec.Group)
	return nil
}

func (s *Service) saveLead(at *occasion, a role.SaveLead) error {
	follows := s.Role() == replication.Follower
	return s.saveRole(at, a.Epoch, func(rec *record) {
		rec.Heard = a.Heard
		switch a.Epoch {
		case role.SameEpoch:
			rec.Paired = true
		case role.Restarted:
			s.addEpoch(rec, false, false)
		case role.TookOver:
			rec.Paired = a.Rules
			s.addEpoch(rec, s.replacesMaster(rec), true)
		case role.Promoted:
			// A read-only master keeps Former: it may not have announced its last promotion yet.
			if follows {
				rec.Former = s.master
			}
			s.addEpoch(rec, a.Replaces, at.promotion.report.MayLose == 0)
		}
		if follows || a.Rules {
			rec.lead()
		}
	})
}

func (s *Service) savePartner(at *occasion, a role.SavePartner) error {
	peer := &a.Conn.(*peerConn).pair.peer
	err := s.saveRole(at, a.Epoch, func(rec *record) {
		s.recordPartner(rec, a.Saved)
		if a.Epoch == role.TookOver {
			s.addEpoch(rec, s.replacesMaster(rec), true)
		}
		rec.Leader = peer.Listen
		rec.Client = peer.Client
		s.master = peer.Listen
	})
	if err != nil {
		s.roles.watch.wary = true
		a.Conn.(*peerConn).pair.progress.steady = 0
	}
	return err
}

// recordPartner puts saved into rec. The id is stored only with a partner, so that a copy of any other directory gets its own.
func (s *Service) recordPartner(rec *record, saved failover.Saved) {
	rec.Heard = saved.Heard
	rec.Partner = saved.Partner
	rec.Paired = saved.Partner != ""
	rec.Node = ""
	if saved.Partner != "" {
		rec.Node = s.node
		rec.Role = roleFollower
	}
}

func (s *Service) saveFollower(a role.SaveFollower) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	rec := s.rec
	to := a.Master
	if c, ok := a.Successor.(*peerConn); ok {
		to = role.Master{Listen: c.pair.peer.Listen, Client: c.pair.peer.Client}
		rec.Successor = c.pair.peer.ID
	} else {
		s.o.Logger.Warn("another broker is master now: this one becomes its slave",
			"master", to.Listen, "epoch", to.Epoch, "own", rec.Epochs.Last())
	}
	rec.Role = roleFollower
	rec.Former = ""
	rec.Mode = s.mode.String()
	rec.Asked = s.o.asked()
	rec.Leader = to.Listen
	rec.Client = to.Client
	rec.Heard = max(rec.Heard, to.Epoch)

	s.master = to.Listen
	s.mClient = to.Client
	s.mClientSent = false
	s.why = ""
	clear(s.compared)
	return s.saveLocked(rec)
}

// replacesMaster reports whether another node has led since this one did.
func (s *Service) replacesMaster(rec *record) bool {
	last := rec.Epochs.newest()
	return last.By != s.o.ID || last.Epoch < rec.Heard
}

// addEpoch adds an epoch of this node at the end of the log to rec. The caller holds mu.
func (s *Service) addEpoch(rec *record, promoted, lossless bool) {
	rec.Group = cmp.Or(rec.Group, newGroup())
	end := s.Appended()
	rec.Peers = s.peersUntil(end)
	rec.CompleteAt = 0
	here := addressPair{s.o.Advertise, s.o.Client}
	before := slices.DeleteFunc(slices.Clone(rec.Places), func(p addressPair) bool { return p == here })
	rec.Places = append(before[max(0, len(before)-1):], here)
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
