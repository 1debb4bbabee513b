package clients

import (
	"context"
	"sync"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/broker/core/env"
	"rmq/internal/broker/core/feature"
	"rmq/internal/broker/core/lead"
	"rmq/internal/broker/core/metadata"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/broker/core/tablelog"
	"rmq/internal/broker/core/tables"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// Service has the connected producers and consumers, their locks on queues, and the offsets of consumer groups.
type Service struct {
	feature.Base
	*env.Env
	lead   *lead.Lead
	store  *msgstore.Store
	mux    *rpc.Mux
	tables *tables.Log
	meta   *metadata.Service

	// Set by Load.
	Offsets   *ConsumerOffsetManager
	Consumers *ConsumerManager
	Producers *ProducerManager
	Locks     *RebalanceLockManager

	// OnResubscribed is called after a heartbeat has replaced a subscription. The feature that holds pulls sets it.
	OnResubscribed func(group string, topic *protocol.TopicConfig)

	// OnGoodbye is called for a consumer that gives up the messages which it has popped. Their feature sets it.
	OnGoodbye func(c *remoting.Conn, group, client string)
	// PopPlaces returns the number of queues that have the state of a pop consumer group. Their feature sets it.
	PopPlaces func() int

	admitting sync.Mutex
	leavings  rpc.Slot[leavings]
	Inherited int64      // the end of the log when this node began to lead
	takeovers []takeover // those in force then

	began     chan struct{} // signals starts to save
	lookups   sync.Map      // by topic@group: a func that returns the result of a recent askOthers
	unasked   run.Seldom    // limits the warnings of askOthers
	restored  restoration
	shared    sharedBounds
	lastUsers lastUsers
	membersAt int64 // of the last list that inheritMembers has read
}

// New makes the feature and registers its tables.
func New(e *env.Env, l *lead.Lead, store *msgstore.Store, mux *rpc.Mux, log *tables.Log, meta *metadata.Service) *Service {
	svc := &Service{Env: e, lead: l, store: store, mux: mux, tables: log, meta: meta, began: make(chan struct{}, 1)}
	svc.OnGoodbye = func(*remoting.Conn, string, string) {}
	svc.PopPlaces = func() int { return 0 }
	svc.leavings = rpc.NewSlot(mux, func(*rpc.Conn) *leavings { return &leavings{} })
	svc.tables.Register(tables.Spec{
		Name:  OffsetsName,
		Queue: 2,
		Apply: svc.applyOffsets,
		Saver: func() *tables.Saver { return &svc.Offsets.Saver },
		// Offsets are saved without a list of changes when an administrator has set them.
		ConfirmedWhole: true,
		Busy:           true,
		Fit:            func(text []byte) ([]byte, error) { return ClampOffsets(text, svc.queueEnd) },
		Inherit:        func() { svc.Offsets.clamp(svc.queueEnd) },
		Reset:          svc.resetOffsets,
		LossEffect:     tables.LossRepeats,
	})
	svc.tables.Register(tables.Spec{
		Name:       locksName,
		Queue:      5,
		Apply:      func(text []byte, _ bool) error { return svc.Locks.adopt(text) },
		Saver:      func() *tables.Saver { return &svc.Locks.saver },
		LossEffect: tables.LossIsResent,
	})
	return svc
}

func (svc *Service) applyOffsets(text []byte, whole bool) error {
	if whole {
		return svc.Offsets.adopt(text)
	}
	return svc.Offsets.mergeChange(text)
}

// resetOffsets drops offsets that only a truncated part of the log had. If retention has removed older records, the
// offsets stay: without them groups would begin at the end of their queues.
func (svc *Service) resetOffsets() {
	if low, _, _ := svc.store.Backend.QueueRange(tablelog.Topic, svc.tables.Table(OffsetsName).Queue()); low == 0 {
		_ = svc.Offsets.adopt([]byte("{}")) // that text is valid
	}
}

// queueEnd returns the offset after the last message of a queue.
func (svc *Service) queueEnd(topic string, queue int32) int64 {
	_, high, _ := svc.store.QueueRange(topic, queue)
	return high
}

// Routes implements [feature.Feature].
func (svc *Service) Routes(m *rpc.Mux) {
	m.Register(codec.RequestHeartBeat, rpc.FamilyHeartbeat, acl.Heartbeat, rpc.Handle(svc.heartbeat))
	mayLeave := acl.GroupIfNamed("consumerGroup", acl.Sub)
	m.Register(codec.RequestUnregisterClient, rpc.FamilyClient, mayLeave, rpc.Handle(svc.unregisterClient))
	mayList := acl.Group("consumerGroup", acl.Sub|acl.Get)
	m.Register(codec.RequestGetConsumerListByGroup, rpc.FamilyConsumer, mayList, m.ByLeader(rpc.Handle(svc.consumerList)))

	admin := m.Family(rpc.FamilyAdmin)
	admin(codec.RequestGetGroupAge, acl.Node, rpc.Handle(svc.groupAge))
	admin(codec.RequestLockBatchMQ, acl.LockQueues, rpc.Handle(svc.lockBatch))
	admin(codec.RequestUnlockBatchMQ, acl.LockQueues, rpc.Handle(svc.unlockBatch))
}

// Load implements [feature.Feature].
func (svc *Service) Load() error {
	svc.rememberLoss()
	return svc.loadManagers(svc.meta.Options())
}

func (svc *Service) loadManagers(o *metadata.ManagerOptions) error {
	svc.Offsets = newConsumerOffsetManager(o)
	svc.Consumers = newConsumerManager(o, svc.meta.Groups)
	svc.Producers = newProducerManager(o)
	svc.Locks = newRebalanceLockManager(o)
	if err := svc.Offsets.load(); err != nil {
		return err
	}
	svc.Consumers.load()
	svc.Locks.load()
	return nil
}

// Periods of the background work.
const (
	expirePeriod = 10 * time.Second
	noticePeriod = 15 * time.Second
	returnPeriod = time.Second
)

// Run removes silent clients, and sends delayed notices to members.
func (svc *Service) Run(g *run.Group) {
	env.GoEvery(g, "client-return", returnPeriod, func() {
		svc.Locks.lose(svc.Consumers.ExpireAbsent())
	})
	env.GoEvery(g, "revoked-members", returnPeriod, svc.RemoveRevoked)
	env.GoEvery(g, "lost-locks", returnPeriod, svc.freeLostLocks)
	env.GoEvery(g, "client-expiry", expirePeriod, svc.expire)
	env.GoEvery(g, "consumer-notices", noticePeriod, svc.Consumers.flushNotices)
}

// Serve implements [feature.Feature].
func (svc *Service) Serve(g *run.Group) {
	g.Go("return offsets", svc.returnOffsets)
	g.Go("save starts", svc.saveStarts)
	if svc.lead.InPair() {
		env.GoEvery(g, "share bounds", tables.TablePeriod, svc.shareBounds)
	}
}

// expire drops the producers, consumers and locks that have timed out.
func (svc *Service) expire() {
	svc.Producers.expire()
	svc.Consumers.expire()
	svc.Locks.expire()
}

// Disconnect implements [feature.Feature].
func (svc *Service) Disconnect(c *rpc.Conn) {
	svc.closed(c.Wire)
}

// closed removes the client of a closed connection from all groups, and starts the countdown on its locks.
func (svc *Service) closed(conn clientConn) {
	svc.Producers.Closed(conn)
	svc.Locks.lose(svc.Consumers.closed(conn))
}

// Inherit records where the log of earlier leaders ends. It is called before the first client of this leader adds to it.
// After an error the node must not lead until another call has succeeded.
func (svc *Service) Inherit() error {
	svc.Inherited = max(svc.store.Max(), svc.lead.Written())
	svc.inheritMembers()
	svc.takeovers = svc.bind(svc.Inherited)
	return svc.shareTakeovers(svc.takeovers)
}

// shareTakeovers passes the takeovers of this leader on to the nodes that may succeed it.
func (svc *Service) shareTakeovers(takeovers []takeover) error {
	if svc.lead.InPair() {
		svc.offerBounds(takeovers)
	}
	if len(takeovers) == 0 || !svc.lead.Mode().Consensus() {
		return nil
	}
	return svc.replicate(takeovers)
}

// KeepLocalOffsets keeps the offsets that clients committed here while another node led, but lowers them to the end of the
// inherited log.
func (svc *Service) KeepLocalOffsets() {
	svc.Offsets.forgetLocal(func(topic string, queue int32) int64 {
		return svc.store.EndsAt(svc.Inherited, topic, queue)
	})
}

// Lead implements [feature.Feature].
func (svc *Service) Lead(t *lead.Term) {
	t.OnResign(svc.resign)
	served := svc.takeovers
	t.Go("close takeovers", func(ctx context.Context) { svc.closeTakeovers(ctx, served) })
	patience := ReturnLate
	if svc.lead.LeadMoves() {
		// Clients may renew their locks elsewhere until they request routes again.
		patience = lockMaxLive
	}
	svc.Locks.takeOver(patience)
	if reign := svc.ownReign(); svc.lead.InPair() && !reign.lossless && !reign.resumed {
		svc.Offsets.clamp(svc.queueEnd) // see resetOffsets
		svc.tables.Renew()
	}
}

// resign marks the offsets that the next leader should get from this node.
func (svc *Service) resign() {
	// A successor by force may lack the messages that the offsets refer to.
	if svc.lead.Mode().Consensus() || svc.lead.InPair() && svc.lead.Yielded() {
		svc.Offsets.stray()
	}
}

// Follow notes that another node has led since this process started.
func (svc *Service) Follow() {
	svc.Consumers.followed.Store(true)
}

// SaveOnline saves the list of consumers that are online, if it has changed.
func (svc *Service) SaveOnline() error {
	return svc.Consumers.saver.Save()
}

// mayLack reports whether the log may lack messages that consumer groups have consumed: the machine went down, this node
// had another master, or records were corrupt. A raft group keeps them unless a majority has lost power.
func (svc *Service) mayLack() bool {
	reign := svc.ownReign()
	if reign.lossless && svc.hasPairBounds() {
		return false
	}
	// If lost messages were the last of their queue, their offsets may be used again.
	if st := svc.store.Stats(); st.Losses+st.Fillers > 0 {
		return true
	}
	if svc.lead.Mode().Consensus() {
		return svc.lead.Can.Gaps != nil && svc.lead.Can.Gaps.MayLack()
	}
	if svc.Consumers.followed.Load() && !reign.lossless && !reign.resumed {
		return true
	}
	return svc.shared.lostBefore || svc.lostAtStart()
}

// lostAtStart reports whether the log may have lost its end before this process started.
func (svc *Service) lostAtStart() bool {
	r := svc.store.Recovery()
	crashed := !r.New && !r.Clean
	rebooted := r.Rebooted || svc.Rebooted
	return crashed && rebooted || r.Dropped != nil
}

// Progress is the progress of a group in a queue, in the form of tools, the console and metrics.
//
// Tools subtract offsets to count messages. A group that pops acknowledges in any order, so its next and pulled are no
// positions. They are where the group would be if it had consumed as many messages in order:
//
//	           acknowledged           in flight        waiting
//	──────────────────────────────┬───────────────┬───────────────┐
//	                             next           pulled           end
type Progress struct {
	Next   int64 // the first message that it has not consumed
	Pulled int64 // the first that it has not pulled
	End    int64 // after the last message

	Oldest  int64 // the position of the oldest message that it has not consumed
	Waiting int64 // the position of the oldest that is not in flight either

	Mode     string // see [protocol.OffsetWrapper.Mode]
	Retrying int64  // with a mode: messages that have failed and come again
}

// freeLostLocks frees the queues of clients that have died, and makes the other members rebalance.
func (svc *Service) freeLostLocks() {
	groups := svc.Locks.FreeLost()
	if len(groups) == 0 {
		return
	}
	_ = svc.Locks.save() // a failed save is logged and retried
	for _, group := range groups {
		svc.Consumers.notify(group)
	}
}

// Position is the progress of a group in a queue, without the receipts of its clients.
type Position struct {
	Next int64   // the first offset that was never delivered
	Open []int64 // earlier offsets that are not acknowledged, in order
}

// Low returns the first offset that is not acknowledged.
func (p Position) Low() int64 {
	if len(p.Open) > 0 {
		return p.Open[0]
	}
	return p.Next
}
