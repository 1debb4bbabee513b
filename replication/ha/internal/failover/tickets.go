package failover

import "rmq/internal/witness"

// Candidate is a slave of a master that is alone.
type Candidate[C comparable] struct {
	Conn      C
	Node      string
	Confirmed bool // it has confirmed over Conn, so it has saved this master as its partner
}

// Pair makes a slave the partner of a master that is alone, with the new ticket t (rule 5).
func (m *Machine[C]) Pair(slave Candidate[C], t witness.Ticket) error {
	if m.v.Phase != Alone || !slave.Confirmed && m.flaw != offerEarly {
		return nil
	}
	m.leadPaired(slave.Conn)
	saved := Saved{Alone: m.flaw == pairedUnsaved, Partner: slave.Node, Heard: m.node.State().Heard}
	if err := m.node.Save(saved, false); err != nil {
		m.node.Lead(m.none) // no ticket was issued, so the slave cannot lead without this node
		return err
	}
	m.enter(Master, slave.Conn)
	m.v.Ticket = t
	m.send(Message{Offer, t}, ticketOvertakes)
	return nil
}

// Renew replaces the ticket of a paired master by t (rule 6).
func (m *Machine[C]) Renew(t witness.Ticket) {
	if m.v.Phase != Master || m.v.Offered.Number != "" {
		return
	}
	if m.flaw != renewKeepsOld {
		m.v.Ticket = witness.Ticket{}
	}
	if m.flaw == renewAtOnce {
		m.v.Ticket = t
	}
	m.v.Offered = t
	m.send(Message{Offer, t}, ticketOvertakes)
}

// send sends msg behind the whole log, unless the machine has the flaw overtakes.
func (m *Machine[C]) send(msg Message, overtakes flaw) {
	var behind int64
	if m.v.Phase == Master && m.flaw != overtakes {
		behind = m.node.State().End
	}
	m.node.Send(m.v.Session, msg, behind)
}

// Receive takes a message from c. Only those of the session count.
func (m *Machine[C]) Receive(c C, msg Message) error {
	switch {
	case !m.inSession(c):
	case msg.Kind == Release:
		defer m.node.Close(c)
		return m.goAlone()
	case msg.Kind == Offer && m.v.Phase == Slave:
		m.v.Ticket = msg.Ticket
		m.node.Send(c, Message{Taken, msg.Ticket}, 0)
	case msg.Kind == Taken && msg.Ticket.Number != "" && msg.Ticket == m.v.Offered:
		m.v.Ticket = msg.Ticket
		m.v.Offered = witness.Ticket{}
	}
	return nil
}

// Claimed takes the witness's response to a claim. It counts only for the ticket that this node still holds (rule 3).
func (m *Machine[C]) Claimed(t witness.Ticket, granted bool) error {
	switch {
	case t.Number == "" || t != m.v.Ticket:
	case granted:
		return m.goAlone()
	default:
		m.v.Ticket = witness.Ticket{}
	}
	return nil
}

// Release lets the partner continue alone (rule 10).
func (m *Machine[C]) Release() {
	if m.v.Phase != Master && m.v.Phase != Slave {
		return
	}
	if m.flaw != giverKeepsTicket {
		m.v.Ticket = witness.Ticket{}
	}
	if m.v.Phase == Master {
		m.node.Resign()
	}
	m.send(Message{Kind: Release}, releaseOvertakes)
	if m.flaw == giverListens {
		m.enter(Waiting, m.v.Session)
		return
	}
	m.node.Close(m.v.Session)
	m.enter(Waiting, m.none)
}
