package leadership

import "time"

// Machine makes the decisions of one member. It is not safe for concurrent use.
type Machine struct {
	c        Config
	o        Observation
	voters   []Peer // the other voters that are connected
	majority int    // of all voters

	// The verdicts of this member about itself.
	stalled    error
	impaired   Impairment
	declines   bool
	restsUntil time.Time

	disk     diskWatch
	recheck  linkCheck
	term     termState
	handOver handOverState
	takeOver takeOverState

	bestTrip    time.Duration // the shortest round trip to a majority so far
	ledAt       time.Time     // when a leader was last known
	reviewAt    time.Time     // of the next review
	reviewedEnd int64         // the end of the log at the last one

	serial  int // of the newest action whose result could be mistaken for that of another
	actions []Action
}

// termState is the state of a leader, which ends with its term.
type termState struct {
	commits   commitWatch
	starves   bool // its entries do not reach a follower
	yields    bool // it is silent until the library has stepped down
	slowSince time.Time
	poll      int // the serial of the running poll of successors; 0: none
}

// New returns the machine of a sound member.
func New(c Config, now time.Time) *Machine {
	return &Machine{
		c:        c,
		o:        Observation{Now: now},
		disk:     diskWatch{probes: map[string]*syncProbe{}},
		ledAt:    now,
		reviewAt: now.Add(c.Review),
	}
}

// Observe begins a step. The machine keeps o.Peers. A time before that of the last step counts as that time.
func (m *Machine) Observe(o Observation) {
	if o.Now.Before(m.o.Now) {
		o.Now = m.o.Now
	}
	if o.Role != Leader || o.Term != m.o.Term {
		m.term = termState{}
	}
	if o.Leader != "" {
		m.ledAt = o.Now
	}
	if o.Trip > 0 && (m.bestTrip == 0 || o.Trip < m.bestTrip) {
		m.bestTrip = o.Trip
	}
	m.o = o
	m.countVoters()
	m.watchDisk()
	m.watchCommits()
}

func (m *Machine) countVoters() {
	all := 0
	if m.o.Voter {
		all++
	}
	m.voters = m.voters[:0]
	for _, p := range m.o.Peers {
		if p.Voter {
			all++
		}
		if p.Voter && p.Online {
			m.voters = append(m.voters, p)
		}
	}
	m.majority = all/2 + 1
}

// Decline makes this member leave elections to the others and get no hand-over, or ends that.
func (m *Machine) Decline(declines bool) {
	m.declines = declines
}

// Polled takes the result of p: this member's own report, and those of the peers.
func (m *Machine) Polled(p Poll, own Report, peers []Report) {
	switch p.serial {
	case m.takeOver.poll:
		m.queueForElection(rankAmong(own, peers))
	case m.term.poll:
		m.startHandOver(peers)
	}
}

// Decide ends a step.
func (m *Machine) Decide() (State, []Action) {
	if !m.o.Now.Before(m.reviewAt) {
		m.review()
	}
	m.continueTakeOver()

	// Each step compares the office with the verdict. So an action that takes effect late is undone.
	switch {
	case m.o.Serving && m.stalled != nil:
		m.do(Resign{})
	case !m.o.Serving && m.stalled == nil && m.o.Role == Leader:
		m.do(TakeOffice{})
	}

	actions := m.actions
	m.actions = nil
	return m.state(), actions
}

// review runs the checks that are not urgent, and may cost I/O.
func (m *Machine) review() {
	// Reviews keep their period, though each waits for a tick.
	m.reviewAt = m.o.Now.Add(m.c.Review - m.since(m.reviewAt)%m.c.Review)
	m.sampleIdleDisk()
	if m.impaired.Cut {
		m.recheckLinks()
	} else {
		m.compareSpeed()
	}
	m.seekSuccessor()
}

func (m *Machine) state() State {
	staysOut := m.stalled != nil || m.impaired.Part != "" || m.declines || m.o.Now.Before(m.restsUntil)
	// These only decide between successors. To abstain for them would delay an election.
	secondChoice := m.o.Disk.Corruption.Err != nil || m.o.Disk.Full.Err != nil || m.outpaced(m.o.Speed)
	return State{
		Stalled:  m.stalled,
		Impaired: m.impaired,
		Warning:  m.warning(),
		Silent:   m.silent(),
		Abstains: staysOut && m.othersMayElect(),
		Unfit:    staysOut || secondChoice,
		Stall:    m.disk.stall,
		VoteTime: m.voteTime(),
		Wake:     m.takeOver.wake,
	}
}

// silent reports whether the others must elect a leader without a hand-over. The library cannot make one while it waits
// for its disk, or for entries that do not arrive.
func (m *Machine) silent() bool {
	return m.stalled != nil || m.term.yields
}

// leads reports whether this member is in office and able to hand over.
func (m *Machine) leads() bool {
	return m.o.Role == Leader && m.o.Serving && !m.silent()
}

// rest keeps a member unfit after a fault, so that one that comes and goes does not move the lead each time.
func (m *Machine) rest() {
	m.restsUntil = m.o.Now.Add(m.c.Rest)
}

func (m *Machine) endImpairment() {
	m.impaired = Impairment{}
	m.recheck = linkCheck{}
	m.rest()
}

func (m *Machine) do(a Action) {
	m.actions = append(m.actions, a)
}

func (m *Machine) nextSerial() int {
	m.serial++
	return m.serial
}

func (m *Machine) since(t time.Time) time.Duration {
	return m.o.Now.Sub(t)
}
