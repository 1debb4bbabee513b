package role

import (
	"errors"

	"rmq/internal/replica/ha/internal/failover"
)

// Reasons for which a node does not begin to lead.
var (
	ErrOvertaken = errors.New("another master has led meanwhile: nothing is changed")
	ErrRival     = errors.New("another node may be the master")
)

// bid is an attempt to lead. Each way to the lead is one: a start, a founding, a promotion, a release, a grant and an election.
type bid struct {
	// replaces is the newest epoch that was known when the attempt began.
	replaces int64
	// prepare is the disk work. However long it takes, and whether or not it ends, the node is no master after it.
	prepare []Action
	// unasked is set if no partner, witness or operator has given this node the right, so that a rival prevents it.
	unasked bool
	// save makes the decision last.
	save []Action

	won  func()
	lost func() // may be nil
}

// propose prepares b, and then commits it in the condition that the node has by then.
func (m *Machine) propose(b bid) {
	end := func(err error) error {
		if err == nil {
			b.won()
		} else if b.lost != nil {
			b.lost()
		}
		return err
	}
	m.try(func(err error) error {
		if err == nil {
			err = m.objection(&b)
		}
		if err != nil {
			return end(err)
		}
		m.try(end, b.save...)
		return nil
	}, b.prepare...)
}

func (m *Machine) objection(b *bid) error {
	switch {
	case m.o.Disk.Heard != b.replaces && m.flaw != anyEpoch:
		return ErrOvertaken
	case b.unasked && m.o.Rival && m.flaw != rivalIgnored:
		return ErrRival
	}
	return nil
}

// leadAlone follows a successful [SaveLead].
func (m *Machine) leadAlone(shows Showing, expects bool) {
	m.dropTicket()
	m.enter(failover.Alone, nil)
	m.do(Become{Role: Leader, Rules: m.rules(), Shows: shows, Expects: expects})
}

// leadPaired is rule 1.
func (m *Machine) leadPaired(partner Conn) {
	if m.flaw == ackUnconfirmed {
		partner = nil
	}
	m.do(Become{Role: Leader, Partner: partner, Rules: true})
}

// alone returns the bid of rule 4. A master keeps its epoch and its stream.
func (m *Machine) alone(expects bool) bid {
	save := SaveLead{Heard: m.o.Disk.Heard, Rules: m.rules()}
	if m.s.Phase != failover.Master {
		m.leave()
		save.Epoch = TookOver
	}
	b := bid{
		replaces: m.o.Disk.Heard,
		prepare:  []Action{Sync{}},
		save:     []Action{save},
		won:      func() { m.leadAlone(Inherited, expects) },
		lost:     m.leave, // the file may have "alone" now, and each way out of waiting replaces it
	}
	switch m.flaw {
	case noSync:
		b.prepare = nil
	case aloneUnsaved:
		b.save = []Action{SavePartner{Saved: m.o.Disk.Saved, Epoch: save.Epoch}}
	}
	return b
}

// Reasons to reject a promotion.
var (
	ErrLeads      = errors.New("this node leads already")
	ErrIncomplete = errors.New("this slave has never had the whole log")
	ErrStalled    = errors.New("the disk of this node is stalled or has failed")
)

// Promote is an operator's command to lead. The owner has found no master that runs.
type Promote struct {
	Replaces   int64 // the newest epoch that this node knew when the command began
	Incomplete bool  // the operator accepts [Observation.Incomplete]
}

func (e Promote) apply(m *Machine) error {
	switch {
	case m.s.Leads():
		return ErrLeads
	case m.o.Fitness.Has(Stalled):
		return ErrStalled
	case m.o.Incomplete && !e.Incomplete && m.flaw != incompleteLeads:
		return ErrIncomplete
	}
	save := SaveLead{Epoch: Promoted, Heard: m.o.Disk.Heard, Rules: m.rules(), Replaces: m.s.Follows() || m.o.Rival}
	if m.o.Disk.Partner != "" || m.o.Rival {
		save.Heard += m.c.EpochStep // that node may have begun to lead unseen, and must still give way
	}
	b := bid{
		replaces: e.Replaces,
		prepare:  []Action{CheckLoss{}},
		save:     []Action{Confirm{save}, save},
		won: func() {
			m.leadAlone(All, false)
			m.do(CloseAll{})
		},
	}
	if m.flaw == lateCommit {
		b.save = b.save[1:]
	}
	m.propose(b)
	return nil
}
