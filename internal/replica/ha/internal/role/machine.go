package role

import (
	"log/slog"

	"rmq/internal/replica/ha/internal/failover"
	"rmq/internal/server/witness"
)

// State is the public state of a machine. None of it survives a restart (rule 3).
type State struct {
	Phase failover.Phase
	// Rules is set while automatic failover applies. That outlasts the setting until the partners have parted.
	Rules   bool
	Willing bool // this node may be a partner
	// Session is the connection to the partner or master. A master may keep it after it has ended, while it claims.
	Session Conn
	// Turn changes with the phase or the session. A handshake counts only within one turn (rule 7).
	Turn    uint64
	Ticket  witness.Ticket // the one that this node may claim
	Offered witness.Ticket // its successor, until the slave has taken it
}

// Leads reports whether the node takes appends.
func (s *State) Leads() bool {
	return s.Phase == failover.Alone || s.Phase == failover.Master
}

// Follows reports whether the node has the role of a slave.
func (s *State) Follows() bool {
	return s.Phase == failover.Waiting || s.Phase == failover.Elect || s.Phase == failover.Slave
}

// Machine makes the decisions of one node. It is not safe for concurrent use.
type Machine struct {
	c    Config
	flaw flaw
	o    Observation
	s    State

	waited   bool // the wait of a starting master is over
	closing  bool // it has had a Stop
	claiming bool
	renew    bool // the ticket may be of no use to the slave

	actions []Action
	then    func(error) error // continues a decision after Done
}

// New returns the machine of a node that waits for [Start].
func New(c Config) *Machine {
	return &Machine{c: c, s: State{Phase: failover.Waiting, Rules: c.Failover}}
}

// State returns the present state.
func (m *Machine) State() State {
	return m.s
}

// Busy reports whether the machine waits for [Done].
func (m *Machine) Busy() bool {
	return m.then != nil
}

// Step takes an event. The error rejects it, or is that of [Done].
func (m *Machine) Step(o Observation, e Event) ([]Action, error) {
	if m.s.Phase == failover.Closed {
		return nil, ErrClosed
	}
	m.o = o
	err := e.apply(m)
	if !m.Busy() {
		m.applySetting()
	}
	actions := m.actions
	m.actions = nil
	return actions, err
}

// Done reports the first error of the last actions.
type Done struct{ Err error }

func (e Done) apply(m *Machine) error {
	then := m.then
	m.then = nil
	return then(e.Err)
}

// Configure turns automatic failover on or off.
type Configure struct{ Failover bool }

func (e Configure) apply(m *Machine) error {
	m.c.Failover = e.Failover
	return nil
}

func (m *Machine) rules() bool {
	return m.c.Failover || m.o.Disk.Partner != ""
}

// applySetting publishes whether the rules apply. The slaves of a master learn of a change in a new handshake.
func (m *Machine) applySetting() {
	if m.s.Phase == failover.Alone && m.s.Rules != m.rules() {
		m.do(Become{Role: Leader, Rules: m.rules(), Expects: true}, CloseAll{})
	}
	m.s.Rules = m.rules()
	m.s.Willing = m.c.Failover && (!m.c.Learner || m.s.Phase != failover.Slave)
}

func (m *Machine) do(actions ...Action) {
	m.actions = append(m.actions, actions...)
}

// try ends a step with actions that may fail. [Done] returns the result of then.
func (m *Machine) try(then func(error) error, actions ...Action) {
	m.do(actions...)
	m.then = then
}

func (m *Machine) log(level slog.Level, text string) {
	m.do(Log{level, text, m.s.Session})
}

func (m *Machine) enter(p failover.Phase, session Conn) {
	m.s.Phase = p
	m.s.Session = session
	m.s.Offered = witness.Ticket{}
	m.s.Turn++
}

func (m *Machine) inSession(c Conn) bool {
	return c != nil && c == m.s.Session
}

func (m *Machine) dropTicket() {
	m.s.Ticket = witness.Ticket{}
}

// resign makes this node reject appends. It keeps the stream c.
func (m *Machine) resign(c Conn) {
	m.do(Become{Role: Follower, Partner: c})
}

// leave ends the session, if there is one. The node keeps its ticket.
func (m *Machine) leave() {
	if m.s.Session == nil {
		return
	}
	// The connection ends first: resigning waits for appends, which may wait for the disk.
	m.do(Close{m.s.Session})
	if m.s.Phase == failover.Master {
		m.resign(nil)
	}
	m.enter(failover.Waiting, nil)
}
