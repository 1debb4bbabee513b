package broker

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"sync"
	"time"

	"rmq/engine"
	"rmq/internal/run"
	"rmq/replication"
)

// roles queues the events of the log: changes of leader, and documents that other nodes have saved. One goroutine
// applies the documents first, so that a node leads only with the newest tables, and then the role. It skips events
// that newer ones have replaced.
type roles struct {
	kick chan struct{} // wakes runRoles

	mu     sync.Mutex
	status replication.Status // the newest
	known  bool               // status is set
	docs   map[string][]byte  // not applied yet, by name
	order  []string           // their names, in the order of arrival
	// marked has an entry for each document that the other nodes have too. The value is true if the newest version of
	// the document refers to its record in the log.
	marked map[string]bool
}

func newRoles() *roles {
	return &roles{
		kick:   make(chan struct{}, 1),
		docs:   map[string][]byte{},
		marked: map[string]bool{},
	}
}

// events returns the callbacks for a log.
func (b *Broker) events() replication.Events {
	return replication.Events{
		Role:  b.roles.role,
		Meta:  b.roles.meta,
		Yield: b.yield,
	}
}

// role queues a new status of the log.
func (r *roles) role(st replication.Status) {
	r.mu.Lock()
	r.status = st
	r.known = true
	r.mu.Unlock()
	run.Wake(r.kick)
}

// begin sets the first role, unless an event has already come: events arrive on other goroutines.
func (r *roles) begin(st replication.Status) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.known {
		r.status = st
		r.known = true
	}
}

// meta queues a document that another node has saved.
func (r *roles) meta(name string, doc []byte) {
	r.mu.Lock()
	if _, waits := r.docs[name]; !waits {
		r.order = append(r.order, name)
	}
	r.docs[name] = doc
	r.mu.Unlock()
	run.Wake(r.kick)
}

// saved records a document that the other nodes have too.
func (r *roles) saved(name string, marked bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.marked[name] = marked
}

// inLog reports whether the other nodes have a document of this name, and whether the newest one refers to its record
// in the log.
func (r *roles) inLog(name string) (there, marked bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	marked, there = r.marked[name]
	return there, marked
}

// take removes and returns the queued documents, with the newest status.
func (r *roles) take() (names []string, docs map[string][]byte, st replication.Status) {
	r.mu.Lock()
	defer r.mu.Unlock()
	names = r.order
	docs = r.docs
	r.order = nil
	r.docs = map[string][]byte{}
	return names, docs, r.status
}

// newest returns the last status that the log has reported. Its peers and positions are as of that report.
func (r *roles) newest() replication.Status {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.status
}

// runRoles applies the events of the log until ctx ends.
func (b *Broker) runRoles(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-b.roles.kick:
			b.applyRoles()
		}
	}
}

// applyRoles applies the events since the last call. Calls do not overlap.
func (b *Broker) applyRoles() {
	names, docs, st := b.roles.take()
	leads := st.Role == replication.Leader

	// Apply tables before the role, because a new leader gets requests for its topics at once. The documents of an
	// older leader come first, since the tables in the log are from later leaders.
	for _, name := range names {
		if err := b.takeDocument(name, docs[name]); err != nil {
			b.log.Error("a table that the leader sent cannot be read; its next one replaces it",
				"name", name, "err", err)
		}
	}

	// Record where the inherited log ends before the first client of this leader adds to it.
	if leads && !b.leads.Load() {
		b.inherited = max(b.store.Max(), b.store.Status().Written)
		b.bind(b.inherited)
	}
	if !b.tables.writing.Load() {
		if leads && !b.awaitLog() {
			// Serve clients meanwhile, and try again. The other work of a leader begins once this node can read what
			// its predecessor has done.
			b.beginToLead()
			run.Wake(b.roles.kick)
			return
		}
		if !b.tables.follow() && leads {
			b.beginToLead() // as above; follow has arranged the next attempt
			return
		}
	}
	if !leads {
		b.Consumers.followed.Store(true)
	}

	last := b.applied
	sameLeader := last.Epoch == st.Epoch && last.Leader == st.Leader && last.Client == st.Client
	if last.Role == st.Role && sameLeader {
		return
	}
	b.applied = st
	b.forwarder.follow(st)
	b.SetRole(leads)
	if leads {
		b.lead(st)

		// The tables must be writable before the first request that creates a topic.
		b.tables.writing.Store(true)
		b.beginToLead()
	} else {
		b.leads.Store(false)
		if b.tables.writing.Swap(false) {
			b.resign(st)
		}
	}

	if leads && b.started.Load() {
		b.group.TryGo("write tables", func(context.Context) error {
			_ = b.saveTables() // a failure is logged, and the save is repeated
			// This node may have started from its files, past records that a new replica would miss.
			_ = b.tables.verify() // checkCopies repeats it
			return nil
		})
		b.group.TryGo("inherit pops", b.inheritPops)
	}
	if leads || b.leaderAnswers() {
		b.holds.wakeBeyond()
	}
	b.log.Info("role",
		"mode", st.Mode, "role", st.Role, "epoch", st.Epoch,
		"leader", st.Leader, "leaderAddr", st.Client, "why", st.Why)

	// Register last, because clients come as soon as the name servers route to this node.
	b.registrar.Reregister()
}

// beginToLead starts to serve clients as the leader. It keeps the offsets that they committed here while another node
// led, but lowers them to the end of the inherited log.
func (b *Broker) beginToLead() {
	if !b.leads.Swap(true) {
		b.Offsets.forgetLocal(func(topic string, queue int32) int64 {
			return b.endsAt(b.inherited, topic, queue)
		})
	}
}

// awaitLog waits a moment until queues and tables can be read up to the end of the log, and reports whether they can.
// A new leader may still have to sync what it got from its predecessor. Without the wait it would deliver messages
// twice.
func (b *Broker) awaitLog() bool {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	end := b.store.Max()
	// Under raft, readers already see all that a new leader has received.
	if st := b.store.Status(); st.Mode != replication.Raft {
		end = st.Written
	}
	return b.store.WaitDispatchedPos(ctx, end) == nil
}

// lead takes over the locks and tables for a new leader. The topics get a new epoch, by which name servers recognise
// the newer leader.
func (b *Broker) lead(st replication.Status) {
	patience := returnLate
	if st.Mode == replication.Raft {
		// Clients may renew their locks elsewhere until they request routes again.
		patience = lockMaxLive
	}
	b.Locks.takeOver(patience)
	b.Users.lead()
	b.deletions.takeOver()
	b.pops.takeOver()

	for _, t := range b.tables.all {
		if !t.elsewhere.Load() {
			continue
		}
		if t.name == offsetsName {
			b.Offsets.clamp(func(topic string, queue int32) int64 {
				_, high, _ := b.store.QueueRange(topic, queue)
				return high
			})
		}
		if t.saver != nil {
			t.saver.changed() // it is written whole
		}
	}

	if st.Mode != replication.None {
		b.Topics.renew()
	}
}

// mayLack reports whether the log may lack messages that consumer groups have consumed: the machine went down, this node
// had another master, or records were corrupt. A raft group keeps them unless a majority has lost power.
func (b *Broker) mayLack() bool {
	// If lost messages were the last of their queue, their offsets may be used again.
	if st := b.store.Stats(); st.Losses+st.Fillers > 0 {
		return true
	}
	if b.roles.newest().Mode == replication.Raft {
		group, ok := b.store.(interface{ MayLack() bool })
		return ok && group.MayLack()
	}
	if b.Consumers.followed.Load() {
		return true
	}
	s, ok := b.store.(interface{ Recovery() engine.RecoveryReport })
	if !ok {
		return false
	}
	r := s.Recovery()
	crashed := !r.New && !r.Clean
	rebooted := r.Rebooted || b.o.Rebooted
	return crashed && rebooted || r.Dropped != nil
}

// resign is called when this node stops leading. It drops the changes that are not written: their callers got an error.
func (b *Broker) resign(st replication.Status) {
	// Only under raft is the next leader sure to have the messages that the offsets refer to.
	if st.Mode == replication.Raft {
		b.Offsets.stray()
	}
	b.tables.forget()
	b.tables.follow()
	b.lites.release()
}

// takeIn applies a table that another node has written: the whole table, or changes to it.
func (b *Broker) takeIn(name string, doc []byte, whole bool) error {
	switch name {
	case topicsName:
		take := b.Topics.mergeChange
		if whole {
			take = b.Topics.adopt
		}
		changed, err := take(doc)
		if changed {
			// A follower registers its topics at the name servers too.
			b.registrar.Reregister()
		}
		return err
	case groupsName:
		if whole {
			return b.Groups.adopt(doc)
		}
		return b.Groups.mergeChange(doc)
	case offsetsName:
		if whole {
			return b.Offsets.adopt(doc)
		}
		return b.Offsets.mergeChange(doc)
	case locksName:
		return b.Locks.adopt(doc)
	case usersName:
		return b.Users.adopt(doc)
	case delayOffsetName:
		return b.schedule.adopt(doc)
	case timerName:
		return b.timer.Adopt(doc)
	case sharedConfigName:
		return b.adoptSharedConfig(doc)
	case popName:
		return b.pops.takeIn(doc, whole)
	case liteName:
		return b.lites.takeIn(doc, whole)
	case deletionsName:
		return b.deletions.takeIn(doc, whole)
	case modesName:
		return b.modes.adopt(doc)
	}
	return nil // a table of a later release
}

// forgetProgress resets a table whose records were all in a part of the log that was cut.
func (b *Broker) forgetProgress(name string) {
	switch name {
	case delayOffsetName, timerName:
		if err := b.takeIn(name, []byte("{}"), true); err != nil {
			b.log.Error("the progress of delayed messages cannot be put back", "table", name, "err", err)
		}
	case popName, liteName:
		_ = b.takeIn(name, nil, true) // an empty text has no damage
	case deletionsName:
		_ = b.takeIn(name, []byte("{}"), true)
	}
}

// saveTables writes what has changed of the tables into the log, and now and then into the files.
func (b *Broker) saveTables() error {
	b.deletions.maintain()
	return errors.Join(b.flush(), b.tables.flush(false))
}

// applyOrder applies the order configuration of a name server.
func (b *Broker) applyOrder(ctx context.Context, table map[string]string) {
	if b.leads.Load() {
		b.Topics.ApplyOrder(ctx, table)
	}
}

// replicatedSave bounds the age of the progress from which another node resumes.
const replicatedSave = time.Second

// savePeriod returns the time between two saves of progress: as configured, but replicatedSave at most under raft.
func (b *Broker) savePeriod(configured time.Duration) time.Duration {
	if b.roles.newest().Mode == replication.Raft {
		return min(configured, replicatedSave)
	}
	return configured
}

// stateVersion is the epoch that data versions carry.
func (b *Broker) stateVersion() int64 {
	return b.roles.newest().Epoch
}

// identity returns the broker id under which this node is registered, 0 for a leader, and the epoch of that role. A
// node that was just elected becomes 0 once it has taken over the tables of its predecessor.
func (b *Broker) identity() (id, epoch int64) {
	st := b.roles.newest()
	c := b.conf()
	switch {
	case st.Role == replication.Leader && b.leads.Load():
		return 0, st.Epoch
	case st.Mode == replication.Raft:
		// The review of the configuration has checked that it is a number.
		number := strings.TrimPrefix(c.DLegerSelfID, "n")
		n, _ := strconv.ParseInt(number, 10, 32)
		return n + 1, st.Epoch
	case st.Role == replication.Follower && c.BrokerID == 0:
		// This node was the master until another one was promoted, whose id is free now.
		promoted := st.Leader[strings.LastIndexByte(st.Leader, ':')+1:]
		n, err := strconv.ParseInt(promoted, 10, 64)
		if err == nil && n > 0 {
			return n, st.Epoch
		}
		return 1, st.Epoch
	}
	return c.BrokerID, st.Epoch
}

// notLeading returns the refusal of a request that only the leader serves, with the leader's address.
func (b *Broker) notLeading() *refusal {
	return refuseNotLeader(b.notLeader())
}

// notLeader is notLeading as an error.
func (b *Broker) notLeader() *replication.NotLeaderError {
	st := b.roles.newest()
	return &replication.NotLeaderError{
		Leader: st.Client,
		Epoch:  st.Epoch,
		Why:    st.Why,
	}
}

// leaderAnswers reports, on a node that does not lead, whether there is a leader that can be reached.
func (b *Broker) leaderAnswers() bool {
	if b.leads.Load() {
		return false
	}
	st := b.roles.newest()
	return st.Role == replication.Follower && st.Leader != ""
}
