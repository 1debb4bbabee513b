package ha

import (
	"cmp"
	"fmt"
	"sync/atomic"
	"time"

	"rmq/internal/replica/ha/internal/failover"
	"rmq/internal/replica/ha/internal/role"
	"rmq/internal/server/witness"
	"rmq/replication"
)

// Failover describes automatic failover at this node. It does not wait for the disk.
func (s *Service) Failover() (st witness.State) {
	v := s.state()
	if !v.Rules {
		return st
	}
	st.Phase = string(v.Phase)
	st.Changes = v.Turn
	c, _ := v.Session.(*peerConn)
	switch {
	case v.Phase == failover.Elect, v.Phase == failover.Closed:
		st.Phase = witness.Waiting
	case v.Phase == failover.Starting:
		st.Phase = witness.Alone
	case v.Phase == failover.Slave && !c.pair.lastBeat().Paired:
		st.Phase = witness.Spare
	case c != nil:
		st.Partner = c.pair.peer.ID
		// The master's ticket is of no use for a takeover until the slave has it too.
		beat := c.pair.lastBeat()
		if w, ok := s.witnesses.of(v.Ticket); ok && beat.Holds {
			st.Witness = w.Addr
			st.SharedHost = v.Phase == failover.Master && s.rank(w, beat) < thirdHost
		}
	}
	if v.Phase == failover.Slave && v.Willing && c.pair.beats.Load() {
		st.Unready = s.unready(v, c)
	}
	return st
}

// unready returns why the slave of c could not take over, or "". A spare beside a pair is not needed for that.
func (s *Service) unready(v *role.State, c *peerConn) string {
	beat := c.pair.beat.Load()
	switch {
	case s.fitness() != 0:
		return s.fitness().String()
	case beat == nil, beat.Alone, beat.Paired && v.Ticket.Number == "":
		return "it is not the partner of its master yet"
	}
	return ""
}

// waiting has what a node without a master has found out in this turn.
type waiting struct {
	ahead   atomic.Pointer[newerLog]
	failure atomic.Pointer[error] // of the last attempt to follow
}

func (w *waiting) reset() {
	w.ahead.Store(nil)
	w.failure.Store(nil)
}

// newerLog is a hello of the node that clients reach at an address.
type newerLog struct {
	client string
	at     time.Time
}

// newerLogLife is longer than a waiting node needs to dial all others.
const newerLogLife = 5 * time.Second

func (s *Service) noteAhead(client string) {
	news := s.betterChoice() == nil
	s.wait.ahead.Store(&newerLog{client, time.Now()})
	if news {
		s.changed()
	}
}

// betterChoice returns an error while a node with a newer log waits too. A promotion of this one would truncate that.
func (s *Service) betterChoice() error {
	seen := s.wait.ahead.Load()
	if seen == nil || time.Since(seen.at) > newerLogLife {
		return nil
	}
	return fmt.Errorf("%s waits for a master too, and has a newer log: start the missing broker, or run "+
		"'mqadmin promote -b %[1]s --accept-loss'", seen.client)
}

// objection returns the reason why this node must not lead on its own, or nil.
func (s *Service) objection() error {
	if master := s.witnesses.runningMaster(); master != "" {
		return witness.RunningMaster(master)
	}
	return s.betterChoice()
}

// describeWait replaces the master in st by the reason, if this node waits. The caller holds mu.
func (s *Service) describeWait(st *replication.Status) {
	v := s.state()
	if !v.Rules || st.Role != replication.Follower {
		return
	}
	if v.Phase == failover.Slave {
		st.Leader = s.mID
		return
	}
	st.Leader = ""
	st.Client = ""
	st.Why = s.whyWaiting()
}

// whyWaiting offers a promotion only if a name server responds, and has no running master. The caller holds mu.
func (s *Service) whyWaiting() string {
	switch master, better := s.witnesses.runningMaster(), s.betterChoice(); {
	case s.closed:
		return s.why
	case s.fitness().Has(role.Stalled | role.Full):
		return s.fitness().String() + ": check the disk, and start the other broker if it is down"
	case master != "":
		why := fmt.Sprintf("the master %s is running, but this node does not follow it", master)
		if err := s.wait.failure.Load(); err != nil {
			return fmt.Sprintf("%s: %v", why, *err)
		}
		return why + ": check the link between the two"
	case s.why != "":
		return s.why
	case better != nil:
		return better.Error()
	}

	what := "a master, since other nodes may have the messages"
	fix := "start the other broker, or run 'mqadmin promote --accept-loss' for the one that has the messages"
	if s.rec.Leader != "" && s.rec.Leader != s.o.Advertise {
		what = "its partner " + cmp.Or(s.rec.Client, s.rec.Leader)
		fix = fmt.Sprintf("start that broker; if its disk is lost, run 'mqadmin promote -b %s --accept-loss'", s.o.Client)
	}
	if len(s.witnesses.list()) == 0 {
		fix = "it reaches no witness either, so a master may be running: check the network and the name servers"
	}
	return "it waits for " + what + ": " + fix
}
