package raftlog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"rmq/engine"
	"rmq/internal/base/run"
	"rmq/internal/base/vfs"
	"rmq/internal/replica/control"
	"rmq/internal/replica/raftlog/internal/gate"
	"rmq/internal/replica/raftlog/internal/identity"
	"rmq/internal/replica/raftlog/internal/leadership"
	"rmq/internal/replica/raftlog/internal/meter"
	"rmq/internal/replica/raftlog/internal/repair"
	"rmq/internal/replica/raftlog/internal/serverid"
	"rmq/internal/replica/raftlog/internal/storage"
	"rmq/internal/replica/raftlog/internal/transport"
	"rmq/internal/replica/status"
	"rmq/internal/server/sharedkey"
	"rmq/replication"
)

// LossPolicy selects how a group goes on after every voter may have lost acknowledged messages.
type LossPolicy int

// The policies.
const (
	Wait       LossPolicy = iota // no node leads until an operator decides
	LongestLog                   // once all voters are there, the longest log leads; what it lacks is lost
)

// Options make a [Node].
type Options struct {
	// Engine has the options of the log. Dir is the storePathRootDir. The node's files go to raft-<SelfID>
	// below it; the other directories in the options have no effect.
	Engine engine.Options

	Group  string            // dLegerGroup
	SelfID string            // dLegerSelfId, one of Peers
	Peers  map[string]string // dLegerPeers: id → host:port at which a node listens to the others
	Client string            // host:port at which clients reach this node; it is sent to the others
	Listen string            // host:port at which this node listens to the others; "": its own entry in Peers
	// Preferred is the id of the peer that leads when it can (preferredLeaderId); "": none is preferred.
	Preferred string
	// Keys prove that nodes belong together; nil: any node is believed.
	Keys *sharedkey.Ring
	// AfterTotalPowerLoss is for groups that ack from the page cache.
	AfterTotalPowerLoss LossPolicy

	// HeartbeatTimeout is the silence after which a follower becomes a candidate; 0: 300 ms. A leader without answers
	// of a majority for nine tenths of it steps down. One second suits noisy hosts. Over slow links, where five round
	// trips take longer, a node raises it, at most to eight times this value.
	HeartbeatTimeout time.Duration
	// Window bounds the bytes between what is appended and what is committed; 0: 64 MiB.
	Window int64

	Events replication.Events
	Logger *slog.Logger // nil: silent
	// Gated selects the documents of [Node.SaveMeta] that become durable as messages do, by a shared sync, and
	// not by a sync of their own. It is for documents that change all the time. nil: none.
	Gated func(name string) bool
	// GatesOff switches guards off, for tests that show what they are for: follower, leader, inline, truncate,
	// snapshot, clamp, vote, pipeline, replay, install, transfer.
	GatesOff []string
	// Fatal is called with an error after which the node cannot go on: the process should end. nil: it is only logged.
	Fatal func(error)

	Dial     func(ctx context.Context, id, addr string) (net.Conn, error) // nil: TCP. For tests: partitions
	Listener net.Listener                                                 // nil: listens at Listen
	// Secure receives each accepted connection before a byte of it is read, and returns the connection to use; nil:
	// the same. It ends when the connection is closed, or at its deadline.
	Secure func(ctx context.Context, conn net.Conn) (net.Conn, error)
	// Admit returns an error for an address that is not served without Keys. nil: all are.
	Admit  func(from netip.Addr) error
	BootID string // of the machine; "": read from the kernel

	gates *gate.Set
	times *times
}

// times are the waits of a node, shorter in tests.
type times struct {
	leadership.Times
	snapshot      time.Duration // between snapshots
	snapshotBytes int64         // bytes of log after which a snapshot is taken sooner: one segment
	measure       time.Duration // between measurements of a round trip
	drain         time.Duration // how long a hand-over waits for the appends under way
	unpaced       bool          // the timeouts stay as configured, whatever the round trips are
}

var defaultTimes = times{
	snapshot:      30 * time.Second,
	snapshotBytes: 1 << 30,
	measure:       250 * time.Millisecond,
	drain:         time.Second,
	Times: leadership.Times{
		Review:     time.Second,
		Stall:      750 * time.Millisecond,
		Stuck:      1500 * time.Millisecond,
		Slow:       10 * time.Second,
		Unrepaired: 3 * time.Second,
		Rest:       30 * time.Second,
	},
}

// EnsureDefaults fills what was left zero.
func (o *Options) EnsureDefaults() {
	o.HeartbeatTimeout = cmp.Or(o.HeartbeatTimeout, 300*time.Millisecond)
	o.Window = cmp.Or(o.Window, defaultWindow)
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	// Watch the file system here, so that the engine also notices calls that hang on this package's files.
	o.Engine.FS = vfs.Watch(cmp.Or(o.Engine.FS, vfs.OS))
	vfs.ToSlash(&o.Engine.Dir)
	if o.Dial == nil {
		o.Dial = func(ctx context.Context, _, addr string) (net.Conn, error) {
			var d net.Dialer
			return d.DialContext(ctx, "tcp", addr)
		}
	}

	for _, name := range o.GatesOff {
		o.gates = cmp.Or(o.gates, &gate.Set{})
		if g, err := gate.Parse(name); err == nil { // Validate complains
			o.gates.SwitchOff(g)
		}
	}

	if o.times == nil {
		t := defaultTimes
		// Retention removes whole segments below a snapshot.
		t.snapshotBytes = cmp.Or(o.Engine.SegmentBytes, t.snapshotBytes)
		o.times = &t
	}
}

// Validate returns every complaint at once. Call it after EnsureDefaults.
func (o *Options) Validate() error {
	var errs []error
	complain := func(format string, args ...any) {
		errs = append(errs, fmt.Errorf(format, args...))
	}

	if o.Group == "" {
		complain("dLegerGroup is empty: name the raft group")
	}
	if o.Engine.Dir == "" {
		complain("storePathRootDir is empty: name a directory")
	}
	if _, ok := o.Peers[o.SelfID]; !ok {
		complain("dLegerSelfId %q is not among dLegerPeers %s: add it, or correct the id", o.SelfID, identity.PeerList(o.Peers))
	}
	if o.Preferred != "" && o.Peers[o.Preferred] == "" {
		complain("preferredLeaderId %q is not among dLegerPeers %s", o.Preferred, identity.PeerList(o.Peers))
	}
	for _, name := range o.GatesOff {
		if _, err := gate.Parse(name); err != nil {
			errs = append(errs, err)
		}
	}

	seen := map[string]string{}
	for _, id := range slices.Sorted(maps.Keys(o.Peers)) {
		addr := o.Peers[id]
		if _, _, err := net.SplitHostPort(addr); err != nil {
			complain("dLegerPeers has %s-%s: give host:port", id, addr)
		}
		if !validName(id) {
			complain("dLegerPeers has the id %q: use letters, digits, '.', '_' and '-'", id)
		}
		if other, ok := seen[addr]; ok {
			complain("dLegerPeers gives %s and %s the same address %s", other, id, addr)
		}
		seen[addr] = id
	}

	// Below that, an ordinary pause of a process would depose the leader.
	if o.HeartbeatTimeout < 20*time.Millisecond {
		complain("the heartbeat timeout is %v: use at least 20ms", o.HeartbeatTimeout)
	}
	return errors.Join(errs...)
}

var validName = regexp.MustCompile(`^[a-zA-Z0-9._-]{1,64}$`).MatchString

// Node is one member of a raft group. The embedded store serves reads. All methods are safe for concurrent
// use; Close ends what was started.
//
// Its goroutines: propose and reap (proposer), roles (follows raft's state and reports it),
// admit (until the node is a member), decide (leadership), watch store, meter (times writes), snapshots, duties
// (of a leader), pace (timeouts), lookout (for members that are away), origin (until it has one),
// addresses (of members that move), short ones for single calls, and those of transport, storage and the library.
type Node struct {
	*engine.Store
	o     Options
	logs  *storage.LogStore
	votes *storage.StableStore
	snaps *storage.SnapshotStore
	net   *transport.Network
	fsm   *fsm
	prop  *proposer
	group *run.Group
	hops  status.HopTimers

	metaID  atomic.Uint64
	paced   atomic.Int32  // how often the timeouts are doubled, see pace
	changed chan struct{} // capacity 1: the role may have changed

	replicas repair.Replicas
	auditor  *repair.Auditor

	stepping sync.Mutex // guards machine; held for one step
	machine  *leadership.Machine
	state    atomic.Pointer[leadership.State]  // only step writes it
	faults   atomic.Pointer[leadership.Faults] // see watchStore

	disk         *meter.Disk
	gaps         gaps
	majorityTrip atomic.Int64 // see [transport.Vitals.Trip]

	self      *identity.Self
	screen    *identity.Screen
	members   *identity.Membership
	admission *identity.Admission

	raftMu   sync.Mutex // held while raft is started or stopped
	instance atomic.Pointer[instance]

	mu     sync.Mutex
	why    string             // why the node takes no part
	status replication.Status // as last reported to the broker
	news   chan struct{}      // closed and replaced at every look at the status

	changing  sync.Mutex   // one change of the membership at a time
	committed atomic.Int64 // end of the last committed frame
	storing   atomic.Int64 // when the running StoreLogs began, in nanoseconds since 1970; 0: none runs

	checking sync.Mutex // held by CheckFiles, so that the files are not closed meanwhile

	closing atomic.Bool
	closed  sync.Once
	err     error
}

var (
	_ replication.Log   = (*Node)(nil)
	_ control.Group     = (*Node)(nil)
	_ control.Chronicle = (*Node)(nil)
	_ status.Timed      = (*Node)(nil)
)

// Open opens this node's copy of the log and makes it take part in its group, in the background: it comes
// back without waiting for others, unless it needs them to repair its log. An empty node starts the group together
// with the other empty ones, or is let into the one that there is.
//
// Errors: wrong options, a directory of something else, those of [engine.Open], and an address that is in
// use.
func Open(ctx context.Context, o Options) (_ *Node, err error) {
	o.EnsureDefaults()
	if err := o.Validate(); err != nil {
		return nil, err
	}
	if len(o.Peers)%2 == 0 {
		o.Logger.Warn("dLegerPeers has an even number of nodes: one more tolerates as many failures as one less",
			"peers", len(o.Peers))
	}

	n := &Node{
		o:       o,
		group:   run.New(context.Background(), "raftlog"),
		changed: make(chan struct{}, 1),
		disk:    meter.NewDisk(o.Engine.FS, o.ownDir(), o.Engine.Flush == engine.SyncFlush),
		news:    make(chan struct{}),
	}
	n.state.Store(&leadership.State{})
	n.faults.Store(&leadership.Faults{})
	n.metaID.Store(rand.Uint64()) // so that ids of two runs do not meet
	if err := n.identify(); err != nil {
		return nil, err
	}

	// The node listens before its store opens, so that members which start together can repair each other. If it cannot,
	// an error of the store comes first: a directory that is in use explains an address that is.
	opened := make(chan struct{})
	listenErr := n.listen(ctx, opened)
	if err := n.openStores(ctx); err != nil {
		return nil, errors.Join(err, n.net.Close())
	}
	// The identity must record this start before the node takes part in anything.
	if err = listenErr; err == nil {
		err = n.self.Opened()
	}
	if err != nil {
		return nil, errors.Join(err, n.net.Close(), n.closeStores())
	}
	n.auditor = repair.NewAuditor(n.logs, n.net, o.ownDir())
	n.admission = n.newAdmission()
	n.machine = newMachine(&o)
	n.prop = newProposer(n, o.Window)
	n.net.SetID(n.self.ID())
	if n.self.Resolved() {
		n.gaps.cause()
	}
	close(opened)

	n.group.Go("propose", n.prop.propose)
	n.group.Go("reap", n.prop.reap)
	n.group.Go("roles", n.roles)
	n.group.Go("admit", n.admission.Run)
	n.group.Go("decide", n.decide)
	n.group.Go("watch store", n.watchStore)
	n.background("meter", func(ctx context.Context) { n.disk.Run(ctx, n.logs.WaitDurable) })
	n.group.Go("snapshots", n.snapshots)
	n.group.Go("duties", n.duties)
	n.group.Go("pace", n.pace)
	n.group.Go("lookout", n.lookout)
	n.group.Go("addresses", n.followMoves)
	n.group.Go("origin", n.seekOrigin)
	return n, nil
}

// listen starts the network, which serves only bytes of the log until opened is closed. After an error the network is
// there too, and can only dial.
func (n *Node) listen(ctx context.Context, opened <-chan struct{}) (err error) {
	addr := n.o.Peers[n.o.SelfID]
	if n.o.Listener == nil {
		var lc net.ListenConfig
		n.o.Listener, err = lc.Listen(ctx, "tcp", cmp.Or(n.o.Listen, addr))
	}

	store := n.o.storeOptions()
	store.EnsureDefaults()
	n.net = transport.New(transport.Options{
		Group:        n.o.Group,
		Name:         n.o.SelfID,
		Addr:         addr,
		Client:       n.o.Client,
		SegmentBytes: store.SegmentBytes,
		Format:       storage.FrameVersion,
		Log:          logFrames{n},
		HasBatches:   func() bool { return n.HasInnerBatches() }, // the store is not open yet
		Listener:     n.o.Listener,
		Secure:       n.o.Secure,
		Admit:        n.o.Admit,
		Dial:         n.o.Dial,
		Logger:       n.o.Logger,
		Keys:         n.o.Keys,
		Peers:        n.o.Peers,
		Listed:       func(name string) (string, uint64) { return identity.Listed(n.openLog(), name) },
		Handle:       n.handle,
		ReadLog:      n.replicas.ReadLog,
		Opened:       opened,
		Settle:       func() error { return n.votes.Settle() },
		MayLead:      n.self.MayLead,
		Gap:          n.gaps.caused.isSet,
		GapSeen:      n.gaps.pending.raise,
		Lost:         n.lostPeer,
		Met:          n.poke,
		Screen:       n.screen,
		Gates:        n.o.gates,
		Hops:         &n.hops,
	})
	n.setPace(0)
	n.members = identity.NewMembership(n.o.identityOptions(), n.net, n.poke)
	n.replicas = repair.Replicas{Store: store, Net: n.net, Log: n.openLog}
	if err != nil {
		of := "the entry " + n.o.SelfID + " of dLegerPeers"
		return &run.ListenError{
			Err:  err,
			Host: of,
			Port: of,
		}
	}
	n.net.Start()
	return nil
}

// logFrames adapts the log, which is opened after the network has started, to the network's [transport.Log].
type logFrames struct{ n *Node }

func (l logFrames) Frame(index, term uint64) (*engine.RawResult, error) {
	return storage.BorrowFrame(l.n.logs, index, term)
}

func (l logFrames) DurableIndex() uint64 {
	return l.n.logs.DurableIndex()
}

func (l logFrames) WaitDurable(ctx context.Context, index uint64) error {
	return l.n.logs.WaitDurable(ctx, index)
}

func (l logFrames) Positions() (written, durable int64) {
	return l.n.Written(), l.n.Flushed()
}

// SubmitFront implements [replication.Log].
func (n *Node) SubmitFront(ctx context.Context, as []*engine.Append) (int, error) {
	return n.prop.submit(ctx, as)
}

// Append implements [replication.Log].
func (n *Node) Append(ctx context.Context, rec []byte) (engine.Result, error) {
	return replication.SubmitWait(ctx, n, rec, func(*engine.Append) (engine.Result, error) {
		return engine.Result{}, fmt.Errorf("%w: %w", engine.ErrIndeterminate, context.Cause(ctx))
	})
}

// Submit is [engine.Store.Submit] with the errors of [Node.SubmitFront] for Done.
func (n *Node) Submit(a *engine.Append) {
	n.SubmitVector([]*engine.Append{a})
}

// SubmitVector is [engine.Store.SubmitVector] with the errors of [Node.SubmitFront] for Done.
func (n *Node) SubmitVector(as []*engine.Append) {
	replication.SubmitVector(n.group.Context(), n, as)
}

// Late implements [replication.Log].
func (n *Node) Late(pos int64) error {
	if n.committed.Load() < pos {
		return fmt.Errorf("no majority of the raft group has the record yet: %w", replication.ErrNotEnoughReplicas)
	}
	return engine.ErrIndeterminate
}

// Hops implements [status.Timed].
func (n *Node) Hops() status.Hops {
	h := n.hops.Hops()
	st := n.Stats()
	h.LocalFlush = status.Hop{Count: st.Flushes, Nanos: st.FlushNanos}
	return h
}

// notLeader refuses an append.
func (n *Node) notLeader() error {
	st := n.Status()
	e := &replication.NotLeaderError{
		Leader: st.Client,
		Epoch:  st.Epoch,
		Why:    st.Why,
	}
	if st.Leader == st.ID {
		e.Leader = "" // it will lead in a moment
	}
	return e
}

// outcome returns the error for a proposal that may be in the log.
func (n *Node) outcome(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return n.notLeader()
	}
	return fmt.Errorf("%w: %w", engine.ErrIndeterminate, err)
}

// Status implements [replication.Log].
func (n *Node) Status() replication.Status {
	st := replication.Status{
		Mode:    replication.Raft,
		Role:    replication.ReadOnly,
		ID:      n.net.Self(),
		Written: n.Written(),
		Durable: n.Flushed(),
		Confirm: n.Visible(),
		Origin:  n.screen.Origin().ID,
	}
	n.mu.Lock()
	st.Why = n.why
	n.mu.Unlock()
	servers := n.members.Servers()

	in := n.instance.Load()
	if in == nil {
		st.Why = cmp.Or(n.screen.Estranged(), st.Why, "raft does not run yet")
		st.Foreign = n.screen.Outvoted()
		return st
	}
	st.Epoch = int64(in.raft.CurrentTerm())
	_, leader := in.raft.LeaderWithID()
	st.Leader = string(leader)
	hangs := n.state.Load().Stalled
	if hangs != nil && (st.Leader == "" || st.Leader == st.ID) {
		st.Leader = ""
		st.Why = hangs.Error()
		return st
	}

	switch st.Leader {
	case "":
		st.Why = cmp.Or(n.screen.Estranged(), st.Why)
		st.Foreign = n.screen.Outvoted()
		if st.Why == "" {
			st.Why = "an election is running: no leader is known"
			now := in.servers()
			if len(now) > 0 && !identity.HasMember(now, st.ID) {
				st.Why = fmt.Sprintf("%s was removed from raft group %s, whose members are %s: "+
					"stop it, or let it in again (mqadmin raftPeer add)",
					st.ID, n.o.Group, identity.MemberList(now))
			}
		}
	case st.ID:
		st.Client = n.o.Client
		if n.prop.current() != nil {
			st.Role = replication.Leader
			st.Peers = n.peerStatus(servers, st.Written)
		} else if st.Why == "" {
			// Raft has elected it. It takes appends once everything before is applied here (takeOffice).
			st.Why = "this node has just been elected"
		}
	default:
		st.Role = replication.Follower
		st.Client = n.net.ClientOf(leader)
		st.Refilling = serverid.Incarnation(st.ID) > 1 && !identity.HasVoter(servers, st.ID)
		st.Why = ""
	}
	return st
}

// OldReplica names a member that is not known to read inner batches, or returns "".
func (n *Node) OldReplica() string {
	for _, s := range n.members.Servers() {
		if string(s.ID) != n.net.Self() && !n.net.Peer(s.ID, s.Address).Batches.Load() {
			return string(s.ID)
		}
	}
	return ""
}

// peerStatus returns the state of the other members, as the leader has it.
func (n *Node) peerStatus(servers []raft.Server, written int64) []replication.Peer {
	var ps []replication.Peer
	now := time.Now().UnixNano()
	for _, s := range servers {
		if string(s.ID) == n.net.Self() {
			continue
		}

		p := n.net.Peer(s.ID, s.Address)
		q := replication.Peer{
			ID:       string(s.ID),
			Addr:     string(s.Address),
			Client:   n.net.ClientOf(s.ID),
			Written:  p.Written.Load(),
			Durable:  p.Durable.Load(),
			Voter:    s.Suffrage == raft.Voter,
			BytesOut: p.BytesOut.Load(),
			Quiet:    -1,
		}
		if p.Online() {
			quiet := now - p.Heard.Load()
			q.Quiet = time.Duration(max(0, quiet))
		}
		q.LagBytes = max(0, written-q.Written)
		q.InSync = q.Quiet >= 0 && q.Quiet < n.heartbeat() && q.LagBytes <= n.o.Window
		ps = append(ps, q)
	}
	return ps
}

// Close hands leadership over if this node has it, stops taking part, and closes the log.
func (n *Node) Close() error {
	n.closed.Do(func() {
		n.err = n.close()
	})
	return n.err
}

func (n *Node) close() error {
	n.closing.Store(true)
	if err := n.stepDown(context.Background()); err != nil {
		n.o.Logger.Warn("leadership was not handed over", "error", err)
	}

	// The library stops only after its StoreLogs, which waits for as long as the disk is full.
	defer time.AfterFunc(n.o.times.drain, func() { storage.EndWrites(n.logs) }).Stop()
	n.prop.stop()
	n.group.Cancel()
	err := n.stopRaft()
	err = errors.Join(err, n.net.Close(), n.group.Wait())
	n.checking.Lock()
	defer n.checking.Unlock()
	err = errors.Join(err, n.votes.Close())

	// The identity is marked as closed in order only if nothing has failed, so that the whole log is on disk.
	poisoned := n.Refusal()
	err = errors.Join(err, n.logs.Close())
	switch {
	case errors.Is(poisoned, engine.ErrPoisoned):
		err = errors.Join(err, n.self.Distrust())
	case err == nil && poisoned == nil:
		err = n.self.Closed()
	}
	return err
}

// Reigns implements [control.Chronicle]. It lists the terms of all entries on this node, committed or not.
// Each term costs a binary search in the index. It may fail if the log is cut meanwhile.
func (n *Node) Reigns() ([]control.Reign, error) {
	rs, err := storage.Reigns(n.logs)
	if errors.Is(err, raft.ErrLogNotFound) {
		err = fmt.Errorf("the log was truncated while its terms were read: ask again: %w", err)
	}
	return rs, err
}
