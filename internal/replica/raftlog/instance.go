package raftlog

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"rmq/engine"
	"rmq/internal/base/run"
	"rmq/internal/replica/raftlog/internal/gate"
	"rmq/internal/replica/raftlog/internal/storage"
	"rmq/internal/replica/raftlog/internal/transport"
	"rmq/replication"
)

// instance is one run of the library. It stays inside this package: its commit index runs ahead of what
// is committed, see DESIGN.md.
type instance struct {
	raft *raft.Raft
	t    *transport.Transport

	mu sync.Mutex
	// waiting counts the calls that wait for futures of the library. They must end before the library is shut down,
	// because a shutdown leaves some futures unanswered.
	waiting  sync.WaitGroup
	stopping bool // no call may begin to wait; guarded by mu
}

// enter registers a call that will wait for a future; the caller ends it with waiting.Done. It returns false once the
// instance is being shut down.
func (in *instance) enter() bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.stopping {
		return false
	}
	in.waiting.Add(1)
	return true
}

// servers returns the library's newest membership, which may not be committed yet.
func (in *instance) servers() []raft.Server {
	return in.raft.GetConfiguration().Configuration().Servers
}

// do waits for the future that f starts in the library.
func (in *instance) do(f func(*raft.Raft) raft.Future) error {
	if in == nil || !in.enter() {
		return raft.ErrRaftShutdown
	}
	defer in.waiting.Done()
	return f(in.raft).Error()
}

func barrier(r *raft.Raft) raft.Future { return r.Barrier(0) }

// settle waits until all futures have ended. A leader without a majority steps down when its lease ends, which ends
// everything that it has not committed. But if its members answer and store nothing, it keeps the lease. So after
// patience this node ignores their answers.
func (in *instance) settle(patience time.Duration) {
	in.mu.Lock()
	in.stopping = true
	in.mu.Unlock()

	late := time.AfterFunc(patience, func() { _ = in.t.Close() }) // it cannot fail
	defer late.Stop()
	in.waiting.Wait()
}

func (n *Node) raftConfig(id string) *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(id)

	beat := n.heartbeat()
	c.HeartbeatTimeout = beat
	c.ElectionTimeout = beat
	// The lease ends before a follower can become a candidate, and no earlier: a host may be slow for a moment.
	c.LeaderLeaseTimeout = beat - beat/10
	// An idle follower receives the commit index after this time at the latest.
	c.CommitTimeout = 50 * time.Millisecond

	c.MaxAppendEntries = 64
	c.BatchApplyCh = true
	c.NoLegacyTelemetry = true
	c.NoSnapshotRestoreOnStart = true
	c.ShutdownOnRemove = false

	// The engine keeps the committed entries, and the library hangs if it replays them (hazard H5).
	c.RestoreCommittedLogs = n.o.gates.Off(gate.ReplayCommitted)
	// The library's compaction never runs: retention is the engine's.
	c.TrailingLogs = 1 << 62
	// The library takes no snapshots by itself: this package does, see snapshots.
	c.SnapshotInterval = 1 << 40
	c.SnapshotThreshold = 1 << 62

	c.Logger = newBridge(n.o.Logger)
	return c
}

// startRaft makes the node take part under its identity. Called with raftMu held.
func (n *Node) startRaft() error {
	if n.instance.Load() != nil {
		return nil
	}

	n.snaps.Serve(false)
	if last, err := n.logs.LastIndex(); err == nil && last > 0 {
		// The membership names the nodes from which corrupt frames can be fetched.
		if _, err := n.members.Recall(n.logs, last); err != nil {
			n.o.Logger.Warn("raft starts without knowing its members", "error", err)
		}
	}

	in := &instance{t: n.net.Attach()}
	r, err := raft.NewRaft(n.raftConfig(n.net.Self()), n.fsm, patientLog{n.logs, n}, n.votes, n.snaps, in.t)
	if err != nil {
		return errors.Join(fmt.Errorf("start raft: %w", err), in.t.Close())
	}
	n.snaps.Serve(true)
	in.raft = r

	follows := func(term uint64, beat func()) bool {
		ran := false
		storage.WithinTerm(n.votes, term, func() {
			ran = r.State() == raft.Follower && r.CurrentTerm() == term
			if ran {
				beat()
			}
		})
		return ran
	}
	in.t.Started(r, follows)

	// poke never blocks, so the filter can call it, and the observer needs no channel.
	r.RegisterObserver(raft.NewObserver(nil, false, func(o *raft.Observation) bool {
		switch o.Data.(type) {
		case raft.LeaderObservation, raft.RaftState:
			n.poke()
		}
		return false
	}))

	n.members.Set(r.GetConfiguration().Configuration())
	n.instance.Store(in)
	n.poke()
	return nil
}

// stopRaft ends this node's part, for good or to start again.
func (n *Node) stopRaft() error {
	n.raftMu.Lock()
	defer n.raftMu.Unlock()
	return n.stopRaftLocked()
}

func (n *Node) stopRaftLocked() error {
	in := n.instance.Swap(nil)
	if in == nil {
		return nil
	}

	n.prop.stop()
	in.settle(2 * n.heartbeat())
	err := in.t.Close() // ends what the library's goroutines wait for
	err = errors.Join(err, in.raft.Shutdown().Error())
	n.poke()
	return err
}

// restartRaft starts again from what is on disk, after change has changed it.
func (n *Node) restartRaft(change func() error) error {
	n.raftMu.Lock()
	defer n.raftMu.Unlock()
	return n.restartRaftLocked(change)
}

func (n *Node) restartRaftLocked(change func() error) error {
	if err := n.stopRaftLocked(); err != nil {
		return err
	}
	if n.closing.Load() {
		return transport.ErrNotReady
	}

	if change != nil {
		if err := change(); err != nil {
			return errors.Join(err, n.startRaft())
		}
	}
	return n.startRaft()
}

// renewRaft replaces the instance. If that fails, the node stops, unless it is closing anyway.
func (n *Node) renewRaft() {
	if err := n.restartRaft(nil); err != nil && !n.closing.Load() {
		n.fatal(err)
	}
}

// recount replaces an instance of the library that counts entries which are not in the log. After it has cut a tail
// and failed to store the entries in its place, the library still counts the tail. It would refuse everything from
// then on, and claim the tail in elections (hazard H14).
func (n *Node) recount(context.Context) {
	n.raftMu.Lock() // until it has started
	in := n.instance.Load()
	n.raftMu.Unlock()
	last, err := n.logs.LastIndex()
	if in == nil || err != nil {
		return // a log that has failed ends the node elsewhere
	}
	if in.raft.LastIndex() > max(last, n.logs.Start().Index) {
		n.o.Logger.Warn("raft is started again after its log was truncated",
			"counts", in.raft.LastIndex(), "last", last)
		n.renewRaft()
	}
}

// audit stops this leader if its committed entries differ from those of another member.
func (n *Node) audit(in *instance) {
	if err := n.auditor.Audit(in.servers()); err != nil {
		n.fatal(err)
	}
}

// hasLeader reports whether the library runs and has a leader.
func (n *Node) hasLeader() bool {
	in := n.instance.Load()
	if in == nil {
		return false
	}
	_, leader := in.raft.LeaderWithID()
	return leader != ""
}

// poke wakes [Node.roles] to check the role again.
func (n *Node) poke() {
	run.Wake(n.changed)
}

// roles follows the library's changes of the leader, and reports each of them.
func (n *Node) roles(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-n.changed:
		}

		in := n.instance.Load()
		t := n.prop.current()
		leads := in != nil && in.raft.State() == raft.Leader && n.state.Load().Stalled == nil
		if t != nil {
			ended := !leads || t.in != in || t.term != in.raft.CurrentTerm()
			if ended {
				n.prop.stop()
				t = nil
			}
		}
		if leads && t == nil {
			n.reportRole() // the old leader is gone, and this node takes no appends yet
			n.takeOffice(ctx, in)
		}
		n.reportRole()
	}
}

// takeOffice begins to lead once everything that came before is applied here: documents of the broker
// included, so that it serves what its predecessor has promised.
func (n *Node) takeOffice(ctx context.Context, in *instance) {
	term := in.raft.CurrentTerm()
	err := n.settleIn(ctx, in, term)
	if err != nil || ctx.Err() != nil {
		n.o.Logger.Info("elected, but another member leads already", "term", term, "error", err)
		return
	}
	if in.raft.State() != raft.Leader || in.raft.CurrentTerm() != term {
		return
	}

	n.prop.lead(n.group.Context(), in, term)
	n.o.Logger.Info("this node leads", "group", n.o.Group, "id", n.net.Self(), "term", term)
	if in.raft.State() != raft.Leader {
		// The lead was lost meanwhile, and roles may have missed that.
		n.poke()
	}
}

// settleIn waits until a leader has applied all that came before it. If this node handed over its last leadership, the
// library may not have noticed the end of that transfer, and refuses to apply: for a moment, or for good (hazard H7).
func (n *Node) settleIn(ctx context.Context, in *instance, term uint64) error {
	end := time.Now().Add(2 * n.heartbeat())
	for {
		err := in.do(barrier)
		if !errors.Is(err, raft.ErrLeadershipTransferInProgress) {
			return err
		}
		if in.raft.State() != raft.Leader || in.raft.CurrentTerm() != term {
			return err
		}

		if time.Now().After(end) {
			n.restartStuck()
			return err
		}
		if !run.Sleep(ctx, time.Millisecond, nil) {
			return err
		}
	}
}

// reportRole reports the role to the broker if it has changed.
func (n *Node) reportRole() {
	st := n.Status()
	n.mu.Lock()
	last := n.status
	n.status = st
	if st.Leader != "" {
		n.self.NoteLeader()
		n.screen.NoteLeader()
		n.gaps.noteLeader()
	}
	close(n.news)
	n.news = make(chan struct{})
	n.mu.Unlock()

	// Each status has a leader or a reason, so the first one differs from the zero value.
	same := last.Role == st.Role &&
		last.Leader == st.Leader &&
		last.Epoch == st.Epoch &&
		last.Client == st.Client &&
		last.Foreign == st.Foreign &&
		last.Why == st.Why
	if n.o.Events.Role != nil && !same {
		n.o.Events.Role(st)
	}
}

// await waits until the status is as wanted.
func (n *Node) await(ctx context.Context, wanted func(replication.Status) bool) error {
	for {
		n.mu.Lock()
		news := n.news
		n.mu.Unlock()
		if wanted(n.Status()) {
			return nil
		}
		select {
		case <-news:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// setWhy notes why the node takes no part; "" when it does.
func (n *Node) setWhy(why string) {
	n.mu.Lock()
	news := n.why != why
	n.why = why
	n.mu.Unlock()
	if news {
		if why != "" {
			n.o.Logger.Warn("raft: "+why, "group", n.o.Group, "id", n.o.SelfID)
		}
		n.poke()
	}
}

// fatal ends this node's part for good: it stays readable.
func (n *Node) fatal(err error) {
	n.o.Logger.Error("raft node stops", "group", n.o.Group, "id", n.net.Self(), "error", err)
	n.net.Muted.Store(true)
	if errors.Is(err, engine.ErrPoisoned) {
		if ferr := n.self.Distrust(); ferr != nil {
			n.o.Logger.Error("the failed disk cannot be noted: start this node empty, or it may vote without what it has acked",
				"error", ferr)
		}
	}
	n.setWhy(err.Error())
	if n.o.Fatal != nil {
		n.o.Fatal(err)
	}
}

// current returns the present leadership, nil if there is none.
func (p *proposer) current() *tenure {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.leadership
}

// patientLog is the log as the library uses it. It implements [raft.LogStore].
type patientLog struct {
	*storage.LogStore
	n *Node
}

// GetLog waits for the repair of an entry. If raft cannot read one that it has counted, it ends the process, with a trace
// and no advice.
func (l patientLog) GetLog(index uint64, log *raft.Log) error {
	var waiting run.Seldom
	for {
		err := l.LogStore.GetLog(index, log)
		if err == nil || errors.Is(err, raft.ErrLogNotFound) || errors.Is(err, engine.ErrClosed) {
			return err
		}
		if waiting.Due("") {
			l.n.o.Logger.Warn("raft waits for an entry that is corrupt or unreadable: check the disk, and start the other members", "error", err)
		}
		if !run.Sleep(l.n.group.Context(), storage.RepairPause, nil) {
			// The node is closing: this instance applies nothing that is kept.
			*log = raft.Log{
				Index: index,
				Term:  log.Term,
				Type:  raft.LogNoop,
			}
			return nil
		}
	}
}

func (l patientLog) StoreLog(log *raft.Log) error {
	return l.StoreLogs([]*raft.Log{log})
}

// StoreLogs saves a term before the entries of that term, and times the write.
func (l patientLog) StoreLogs(logs []*raft.Log) error {
	began := time.Now()
	l.n.storing.Store(began.UnixNano())
	defer l.n.storing.Store(0)

	err := l.n.votes.Settle()
	if err == nil {
		err = l.LogStore.StoreLogs(logs)
		l.n.hops.Append.Add(time.Since(began))
	}
	switch {
	case err == nil && len(logs) > 0:
		l.n.disk.Offer(logs[len(logs)-1].Index, began)
	case err != nil && !l.n.o.gates.Off(gate.FreshInstance):
		l.n.background("recount", l.n.recount)
	}
	return err
}

// snapshots takes a snapshot now and then. Snapshots keep the scan at start short and let retention drop segments.
func (n *Node) snapshots(ctx context.Context) error {
	last := time.Now()
	at := int64(0)
	for run.Sleep(ctx, min(time.Second, n.o.times.snapshot), nil) {
		end := n.committed.Load()
		if end == at {
			continue
		}
		if time.Since(last) < n.o.times.snapshot && end-at < n.o.times.snapshotBytes {
			continue
		}

		err := n.instance.Load().do(func(r *raft.Raft) raft.Future {
			return r.Snapshot()
		})
		switch {
		case err == nil, errors.Is(err, raft.ErrNothingNewToSnapshot):
			last = time.Now()
			at = end
		case ctx.Err() == nil && !errors.Is(err, raft.ErrRaftShutdown):
			n.o.Logger.Warn("no snapshot was taken", "error", err)
		}
	}
	return nil
}
