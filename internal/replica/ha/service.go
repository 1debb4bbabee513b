package ha

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"math"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"rmq/engine"
	"rmq/internal/base/binenc"
	"rmq/internal/base/run"
	"rmq/internal/base/watermark"
	"rmq/internal/replica/control"
	"rmq/internal/replica/guests"
	"rmq/internal/replica/ha/internal/failover"
	"rmq/internal/replica/ha/internal/role"
	"rmq/internal/replica/status"
	"rmq/replication"
)

// Service is one node of a log with a master and slaves: a [replication.Log] whose leader an operator
// chooses ([control.Promoter]). It is the HAService of Apache RocketMQ, with the store inside.
//
// Its goroutines: accept, housekeeping, events, start-up wait, client (follows a master while this node is a slave),
// announcer (calls former masters), the supervisor and the polls of automatic failover, and five a connection. All methods are safe for concurrent use.
type Service struct {
	*engine.Store
	o           Options
	incarnation string
	hops        hopTimes
	transfer    *GroupTransfer
	node        string // the random id for automatic failover
	roles       roles
	witnesses   witnesses
	lookout     lookout
	wait        waiting
	holdOff     holdOff
	stockPeers  []netip.Prefix
	pace        pace
	listener    net.Listener
	guests      guests.Guests
	group       *run.Group
	// running ends the waits of a step for the disk. Close cancels it before the group.
	running     context.Context //nolint:containedctx // it is the life of the node
	stopRunning context.CancelFunc

	patience  atomic.Int64  // slaveTimeout, which may change
	role      atomic.Int32  // only become changes it
	followed  atomic.Bool   // the present session has followed a master, and its loss was not logged yet
	handsOver atomic.Bool   // Close leaves the lead to a slave
	submit    sync.RWMutex  // shared by appends; exclusive to end a leadership
	held      chan struct{} // guarded by submit; appends wait until a switch-over closes it
	switching sync.Mutex    // held during a switch-over
	// applying is held to change the log of a node that does not lead.
	applying sync.Mutex
	epochs   atomic.Pointer[Epochs]
	heard    atomic.Int64 // see NewestEpoch
	// saving is the result of roleLocked while the epoch file is saved, and otherwise nil.
	saving atomic.Pointer[replication.Status]

	mu          sync.Mutex // guards what follows; also held while the epoch file is saved
	rec         record
	doubtful    bool // the disk may have a newer record, whose save has failed
	mode        replication.Mode
	master      string               // where to follow
	mClient     string               // where clients reach the master
	mClientSent bool                 // mClient came from the master itself
	mOld        bool                 // it keeps the tables of the broker outside the log
	mStock      bool                 // it has sent a frame of Apache's; silence proves nothing
	streams     map[string]*peerConn // the newest connection of each slave
	left        map[string]int64     // by id: the end of what was sent to a slave whose stream has ended
	mID         string               // the id of the master
	why         string               // why this node takes no appends, for users; "" if there is no special reason
	compared    map[string]bool      // after a power cut: the slaves whose whole log this node has
	conns       map[*peerConn]struct{}
	lastSeen    lastSeen
	closed      bool

	docs   docs
	logged run.Seldom // refusals that were logged

	opened    chan struct{} // closed when Store is set and the node has its role
	kick      chan struct{} // for events
	turn      chan struct{} // for the client: there is another master to follow
	wakeWatch chan struct{}
	once      sync.Once // for Close
	err       error     // the result of Close
}

// lastSeen is the state of the master's log, from the last frame that a slave has received.
type lastSeen struct {
	end int64
	at  time.Time
	bye bool // the master has closed in good order at end
	// lease is the time before which the master does not lead again.
	lease time.Time
}

var (
	_ replication.Log   = (*Service)(nil)
	_ control.Promoter  = (*Service)(nil)
	_ control.Chronicle = (*Service)(nil)
	_ status.Timed      = (*Service)(nil)
)

// Open opens the store and begins to lead or to follow: as configured, unless a promotion has changed the role
// since. It listens before it returns.
//
// Errors: a wrong option; those of [engine.Open]; a damaged epoch file; the port.
func Open(ctx context.Context, o Options) (*Service, error) {
	o.EnsureDefaults()
	if err := o.Validate(); err != nil {
		return nil, err
	}

	s := &Service{
		o:           o,
		incarnation: newIncarnation(),
		hops:        hopTimes{began: time.Now()},
		mode:        o.Mode,
		master:      o.Master,
		mClient:     o.MasterClient,
		conns:       map[*peerConn]struct{}{},
		streams:     map[string]*peerConn{},
		left:        map[string]int64{},
		opened:      make(chan struct{}),
		kick:        make(chan struct{}, 1),
		turn:        make(chan struct{}, 1),
		pace:        pace{perSecond: o.RateLimit},
		wakeWatch:   make(chan struct{}, 1),
		witnesses:   witnesses{wake: make(chan struct{}, 1)},
		holdOff:     newHoldOff(),
		compared:    map[string]bool{},
		docs:        docs{newest: map[string]document{}},
	}
	s.witnesses.s = s
	s.lookout.s = s
	s.SetSlaveTimeout(o.SlaveTimeout)
	s.stockPeers, _ = parsePeers(o.StockPeers) // Validate has seen it
	s.guests.Node = s.admits
	s.transfer = newGroupTransfer(&s.o, &s.hops)
	s.transfer.docs = s.docs.mark.Load

	rec, err := loadRecord(o.Engine.FS, o.Engine.Dir)
	if err != nil {
		return nil, err
	}
	if rec.Slaves == nil {
		rec.Slaves = rec.Replicas // older versions kept only these
	}
	rec.addEarlierSlaves()
	s.rec = rec
	s.epochs.Store(&rec.Epochs)
	s.heard.Store(max(rec.Heard, rec.Epochs.Last()))

	s.node = cmp.Or(rec.Node, rand.Text())
	config := role.Config{Failover: o.Failover, Slave: o.Slave, Symmetric: o.Symmetric, Learner: o.Learner, EpochStep: PromotionStep}
	s.roles.machine = role.New(config)
	s.roles.state.Store(new(s.roles.machine.State()))
	follower := config.Follows(s.past())
	if rec.Mode != "" {
		last, err := replication.ParseMode(rec.Mode)
		if err != nil {
			return nil, fmt.Errorf("epoch file: %w", err)
		}
		// A master that is configured as an asynchronous one stays in the dual write of its pair. The other way round,
		// its configuration counts.
		staysDual := last == replication.Sync && (follower || rec.Asked == o.asked())
		if o.Slave || staysDual {
			s.mode = last
		}
	}

	s.group = run.New(context.Background(), "ha")
	s.running, s.stopRunning = context.WithCancel(s.group.Context())
	if err := s.openStore(ctx, follower); err != nil {
		return nil, errors.Join(err, s.stopListening())
	}
	if err := s.begin(ctx, follower); err != nil {
		return nil, errors.Join(err, s.stopListening(), s.Store.Close())
	}
	close(s.opened)
	if _, err := s.CheckFiles(); err != nil {
		s.o.Logger.Error("epoch file cannot be saved", "err", err)
	}

	s.group.Go("housekeeping", s.housekeeping)
	s.group.Go("events", s.reportRoles)
	s.group.Go("client", s.follow)
	s.group.Go("supervisor", s.supervise)
	s.group.Go("witnesses", s.witnesses.poll)
	s.group.Go("announcer", s.announce)
	if s.state().Phase == failover.Starting {
		s.group.Go("start-up wait", s.limitStartWait)
	}
	return s, nil
}

// openStore opens the store for the role of this node.
func (s *Service) openStore(ctx context.Context, follower bool) error {
	var listenErr error
	e := s.o.Engine
	// Readers may not see the end of the log yet if another node can have replaced it.
	e.Hidden = follower || s.o.Failover || s.mode == replication.Sync || len(s.rec.Slaves) > 0
	// Also in an asynchronous pair: this node may follow a master in dual write later, and lead in its place.
	e.AckMarks = []*watermark.Mark{&s.transfer.log.mark}
	e.Verdict = s.transfer.verdict
	e.Rebooted = e.Rebooted || s.o.Rebooted
	e.Replicas = s.replicas
	e.Dropping = s.noteDropped
	// The port opens once the directory is locked, and before the recovery: a peer may need bytes for its own.
	e.Recovering = func(rep engine.RecoveryReport) (err error) {
		if err := s.noteLoss(rep); err != nil {
			return err
		}
		if s.listener, err = s.listen(ctx); err != nil {
			listenErr = err
			return err
		}
		s.o.Advertise = cmp.Or(s.o.Advertise, s.listener.Addr().String())
		s.group.Go("accept", s.accept)
		return nil
	}
	e.Cluster = s.o.Engine.Cluster
	store, err := engine.Open(ctx, e)
	if err != nil {
		return cmp.Or(listenErr, err) // the port has nothing to do with the directory that err names
	}
	s.Store = store
	s.transfer.store = store
	return nil
}

// stopListening ends what a failed Open has started.
func (s *Service) stopListening() (err error) {
	if s.listener != nil {
		err = s.listener.Close()
	}
	s.group.Cancel()
	return errors.Join(err, s.group.Wait())
}

func (s *Service) listen(ctx context.Context) (net.Listener, error) {
	if s.o.Listener != nil {
		return s.o.Listener, nil
	}
	var c net.ListenConfig
	l, err := c.Listen(ctx, "tcp", s.o.Listen)
	if err != nil {
		cause := &run.ListenError{
			Err:  err,
			Host: "bindAddress",
			Port: "haListenPort",
		}
		return nil, fmt.Errorf("replication port: %w", cause)
	}
	return l, nil
}

// saveLocked writes rec to disk and makes it the current record. Called with mu held.
func (s *Service) saveLocked(rec record) error {
	st := s.roleLocked()
	s.saving.Store(&st)
	defer s.saving.Store(nil)

	rec.Seq = s.rec.Seq + 1
	if err := saveRecord(s.o.Engine.FS, s.o.Engine.Dir, rec); err != nil {
		found, readErr := loadRecord(s.o.Engine.FS, s.o.Engine.Dir)
		s.doubtful = s.doubtful || readErr != nil || found.Seq != s.rec.Seq
		return err
	}
	s.doubtful = false
	s.rec = rec
	s.epochs.Store(&rec.Epochs)
	s.heard.Store(max(rec.Heard, rec.Epochs.Last()))
	return nil
}

// Role returns the present role of the node.
func (s *Service) Role() replication.Role {
	return replication.Role(s.role.Load())
}

// notLeader returns the error with which this node refuses an append.
func (s *Service) notLeader() error {
	st := s.Status()
	if st.Role == replication.Leader {
		st.Client = "" // it has just begun to lead
	}
	return &replication.NotLeaderError{Leader: st.Client, Epoch: st.Epoch, Why: st.Why}
}

// enter begins an append. On nil the caller holds submit shared.
func (s *Service) enter() error {
	s.submit.RLock()
	for held := s.held; held != nil; held = s.held {
		s.submit.RUnlock()
		<-held
		s.submit.RLock()
	}
	if s.Role() != replication.Leader {
		s.submit.RUnlock()
		return s.notLeader()
	}
	if err := s.transfer.admit(); err != nil {
		s.submit.RUnlock()
		return err
	}
	return nil
}

// SubmitFront implements [replication.Log].
func (s *Service) SubmitFront(ctx context.Context, as []*engine.Append) (n int, err error) {
	if err := s.enter(); err != nil {
		return 0, err
	}

	began := s.hops.now()
	n, err = s.Store.SubmitFront(ctx, as)
	s.hops.Append.Add(s.hops.since(began))
	s.transfer.submitted()
	s.submit.RUnlock()
	return n, err
}

// Submit is [engine.Store.Submit] with the errors of [Service.SubmitFront] for Done.
func (s *Service) Submit(a *engine.Append) {
	as := [1]*engine.Append{a}
	s.SubmitVector(as[:])
}

// SubmitVector is [engine.Store.SubmitVector] with the errors of [Service.SubmitFront] for Done.
func (s *Service) SubmitVector(as []*engine.Append) {
	replication.SubmitVector(s.group.Context(), s, as)
}

// SetSlaveTimeout changes Options.SlaveTimeout for what waits from now on.
func (s *Service) SetSlaveTimeout(d time.Duration) {
	s.patience.Store(int64(d))
}

func (s *Service) slaveTimeout() time.Duration {
	return time.Duration(s.patience.Load())
}

// Append implements [replication.Log]. While this node waits to lead, at its start, Append waits with it: up to
// SlaveTimeout.
func (s *Service) Append(ctx context.Context, rec []byte) (engine.Result, error) {
	if s.Role() == replication.ReadOnly {
		soon, cancel := context.WithTimeout(ctx, s.slaveTimeout())
		_ = s.awaitStart(soon) // if it has not ended, enter refuses
		cancel()
	}

	// The store would sync on this goroutine, where ctx cannot end the wait for a stalled disk.
	if !s.transfer.sync.Load() && s.o.Engine.Flush != engine.SyncFlush {
		if err := s.enter(); err != nil {
			return engine.Result{}, err
		}
		if !s.transfer.sync.Load() { // it cannot change now
			defer s.submit.RUnlock()
			return s.Store.Append(ctx, rec)
		}
		s.submit.RUnlock()
	}
	// An append that waited for slaves while it holds submit would keep demote from ending that wait.
	return replication.SubmitWait(ctx, s, rec, func(a *engine.Append) (engine.Result, error) {
		r := a.Result // SubmitFront has set it
		late := s.Late(r.Pos + int64(r.Size))
		return r, fmt.Errorf("%w at offset %d: %w", late, r.Pos, context.Cause(ctx))
	})
}

// Late implements [replication.Log].
func (s *Service) Late(pos int64) error {
	waitsForSlaves := s.transfer.sync.Load() && s.Role() == replication.Leader
	// Callers count a record as stored after ErrReplicaTimeout, so this node must have it.
	if waitsForSlaves && pos <= s.Ackable() && pos > s.transfer.log.replicated.Load() {
		return s.transfer.unconfirmed(replication.ErrReplicaTimeout)
	}
	return engine.ErrIndeterminate
}

// Handover implements [replication.Log]. A paired master switches over. Otherwise the operator chooses the next master,
// so Handover only waits until all slaves in sync have the whole log. Each of them can then be promoted
// without a loss once this node is closed.
func (s *Service) Handover(ctx context.Context) error {
	willing := func(c *peerConn) bool { return c.pair.lastBeat().Willing }
	if s.state().Rules && slices.ContainsFunc(s.slaveStreams(), willing) {
		return s.Transfer(ctx, "")
	}
	s.handsOver.Store(true)
	end := s.Appended()
	for s.Role() == replication.Leader {
		behind := false
		for _, p := range s.transfer.peers() {
			if p.InSync && p.Written < end {
				behind = true
			}
		}
		if !behind {
			return nil
		}
		if !run.Sleep(ctx, time.Millisecond, nil) {
			return fmt.Errorf("%w: %w", replication.ErrReplicaTimeout, context.Cause(ctx))
		}
	}
	return nil
}

// Reigns implements [control.Chronicle]. There is never an error.
func (s *Service) Reigns() ([]control.Reign, error) {
	var rs []control.Reign
	for _, e := range *s.epochs.Load() {
		rs = append(rs, control.Reign{Epoch: e.Epoch, Start: e.Start, Lossless: e.Lossless})
	}
	return rs, nil
}

// Status implements [replication.Log].
func (s *Service) Status() replication.Status {
	// A save holds mu for as long as the disk hangs, and the node must still report its health.
	if st := s.saving.Load(); st != nil {
		return s.withProgress(*st)
	}
	return s.settledStatus()
}

// settledStatus is Status, but waits for a save that is under way.
func (s *Service) settledStatus() replication.Status {
	s.mu.Lock()
	st := s.roleLocked()
	s.mu.Unlock()
	return s.withProgress(st)
}

// roleLocked returns the part of the status that mu guards.
func (s *Service) roleLocked() replication.Status {
	st := replication.Status{
		Mode:   s.mode,
		Role:   s.Role(),
		ID:     s.o.ID,
		Epoch:  s.rec.Epochs.Last(),
		Leader: s.mID,
		Client: s.mClient,
		Why:    s.why,
	}
	if s.rec.Group != 0 {
		st.Origin = strconv.FormatUint(s.rec.Group, 16)
	}
	if st.Role == replication.Leader {
		st.Leader = s.o.ID
		st.Client = s.o.Client
	}
	if len(s.rec.Epochs) > 0 && st.Role == replication.Follower {
		st.Leader = s.rec.Epochs.newest().By
	}
	if st.Role == replication.Follower {
		// Quiet is negative until the first frame from a master.
		st.Quiet = -1
		if !s.lastSeen.at.IsZero() {
			st.Quiet = time.Since(s.lastSeen.at)
		}
	}
	if s.state().Rules {
		st.Mode = replication.SyncFailover
	}
	if r := s.lookout.rival.Load(); r != nil && st.Role == replication.ReadOnly {
		st.Why = r.why
		st.Rival = r.client
	}
	s.describeWait(&st)
	return st
}

// withProgress adds the positions of this node and of its slaves to st.
func (s *Service) withProgress(st replication.Status) replication.Status {
	st.Confirm = s.Visible()
	st.Written = s.Written()
	st.Durable = s.Flushed()
	if st.Role != replication.Follower {
		st.Peers = s.transfer.peers()
	} else if st.Written == s.Min() {
		st.Origin = "" // an empty slave joins any log
	}
	return st
}

// ForgetSlave removes a disconnected slave from the peers in Status until it connects again, and reports whether there
// is one with this id. It changes neither what acks wait for nor where repairs look for copies.
func (s *Service) ForgetSlave(id string) bool {
	return s.transfer.forget(id)
}

// Hops implements [status.Timed].
func (s *Service) Hops() status.Hops {
	h := s.hops.Hops()
	st := s.Stats()
	h.LocalFlush = status.Hop{Count: st.Flushes, Nanos: st.FlushNanos}
	return h
}

// Addr returns the address of the replication port.
func (s *Service) Addr() string {
	return s.listener.Addr().String()
}

// Close sends the slaves a last frame, ends all goroutines and closes the store.
func (s *Service) Close() error {
	s.once.Do(func() {
		s.part()
		s.stopRunning()
		s.mu.Lock()
		s.why = "the broker is shutting down"
		s.closed = true // from now on no step makes this node lead
		s.mu.Unlock()
		// The step of a follower may wait for a connection, so its machine gets no last event.
		led := s.Role() == replication.Leader
		if led {
			_ = s.step(role.End{}) // appends that wait for slaves are released with an unknown outcome
		}

		conns := s.connections()
		var heir *peerConn
		if led && s.handsOver.Load() && !s.hasPartner() {
			heir = s.leaveLead(conns)
		}
		for _, c := range conns {
			c.bye(c == heir)
		}

		err := s.listener.Close()
		s.group.Cancel()
		for _, c := range conns {
			c.close()
		}
		err = errors.Join(err, s.group.Wait())
		s.noteFailedDisk()
		s.err = errors.Join(err, s.Store.Close())
	})
	return s.err
}

func (s *Service) connections() []*peerConn {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.conns))
}

// slaveStreams returns the newest connection of each slave.
func (s *Service) slaveStreams() []*peerConn {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.streams))
}

// changed schedules a call of Events.Role. Any lock may be held.
func (s *Service) changed() {
	run.Wake(s.kick)
}

// reportRoles calls Events.Role.
func (s *Service) reportRoles(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-s.kick:
			if s.o.Events.Role != nil {
				s.o.Events.Role(s.settledStatus())
			}
		}
	}
}

// housekeeping closes silent connections, and counts the slaves in sync.
func (s *Service) housekeeping(ctx context.Context) error {
	for now := range run.Ticks(ctx, s.o.Heartbeat) {
		for _, c := range s.connections() {
			c.checkSilence()
			s.noteHost(ctx, c)
		}

		s.noteFailedDisk()
		if s.Role() == replication.Leader {
			s.transfer.tick(now)
			if err := s.forgetReplicas(); err != nil {
				s.o.Logger.Error("epoch file cannot be saved", "err", err)
			}
		}
	}
	return nil
}

// hello describes this node for a handshake. The checksum over the last bytes of the log lets the other side find out
// whether both logs are really the same there.
func (s *Service) hello(ctx context.Context) (Hello, error) {
	h := s.identity()
	s.mu.Lock()
	h.Epochs = s.rec.Epochs // with the role that belongs to them
	h.Client = s.o.Client
	h.Listen = s.o.Advertise
	h.Leader = s.master
	h.LeaderClient = s.mClient
	h.Tables = true
	h.Batches = true
	h.Successor = s.rec.Successor
	if st := s.state(); s.Role() == replication.Follower && st.Rules && st.Session == nil {
		h.Leader = "" // it waits
		h.LeaderClient = ""
	}
	if s.Role() != replication.Follower {
		h.Leader = s.o.Advertise
		h.LeaderClient = s.o.Client
		h.Formers = s.rec.unannounced()
	}
	s.mu.Unlock()

	h.Min = s.Min()
	h.End = s.Written()
	h.Min = min(h.Min, h.End)
	h.Epochs = h.Epochs.prune(h.Min)
	// Only within the last segment: nothing verifies the unused end of the one before, so copies may differ there.
	h.CheckLen = int(min(checkBytes, h.End-h.Min, h.End%h.SegmentBytes))
	sum, err := s.checksum(ctx, h.End-int64(h.CheckLen), h.End)
	h.CheckCRC = sum
	// Corruption must not keep this node from learning who leads, or from the master that has the repair.
	if errors.Is(err, engine.ErrRepairing) || s.EndsFilled(h.End-int64(h.CheckLen), h.End) {
		h.CheckLen = 0
		return h, nil
	}
	return h, err
}

// checksum is the CRC-32C of [from, to) of the log.
func (s *Service) checksum(ctx context.Context, from, to int64) (sum uint32, err error) {
	for from < to {
		n := int(min(to-from, MaxDataBytes))
		r, err := s.ReadVerified(ctx, from, n, engine.UptoWritten)
		if err != nil {
			return 0, err
		}
		sum = crc32.Update(sum, binenc.Castagnoli, r.Bytes)
		from += int64(len(r.Bytes))
		r.Release()
	}
	return sum, nil
}

// audit logs that the connection of a peer was closed, with the difference that made it wrong and what to do. It logs
// the same line for one host once a minute.
func (s *Service) audit(remote net.Addr, id, what, fix string) {
	host := ""
	if remote != nil {
		host, _, _ = net.SplitHostPort(remote.String()) // the port is another one every time
	}
	if !s.logged.Due(host + " " + id + " " + what) {
		return
	}
	s.o.Logger.Warn("replication connection rejected",
		"node", s.o.ID, "remote", remote, "peer", id, "difference", what, "fix", fix)
}

// pace spreads bytes over time.
type pace struct {
	perSecond int64
	mu        sync.Mutex
	next      time.Time // when the next bytes may be sent
}

// take waits until n bytes may be sent.
func (p *pace) take(ctx context.Context, n int) error {
	if p.perSecond <= 0 {
		return nil
	}

	p.mu.Lock()
	now := time.Now()
	if p.next.Before(now) {
		p.next = now
	}
	wait := p.next.Sub(now)
	seconds := float64(n) / float64(p.perSecond)
	cost := time.Duration(math.Ceil(seconds * float64(time.Second)))
	p.next = p.next.Add(cost)
	p.mu.Unlock()

	if wait <= 0 {
		return nil
	}
	run.Sleep(ctx, wait, nil)
	return ctx.Err()
}
