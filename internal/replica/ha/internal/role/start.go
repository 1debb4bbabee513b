package role

import (
	"log/slog"

	"rmq/internal/replica/ha/internal/failover"
)

// Past is what the epoch file records of earlier roles.
type Past struct {
	New      bool // the node has no epochs
	Follower bool // it has a partner, or was replaced
	Leader   bool // it was promoted, or has led with automatic failover
	// Reassigned is set if the node that was promoted had another id or configured role: the directory is a copy, or an
	// operator has chosen another master since.
	Reassigned bool
	WasSlave   bool // its configured role at the last save
}

// Follows reports whether a node starts as a slave. The epoch file outranks the configuration (rule 11).
func (c Config) Follows(p Past) bool {
	switch {
	case p.Follower:
		return true
	case c.Failover && (!c.Slave || c.Symmetric):
		return !p.Leader && (p.WasSlave || p.New)
	case c.Slave:
		return !p.Leader || p.Reassigned
	}
	return false
}

// Start is the first event. A master stays read-only until [Waited].
type Start struct{ Past Past }

func (e Start) apply(m *Machine) error {
	m.s.Rules = m.rules()
	configured := !m.c.Slave && (m.flaw == configLeads || m.flaw == emptyLeads && m.o.Disk.End == 0)
	if m.c.Follows(e.Past) && !configured {
		m.resign(nil)
		return nil
	}
	m.enter(failover.Starting, nil)
	m.do(Become{Role: ReadOnly})
	return nil
}

// Waited ends the wait of a starting master for a slave that may have been promoted.
type Waited struct{}

func (Waited) apply(m *Machine) error {
	m.waited = true
	m.resume()
	return nil
}

// Surveyed reports that [Observation.Rival] may have changed. A master without a partner leads only while it has none.
type Surveyed struct{}

func (Surveyed) apply(m *Machine) error {
	if m.s.Phase == failover.Alone && m.o.Rival && m.flaw != rivalIgnored {
		m.waited = true
		m.enter(failover.Starting, nil)
		m.do(Become{Role: ReadOnly}, CloseAll{})
	}
	m.resume()
	return nil
}

// Restored reports that a starting master has fetched all that its log had lost.
type Restored struct{}

func (Restored) apply(m *Machine) error {
	m.waited = true
	m.o.Lost = false // the new epoch saves that
	m.resume()
	return nil
}

// resume makes a starting master lead. The epoch is on disk before its first message, so no two masters use one number.
func (m *Machine) resume() {
	if m.s.Phase != failover.Starting || !m.waited || m.o.Lost {
		return
	}
	m.propose(bid{
		replaces: m.o.Disk.Heard,
		unasked:  true,
		save:     []Action{SaveLead{Epoch: Restarted, Heard: m.o.Disk.Heard, Rules: m.rules()}},
		won:      func() { m.leadAlone(Confirmed, false) },
	})
}

// Superseded reports a master with a newer epoch. A node that starts also follows one with its own, of which it is a copy.
type Superseded struct{ By Master }

func (e Superseded) apply(m *Machine) error {
	newer := e.By.Epoch > m.o.Epoch || e.By.Epoch == m.o.Epoch && m.s.Phase == failover.Starting
	if !m.s.Follows() && newer {
		m.dropTicket()
		m.enter(failover.Waiting, nil)
		m.resign(nil)
		m.try(func(err error) error { return err }, CloseAll{}, SaveFollower{Master: e.By})
	}
	return nil
}

// MayFound reports whether this node may begin a log without a partner, if the witnesses grant that. nodes is the number that
// they know. Where one node is configured as the master, a second one would be its partner.
func (m *Machine) MayFound(nodes int) bool {
	unused := m.o.Disk.End == 0 && m.o.Disk.Partner == "" && m.s.Phase == failover.Waiting
	chosen := m.c.Symmetric || !m.c.Slave && nodes > 2
	return m.c.Failover && !m.c.Learner && unused && chosen && nodes != 2 && m.o.Fitness.claims() && !m.o.Loading
}

// Founded reports that the witnesses know no log of this name, and have granted this node the right to begin one.
type Founded struct{ Nodes int }

func (e Founded) apply(m *Machine) error {
	if m.MayFound(e.Nodes) {
		m.log(slog.LevelInfo, "no other node has a log: this node begins one")
		b := m.alone(false)
		b.unasked = true
		m.propose(b)
	}
	return nil
}
