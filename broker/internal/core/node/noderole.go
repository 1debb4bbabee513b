package node

import (
	"sync"
	"sync/atomic"
	"time"

	"rmq/broker/internal/core/reject"
	"rmq/internal/base/run"
	"rmq/internal/disk/sendtime"
	"rmq/remoting/protocol"
	"rmq/replication"
	"rmq/replication/modes"
)

// Stage is how far a node has taken up the lead that its log reports.
type Stage int32

// The stages.
const (
	Following Stage = iota
	Leading         // it serves clients, and still reads the metadata that its predecessor has written
	Writing         // it also changes metadata
)

// roles is the role of a node: as its log reports it, and as the broker has applied it.
type roles struct {
	kick  chan struct{} // wakes the goroutine that applies changes
	stage atomic.Int32
	held  atomic.Bool // see HoldSends

	mu         sync.Mutex
	status     replication.Status  // the newest
	known      bool                // status is set
	led        bool                // this process has led before that status
	ledEpoch   int64               // the newest in which it has led
	yielded    time.Time           // when this node last began to hand the lead over
	deposed    *replication.Status // the newest without the lead, until NextRole is called
	leaderless time.Time           // since when no leader is known; zero while one is
	cutOff     bool                // see CutOff
	changes    int64               // see LeaderChanges
}

// Role returns the last status that the log has reported. Its peers and positions are as of that report.
func (n *Node) Role() replication.Status {
	n.roles.mu.Lock()
	defer n.roles.mu.Unlock()
	return n.roles.status
}

// NextRole returns the status to apply. That is the newest, unless this node has lost the lead and regained it since the
// last call: it must first resign, and read what the other leader has written.
func (n *Node) NextRole() replication.Status {
	n.roles.mu.Lock()
	defer n.roles.mu.Unlock()
	deposed := n.roles.deposed
	n.roles.deposed = nil
	if deposed != nil && n.Leads() && n.roles.status.Role == replication.Leader {
		n.WakeRoles()
		return *deposed
	}
	return n.roles.status
}

// ReportRole takes a new status of the log. It does not block.
func (n *Node) ReportRole(st replication.Status) {
	n.roles.mu.Lock()
	n.noteElection(st)
	n.roles.led = n.roles.led || n.Leads()
	if st.Role == replication.Follower && st.Leader != "" && st.Leader != st.ID {
		n.roles.deposed = &st
	}
	// The log reports only its newest status, so a new epoch may be the only sign of a lost lead.
	if st.Role == replication.Leader {
		if n.roles.deposed == nil && n.roles.ledEpoch != 0 && n.roles.ledEpoch != st.Epoch {
			n.roles.deposed = &replication.Status{
				Mode: st.Mode, Role: replication.ReadOnly, ID: st.ID, Epoch: n.roles.ledEpoch,
				Why: "it has lost the lead and regained it",
			}
		}
		n.roles.ledEpoch = st.Epoch
	}
	ousted := n.roles.status.Role == replication.Leader && time.Since(n.roles.yielded) >= yieldTime
	n.roles.cutOff = st.Client == "" && st.Role != replication.Leader && (n.roles.cutOff || ousted && st.Mode.Properties().Consensus())
	if was := &n.roles.status; was.Client != st.Client || st.Client != "" && (was.Epoch != st.Epoch || was.Role != st.Role) {
		n.roles.changes++
	}
	n.roles.status = st
	n.roles.known = true
	n.roles.mu.Unlock()
	n.WakeRoles()
}

// noteElection records a new leader as an event, which lasts for as long as none was known. Called with roles.mu held.
func (n *Node) noteElection(st replication.Status) {
	r := &n.roles
	switch {
	case st.Leader == "":
		if r.leaderless.IsZero() {
			r.leaderless = time.Now()
		}
	case st.Leader != r.status.Leader || st.Epoch != r.status.Epoch:
		var took time.Duration
		if !r.leaderless.IsZero() {
			took = time.Since(r.leaderless)
		}
		r.leaderless = time.Time{}
		n.Times.Event(sendtime.EventElection, st.Leader+" leads", took)
	}
}

// CutOff reports whether this node has lost its majority as a raft leader, and knows no leader since. The others probably
// have one, so requests do not wait here.
func (n *Node) CutOff() bool {
	n.roles.mu.Lock()
	defer n.roles.mu.Unlock()
	return n.roles.cutOff
}

// LeaderChanges counts the reports in which a leader came or went. An election without a winner does not count.
func (n *Node) LeaderChanges() int64 {
	n.roles.mu.Lock()
	defer n.roles.mu.Unlock()
	return n.roles.changes
}

// FirstRole sets the first status, unless a report has already come: reports arrive on other goroutines.
func (n *Node) FirstRole(st replication.Status) {
	n.roles.mu.Lock()
	defer n.roles.mu.Unlock()
	if !n.roles.known {
		n.roles.status = st
		n.roles.known = true
	}
}

// WakeRoles has the role and the metadata in the log applied again.
func (n *Node) WakeRoles() { run.Wake(n.roles.kick) }

// RoleNews receives after a call of WakeRoles.
func (n *Node) RoleNews() <-chan struct{} { return n.roles.kick }

// SetStage moves the node to a stage, and returns the one before.
func (n *Node) SetStage(s Stage) Stage {
	defer n.ResumeSends()
	return Stage(n.roles.stage.Swap(int32(s)))
}

// Leads reports whether this node takes appends and does a leader's other work.
func (n *Node) Leads() bool { return Stage(n.roles.stage.Load()) >= Leading }

// Writes reports whether this node leads, and has applied all metadata that its predecessor wrote.
func (n *Node) Writes() bool { return Stage(n.roles.stage.Load()) == Writing }

// Mode returns the properties of the log's replication mode.
func (n *Node) Mode() modes.Mode { return n.Role().Mode.Properties() }

// StateVersion is the epoch that data versions carry.
func (n *Node) StateVersion() int64 {
	return n.Role().Epoch
}

// SavePeriod returns the time between two saves of progress: as configured, but replicatedSave at most with failover.
func (n *Node) SavePeriod(configured time.Duration) time.Duration {
	if n.Mode().FailsOver() {
		return min(configured, replicatedSave)
	}
	return configured
}

// replicatedSave bounds the age of the progress from which another node resumes.
const replicatedSave = time.Second

// NotLeading returns the refusal of a request that only the leader serves, with the leader's address.
func (n *Node) NotLeading() *reject.Error {
	return reject.NotLeader(n.NotLeader())
}

// NotLeader is NotLeading as an error.
func (n *Node) NotLeader() *replication.NotLeaderError {
	st := n.Role()
	return &replication.NotLeaderError{
		Leader: st.Client,
		Epoch:  st.Epoch,
		Why:    st.Why,
	}
}

// OtherLeader returns the client address of the leader, if that is another node. A master that has stepped down stays in its
// own epoch until its successor leads.
func OtherLeader(st replication.Status) string {
	if st.Role == replication.Follower && st.Leader != st.ID {
		return st.Client
	}
	return ""
}

// LeaderAnswers reports, on a node that does not lead, whether there is a leader that can be reached.
func (n *Node) LeaderAnswers() bool {
	if n.Leads() {
		return false
	}
	st := n.Role()
	return st.Role == replication.Follower && st.Leader != ""
}

// Elected reports whether this node leads, or will once it has taken over the tables. Other nodes already send to it.
func (n *Node) Elected() bool {
	st := n.Role()
	return st.Leader != "" && st.Leader == st.ID
}

// ErrNotWriting is the answer of a node that does not lead, or that still reads the tables of its predecessor.
var ErrNotWriting = reject.Errorf(protocol.ResponseServiceNotAvailable, reject.NotAvailable+"this node does not lead, ask again")
