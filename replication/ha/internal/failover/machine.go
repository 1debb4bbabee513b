package failover

import "rmq/internal/witness"

// View is the state of a machine. None of it survives a restart (rule 3).
type View[C comparable] struct {
	Phase Phase
	// Session is the connection to the partner or master. A master may keep it after it has ended, while it claims.
	Session C
	// Turn changes with the phase or the session. A handshake counts only within one turn (rule 7).
	Turn    uint64
	Ticket  witness.Ticket // the one that this node may claim
	Offered witness.Ticket // its successor, until the slave has taken it
}

// Machine applies the rules at one node. It is not safe for concurrent use.
type Machine[C comparable] struct {
	node Node[C]
	step int64
	flaw flaw
	v    View[C]
	none C
}

// New returns the machine of a node that has just started. Epochs pass a multiple of step when the master changes.
// If its phase is Alone, the caller makes the node lead.
func New[C comparable](node Node[C], step int64) *Machine[C] {
	return start(node, step, sound)
}

func start[C comparable](node Node[C], step int64, f flaw) *Machine[C] {
	m := &Machine[C]{node: node, step: step, flaw: f}
	m.v.Phase = Waiting
	me := node.State()
	configured := me.Preferred && (f == configLeads || f == emptyLeads && me.End == 0)
	if me.Alone || configured { // rule 11
		m.v.Phase = Alone
	}
	return m
}

// View returns the present state.
func (m *Machine[C]) View() View[C] {
	return m.v
}

func (m *Machine[C]) enter(p Phase, session C) {
	m.v.Phase = p
	m.v.Session = session
	m.v.Offered = witness.Ticket{}
	m.v.Turn++
}

func (m *Machine[C]) inSession(c C) bool {
	return c != m.none && c == m.v.Session
}

// Leave ends the session over c, if there is one. The node keeps its ticket.
func (m *Machine[C]) Leave(c C) {
	if !m.inSession(c) {
		return
	}
	if m.v.Phase == Master {
		m.node.Resign()
	}
	m.node.Close(c)
	m.enter(Waiting, m.none)
}

// Overrule notes that an operator has made this node lead alone, or another one. The caller has changed role and epoch file.
func (m *Machine[C]) Overrule(leads bool) {
	m.v.Ticket = witness.Ticket{}
	phase := Waiting
	if leads {
		phase = Alone
	}
	m.enter(phase, m.none)
}

// goAlone is rule 4. A master keeps its epoch and its stream.
func (m *Machine[C]) goAlone() (err error) {
	newEpoch := m.v.Phase != Master
	if newEpoch {
		m.Leave(m.v.Session)
	}
	if m.flaw != noSync {
		err = m.node.Sync()
	}
	saved := m.node.State().Saved
	if m.flaw != aloneUnsaved {
		saved = Saved{Alone: true, Heard: saved.Heard}
	}
	if err == nil {
		err = m.node.Save(saved, newEpoch)
	}
	if err != nil {
		// The file may have "alone" now. Each way out of waiting replaces it.
		m.Leave(m.v.Session)
		return err
	}
	m.v.Ticket = witness.Ticket{}
	m.enter(Alone, m.none)
	m.node.Lead(m.none)
	return nil
}

// leadPaired is rule 1.
func (m *Machine[C]) leadPaired(partner C) {
	if m.flaw == ackUnconfirmed {
		partner = m.none
	}
	m.node.Lead(partner)
}
