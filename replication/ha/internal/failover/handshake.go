package failover

import (
	"cmp"
	"errors"

	"rmq/internal/witness"
)

// Reasons not to follow a node.
var (
	ErrLate       = errors.New("this node's state has changed during the handshake")
	ErrNoRight    = errors.New("it is not this node's partner, or has the older log")
	ErrOlderEpoch = errors.New("it leads in an older epoch")
)

// Hello describes this node.
func (m *Machine[C]) Hello() Hello {
	return Hello{State: m.node.State(), Phase: m.v.Phase}
}

// Meet takes the hello of a node that has dialled over c and was greeted in turn. It reports whether this node streams to it.
// mayFound is set if no third node is known.
func (m *Machine[C]) Meet(c C, turn uint64, peer Hello, mayFound bool) (serves bool, err error) {
	me := m.node.State()
	if m.v.Phase != Slave && me.Partner != "" && peer.Node == me.Partner {
		m.Leave(m.v.Session) // rule 7: the partner has left it, and must dial once more
	}
	if m.v.Phase == Alone || m.v.Phase == Master {
		return true, nil
	}

	free := m.v.Phase == Waiting && turn == m.v.Turn && (peer.Phase == Waiting || m.flaw == longerBeatsAlone)
	related := m.partners(me, peer.State) || mayFound && founders(me, peer.State)
	if !free || !related || cmp.Or(m.compare(me, peer.State), breakTie(me, peer.State)) <= 0 {
		return false, nil
	}
	// Rule 9.
	if err := m.node.Save(Saved{Partner: peer.Node, Heard: max(me.Heard, peer.Heard)}, true); err != nil {
		return false, err
	}
	m.enter(Elect, c)
	return true, nil
}

// Confirmed takes the first confirmation over c (rule 8).
func (m *Machine[C]) Confirmed(c C) {
	if m.inSession(c) && m.v.Phase == Elect {
		m.enter(Master, c)
		m.leadPaired(c)
	}
}

// Follow takes the response over c to the hello that this node has sent in turn. adopt truncates the log and then replaces
// the epoch file. On nil the node may confirm (rule 9).
func (m *Machine[C]) Follow(c C, turn uint64, master Hello, adopt func(Saved) error) error {
	me := m.node.State()
	if m.v.Phase != Waiting && m.flaw != longerBeatsAlone || turn != m.v.Turn && m.flaw != staleHello {
		return ErrLate
	}

	keepsTicket := false
	switch {
	case master.Phase == Alone:
	case master.Phase == Elect && master.Partner == me.Node:
		keepsTicket = m.partners(me, master.State)
		if !keepsTicket && !founders(me, master.State) || m.compare(master.State, me) < 0 {
			return ErrNoRight
		}
	case master.Phase != Master || master.Partner == me.Node:
		return ErrNoRight
	case master.Heard/m.step < me.Heard/m.step && m.flaw != spareFollowsAny:
		return ErrOlderEpoch
	}
	if !keepsTicket {
		m.v.Ticket = witness.Ticket{}
	}

	saved := Saved{Partner: master.Node, Heard: max(me.Heard, master.Heard)}
	if m.flaw == epochUnsaved {
		saved.Heard = me.Heard
	}
	if err := adopt(saved); err != nil {
		return err
	}
	m.enter(Slave, c)
	return nil
}

// IsBehind reports whether peer has the newer log.
func (m *Machine[C]) IsBehind(peer State) bool {
	return m.compare(m.node.State(), peer) < 0
}

// partners is the first half of rule 8.
func (m *Machine[C]) partners(a, b State) bool {
	mutual := a.Partner != "" && a.Partner == b.Node && b.Partner == a.Node
	return mutual || m.flaw == anyPartner || m.flaw == longerBeatsAlone
}

// compare is the second half: it is positive if a has the newer log.
func (m *Machine[C]) compare(a, b State) int {
	byEpoch := cmp.Compare(a.LastEpoch, b.LastEpoch)
	if m.flaw == epochLeads {
		byEpoch = cmp.Compare(a.Heard, b.Heard)
	}
	if m.flaw == lengthOnly {
		byEpoch = 0
	}
	return cmp.Or(byEpoch, cmp.Compare(a.End, b.End))
}

func breakTie(a, b State) int {
	switch {
	case a.Preferred == b.Preferred:
		return cmp.Compare(b.Node, a.Node)
	case a.Preferred:
		return 1
	}
	return -1
}

// founders reports whether two nodes are empty, and neither has followed a third.
func founders(a, b State) bool {
	return a.End == 0 && b.End == 0 && cmp.Or(a.Partner, b.Node) == b.Node && cmp.Or(b.Partner, a.Node) == a.Node
}
