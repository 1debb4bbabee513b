package leadership

import (
	"cmp"
	"slices"
	"time"
)

// The times of an election after a leader's death.
const (
	Stagger     = 100 * time.Millisecond // between two candidates: a vote waits for a disk that may be busy
	PollTimeout = 50 * time.Millisecond  // for the reports of the other survivors

	takeOverRounds = 6           // polls while another member is a candidate
	takeOverPause  = time.Second // between two attempts for the same leader
)

const (
	// An election takes two syncs in a row, and a third if a voter is busy with one.
	electionSyncs = 3
	maxVoteTime   = 15 * time.Second
)

// takeOverState is this member's way to a campaign after its leader has died.
//
//	PeerGone → poll → first in line, or no other candidate after a wait → Campaign
//	           ↑  ↓
//	           wait
//
// Two candidates in one term reject each other, and both then wait for an election timeout. So a member waits for each
// one ahead of it, and while another one is a candidate.
type takeOverState struct {
	dead  string
	term  uint64
	began time.Time
	waits int
	poll  int       // the serial of the running poll; 0: none
	wake  time.Time // the end of the running wait; zero: none
}

// PeerGone takes the news that the process of a peer has ended. If that was the leader, an election starts a hundred
// times sooner than after the heartbeat timeout.
func (m *Machine) PeerGone(id string) {
	again := id == m.takeOver.dead && m.since(m.takeOver.began) < takeOverPause
	if id != m.o.Leader || !m.o.Voter || again {
		return
	}
	m.takeOver = takeOverState{dead: id, term: m.o.Term, began: m.o.Now}
	m.pollSurvivors()
}

func (m *Machine) pollSurvivors() {
	t := &m.takeOver
	t.poll = m.nextSerial()
	peers := slices.DeleteFunc(slices.Clone(m.voters), func(p Peer) bool { return p.ID == t.dead })
	m.do(Poll{Peers: peers, Within: PollTimeout, serial: t.poll})
}

// queueForElection campaigns, or lets the others go first.
func (m *Machine) queueForElection(r rank) {
	t := &m.takeOver
	t.poll = 0
	missedTurn := t.waits > 0 && !r.busy // the member that should have been first has not become a candidate
	if missedTurn || r.wait() == 0 {
		m.campaign()
		return
	}
	t.waits++
	t.wake = m.o.Now.Add(r.wait())
}

// continueTakeOver ends a wait that is over.
func (m *Machine) continueTakeOver() {
	t := &m.takeOver
	if t.wake.IsZero() || m.o.Now.Before(t.wake) {
		return
	}
	t.wake = time.Time{}
	switch {
	case !m.mayCampaign():
	case m.o.Term > t.term, t.waits == takeOverRounds:
		m.campaign() // a candidate has requested this member's vote, or takes too long for that
	default:
		m.pollSurvivors()
	}
}

// mayCampaign is false if an election has ended, or this member has become a candidate, since the leader's death.
func (m *Machine) mayCampaign() bool {
	return m.o.Role == Follower && (m.o.Leader == "" || m.o.Leader == m.takeOver.dead)
}

func (m *Machine) campaign() {
	if m.mayCampaign() {
		m.do(Campaign{Dead: m.takeOver.dead, Term: m.takeOver.term})
	}
}

// rank is a member's position among the survivors of a leader.
type rank struct {
	ahead  int  // members that should become candidates before it
	silent int  // members that did not respond in time
	below  int  // silent members with a smaller id
	busy   bool // another member is a candidate already
}

func rankAmong(own Report, peers []Report) (r rank) {
	for _, p := range peers {
		switch {
		case p.Missing:
			r.silent++
			if p.ID < own.ID {
				r.below++
			}
		case p.precedes(own):
			r.ahead++
		}
		r.busy = r.busy || p.Candidate
	}
	return r
}

// precedes puts the longer log first, then the fit member, then the smaller id. All releases must agree on this order.
func (r Report) precedes(other Report) bool {
	if c := cmp.Or(cmp.Compare(r.LastTerm, other.LastTerm), cmp.Compare(r.LastIndex, other.LastIndex)); c != 0 {
		return c > 0
	}
	if r.Unfit != other.Unfit {
		return other.Unfit
	}
	return r.ID < other.ID
}

// wait returns how long a member lets the others go first. If two do not reach each other in time, the one with the
// smaller id is first. Both wait longer than a member that received all reports, so that they do not collide with it.
func (r rank) wait() time.Duration {
	wait := time.Duration(r.ahead) * Stagger
	if r.busy {
		wait = max(wait, Stagger)
	}
	if r.silent > 0 {
		wait += 3*Stagger/2 + time.Duration(r.below)*Stagger
	}
	return wait
}

// othersMayElect reports whether the others still have a chance without this member. An unfit one abstains no longer
// than that, because it may have the only log that can win.
func (m *Machine) othersMayElect() bool {
	election := max(m.voteTime(), m.o.Heartbeat)
	return len(m.voters) >= m.majority && m.since(m.ledAt) < 2*m.o.Heartbeat+4*election
}

// voteTime returns the time that the votes of a majority need to reach their disks.
func (m *Machine) voteTime() time.Duration {
	var theirs []time.Duration
	for _, v := range m.voters {
		theirs = append(theirs, max(v.Write, v.Vote))
	}
	slices.Sort(theirs)
	fastest := theirs[:min(m.majority-1, len(theirs))]
	need := slices.Max(append(fastest, m.o.Write, m.o.Vote))
	return min(electionSyncs*need, maxVoteTime)
}
