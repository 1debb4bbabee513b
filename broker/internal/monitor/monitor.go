package monitor

import (
	"rmq/auth"
	"rmq/broker/internal/delay"
	"rmq/broker/internal/feature"
	"rmq/broker/internal/metadata"
	"rmq/broker/internal/metrics"
	"rmq/broker/internal/node"
	"rmq/broker/internal/progress"
	"rmq/broker/internal/receive"
	"rmq/broker/internal/reconfig"
	"rmq/broker/internal/register"
	"rmq/broker/internal/rpc"
	"rmq/broker/internal/slave"
	"rmq/broker/internal/stats"
	"rmq/broker/internal/storage"
	"rmq/internal/run"
	"rmq/remoting/protocol"
)

// Observed are the features that a monitor reports on.
type Observed struct {
	Mux      *rpc.Mux
	Meta     *metadata.Service
	Register *register.Service
	Delay    *delay.Service
	Receive  *receive.Service
	Slave    *slave.Service
	Progress *progress.Service
	Reconfig *reconfig.Service
	Storage  *storage.Service
}

// Service reports on the whole broker: readiness, runtime information, history, and the metrics of its traffic,
// its log and its replicas.
type Service struct {
	feature.Base
	*node.Node
	Observed

	history history
}

// New makes the feature.
func New(n *node.Node, o Observed) *Service {
	return &Service{Node: n, Observed: o}
}

// Routes implements [feature.Feature].
func (svc *Service) Routes(m *rpc.Mux) {
	mayGet := auth.Cluster(auth.Get)
	admin := m.Family(rpc.FamilyAdmin)
	admin(protocol.RequestViewBrokerStatsData, mayGet, rpc.Handle(svc.viewStats))
	admin(protocol.RequestGetBrokerRuntimeInfo, RuntimeInfoRight, rpc.Handle(svc.runtimeInfo))
	admin(protocol.RequestGetHistory, mayGet, rpc.Handle(svc.answerHistory))
	admin(protocol.RequestGetBrokerHAStatus, mayGet, rpc.Handle(svc.haStatus))
	admin(protocol.RequestGetBrokerEpochCache, mayGet, rpc.Handle(svc.epochs))
}

// Run implements [feature.Feature].
func (svc *Service) Run(g *run.Group) {
	node.GoEvery(g, "stats", stats.StatsPeriod, svc.Stats.Sample)
	node.GoEvery(g, "history", historyStep, svc.SampleHistory)
}

// Collect implements [feature.Feature].
func (svc *Service) Collect(m metrics.Scrape) {
	svc.collectTables(m)
	svc.collectMessagesIn(m)
	svc.collectMessagesOut(m)
	svc.collectStorage(m)
	svc.collectHealth(m)
	svc.collectReplicas(m)
}
