package ha

import (
	"cmp"
	"errors"
	"slices"

	"rmq/engine"
	"rmq/replication"
)

// Under dual write and asynchronous flush an acknowledged message is in the page caches of several nodes. A power cut
// takes it from one of them. That node must not lead before it has the message back, or the others would cut it. So
// each node keeps in its epoch file who else has such messages (Replicas), and whether it has lost power since (Lost).

// counts reports whether an ack relies on the page caches of several nodes, so that a power cut can take a message
// from one.
func (s *Service) counts() bool {
	return s.o.Engine.Flush == engine.AsyncFlush && s.mode == replication.Sync && !s.rec.Paired
}

// noteSlave saves that the slave of h follows, and calls connect. This node waits for it at its next start. If acks
// rely on page caches, it must also report before this node leads again after a power cut. Its acks count at once, so
// [Service.forgetReplicas] must not come in between.
func (s *Service) noteSlave(c *peerConn, h *Hello, connect func()) error {
	id := h.ID
	s.mu.Lock()
	defer s.mu.Unlock()

	rec := s.rec
	if !slices.Contains(rec.Slaves, id) {
		drop := max(0, len(rec.Slaves)-maxSlaves+1)
		kept := rec.Slaves[drop:]
		rec.Slaves = append(slices.Clone(kept), id)
	}
	if s.counts() {
		if len(rec.Replicas) == 0 || rec.Copies == 0 || rec.Copies > s.o.InSyncReplicas {
			rec.Copies = s.o.InSyncReplicas
		}
		if !slices.Contains(rec.Replicas, id) {
			rec.Replicas = append(slices.Clone(rec.Replicas), id)
		}
	}

	rec.Peers = s.withPeer(rec.Peers, c, h)
	delete(s.left, id)
	s.streams[id] = c

	changed := !slices.Equal(rec.Slaves, s.rec.Slaves) ||
		!slices.Equal(rec.Peers, s.rec.Peers) ||
		!slices.Equal(rec.Replicas, s.rec.Replicas) ||
		rec.Copies != s.rec.Copies
	if changed {
		if err := s.saveLocked(rec); err != nil {
			return err
		}
	}
	connect()
	return nil
}

// noteLeft records how much of the log a slave can have, whose stream c has ended.
func (s *Service) noteLeft(c *peerConn, id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.streams[id] == c {
		delete(s.streams, id)
		s.left[id] = max(c.sent.Load(), 1)
	}
}

// forgetReplicas drops the replicas that are no longer needed: all that they had is on our disk as well.
func (s *Service) forgetReplicas() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.Role() != replication.Leader || len(s.rec.Replicas) == 0 {
		return nil
	}

	start := s.rec.Epochs.newest().Start
	all := !s.counts() && start <= s.Flushed() // they are of an earlier mode
	rec := s.rec
	rec.Replicas = slices.DeleteFunc(slices.Clone(rec.Replicas), func(id string) bool {
		return all || s.transfer.expendable(id, start)
	})
	if len(rec.Replicas) == len(s.rec.Replicas) {
		return nil
	}
	return s.saveLocked(rec)
}

// noteLoss saves that a power cut may have taken messages from this log which its slaves have acknowledged. If this
// node led before they report, they would cut those messages. The store forgets the power cut as soon as it is open.
func (s *Service) noteLoss(rep engine.RecoveryReport) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	rebooted := rep.Rebooted || s.o.Rebooted
	intact := !rep.New && (rep.Closed || !rebooted)
	if len(s.rec.Replicas) == 0 || s.rec.Lost || intact {
		return nil
	}

	rec := s.rec
	rec.Lost = true
	return s.saveLocked(rec)
}

// noteFailedDisk does the same after a failed sync. Unsynced bytes may be gone, and the next process cannot detect
// that.
func (s *Service) noteFailedDisk() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.rec.Lost || len(s.rec.Replicas) == 0 {
		return
	}
	if !errors.Is(s.Refusal(), engine.ErrPoisoned) {
		return
	}

	rec := s.rec
	rec.Lost = true
	err := s.saveLocked(rec)
	if err != nil && s.logged.Due(recordName) {
		s.o.Logger.Error("the failed disk cannot be noted: "+
			"start this broker as a slave, or its slaves may lose what it has lost",
			"err", err)
	}
}

// mustHear returns how many of Replicas must report so that at least one of them has every acknowledged message: one
// more than an acknowledgement can have left out.
func (r *record) mustHear(configured int) int {
	waitedFor := cmp.Or(r.Copies, configured) - 1 // the master has one of the copies
	return max(1, len(r.Replicas)-waitedFor+1)
}
