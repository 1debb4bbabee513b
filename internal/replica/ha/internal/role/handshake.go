package role

import (
	"cmp"
	"errors"

	"rmq/internal/replica/ha/internal/failover"
)

// Reasons not to follow a node.
var (
	ErrLate       = errors.New("this node's state has changed during the handshake")
	ErrNoRight    = errors.New("it is not this node's partner, or has the older log")
	ErrOlderEpoch = errors.New("it leads in an older epoch")
)

// Hello describes a node in the state s.
func (s *State) Hello(o Observation) failover.Hello {
	h := failover.Hello{State: o.Disk, Phase: s.Phase, Fit: o.Fitness == 0}
	if h.Phase == failover.Starting {
		h.Phase = failover.Alone
	}
	h.Alone = h.Phase == failover.Alone
	return h
}

// Serves reports whether the node streams to c under the rules, after [Meet].
func (s *State) Serves(c Conn) bool {
	return s.Rules && (s.Leads() || s.Phase == failover.Starting || s.Phase == failover.Elect && s.Session == c)
}

// Meet has the hello of a node that has dialled over Conn, and was greeted in Turn.
type Meet struct {
	Conn Conn
	Turn uint64
	Peer failover.Hello
	// OnlyTwo is set if the witnesses know no third node.
	OnlyTwo bool
}

func (e Meet) apply(m *Machine) error {
	me := m.s.Hello(m.o)
	peer := e.Peer
	if m.s.Phase != failover.Slave && me.Partner != "" && peer.Node == me.Partner {
		m.leave() // rule 7: the partner has left the session, and must dial once more
	}

	free := m.s.Phase == failover.Waiting && e.Turn == m.s.Turn && (peer.Phase == failover.Waiting || m.flaw == longerBeatsAlone)
	able := m.rules() && !m.o.Fitness.Has(Stalled) && !m.o.Loading
	founds := e.OnlyTwo && m.c.Failover && !m.c.Learner && founders(me.State, peer.State)
	related := m.partners(me.State, peer.State) || founds
	if !free || !able || !related || cmp.Or(m.compare(me.State, peer.State), breakTie(me, peer)) <= 0 {
		return nil
	}
	// Rule 9.
	saved := failover.Saved{Partner: peer.Node, Heard: max(me.Heard, peer.Heard)}
	m.propose(bid{
		replaces: me.Heard,
		save:     []Action{SavePartner{e.Conn, saved, TookOver}},
		won:      func() { m.enter(failover.Elect, e.Conn) },
	})
	return nil
}

// FirstAck reports the first confirmation over Conn (rule 8).
type FirstAck struct{ Conn Conn }

func (e FirstAck) apply(m *Machine) error {
	if m.inSession(e.Conn) && m.s.Phase == failover.Elect {
		m.enter(failover.Master, e.Conn)
		m.leadPaired(e.Conn)
		m.renew = true // the slave may have lost its ticket
	}
	return nil
}

// Follow has the response over Conn to the hello that this node has sent in Turn. Without an error the node may confirm
// (rule 9).
type Follow struct {
	Conn   Conn
	Turn   uint64
	Master failover.Hello
}

func (e Follow) apply(m *Machine) error {
	me := m.o.Disk
	master := e.Master
	if m.s.Phase != failover.Waiting && m.flaw != longerBeatsAlone || e.Turn != m.s.Turn && m.flaw != staleHello {
		return ErrLate
	}

	elected := false
	switch {
	case master.Phase == failover.Alone:
	case master.Phase == failover.Elect && master.Partner == me.Node:
		elected = m.partners(me, master.State)
		if !elected && !founders(me, master.State) || m.compare(master.State, me) < 0 {
			return ErrNoRight
		}
	case master.Phase != failover.Master || master.Partner == me.Node:
		return ErrNoRight
	case master.Heard/m.c.EpochStep < me.Heard/m.c.EpochStep && m.flaw != spareFollowsAny:
		return ErrOlderEpoch
	}
	if !elected && m.closing {
		return ErrClosed // the master does not need this node
	}
	if !elected {
		m.dropTicket()
	}

	saved := failover.Saved{Partner: master.Node, Heard: max(me.Heard, master.Heard)}
	if m.flaw == epochUnsaved {
		saved.Heard = me.Heard
	}
	m.try(func(err error) error {
		switch {
		case err == nil:
			m.enter(failover.Slave, e.Conn)
		// This node cannot confirm, and its partner would wait for that. But a file in doubt may have "alone".
		case elected && (!m.o.Doubtful || m.flaw == doubtIgnored):
			m.release(e.Conn, 0)
		}
		return err
	}, Adopt{saved})
	return nil
}

// Ended reports the end of a connection. A master keeps the session for now: with a grant it acknowledges the appends that wait.
type Ended struct{ Conn Conn }

func (e Ended) apply(m *Machine) error {
	if m.inSession(e.Conn) && m.s.Phase != failover.Master {
		m.leave()
	}
	return nil
}

// Older reports whether peer has a newer log than a.
func Older(a, peer failover.State) bool {
	return new(Machine).compare(a, peer) < 0
}

// partners is the first half of rule 8.
func (m *Machine) partners(a, b failover.State) bool {
	mutual := a.Partner != "" && a.Partner == b.Node && b.Partner == a.Node
	return mutual || m.flaw == anyPartner || m.flaw == longerBeatsAlone
}

// compare is the second half: it is positive if a has the newer log.
func (m *Machine) compare(a, b failover.State) int {
	byEpoch := cmp.Compare(a.LastEpoch, b.LastEpoch)
	if m.flaw == epochLeads {
		byEpoch = cmp.Compare(a.Heard, b.Heard)
	}
	if m.flaw == lengthOnly {
		byEpoch = 0
	}
	return cmp.Or(byEpoch, cmp.Compare(a.End, b.End))
}

// breakTie is positive if a leads. Both nodes must come to the same result.
func breakTie(a, b failover.Hello) int {
	first := a.Preferred
	switch {
	case a.Fit != b.Fit:
		first = a.Fit
	case a.Preferred == b.Preferred:
		return cmp.Compare(b.Node, a.Node)
	}
	if first {
		return 1
	}
	return -1
}

// founders reports whether two nodes are empty, and neither has followed a third.
func founders(a, b failover.State) bool {
	return a.End == 0 && b.End == 0 && cmp.Or(a.Partner, b.Node) == b.Node && cmp.Or(b.Partner, a.Node) == a.Node
}
