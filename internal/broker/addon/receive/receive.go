package receive

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"rmq/engine"
	"rmq/internal/base/memory"
	"rmq/internal/base/run"
	"rmq/internal/broker/core/clients"
	"rmq/internal/broker/core/env"
	"rmq/internal/broker/core/feature"
	"rmq/internal/broker/core/lead"
	"rmq/internal/broker/core/longpoll"
	"rmq/internal/broker/core/metadata"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/produce"
	"rmq/internal/broker/core/progress"
	"rmq/internal/broker/core/pull"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/broker/core/tables"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/message"
)

// Service serves the consumers of RocketMQ 5: pops and acknowledgements, of queues and of lite topics.
type Service struct {
	feature.Base
	*env.Env
	lead     *lead.Lead
	store    *msgstore.Store
	mux      *rpc.Mux
	tables   *tables.Log
	meta     *metadata.Service
	clients  *clients.Service
	pull     *pull.Service
	progress *progress.Service

	Timer Timer // set it before the start

	Conns       rpc.Slot[popConn]
	Pops        *PopState
	PopHolds    *popHolds
	Lites       *liteTopics
	modes       *requestModes
	sweptRules  *acl.Rules // of access control, at the last sweep
	relayedPops atomic.Int32
	popping     atomic.Int32
	inheriting  sync.Mutex  // one InheritPops at a time
	searching   atomic.Bool // it is running
}

// Timer has the checkpoints of Apache's pops, which wait as timed messages. See package timer.
type Timer interface {
	Inherited(ctx context.Context, f func(r *message.Record)) (bool, error)
	Settled() error
}

// popConn is the state of the pops of one connection.
type popConn struct {
	Mu     sync.Mutex
	Pops   []recentPop    // the latest pop answers whose messages clients still have
	inLine map[int32]bool // the opaques of the pops that wait for a quota, unless they are cancelled
	left   leaver         // its client, if that has said goodbye

	held longpoll.Conn[*popCall] // guarded by the lock of popHolds
}

// New makes the feature and registers it with the tables, with sends, and with the progress of groups.
func New(
	e *env.Env,
	l *lead.Lead,
	store *msgstore.Store,
	mux *rpc.Mux,
	log *tables.Log,
	meta *metadata.Service,
	members *clients.Service,
	pulls *pull.Service,
	sends *produce.AddOns,
	groups *progress.Service,
) *Service {
	svc := &Service{
		Env:      e,
		lead:     l,
		store:    store,
		mux:      mux,
		tables:   log,
		meta:     meta,
		clients:  members,
		pull:     pulls,
		progress: groups,
	}
	svc.Conns = rpc.NewSlot(svc.mux, func(*rpc.Conn) *popConn { return &popConn{} })
	svc.Pops = newPopState(svc)
	svc.PopHolds = newPopHolds(svc)
	svc.Lites = newLiteTopics(svc)
	svc.modes = newRequestModes(svc.tables)
	svc.meta.OnEmptied = svc.Lites.reset
	sends.AdmitLite = svc.Lites.Admit
	sends.RetryLite = svc.Lites.Reopen
	members.OnGoodbye = svc.Pops.goodbye
	members.PopPlaces = svc.Pops.Table.Len
	groups.Pops = popTracker{svc.Pops}
	groups.Lites = liteTracker{svc.Lites}

	svc.tables.Register(tables.Spec{
		Name:       PopName,
		Queue:      8,
		Apply:      svc.Pops.takeIn,
		Saver:      func() *tables.Saver { return &svc.Pops.Saver },
		Reset:      func() { _ = svc.Pops.takeIn(nil, true) }, // an empty text has no damage
		LogOnly:    true,
		Gap:        svc.Pops.Table.Gap,
		LossEffect: "pop consumer groups go back to their committed offsets: messages come again, none is skipped",
	})
	svc.tables.Register(tables.Spec{
		Name:      names.ModesName,
		Queue:     9,
		Apply:     func(text []byte, _ bool) error { return svc.modes.adopt(text) },
		Saver:     func() *tables.Saver { return &svc.modes.saver },
		Confirmed: true,
	})
	svc.tables.Register(tables.Spec{
		Name:       liteName,
		Queue:      10,
		Apply:      svc.Lites.takeIn,
		Saver:      func() *tables.Saver { return &svc.Lites.saver },
		Reset:      func() { _ = svc.Lites.takeIn(nil, true) },
		LogOnly:    true,
		LossEffect: tables.LossIsResent,
	})
	return svc
}

// Routes implements [feature.Feature].
func (svc *Service) Routes(m *rpc.Mux) {
	consume := m.Family(rpc.FamilyPull)
	consume(codec.RequestPopMessage, acl.Pull, svc.popMessage)
	consume(codec.RequestCancelPop, acl.Anyone, rpc.Handle(svc.cancelPop))
	consume(codec.RequestPeekMessage, acl.Pull, svc.peekMessage)
	consume(codec.RequestNotification, acl.Pull, svc.notification)
	consume(codec.RequestPollingInfo, acl.Pull, rpc.Handle(svc.pollingInfo))
	consume(codec.RequestPopLiteMessage, acl.Pull, svc.popLite)
	consume(codec.RequestLiteSubscriptionCtl, acl.SubscribeLite, rpc.Handle(svc.subscribeLite))
	m.RefuseCode(codec.RequestPopRollback, rpc.NotSupported(int32(codec.RequestPopRollback)))

	finish := m.Family(rpc.FamilyAck)
	finish(codec.RequestAckMessage, acl.Pull, m.Awaiting(rpc.Handle(svc.ackMessage)))
	finish(codec.RequestChangeMessageInvisibleTime, acl.Pull, m.Awaiting(rpc.Handle(svc.changeInvisibleTime)))
	finish(codec.RequestBatchAckMessage, acl.AckBatch, m.Awaiting(rpc.Handle(svc.batchAck)))

	admin := m.Family(rpc.FamilyAdmin)
	admin(codec.RequestQueryAssignment, acl.QueryAssignment, m.ByLeader(rpc.Handle(svc.queryAssignment)))
	admin(codec.RequestSetMessageRequestMode, acl.SetMode, m.Leading(rpc.Handle(svc.setRequestMode)))
	admin(codec.RequestGetAllMessageRequestMode, acl.Cluster(acl.Get|acl.List), rpc.Handle(svc.allRequestModes))
	admin(codec.RequestGetBrokerLiteInfo, acl.Cluster(acl.Get), rpc.Handle(svc.brokerLiteInfo))
	admin(codec.RequestGetParentTopicInfo, acl.Topic("topic", acl.Get), rpc.Handle(svc.parentTopicInfo))
	admin(codec.RequestGetLiteTopicInfo, acl.Topic("parentTopic", acl.Get), rpc.Handle(svc.liteTopicInfo))
	admin(codec.RequestGetLiteClientInfo, acl.Group("group", acl.Get), rpc.Handle(svc.liteClientInfo))
	admin(codec.RequestGetLiteGroupInfo, acl.Group("group", acl.Get), rpc.Handle(svc.liteGroupInfo))
	admin(codec.RequestTriggerLiteDispatch, acl.Group("group", acl.Update), rpc.Handle(svc.triggerLiteDispatch))
}

// Load implements [feature.Feature].
func (svc *Service) Load() error {
	if err := svc.tables.Load(PopName, svc.Pops.Table.Merge); err != nil {
		return err
	}
	if err := svc.Lites.load(); err != nil {
		return err
	}
	return svc.modes.load()
}

// Run implements [feature.Feature].
func (svc *Service) Run(g *run.Group) {
	env.GoEvery(g, "failed pops", popBuryPeriod, func() {
		svc.Pops.BuryFailed()
		svc.Pops.CountOpen()
		svc.Pops.Confirm()
	})
	g.Go("lite topics", svc.Lites.run)
}

// Count implements [feature.Feature].
func (svc *Service) Count(b *memory.Bill) {
	b.Add(memory.Delivery, int(svc.Pops.limit.open.Load()))
	positions := 0
	for _, n := range svc.Pops.Table.Resting() {
		positions += n
	}
	b.Add(memory.LiteTopic, svc.Lites.Count()+positions/2)
	_, subscriptions := svc.Lites.subs.Len()
	b.Add(memory.LiteReader, subscriptions)
}

// Arrive is called for new records in watched queues. It reports whether pops still wait, and does not block.
func (svc *Service) Arrive(a *engine.Arrival) (waiting bool) {
	svc.Lites.arrive(a)
	return svc.PopHolds.arrive(a)
}

// Lead implements [feature.Feature].
func (svc *Service) Lead(*lead.Term) {
	// A request may have outlasted an earlier lead. The log has overtaken its lines, which would undo later changes.
	// A node that only begins a new epoch has followed nobody, and requests wait for its lines.
	for name, take := range map[string]func() []byte{PopName: svc.Pops.Table.Changes, liteName: svc.Lites.subs.Changes} {
		if !svc.lead.Writes() && len(take()) > 0 {
			svc.tables.Rewrite(name)
		}
	}
	svc.Pops.takeOver()
}

// RoleChanged implements [feature.Feature].
func (svc *Service) RoleChanged(st lead.Role) {
	if st.IsLeader() {
		svc.Tasks.TryGo("inherit pops", svc.InheritPops)
	} else {
		svc.Lites.Release()
	}
}

// Sweep implements [feature.Feature].
func (svc *Service) Sweep(now time.Time) {
	svc.PopHolds.sweep(now)
	// Pops of lite topics have timers for their deadlines, so only a change of rights makes them worth a look.
	if rules := svc.meta.Users.Guard.Rules(); rules != svc.sweptRules {
		svc.sweptRules = rules
		svc.PopHolds.end(svc.PopHolds.lites.All(), pollingOver, func(p *popCall) bool { return p.poll.Over(now) })
	}
}

// Disconnect implements [feature.Feature].
func (svc *Service) Disconnect(c *rpc.Conn) {
	cs := svc.Conns.Of(c)
	svc.PopHolds.end(cs.held.All(), pollingOver, everyPop)
	svc.Pops.doubt(cs)
}

// Stop implements [feature.Feature].
func (svc *Service) Stop() {
	svc.PopHolds.close()
	svc.Lites.stopping.Store(true)
	svc.Lites.Release()
}

// CheckIndexes reads the indexes of lite topics from the disk, and returns how many it has repaired.
func (svc *Service) CheckIndexes() (repaired int, err error) {
	for _, p := range *svc.Lites.parents.Load() {
		n, bad := p.Check()
		repaired += n
		err = errors.Join(err, bad)
	}
	return repaired, err
}
