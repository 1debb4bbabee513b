package monitor

import (
	"sync"

	"rmq/internal/base/run"
	"rmq/internal/broker/core/env"
	"rmq/internal/broker/core/feature"
	"rmq/internal/broker/core/lead"
	"rmq/internal/broker/core/metadata"
	"rmq/internal/broker/core/metrics"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/broker/core/progress"
	"rmq/internal/broker/core/reconfig"
	"rmq/internal/broker/core/register"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/broker/core/slave"
	"rmq/internal/broker/core/stats"
	"rmq/internal/server/health"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
)

// Observed are the features that a monitor reports on.
type Observed struct {
	Mux      *rpc.Mux
	Meta     *metadata.Service
	Register *register.Service
	Slave    *slave.Service
	Progress *progress.Service
	Reconfig *reconfig.Service

	// AllConditions returns those of all features, this one included.
	AllConditions func() []health.Condition
	// DescribeAll adds the runtime information of all features.
	DescribeAll func(info map[string]string)
}

// Service reports on the whole broker: readiness, runtime information, history, and the metrics of its traffic,
// its log and its replicas.
type Service struct {
	feature.Base
	*env.Env
	lead  *lead.Lead
	store *msgstore.Store
	Observed

	history history
	list    health.List
	forced  health.Counter // of the bytes that were deleted early
	syncs   syncTimes

	mu          sync.Mutex
	probed      []health.Condition // see Probe
	closedPorts []health.Condition
}

// New makes the feature.
func New(e *env.Env, l *lead.Lead, store *msgstore.Store, o Observed) *Service {
	return &Service{Env: e, lead: l, store: store, Observed: o}
}

// Routes implements [feature.Feature].
func (svc *Service) Routes(m *rpc.Mux) {
	mayGet := acl.Cluster(acl.Get)
	admin := m.Family(rpc.FamilyAdmin)
	admin(codec.RequestViewBrokerStatsData, mayGet, rpc.Handle(svc.viewStats))
	admin(codec.RequestGetBrokerRuntimeInfo, RuntimeInfoRight, rpc.Handle(svc.runtimeInfo))
	admin(codec.RequestGetHealth, mayGet, rpc.Handle(svc.answerHealth))
	admin(codec.RequestForgetBroker, acl.Cluster(acl.Update), rpc.Handle(svc.forgetSlaves))
	admin(codec.RequestGetHistory, mayGet, rpc.Handle(svc.answerHistory))
	admin(codec.RequestGetBrokerHAStatus, mayGet, rpc.Handle(svc.haStatus))
	admin(codec.RequestGetBrokerEpochCache, mayGet, rpc.Handle(svc.epochs))
}

// Run implements [feature.Feature].
func (svc *Service) Run(g *run.Group) {
	env.GoEvery(g, "stats", stats.StatsPeriod, svc.Stats.Sample)
	env.GoEvery(g, "history", historyStep, svc.SampleHistory)
	svc.Probe()
	env.GoEvery(g, "probe", health.Period, svc.Probe)
}

// Serve implements [feature.Feature].
func (svc *Service) Serve(g *run.Group) {
	env.GoEvery(g, "health", health.Period, func() { svc.Health() }) // dates the conditions
}

// Collect implements [feature.Feature].
func (svc *Service) Collect(m metrics.Scrape) {
	svc.collectTables(m)
	svc.collectMessagesIn(m)
	svc.collectMessagesOut(m)
	svc.collectStorage(m)
	svc.collectHealth(m)
	svc.collectReplicas(m)
	svc.collectFailover(m)
}
