package role

import (
	"errors"
	"log/slog"

	"rmq/internal/replica/ha/internal/failover"
)

// Reasons to reject a command.
var (
	ErrClosed   = errors.New("the node is closed")
	ErrChanged  = errors.New("the pair has changed meanwhile: repeat the switch-over")
	ErrSpare    = errors.New("it is a spare: choose the partner, or stop that first")
	ErrUnpaired = errors.New("it cannot be a partner: set enableControllerMode=true and asyncLearner=false there")
)

// MayHandOver returns why this node cannot give the lead to the slave of l, or nil.
func (s *State) MayHandOver(l Link) error {
	switch {
	case !s.Leads():
		return ErrChanged
	case s.Phase == failover.Master && l.Conn != s.Session:
		return ErrSpare
	case s.Phase == failover.Alone && s.Rules && (!l.Beats || !l.Willing || !l.Confirmed):
		return ErrUnpaired
	case l.Fitness != 0:
		return errors.New(l.Fitness.String())
	}
	return nil
}

// HandOver gives the lead to a slave. Appends that it has not confirmed end with an unknown outcome.
type HandOver struct{ To Link }

func (e HandOver) apply(m *Machine) error {
	if err := m.s.MayHandOver(e.To); err != nil {
		return err
	}
	m.handOver(e.To)
	return nil
}

// handOver releases a slave. A master that is alone first saves that it no longer is, as in rule 5.
func (m *Machine) handOver(to Link) {
	m.do(Log{slog.LevelInfo, "switch-over: this master steps down", to.Conn})
	m.resign(to.Conn)
	var steps []Action
	switch {
	case m.s.Phase == failover.Master:
	case m.s.Rules:
		steps = append(steps, SavePartner{Conn: to.Conn, Saved: failover.Saved{Partner: to.Node, Heard: m.o.Disk.Heard}})
	default:
		steps = append(steps, SaveFollower{Successor: to.Conn})
	}
	m.try(func(err error) error {
		if err != nil {
			m.leadAlone(Inherited, true) // it has not left its epoch
			m.do(CloseAll{})
			return err
		}
		behind := m.o.Disk.End
		if m.flaw == releaseOvertakes {
			behind = 0
		}
		m.release(to.Conn, behind)
		return nil
	}, steps...)
}

// release is rule 10 for a node that takes no appends.
func (m *Machine) release(c Conn, behind int64) {
	if m.flaw != giverKeepsTicket {
		m.dropTicket()
	}
	m.do(Send{c, failover.Message{Kind: failover.Release}, behind})
	if m.flaw == giverListens {
		m.enter(failover.Waiting, c)
		return
	}
	m.do(Close{c})
	m.enter(failover.Waiting, nil)
}

// released continues after the other node has given way.
func (m *Machine) released() {
	m.log(slog.LevelInfo, "released by the partner: this node continues alone")
	// A slave that releases a master with automatic failover does not come back soon.
	m.propose(m.alone(m.s.Phase != failover.Master || !m.c.Failover))
}

// Released is a release in the hello of a master that has stepped down in Epoch. This node has its whole log.
type Released struct{ Epoch int64 }

func (e Released) apply(m *Machine) error {
	// After any later change of the master this node has heard of a newer epoch.
	if m.s.Follows() && m.o.Disk.Heard == e.Epoch && !m.o.Loading {
		m.released()
	}
	return nil
}

// CannotStore reports a slave that has failed to write what came over Conn. A new connection would fail in the same way,
// and cost an election each time.
type CannotStore struct{ Conn Conn }

func (e CannotStore) apply(m *Machine) error {
	if m.inSession(e.Conn) && m.s.Rules {
		m.release(e.Conn, 0)
	}
	return nil
}

// ErrNeeded is the result of [Stop] while another node depends on this one.
var ErrNeeded = errors.New("the partners have not parted yet")

// Stop is repeated while a node closes, until it returns nil or the time is up. The node that keeps running is to continue
// alone. If that is unfit, it releases this master instead, which then leads after its restart.
type Stop struct {
	Links   []Link // as in [Tick]
	Expects bool   // a slave is about to connect
	// Parted is set if this node has waited since before a greeting that its partner has not answered as its partner. Until
	// then two releases may have crossed, and a handshake makes the two a pair again.
	Parted bool
	Last   bool // the time is up
}

func (e Stop) apply(m *Machine) error {
	m.closing = true
	switch m.s.Phase {
	case failover.Slave:
		if !m.session(e.Links).Beats {
			return nil
		}
		m.release(m.s.Session, 0)
	case failover.Master:
		// Beside a partner that is lost, this node waits for its grant.
		if partner := m.session(e.Links); partner.Fitness.succeeds() && !m.o.Silent || e.Last {
			m.handOver(partner)
		}
	case failover.Alone:
		return m.stopAlone(e)
	default:
		if e.Parted || m.o.Disk.Partner == "" {
			return nil
		}
	}
	return ErrNeeded
}

func (m *Machine) stopAlone(e Stop) error {
	successor := e.Expects && len(e.Links) == 0
	for _, l := range e.Links {
		if m.mayPair(l) && l.CaughtUp && l.Fitness.succeeds() {
			m.handOver(l)
			return ErrNeeded
		}
		successor = successor || l.Beats && (!l.Heard || l.Willing && l.Fitness.succeeds())
	}
	if successor && m.s.Rules {
		return ErrNeeded
	}
	return nil
}

// End is the last event.
type End struct{}

func (End) apply(m *Machine) error {
	if m.s.Leads() {
		m.do(Become{Role: ReadOnly})
	}
	m.dropTicket()
	m.enter(failover.Closed, nil)
	return nil
}
