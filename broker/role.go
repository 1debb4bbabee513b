package broker

import (
	"context"
	"errors"
	"sync"
	"time"

	"rmq/broker/internal/core/node"
	"rmq/internal/base/run"
	"rmq/replication"
)

// duty is what a node does of the work that only a master does.
type duty int

const (
	offDuty  duty = iota
	onDuty        // it is the master
	yielding      // it is the master, and has suspended that work to hand the lead over
)

// duties is the role as the features have it.
type duties struct {
	applied replication.Status // the last status that applyRoles has applied
	trouble run.Seldom

	mu   sync.Mutex // held while the features start or stop their work
	duty duty
}

// runRoles applies the events of the log until ctx ends.
func (b *Broker) runRoles(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-b.node.RoleNews():
			b.applyRoles()
		}
	}
}

// applyRoles applies the events since the last call, and skips those that newer ones have replaced. Calls do not
// overlap.
func (b *Broker) applyRoles() {
	// Apply tables before the role, because a new leader gets requests for its topics at once. The status is read first,
	// so the documents are no older than it. They come before the tables in the log, which are from later leaders.
	st := b.node.NextRole()
	leads := st.Role == replication.Leader
	b.tables.ApplyDocuments()
	defer b.reconfig.Admit()

	if leads && !b.node.Leads() && !b.inherit() {
		return
	}
	if !b.node.Writes() {
		if leads && !b.awaitLog() {
			// Serve clients meanwhile, and try again. The other work of a leader begins once this node can read what
			// its predecessor has done.
			b.beginToLead(node.Leading)
			b.node.WakeRoles()
			return
		}
		if !b.tables.Follow() && leads {
			b.beginToLead(node.Leading) // as above; follow has arranged the next attempt
			return
		}
	}
	if !leads {
		b.clients.Follow()
		if !b.node.Writes() {
			b.node.SetStage(node.Following) // it may have served clients without getting further
		}
	}

	last := b.duties.applied
	sameLeader := last.Epoch == st.Epoch && last.Leader == st.Leader && last.Client == st.Client
	if last.Role == st.Role && sameLeader {
		return
	}
	b.duties.applied = st
	b.SetRole(leads)
	if leads {
		b.takeOver(st)
	} else if b.node.SetStage(node.Following) == node.Writing {
		b.resign(st)
	}
	for _, f := range b.features {
		f.RoleChanged(st)
	}
	b.node.Log.Info("role",
		"mode", st.Mode, "role", st.Role, "epoch", st.Epoch,
		"leader", st.Leader, "leaderAddr", st.Client, "why", st.Why)

	// Register last, because clients come as soon as the name servers route to this node.
	b.register.Registrar.Reregister()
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
	if b.duties.trouble.Due("inherit") {
		b.node.Log.Warn("cannot replicate consumer bounds, trying again: until then this node does not lead", "err", err)
	}
	time.AfterFunc(inheritRetry, b.node.WakeRoles)
	return false
}

// beginToLead starts to serve clients as the leader.
func (b *Broker) beginToLead(s node.Stage) {
	if !b.node.Leads() {
		b.clients.ApplyBounds()
	}
	if b.node.SetStage(s) == node.Following {
		b.clients.KeepLocalOffsets()
	}
}

// awaitLog waits a moment until queues and tables can be read up to the end of the log, and reports whether they can.
// A new leader may still have to sync what it got from its predecessor. Without the wait it would deliver messages
// twice.
func (b *Broker) awaitLog() bool {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	end := b.node.Store.Max()
	// Readers already see all that an elected leader has received.
	if !b.node.Mode().Consensus() {
		end = b.node.Store.Status().Written
	}
	return b.node.Store.WaitDispatchedPos(ctx, end) == nil
}

// takeOver makes this node a leader that changes metadata.
func (b *Broker) takeOver(st replication.Status) {
	for _, f := range b.features {
		f.TakeOver(st)
	}
	b.tables.TakeOver()
	b.beginToLead(node.Writing)
	b.reconfig.Admit()

	b.node.Tasks.TryGo("write tables", func(context.Context) error {
		_ = b.saveTables() // a failure is logged, and the save is repeated
		// This node may have started from its files, past records that a new replica would miss.
		_ = b.tables.Verify() // CheckCopies repeats it
		return nil
	})
}

// resign is called when this node stops leading. It drops the changes that are not written: their callers got an error.
func (b *Broker) resign(st replication.Status) {
	for _, f := range b.features {
		f.Resign(st)
	}
	b.tables.Forget()
	b.tables.Follow()
}

// SetRole makes this node the master of its broker name, or not: it starts or stops the work that only a master does.
func (b *Broker) SetRole(master bool) {
	b.duties.mu.Lock()
	defer b.duties.mu.Unlock()
	if master {
		b.assign(onDuty)
	} else {
		b.assign(offDuty)
	}
}

// deliveryWait bounds how long a leader that stops its work waits for the deliveries under way.
const deliveryWait = 10 * time.Second

// assign starts or stops the work that only a master does. Called with duties.mu held.
func (b *Broker) assign(d duty) {
	// A leader whose heartbeats arrive keeps the lead, so its appends may wait for ever.
	if log := b.node.Can.Abdicator; log != nil && d != onDuty {
		defer time.AfterFunc(deliveryWait, log.Abdicate).Stop()
	}
	b.duties.duty = d
	for _, f := range b.features {
		f.SetMaster(d == onDuty)
	}
}

// reassign is assign for a node that still has the duty from.
func (b *Broker) reassign(from, to duty) {
	b.duties.mu.Lock()
	defer b.duties.mu.Unlock()
	if b.duties.duty == from {
		b.assign(to)
	}
}

// yield gives the lead to another node by calling handover. It first stops delivering and saves the progress of the
// deliveries; otherwise the next leader would repeat them. If handover fails, the deliveries resume.
func (b *Broker) yield(handover func() error) error {
	select {
	case <-b.node.Loaded:
	default:
		return handover() // a member can be elected during its start, before it has anything to save
	}
	b.reassign(onDuty, yielding)

	// A failed save does not stop the handover: at worst a message is delivered twice.
	_ = errors.Join(b.saveProgress(), b.saveTables())

	err := handover()
	if err != nil {
		b.reassign(yielding, onDuty) // unless another role has come since
	}
	return err
}

// yieldHolding is yield for the log, which calls it when a successor is ready. Sends wait for that node.
func (b *Broker) yieldHolding(handover func() error) error {
	if !b.node.Serving.Load() {
		return b.yield(handover)
	}
	return b.yield(func() error {
		b.clients.HandOverMembers()
		b.holdSends()
		err := handover()
		if err != nil || b.logLeads() {
			b.node.ResumeSends()
		}
		return err
	})
}

// logLeads reports whether the log takes appends. The features learn of a change a moment later.
func (b *Broker) logLeads() bool {
	return b.node.Store.Status().Role == replication.Leader
}

// holdSends makes new sends and pops wait for the next leader, and gives those that were accepted a moment to be stored.
func (b *Broker) holdSends() {
	const patience = 100 * time.Millisecond
	b.node.HoldSends()
	end := time.Now().Add(patience)
	for (b.produce.Storing() || b.receive.Popping()) && time.Now().Before(end) {
		time.Sleep(time.Millisecond)
	}
}

// IsMaster reports whether this node leads.
func (b *Broker) IsMaster() bool {
	b.duties.mu.Lock()
	defer b.duties.mu.Unlock()
	return b.duties.duty != offDuty
}
