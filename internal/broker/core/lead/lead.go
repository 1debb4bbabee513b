package lead

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/broker/core/env"
	"rmq/internal/broker/core/reject"
	"rmq/internal/disk/sendtime"
	"rmq/remoting/protocol"
	"rmq/replication"
	"rmq/replication/modes"
)

// The stages in which a broker takes up the lead that its log reports.
const (
	following int32 = iota
	catchingUp
	writing
)

// Lead has the role of a node: as its log reports it, and as far as the broker has applied it. Safe for concurrent use.
type Lead struct {
	// Can is set by Attach.
	Can Abilities
	// InRoutes is set while name servers list this follower in routes, under a name of its own.
	InRoutes atomic.Bool

	env   *env.Env
	log   replication.Log
	news  chan struct{} // wakes the goroutine that applies reports
	stage atomic.Int32
	held  atomic.Bool // see HoldSends
	term  atomic.Pointer[Term]

	mu         sync.Mutex
	role       Role          // of the newest report
	reported   bool          // role is set
	changed    chan struct{} // closed at the next report, stage or end of a hold
	led        bool          // this process has led before that report
	ledEpoch   int64         // the newest in which it has led
	yielded    time.Time     // when this node last began to hand the lead over
	deposed    *Role         // the newest without the lead, until NextRole is called
	leaderless time.Time     // since when no leader is known; zero while one is
	cutOff     bool          // see CutOff
	changes    int64         // see Changes
}

// New returns the lead of a node that has no log yet.
func New(e *env.Env) *Lead {
	return &Lead{
		env:     e,
		news:    make(chan struct{}, 1),
		role:    roleOf(replication.Status{}),
		changed: make(chan struct{}),
	}
}

// Attach gives the node its log.
func (l *Lead) Attach(log replication.Log) {
	l.log = log
	l.Can = abilitiesOf(log)
	first := l.LogRole()

	// The log reports on other goroutines, so a newer role may be here already.
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.reported {
		l.role = first
	}
}

// Report takes a new status of the log. It does not block.
func (l *Lead) Report(st replication.Status) {
	r := roleOf(st)
	l.mu.Lock()
	l.noteElection(r)
	l.noteDeposition(r)
	l.led = l.led || l.Leads()

	ousted := l.role.IsLeader() && time.Since(l.yielded) >= yieldTime
	lostMajority := ousted && r.Mode.Consensus()
	noLeader := r.LeaderAddr == "" && !r.IsLeader()
	l.cutOff = noLeader && (l.cutOff || lostMajority)

	newTerm := r.LeaderAddr != "" && (l.role.Epoch != r.Epoch || l.role.kind != r.kind)
	if l.role.LeaderAddr != r.LeaderAddr || newTerm {
		l.changes++
	}
	l.role = r
	l.reported = true
	l.mu.Unlock()

	l.announce()
	l.Wake()
}

// noteDeposition remembers a loss of the lead, which a later report would hide from NextRole. Called with mu held.
func (l *Lead) noteDeposition(r Role) {
	if r.HasLeader() && !r.Elected() {
		l.deposed = &r
	}
	if !r.IsLeader() {
		return
	}
	// The log reports only its newest status, so a new epoch may be the only sign of a lost lead.
	if l.deposed == nil && l.ledEpoch != 0 && l.ledEpoch != r.Epoch {
		l.deposed = &Role{
			Mode:  r.Mode,
			Epoch: l.ledEpoch,
			ID:    r.ID,
			Why:   "it has lost the lead and regained it",
			kind:  replication.ReadOnly,
		}
	}
	l.ledEpoch = r.Epoch
}

// noteElection records a new leader as an event, which lasts for as long as none was known. Called with mu held.
func (l *Lead) noteElection(r Role) {
	switch {
	case r.Leader == "":
		if l.leaderless.IsZero() {
			l.leaderless = time.Now()
		}
	case r.Leader != l.role.Leader || r.Epoch != l.role.Epoch:
		var took time.Duration
		if !l.leaderless.IsZero() {
			took = time.Since(l.leaderless)
		}
		l.leaderless = time.Time{}
		l.env.Times.Event(sendtime.EventElection, r.Leader+" leads", took)
	}
}

// Role returns the role that the log has reported last.
func (l *Lead) Role() Role {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.role
}

// LogRole asks the log, which changes its role a moment before it reports that.
func (l *Lead) LogRole() Role { return RoleOf(l.log) }

// Mode returns the properties of the log's replication mode.
func (l *Lead) Mode() modes.Mode { return l.Role().Mode }

// Epoch returns the epoch that data versions carry.
func (l *Lead) Epoch() int64 { return l.Role().Epoch }

// NextRole returns the role to apply. That is the newest, unless this node has lost the lead and regained it since the
// last call: it must first resign, and read what the other leader has written.
func (l *Lead) NextRole() Role {
	l.mu.Lock()
	defer l.mu.Unlock()
	deposed := l.deposed
	l.deposed = nil
	if deposed != nil && l.Leads() && l.role.IsLeader() {
		l.Wake()
		return *deposed
	}
	return l.role
}

// Wake has the role and the metadata in the log applied again.
func (l *Lead) Wake() { run.Wake(l.news) }

// News receives after a report, or a call of Wake.
func (l *Lead) News() <-chan struct{} { return l.news }

// Serve makes this node serve clients as their leader while it catches up, and reports whether it followed before.
func (l *Lead) Serve() (followed bool) { return l.setStage(catchingUp) == following }

// Write lets this node change metadata too, and reports whether it followed before.
func (l *Lead) Write() (followed bool) { return l.setStage(writing) == following }

// Follow ends both, and reports whether this node could change metadata.
func (l *Lead) Follow() (wrote bool) { return l.setStage(following) == writing }

func (l *Lead) setStage(stage int32) (was int32) {
	defer l.ResumeSends()
	return l.stage.Swap(stage)
}

// Leads reports whether this node serves clients as their leader.
func (l *Lead) Leads() bool { return l.stage.Load() >= catchingUp }

// Writes reports whether this node leads, and has applied all metadata that its predecessor wrote.
func (l *Lead) Writes() bool { return l.stage.Load() == writing }

// Follows reports whether another node leads, and this one has stopped.
func (l *Lead) Follows() bool { return !l.Leads() && l.Role().HasLeader() }

// announce ends the pause of everyone in Await.
func (l *Lead) announce() {
	l.mu.Lock()
	defer l.mu.Unlock()
	close(l.changed)
	l.changed = make(chan struct{})
}

// retryPause is the longest time between two attempts of Await. No report announces that a leader can be reached again.
const retryPause = 5 * time.Millisecond

// Await calls try until it returns true, at once after each change of the role or the stage. It returns false if ctx ends first.
func (l *Lead) Await(ctx context.Context, try func() (done bool)) bool {
	for {
		// Take the channel before the attempt, so that a change during it is not missed.
		l.mu.Lock()
		changed := l.changed
		l.mu.Unlock()
		if try() {
			return true
		}
		select {
		case <-ctx.Done():
			return false
		case <-changed:
		case <-time.After(retryPause):
		}
	}
}

// CutOff reports whether this node has lost its majority as a raft leader, and has had no leader since. The others probably
// have one, so requests do not wait here.
func (l *Lead) CutOff() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.cutOff
}

// Changes counts the reports in which a leader came or went. An election without a winner does not count.
func (l *Lead) Changes() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.changes
}

// replicatedSave bounds the age of the progress from which another node resumes.
const replicatedSave = time.Second

// SavePeriod returns the time between two saves of progress: as configured, but replicatedSave at most with failover.
func (l *Lead) SavePeriod(configured time.Duration) time.Duration {
	if l.Mode().FailsOver() {
		return min(configured, replicatedSave)
	}
	return configured
}

// NotLeading returns the rejection of a request that only the leader serves, with the leader's address.
func (l *Lead) NotLeading() *reject.Error {
	return reject.NotLeader(l.NotLeader())
}

// NotLeader is NotLeading as an error.
func (l *Lead) NotLeader() *replication.NotLeaderError {
	r := l.Role()
	return &replication.NotLeaderError{Leader: r.LeaderAddr, Epoch: r.Epoch, Why: r.Why}
}

// ErrNotWriting is the response of a node that does not lead, or that still reads the metadata of its predecessor.
var ErrNotWriting = reject.Errorf(protocol.ResponseServiceNotAvailable, reject.NotAvailable+"this node does not lead, ask again")

// NotReady returns the rejection of a request that needs all metadata of the leader, or nil if this node has it.
func (l *Lead) NotReady() *reject.Error {
	switch {
	case !l.Leads():
		return l.NotLeading()
	case !l.Writes():
		return reject.New(protocol.ResponseServiceNotAvailable,
			"service not available now: this node has just begun to lead, ask again")
	}
	return nil
}
