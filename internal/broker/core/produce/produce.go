package produce

import (
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"rmq/engine"
	"rmq/internal/base/memory"
	"rmq/internal/base/run"
	"rmq/internal/broker/core/clients"
	"rmq/internal/broker/core/env"
	"rmq/internal/broker/core/fair"
	"rmq/internal/broker/core/feature"
	"rmq/internal/broker/core/lead"
	"rmq/internal/broker/core/metadata"
	"rmq/internal/broker/core/metrics"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/register"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/message"
)

// Service takes messages from producers: sends, retries and replies.
type Service struct {
	feature.Base
	*env.Env
	lead     *lead.Lead
	store    *msgstore.Store
	mux      *rpc.Mux
	meta     *metadata.Service
	register *register.Service
	clients  *clients.Service

	AddOns

	Conns     rpc.Slot[sendConn]
	sendPool  sync.Pool
	replies   *replies
	gate      fair.Gate
	Sending   atomic.Int64 // messages that wait for their turn, or for the store to acknowledge them
	SendBytes atomic.Int64 // their bytes

	// Set by Load, so that a send need not compute them.
	BrokerProps  message.Properties // this broker's cluster, region and trace switch, encoded once
	region       []byte
	traceOff     bool
	uniqKeys     *uniqKeys
	MaxSendBytes int64      // the limit of SendBytes
	lateSends    run.Seldom // by client: a slow disk makes thousands late at once
	oldReplicas  run.Seldom
	Forwarder    *forwarder
}

// sendConn is the state of the sends of one connection.
type sendConn struct {
	*rpc.Conn
	svc *Service

	// Owned by the reader of the connection.
	send codec.SendHeader
	ops  []*sendOp        // gathered, to be submitted when the input runs dry
	vec  []*engine.Append // the appends of ops

	own       origin
	forwarded atomic.Pointer[forwardedOrigins] // nil until the connection forwards a send

	parking atomic.Bool  // sends wait in parked, and later ones must not overtake them
	timed   atomic.Bool  // see timeSends
	openAt  atomic.Int64 // when the client was last seen not to have hung up, see hungUp

	Mu       sync.Mutex
	inflight sendList
	Parked   []*codec.Command
}

// New makes the feature.
func New(
	e *env.Env,
	l *lead.Lead,
	store *msgstore.Store,
	mux *rpc.Mux,
	meta *metadata.Service,
	registry *register.Service,
	members *clients.Service,
) *Service {
	svc := &Service{
		Env:      e,
		lead:     l,
		store:    store,
		mux:      mux,
		meta:     meta,
		register: registry,
		clients:  members,
	}
	svc.Conns = rpc.NewSlot(svc.mux, func(c *rpc.Conn) *sendConn { return &sendConn{Conn: c, svc: svc} })
	svc.sendPool = svc.newSendPool()
	svc.replies = newReplies(svc)
	return svc
}

// Routes implements [feature.Feature].
func (svc *Service) Routes(m *rpc.Mux) {
	send := func(c *rpc.Conn, req *codec.Command) { svc.ServeSend(svc.Conns.Of(c), req) }
	m.RegisterHot(codec.RequestSendMessage, rpc.FamilySend, acl.Send, send)
	m.RegisterHot(codec.RequestSendMessageV2, rpc.FamilySend, acl.Send, send)
	m.RegisterHot(codec.RequestSendBatchMessage, rpc.FamilySend, acl.Send, send)
	m.RegisterHot(codec.RequestSendCompact, rpc.FamilySend, acl.Send, send)

	m.RegisterHot(codec.RequestTimeSends, rpc.FamilyAdmin, acl.Cluster(acl.Get), svc.timeSends)
	m.Register(codec.RequestGetSendEvents, rpc.FamilyAdmin, acl.Cluster(acl.Get), rpc.Handle(svc.sendEvents))

	reply := func(c *rpc.Conn, req *codec.Command) { svc.replies.serve(svc.Conns.Of(c), req) }
	m.RegisterHot(codec.RequestSendReplyMessage, rpc.FamilySend, acl.Send, reply)
	m.RegisterHot(codec.RequestSendReplyMessageV2, rpc.FamilySend, acl.Send, reply)

	m.Register(codec.RequestConsumerSendMsgBack, rpc.FamilySend, acl.Group("group", acl.Sub), svc.sendBack)
	m.ReadsAtOffset(codec.RequestConsumerSendMsgBack)
}

// Load implements [feature.Feature].
func (svc *Service) Load() error {
	c := svc.Conf()
	svc.uniqKeys = newUniqKeys(svc.StoreHost.Addr(), rand.Uint32())
	svc.BrokerProps = message.AppendProperty(svc.BrokerProps, names.PropCluster, c.BrokerClusterName)
	svc.BrokerProps = message.AppendProperty(svc.BrokerProps, names.PropRegion, c.RegionID)
	svc.BrokerProps = message.AppendProperty(svc.BrokerProps, names.PropTrace, strconv.FormatBool(c.TraceOn))
	svc.region = []byte(c.RegionID)
	svc.traceOff = !c.TraceOn
	svc.MaxSendBytes = min(svc.Memory.Limit.Of(memory.Storing), int64(c.MaxUnflushed))

	svc.Forwarder = svc.newForwarder()
	r := svc.register.Registrar
	r.Way = svc.Forwarder.Way
	others := r.Answered
	r.Answered = func(resp *codec.Command) {
		svc.Forwarder.hear(resp)
		if others != nil {
			others(resp)
		}
	}
	return nil
}

// Serve implements [feature.Feature].
func (svc *Service) Serve(g *run.Group) {
	g.Go("reach the leader", svc.Forwarder.reachLeader)
	g.Go("notice freezes", svc.Forwarder.watchFreezes)
}

// RoleChanged implements [feature.Feature].
func (svc *Service) RoleChanged(st lead.Role) {
	svc.gate.SetGrouping(svc.store.Options().Flush == engine.SyncFlush || st.Mode.Waits())
	svc.Forwarder.follow(st)
}

// Drained submits the sends that a connection has gathered. Called on its reader.
func (svc *Service) Drained(c *rpc.Conn) {
	cs := svc.Conns.Of(c)
	cs.send = codec.SendHeader{} // it would keep the buffer of the request alive
	cs.SubmitGathered()
}

// Sweep answers the sends that have waited too long for the store.
func (svc *Service) Sweep(now time.Time) {
	if svc.Sending.Load() == 0 {
		return
	}
	svc.gate.Sweep(clock())
	limit := svc.SendLimits()
	if svc.lead.Mode().FailsOver() && svc.store.Standstill() != nil && !svc.lead.Role().Elected() {
		// Another member is about to lead. End the waits now, so that clients which retry reach it in time.
		limit = env.SendLimits{}
	}
	svc.mux.EachConn(func(c *rpc.Conn) {
		svc.Conns.Of(c).expire(now, limit)
	})
}

// Storing reports whether a send waits for the store, or for the answer of the leader.
func (svc *Service) Storing() bool { return svc.Sending.Load() > 0 }

// Busy reports whether any send waits for its answer.
func (svc *Service) Busy() bool { return svc.Storing() || !svc.Forwarder.idle() }

// StopForwarding ends the waits for a leader, so that clients try another node.
func (svc *Service) StopForwarding() { svc.Forwarder.stop() }

var descForwarded = metrics.Desc("rmq_sends_forwarded_total",
	"Sends that this follower or slave has forwarded to the leader.")

// Collect implements [feature.Feature].
func (svc *Service) Collect(m metrics.Scrape) {
	if svc.lead.LeadMoves() {
		m.Counter(descForwarded, svc.Forwarder.passed.Load())
	}
	svc.collectTimes(m)
	svc.collectTurns(m)
}

// Close implements [feature.Feature].
func (svc *Service) Close() error { return svc.replies.close() }
