package ha

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"rmq/engine"
	"rmq/internal/run"
	"rmq/internal/witness"
	"rmq/replication"
	"rmq/replication/ha/internal/failover"
)

type (
	pairMachine = failover.Machine[*peerConn]
	pairView    = failover.View[*peerConn]
)

// pair connects a node to the rules of automatic failover; it is their [failover.Node]. Without automatic failover a
// master counts as alone, and nobody has a partner.
type pair struct {
	s    *Service
	node string // this node's random id

	wanted   atomic.Bool // Options.Failover, which may change
	declines atomic.Bool // see DeclineLead
	bound    atomic.Bool // the epoch file has a partner
	view     atomic.Pointer[pairView]
	polled   atomic.Pointer[[]witness.Info] // nil before the first poll
	ahead    atomic.Pointer[sighting]       // of a node with a newer log, while this one waited
	failure  atomic.Pointer[error]          // of the last attempt to follow, while this node waits
	// stalled is set while this node's disk hangs or has failed.
	stalled atomic.Bool

	wake     chan struct{} // for supervise
	wakePoll chan struct{}

	mu      sync.Mutex // held over the machine's I/O; it comes before the locks of Service
	machine *pairMachine
	meeting *Hello // the node that the machine may save as its partner
	watch   watch
}

func newPair(s *Service) *pair {
	p := &pair{
		s:        s,
		node:     cmp.Or(s.rec.Node, rand.Text()),
		wake:     make(chan struct{}, 1),
		wakePoll: make(chan struct{}, 1),
	}
	p.wanted.Store(s.o.Failover)
	p.bound.Store(s.rec.Partner != "")
	p.view.Store(&pairView{Phase: failover.Waiting})
	return p
}

// active reports whether the rules apply. They outlast the setting until the partners have parted.
func (p *pair) active() bool {
	return p.wanted.Load() || p.bound.Load()
}

// step calls f with the machine, and publishes the outcome.
func (p *pair) step(f func(*pairMachine) error) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.machine == nil {
		p.machine = failover.New(p, PromotionStep)
	}
	err := f(p.machine)
	v := p.machine.View()
	if was := p.view.Swap(&v); was.Turn != v.Turn {
		p.ahead.Store(nil)
		p.failure.Store(nil)
		if p.active() {
			p.s.changed()
			run.Wake(p.wake)
		}
		if v.Phase == failover.Waiting && was.Phase != failover.Slave {
			run.Wake(p.s.turn)
		}
	}
	return err
}

// do is step for a call that cannot fail.
func (p *pair) do(f func(*pairMachine)) {
	_ = p.step(func(m *pairMachine) error {
		f(m)
		return nil
	})
}

// State implements [failover.Node].
func (p *pair) State() failover.State {
	s := p.s
	s.mu.Lock()
	defer s.mu.Unlock()
	st := failover.State{Node: p.node, End: s.Appended()}
	st.Alone = s.rec.Partner == "" && s.Role() != replication.Follower
	st.Partner = s.rec.Partner
	st.Heard = max(s.rec.Heard, s.rec.Epochs.Last())
	st.LastEpoch, _ = s.rec.Epochs.At(st.End - 1)
	st.Preferred = s.rec.Epochs.newest().By == s.o.ID || len(s.rec.Epochs) == 0 && !s.o.Slave && !s.o.Learner
	return st
}

// Sync implements [failover.Node].
func (p *pair) Sync() error {
	return p.s.Flush(p.s.group.Context())
}

// Save implements [failover.Node].
func (p *pair) Save(saved failover.Saved, newEpoch bool) error {
	s := p.s
	if newEpoch {
		if err := s.dropPartialRecord(s.group.Context()); err != nil {
			return err
		}
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return engine.ErrClosed
	}
	rec := s.rec
	p.record(&rec, saved)
	if newEpoch {
		last := rec.Epochs.newest()
		s.addEpoch(&rec, last.By != s.o.ID || last.Epoch < rec.Heard, true)
	}
	if saved.Alone {
		rec.lead()
	} else {
		rec.Leader = p.meeting.Listen
		rec.Client = p.meeting.Client
	}
	if err := s.saveLocked(rec); err != nil {
		return err
	}
	s.transfer.group.Store(rec.Group)
	return nil
}

// record puts saved into rec. The id is stored only with a partner, so that a copy of any other directory gets its own.
func (p *pair) record(rec *record, saved failover.Saved) {
	rec.Heard = saved.Heard
	rec.Partner = saved.Partner
	rec.Paired = saved.Alone || saved.Partner != ""
	rec.Node = ""
	if saved.Partner != "" {
		rec.Node = p.node
		rec.Role = roleFollower
	}
}

// Lead implements [failover.Node].
func (p *pair) Lead(partner *peerConn) {
	s := p.s
	s.submit.Lock() // each append is wholly before or after the change
	defer s.submit.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.closed:
	case s.Role() == replication.Leader:
		s.transfer.change(s.policyLocked(partner))
	default:
		// Records of another master have had two copies.
		inherited := s.rec.Epochs.upTo(s.Appended()-1).newest().By != s.o.ID
		s.takeOfficeLocked(partner, partner == nil && inherited)
	}
}

// Resign implements [failover.Node].
func (p *pair) Resign() {
	s := p.s
	s.stopLeading()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.master = s.rec.Leader
	for _, c := range s.streams {
		if c != p.machine.View().Session {
			c.close()
		}
	}
}

// Close implements [failover.Node].
func (p *pair) Close(c *peerConn) {
	p.s.applying.Lock() // a frame may be half applied
	defer p.s.applying.Unlock()
	if !c.pair.released.Load() {
		c.close()
	}
}

// SetFailover changes Options.Failover. The rules hold until the partners have parted.
func (s *Service) SetFailover(on bool) {
	if s.pair.wanted.Swap(on) != on {
		s.changed()
		run.Wake(s.pair.wake)
		run.Wake(s.pair.wakePoll)
		run.Wake(s.turn)
	}
}

// DeclineLead keeps a master with automatic failover from switching over to this node, or ends that. This node still
// takes over from one that stops or fails.
func (s *Service) DeclineLead(decline bool) {
	s.pair.declines.Store(decline)
}

// Failover describes automatic failover at this node. It does not wait for the disk.
func (s *Service) Failover() (st witness.State) {
	p := s.pair
	if !p.active() {
		return st
	}
	v := p.view.Load()
	st.Phase = string(v.Phase)
	st.Changes = v.Turn
	switch {
	case v.Phase == failover.Elect:
		st.Phase = string(failover.Waiting)
	case v.Phase == failover.Slave && !v.Session.pair.lastBeat().Paired:
		st.Phase = "spare"
	case v.Session != nil:
		st.Partner = v.Session.pair.peer.ID
		// The master's ticket is of no use for a takeover until the slave has it too.
		beat := v.Session.pair.lastBeat()
		if w, ok := p.witnessOf(v.Ticket); ok && beat.Holds {
			st.Witness = w.Addr
			st.SharedHost = v.Phase == failover.Master && p.rank(w, beat) < thirdHost
		}
	}
	return st
}

// sighting is a hello of the node that clients reach at an address.
type sighting struct {
	client string
	at     time.Time
}

// sightingLife is longer than a waiting node needs to dial all others.
const sightingLife = 5 * time.Second

func (p *pair) noteAhead(client string) {
	news := p.betterChoice() == nil
	p.ahead.Store(&sighting{client, time.Now()})
	if news {
		p.s.changed()
	}
}

// betterChoice returns an error while a node with a newer log waits too. A promotion of this one would truncate that.
func (p *pair) betterChoice() error {
	seen := p.ahead.Load()
	if seen == nil || time.Since(seen.at) > sightingLife {
		return nil
	}
	return fmt.Errorf("%s waits for a master too, and has a newer log: start the missing broker, or run "+
		"'mqadmin promote -b %[1]s --accept-loss'", seen.client)
}

// describeWait replaces the master in st by the reason, if this node waits. The caller holds Service.mu.
func (p *pair) describeWait(st *replication.Status) {
	s := p.s
	if !p.active() || st.Role != replication.Follower {
		return
	}
	if p.view.Load().Phase == failover.Slave {
		st.Leader = s.mID
		return
	}
	st.Leader = ""
	st.Client = ""
	st.Why = p.whyWaiting()
}

// whyWaiting offers a promotion only if a name server responds, and has no running master. The caller holds Service.mu.
func (p *pair) whyWaiting() string {
	s := p.s
	switch master, better := p.runningMaster(), p.betterChoice(); {
	case s.closed:
		return s.why
	case p.stalled.Load():
		return "its disk is stalled or has failed: check the disk"
	case master != "":
		why := fmt.Sprintf("the master %s is running, but this node does not follow it", master)
		if err := p.failure.Load(); err != nil {
			return fmt.Sprintf("%s: %v", why, *err)
		}
		return why + ": check the link between the two"
	case s.why != "":
		return s.why
	case better != nil:
		return better.Error()
	}

	what := "a master, since only two empty nodes choose one by themselves"
	fix := "start the other broker, or run 'mqadmin promote --accept-loss' for the one that has the messages"
	if s.rec.Leader != "" && s.rec.Leader != s.o.Advertise {
		what = "its partner " + cmp.Or(s.rec.Client, s.rec.Leader)
		fix = fmt.Sprintf("start that broker; if its disk is lost, run 'mqadmin promote -b %s --accept-loss'", s.o.Client)
	}
	if len(p.witnesses()) == 0 {
		fix = "it reaches no witness either, so a master may be running: check the network and the name servers"
	}
	return "it waits for " + what + ": " + fix
}
