package broker

import (
	"context"
	"errors"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/broker/core/lead"
)

// roles is the state of the goroutine that applies changes of the role.
type roles struct {
	applied lead.Role // the last that applyRoles has completed
	trouble run.Seldom
}

// runRoles applies the events of the log until ctx ends.
func (b *Broker) runRoles(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-b.lead.News():
			b.applyRoles()
		}
	}
}

// applyRoles applies the events since the last call, and skips those that newer ones have replaced. Calls do not
// overlap.
func (b *Broker) applyRoles() {
	// Apply tables before the role, because a new leader gets requests for its topics at once. The role is read first,
	// so the documents are no older than it. They come before the tables in the log, which are from later leaders.
	r := b.lead.NextRole()
	b.tables.ApplyDocuments()
	defer b.reconfig.Admit()

	if !r.IsLeader() {
		b.follow()
	} else if !b.catchUp() {
		return
	}
	if r.Same(b.roles.applied) {
		return
	}
	b.roles.applied = r
	if r.IsLeader() {
		b.takeOver(r)
	} else {
		b.resign()
	}
	for _, f := range b.features {
		f.RoleChanged(r)
	}
	b.env.Log.Info("role",
		"mode", r.Mode.Name, "role", r.Name(), "epoch", r.Epoch,
		"leader", r.Leader, "leaderAddr", r.LeaderAddr, "why", r.Why)

	// Register last, because clients come as soon as the name servers route to this node.
	b.register.Registrar.Reregister()
}

// follow applies the metadata that the leader has written since the last call.
func (b *Broker) follow() {
	// A node that still writes has changes of its own, which resign must drop first.
	writes := b.lead.Writes()
	if !writes {
		b.tables.Follow()
	}
	b.clients.Follow()
	if !writes {
		b.lead.Follow() // it may have served clients without getting further
	}
}

// catchUp reads what earlier leaders have written, and reports whether this node may take over. If not, another call
// of applyRoles is arranged.
func (b *Broker) catchUp() bool {
	if !b.lead.Leads() && !b.inherit() {
		return false
	}
	// The other work of a leader begins once this node can read what its predecessor has done. It serves clients meanwhile.
	switch {
	case b.lead.Writes():
	case !b.awaitLog():
		b.beginToLead(b.lead.Serve)
		b.lead.Wake()
		return false
	case !b.tables.Follow(): // it has arranged the next attempt
		b.beginToLead(b.lead.Serve)
		return false
	}
	return true
}

// inheritRetry is the time between two attempts of inherit.
const inheritRetry = 100 * time.Millisecond

// inherit records where the log of earlier leaders ends, and reports whether that has succeeded. If not, it arranges
// another call of applyRoles.
func (b *Broker) inherit() bool {
	err := b.clients.Inherit()
	if err == nil {
		return true
	}
	if b.roles.trouble.Due("inherit") {
		b.env.Log.Warn("cannot replicate consumer bounds, trying again: until then this node does not lead", "err", err)
	}
	time.AfterFunc(inheritRetry, b.lead.Wake)
	return false
}

// beginToLead starts to serve clients as the leader.
func (b *Broker) beginToLead(enterStage func() (followed bool)) {
	if !b.lead.Leads() {
		b.clients.ApplyBounds()
	}
	if enterStage() {
		b.clients.KeepLocalOffsets()
	}
}

// awaitLog waits a moment until queues and tables can be read up to the end of the log, and reports whether they can.
// A new leader may still have to sync what it got from its predecessor. Without the wait it would deliver messages
// twice.
func (b *Broker) awaitLog() bool {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	end := b.store.Max()
	// Readers already see all that an elected leader has received.
	if !b.lead.Mode().Consensus() {
		end = b.lead.Written()
	}
	return b.store.WaitDispatchedPos(ctx, end) == nil
}

// takeOver makes this node a leader that changes metadata.
func (b *Broker) takeOver(r lead.Role) {
	term := b.lead.Begin(r)
	for _, f := range b.features {
		f.Lead(term)
	}
	b.tables.TakeOver()
	b.beginToLead(b.lead.Write)
	b.reconfig.Admit()

	b.env.Tasks.TryGo("write tables", func(context.Context) error {
		_ = b.saveTables() // a failure is logged, and the save is repeated
		// This node may have started from its files, past records that a new replica would miss.
		_ = b.tables.Verify() // CheckCopies repeats it
		return nil
	})
}

// resign is called when this node stops leading. It drops the changes that are not written: their callers got an error.
func (b *Broker) resign() {
	// The duties stop while this node still counts as the leader, because they may save their progress on the way out.
	term := b.lead.Term()
	term.End()
	if wrote := b.lead.Follow(); !wrote {
		return
	}
	term.Resign()
	b.tables.Forget()
	b.tables.Follow()
}

// yield gives the lead to another node by calling handover. It first stops delivering and saves the progress of the
// deliveries; otherwise the next leader would repeat them. If handover fails, the deliveries resume.
func (b *Broker) yield(handover func() error) error {
	if !b.loaded() {
		return handover() // a member can be elected during its start, before it has anything to save
	}
	term := b.lead.Term()
	term.Suspend()

	// A failed save does not stop the handover: at worst a message is delivered twice.
	_ = errors.Join(b.saveProgress(), b.saveTables())

	err := handover()
	if err != nil {
		term.Resume()
	}
	return err
}

// yieldHolding is yield for the log, which calls it when a successor is ready. Sends wait for that node.
func (b *Broker) yieldHolding(handover func() error) error {
	if !b.env.Serving.Load() {
		return b.yield(handover)
	}
	return b.yield(func() error {
		b.clients.HandOverMembers()
		b.holdSends()
		err := handover()
		if err != nil || b.logLeads() {
			b.lead.ResumeSends()
		}
		return err
	})
}

// logLeads reports whether the log takes appends. The features learn of a change a moment later.
func (b *Broker) logLeads() bool {
	return b.lead.LogRole().IsLeader()
}

// holdSends makes new sends and pops wait for the next leader, and gives those that were accepted a moment to be stored.
func (b *Broker) holdSends() {
	const patience = 100 * time.Millisecond
	b.lead.HoldSends()
	end := time.Now().Add(patience)
	for (b.produce.Storing() || b.receive != nil && b.receive.Popping()) && time.Now().Before(end) {
		time.Sleep(time.Millisecond)
	}
}

// IsMaster reports whether this node has taken up the work of a leader.
func (b *Broker) IsMaster() bool { return b.lead.Term() != nil }
