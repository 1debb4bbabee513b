package leadership

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"
)

// handOverPause follows a hand-over that has failed, because producers wait during each attempt.
const handOverPause = 30 * time.Second

// handOverState is about the hand-overs that the machine starts by itself.
type handOverState struct {
	running   bool
	notBefore time.Time
}

// handicap is 0 for a sound peer, and larger the worse it would lead.
func (m *Machine) handicap(p Peer) int64 {
	switch {
	case m.stalls(p.Stall):
		return 2
	case p.Unfit || m.outpaced(p.Speed):
		return 1
	}
	return 0
}

func (m *Machine) lag(p Peer) int64 {
	return max(0, m.o.Disk.Written-p.Written)
}

// compareSuccessors puts the peer with the longer log first. A handicap puts it after every peer that is in sync.
func (m *Machine) compareSuccessors(a, b Peer) int {
	cost := func(p Peer) int64 { return m.lag(p) + m.handicap(p)*m.c.Window }
	return cmp.Compare(cost(a), cost(b))
}

// successors returns the voters that respond, the best one first.
func (m *Machine) successors() []Peer {
	peers := slices.DeleteFunc(slices.Clone(m.voters), func(p Peer) bool { return !p.Responsive })
	slices.SortStableFunc(peers, m.compareSuccessors)
	return peers
}

// Successor chooses the peer for a hand-over that must take place, as at a stop. id is an operator's choice, which
// overrides all verdicts, or "" for the best voter.
func (m *Machine) Successor(id string) (Peer, error) {
	if id == "" {
		if peers := m.successors(); len(peers) > 0 {
			return peers[0], nil
		}
		return Peer{}, errors.New("no other voter of the raft group responds: none can lead instead")
	}
	for _, p := range m.o.Peers {
		if p.ID == id && p.Voter {
			return p, nil
		}
	}
	return Peer{}, fmt.Errorf("%s does not vote: promote it first", id)
}

// betterLeaders returns the hand-overs that would help now, the best one first. Each is to a sound voter that has caught
// up and is not much slower, so the lead does not go back and forth between members that all have a fault.
func (m *Machine) betterLeaders() (options []HandOver) {
	if !m.leads() {
		return nil
	}
	for _, p := range m.successors() {
		if m.handicap(p) > 0 || m.lag(p) > m.c.Window/16 || slowerPart(p.Speed, m.o.Speed) != "" {
			continue
		}
		if why := m.reasonFor(p); why != "" {
			options = append(options, HandOver{To: p, Term: m.o.Term, Why: why})
		}
	}
	return options
}

// reasonFor returns why p should lead instead of this member, or "".
func (m *Machine) reasonFor(p Peer) Reason {
	switch c := m.o.Disk.Corruption; {
	case c.Err != nil && c.Age >= m.c.Unrepaired:
		return Corrupt
	case m.o.Disk.Full.Err != nil && m.o.Disk.Full.Age >= m.c.Unrepaired:
		return Full
	case m.slowForLong() && p.beats(m.o.Speed):
		return Slow
	case p.Name == m.c.Preferred:
		return Preferred
	}
	return ""
}

// seekSuccessor polls the better leaders, because their last response to a ping may be older than a fault.
func (m *Machine) seekSuccessor() {
	if m.term.poll != 0 || m.handOver.running || m.o.Now.Before(m.handOver.notBefore) {
		return
	}
	var peers []Peer
	for _, h := range m.betterLeaders() {
		peers = append(peers, h.To)
	}
	if len(peers) > 0 {
		m.term.poll = m.nextSerial()
		m.do(Poll{Peers: peers, Within: m.o.Heartbeat, serial: m.term.poll})
	}
}

// startHandOver hands over to the best peer that has reported no fault, if the reason still holds.
func (m *Machine) startHandOver(reports []Report) {
	m.term.poll = 0
	for _, h := range m.betterLeaders() {
		sound := func(r Report) bool { return r.ID == h.To.ID && !r.Missing && !r.Unfit && !r.Corrupt }
		if slices.ContainsFunc(reports, sound) {
			m.handOver.running = true
			m.do(h)
			return
		}
	}
}

// HandedOver takes the result of a [HandOver]: whether the leadership has ended.
func (m *Machine) HandedOver(ended bool) {
	m.handOver.running = false
	if !ended {
		m.handOver.notBefore = m.o.Now.Add(handOverPause)
	}
}
