package pull

import (
	"sync"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/broker/core/clients"
	"rmq/internal/broker/core/env"
	"rmq/internal/broker/core/feature"
	"rmq/internal/broker/core/lead"
	"rmq/internal/broker/core/longpoll"
	"rmq/internal/broker/core/metadata"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// Service serves pulls.
type Service struct {
	feature.Base
	*env.Env
	lead    *lead.Lead
	store   *msgstore.Store
	lost    lostTopics
	mux     *rpc.Mux
	meta    *metadata.Service
	clients *clients.Service

	Conns       rpc.Slot[pullConn]
	Holds       *PullRequestHold
	selectors   selectors
	PullPool    sync.Pool
	PullTrouble msgstore.Trouble
	logged      run.Seldom // by group, see Screen
	deadRetries deadRetries
}

// pullConn is the state of the pulls of one connection.
type pullConn struct {
	*rpc.Conn
	svc  *Service
	pull codec.PullHeader // owned by the reader of the connection

	// Guarded by the lock of PullRequestHold.
	held longpoll.Conn[*heldPull]
	gone bool // the connection has closed
}

// New makes the feature.
func New(e *env.Env, l *lead.Lead, store *msgstore.Store, mux *rpc.Mux, meta *metadata.Service, members *clients.Service) *Service {
	svc := &Service{Env: e, lead: l, store: store, mux: mux, meta: meta, clients: members}
	svc.Conns = rpc.NewSlot(svc.mux, func(c *rpc.Conn) *pullConn { return &pullConn{Conn: c, svc: svc} })
	svc.Holds = newPullRequestHold(svc)
	svc.PullPool = svc.newPullPool()
	members.OnResubscribed = svc.Holds.resubscribed
	return svc
}

// Routes implements [feature.Feature].
func (svc *Service) Routes(m *rpc.Mux) {
	serve := func(c *rpc.Conn, req *codec.Command) { svc.ServePull(svc.Conns.Of(c), req) }
	m.RegisterHot(codec.RequestPullMessage, rpc.FamilyPull, acl.PullOrLook, serve)
	m.RegisterHot(codec.RequestLitePullMessage, rpc.FamilyLitePull, acl.PullOrLook, serve)
	m.Register(codec.RequestCheckClientConfig, rpc.FamilyClient, acl.CheckClient, rpc.Handle(svc.checkClientConfig))
}

// RoleChanged wakes the pulls that wait for a leader, if there is one.
func (svc *Service) RoleChanged(lead.Role) {
	svc.deadRetries.forget()
	if svc.lead.Leads() || svc.lead.Follows() {
		svc.Holds.wakeBeyond()
	}
}

// Sweep implements [feature.Feature].
func (svc *Service) Sweep(now time.Time) { svc.Holds.Sweep(now) }

// Disconnect implements [feature.Feature].
func (svc *Service) Disconnect(c *rpc.Conn) { svc.Holds.drop(svc.Conns.Of(c)) }

// Stop implements [feature.Feature].
func (svc *Service) Stop() { svc.Holds.close() }

// ParamsFor returns the parameters of a pull on a connection, for a reader that filters as pulls do.
func (svc *Service) ParamsFor(c *rpc.Conn) PullParams {
	return PullParams{cs: svc.Conns.Of(c)}
}

// WakeGroup wakes the held pulls of a consumer group in one queue.
func (svc *Service) WakeGroup(group, topic string, queue int32) {
	svc.Holds.wakeQueue(topic, queue, func(h *heldPull) bool {
		return h.Group.GroupName == group
	})
}

// WakeTopic wakes all held pulls of a topic.
func (svc *Service) WakeTopic(topic *protocol.TopicConfig) {
	for id := range topic.ReadQueueNums {
		svc.Holds.wakeQueue(topic.TopicName, id, everyPull)
	}
}
