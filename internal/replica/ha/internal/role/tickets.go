package role

import (
	"errors"
	"log/slog"

	"rmq/internal/replica/ha/internal/failover"
	"rmq/internal/server/witness"
)

// Tick comes ten times in a timeout while the rules apply.
type Tick struct {
	Links []Link // the session, or the streams of a master that is alone
	// Lasting has the reasons for which this node has been unfit for three timeouts.
	Lasting Fitness
}

func (e Tick) apply(m *Machine) error {
	switch m.s.Phase {
	case failover.Starting:
		m.resume() // its last save may have failed
	case failover.Alone:
		m.seekPartner(e.Links)
	case failover.Master:
		m.reviewMaster(m.session(e.Links), e.Lasting)
	case failover.Slave:
		m.reviewSlave(m.session(e.Links))
	default:
		m.claim(m.o.Fitness.claims())
	}
	return nil
}

func (m *Machine) session(links []Link) Link {
	for _, l := range links {
		if m.inSession(l.Conn) {
			return l
		}
	}
	return Link{}
}

// seekPartner is rule 5.
func (m *Machine) seekPartner(slaves []Link) {
	if m.closing {
		return // its Stop may have succeeded already, and a partner would keep it waiting at its next start
	}
	for _, l := range slaves {
		if !m.c.Failover || !l.KeepsUp || !m.mayPair(l) || !l.Polled || l.Fitness.Has(Stalled) {
			continue
		}
		m.leadPaired(l.Conn)
		// The slave may still lack messages that this node has acknowledged alone, and can win with a longer log after a power cut.
		steps := []Action{Sync{}}
		if m.flaw != pairedUnsaved {
			steps = append(steps, SavePartner{Conn: l.Conn, Saved: failover.Saved{Partner: l.Node, Heard: m.o.Disk.Heard}})
		}
		m.try(func(err error) error {
			if err != nil {
				// No ticket was issued, so the slave cannot lead without this node.
				m.do(Become{Role: Leader, Rules: true})
				return err
			}
			m.enter(failover.Master, l.Conn)
			m.renew = false
			m.s.Ticket = l.Ticket
			m.offer(l.Ticket)
			m.log(slog.LevelInfo, "paired: messages have two copies")
			return nil
		}, steps...)
		return
	}
}

func (m *Machine) mayPair(l Link) bool {
	return l.Beats && l.Willing && (l.Confirmed || m.flaw == offerEarly)
}

func (m *Machine) reviewMaster(slave Link, lasting Fitness) {
	switch {
	case lasting.Has(Stalled) && slave.Holds && slave.Fitness.claims():
		m.log(slog.LevelError, "the disk of this master is stalled: it resigns, so that its slave takes over")
		m.leave()
	case m.o.Overdue:
		// Where both disks are full, consumers and retention still need a master.
		m.claim(m.o.Fitness.claims() || !m.o.Fitness.Has(Stalled) && !slave.Fitness.claims())
		m.resignIfCutOff()
	case lasting.Has(Full) && slave.Fitness == 0 && slave.KeepsUp:
		m.do(Yield{slave.Conn})
	// A new ticket would wait behind the slave's lag, and this node would have none meanwhile.
	case slave.KeepsUp && slave.Polled && m.c.Failover && (m.renew || slave.Better):
		m.renewTicket(slave.Ticket)
	}
}

// renewTicket is rule 6.
func (m *Machine) renewTicket(t witness.Ticket) {
	if m.s.Offered.Number != "" {
		return
	}
	m.renew = false
	if m.flaw != renewKeepsOld {
		m.dropTicket()
	}
	if m.flaw == renewAtOnce {
		m.s.Ticket = t
	}
	m.s.Offered = t
	m.offer(t)
	m.log(slog.LevelInfo, "the pair gets a new ticket")
}

// offer sends t after the whole log.
func (m *Machine) offer(t witness.Ticket) {
	send := Send{m.s.Session, failover.Message{Kind: failover.Offer, Ticket: t}, m.o.Disk.End}
	if m.flaw == ticketOvertakes {
		send.Behind = 0
	}
	m.do(send)
}

func (m *Machine) reviewSlave(master Link) {
	switch {
	case !master.Beats:
	case m.o.Overdue:
		m.leave()
		m.claim(m.o.Fitness.claims())
	case !master.Paired:
	case !master.Willing || !m.s.Willing, master.Fitness.Has(Stopping) && !m.o.Fitness.succeeds():
		m.release(master.Conn, 0)
	}
}

// Receive has a message from Conn. Only those of the session count.
type Receive struct {
	Conn    Conn
	Message failover.Message
}

func (e Receive) apply(m *Machine) error {
	msg := e.Message
	switch {
	case !m.inSession(e.Conn):
	case msg.Kind == failover.Release:
		m.released()
	case msg.Kind == failover.Offer && m.s.Phase == failover.Slave:
		m.s.Ticket = msg.Ticket
		m.do(Send{Conn: e.Conn, Message: failover.Message{Kind: failover.Taken, Ticket: msg.Ticket}})
	case msg.Kind == failover.Taken && msg.Ticket.Number != "" && msg.Ticket == m.s.Offered:
		m.s.Ticket = msg.Ticket
		m.s.Offered = witness.Ticket{}
	}
	return nil
}

// claim starts a claim if the partner is overdue, unless one is under way.
func (m *Machine) claim(fit bool) {
	if fit && m.o.Overdue && !m.claiming && m.s.Ticket.Run != "" {
		m.claiming = true
		m.do(Claim{m.s.Ticket})
	}
}

// ErrNeedless rejects [Claiming].
var ErrNeedless = errors.New("the partner is back, or the ticket was replaced")

// Claiming asks whether a claim is still to be sent. The partner may only have been as slow as this node's disk.
type Claiming struct{ Ticket witness.Ticket }

func (e Claiming) apply(m *Machine) error {
	if e.Ticket != m.s.Ticket || !m.o.Overdue {
		return ErrNeedless
	}
	m.renew = true // a grant whose response is lost spends the ticket too
	return nil
}

// Claimed ends a claim. A response counts only for the ticket that this node still holds (rule 3).
type Claimed struct {
	Ticket            witness.Ticket
	Granted, Rejected bool // neither: there was no response
}

func (e Claimed) apply(m *Machine) error {
	m.claiming = false
	switch {
	case e.Ticket.Number == "" || e.Ticket != m.s.Ticket:
	case e.Granted:
		m.log(slog.LevelWarn, "the partner is gone or stuck: this node continues alone, with one copy")
		m.propose(m.alone(false))
		return nil
	case e.Rejected:
		m.log(slog.LevelWarn, "the ticket was granted to the partner, or the witness has restarted")
		m.dropTicket()
	}
	m.resignIfCutOff()
	return nil
}

// resignIfCutOff ends the leadership of a master that has neither a partner nor a grant, so that its clients look elsewhere.
func (m *Machine) resignIfCutOff() {
	if m.s.Phase == failover.Master && !m.claiming && m.o.Overdue && m.o.Silent {
		m.log(slog.LevelWarn, "this master resigns: it has neither its partner nor a grant")
		m.leave()
	}
}
