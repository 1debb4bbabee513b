package admin

import (
	"rmq/auth"
	"rmq/broker/internal/clients"
	"rmq/broker/internal/delay"
	"rmq/broker/internal/feature"
	"rmq/broker/internal/metadata"
	"rmq/broker/internal/metrics"
	"rmq/broker/internal/node"
	"rmq/broker/internal/produce"
	"rmq/broker/internal/progress"
	"rmq/broker/internal/pull"
	"rmq/broker/internal/receive"
	"rmq/broker/internal/rpc"
	"rmq/broker/internal/stats"
	"rmq/remoting/protocol"
)

// Service answers the requests of tools about topics, consumer groups, clients, users and messages
// (org.apache.rocketmq.broker.processor.AdminBrokerProcessor, QueryMessageProcessor).
type Service struct {
	feature.Base
	*node.Node
	mux      *rpc.Mux
	meta     *metadata.Service
	clients  *clients.Service
	delay    *delay.Service
	pull     *pull.Service
	receive  *receive.Service
	produce  *produce.Service
	progress *progress.Service

	// How long creations take: [0] those that failed, [1] those that succeeded.
	topicTimes [2]*stats.Histogram
	groupTimes [2]*stats.Histogram
}

// New makes the feature.
func New(
	n *node.Node,
	mux *rpc.Mux,
	meta *metadata.Service,
	members *clients.Service,
	delays *delay.Service,
	pulls *pull.Service,
	receiver *receive.Service,
	sends *produce.Service,
	groups *progress.Service,
) *Service {
	svc := &Service{
		Node:     n,
		mux:      mux,
		meta:     meta,
		clients:  members,
		delay:    delays,
		pull:     pulls,
		receive:  receiver,
		produce:  sends,
		progress: groups,
	}
	for i := range svc.topicTimes {
		svc.topicTimes[i] = stats.NewHistogram(stats.CreateBounds)
		svc.groupTimes[i] = stats.NewHistogram(stats.CreateBounds)
	}
	return svc
}

// Routes implements [feature.Feature].
func (svc *Service) Routes(m *rpc.Mux) {
	query := m.Family(rpc.FamilyQuery)
	maySearch := auth.Topic("topic", auth.Sub|auth.Get)
	query(protocol.RequestQueryMessage, maySearch, m.Once(m.Current(rpc.Handle(svc.queryMessage)), noMessage))
	query(protocol.RequestViewMessageByID, auth.TopicIfNamed("topic", auth.Sub|auth.Get), rpc.Handle(svc.viewMessage))
	m.ReadsAtOffset(protocol.RequestViewMessageByID)

	svc.topicRoutes(m)
	svc.groupRoutes(m)
	svc.clientRoutes(m)
	svc.userRoutes(m)
}

func (svc *Service) topicRoutes(m *rpc.Mux) {
	var (
		mayGet       = auth.Topic("topic", auth.Get)
		mayCreate    = auth.Topic("topic", auth.Create)
		mayList      = auth.Cluster(auth.Get | auth.List)
		mayClean     = auth.Cluster(auth.Update)
		mayReadQueue = auth.Every(mayGet, auth.GroupIfNamed("consumerGroup", auth.Get))
	)
	admin := m.Family(rpc.FamilyAdmin)
	admin(protocol.RequestUpdateAndCreateTopic, mayCreate, m.Leading(rpc.Timed(svc.topicTimes, svc.updateTopic)))
	admin(protocol.RequestUpdateAndCreateTopicList, auth.CreateTopics, m.Leading(rpc.Timed(svc.topicTimes, svc.updateTopicList)))
	admin(protocol.RequestDeleteTopicInBroker, auth.Topic("topic", auth.Delete), m.Relayed(rpc.Handle(svc.deleteTopic)))
	admin(protocol.RequestDeleteTopicList, auth.DeleteTopics, m.Relayed(rpc.Handle(svc.deleteTopicList)))
	admin(protocol.RequestGetPendingMessages, mayCount, rpc.Handle(svc.pendingMessages))
	admin(protocol.RequestGetAllTopicConfig, mayList, rpc.Handle(svc.allTopics))
	admin(protocol.RequestGetTopicConfig, mayReadTopic, rpc.Handle(svc.topicConfig))
	admin(protocol.RequestGetTopicStatsInfo, mayGet, m.Current(rpc.Handle(svc.topicStats)))
	admin(protocol.RequestGetSystemTopicListFromBroker, mayList, rpc.Handle(svc.systemTopics))
	admin(protocol.RequestQueryTopicConsumeByWho, mayGet, rpc.Handle(svc.consumedByWho))
	admin(protocol.RequestQueryConsumeTimeSpan, rpc.GroupAndTopic("group", auth.Get), m.Once(m.Current(rpc.Handle(svc.consumeTimeSpan)), noTimeSpan))
	admin(protocol.RequestQueryConsumeQueue, mayReadQueue, m.Current(rpc.Handle(svc.queryConsumeQueue)))
	admin(protocol.RequestCleanUnusedTopic, mayClean, m.Leading(rpc.Handle(svc.cleanUnusedTopics)))
	admin(protocol.RequestCleanExpiredConsumeQueue, mayClean, rpc.Handle(svc.cleanExpiredQueues))
	admin(protocol.RequestDeleteExpiredCommitLog, mayClean, rpc.Handle(svc.deleteExpired))
}

func (svc *Service) groupRoutes(m *rpc.Mux) {
	mayReadStats := auth.Every(
		auth.Group("consumerGroup", auth.Get),
		auth.TopicIfNamed("topic", auth.Get),
		auth.TopicsIfNamed("topicList", ";", auth.Get),
	)
	mayUpdate := rpc.GroupAndTopic("group", auth.Update)
	admin := m.Family(rpc.FamilyAdmin)
	admin(protocol.RequestUpdateAndCreateSubscriptionGroup, auth.CreateGroup, m.Leading(rpc.Timed(svc.groupTimes, svc.updateGroup)))
	admin(protocol.RequestUpdateAndCreateSubscriptionGroupList, auth.CreateGroups, m.Leading(rpc.Timed(svc.groupTimes, svc.updateGroupList)))
	admin(protocol.RequestGetAllSubscriptionGroupConfig, auth.Cluster(auth.Get|auth.List), rpc.Handle(svc.allGroups))
	admin(protocol.RequestGetSubscriptionGroupConfig, mayReadGroup, rpc.Handle(svc.groupConfig))
	admin(protocol.RequestDeleteSubscriptionGroup, auth.Group("groupName", auth.Delete), m.Leading(rpc.Handle(svc.deleteGroup)))
	admin(protocol.RequestUpdateAndGetGroupForbidden, mayUpdate, m.Leading(rpc.Handle(svc.groupForbidden)))
	admin(protocol.RequestQuerySubscriptionByConsumer, rpc.GroupAndTopic("group", auth.Get), rpc.Handle(svc.subscription))
	admin(protocol.RequestGetConsumeStats, mayReadStats, m.Current(rpc.Handle(svc.consumeStats)))
	admin(protocol.RequestGetLagCauses, auth.Group("group", auth.Get), rpc.Handle(svc.lagCauses))
	admin(protocol.RequestGetMessageState, rpc.GroupAndTopic("consumerGroup", auth.Get), m.Current(rpc.Handle(svc.messageState)))
	admin(protocol.RequestGetBrokerConsumeStats, auth.Cluster(auth.Get), m.Current(rpc.Handle(svc.brokerConsumeStats)))
	admin(protocol.RequestInvokeBrokerToResetOffset, mayUpdate, m.ByLeader(m.Current(rpc.Handle(svc.resetOffset))))
}

func (svc *Service) clientRoutes(m *rpc.Mux) {
	mayGet := auth.Group("consumerGroup", auth.Get)
	mayConsume := auth.Every(auth.Group("consumerGroup", auth.Sub), auth.TopicIfNamed("topic", auth.Sub))
	admin := m.Family(rpc.FamilyAdmin)
	admin(protocol.RequestGetConsumerConnectionList, mayGet, rpc.Handle(svc.consumerConnections))
	admin(protocol.RequestGetProducerConnectionList, auth.Cluster(auth.Get), rpc.Handle(svc.producerConnections))
	admin(protocol.RequestGetAllProducerInfo, auth.Cluster(auth.Get), rpc.Handle(svc.allProducers))
	admin(protocol.RequestGetConsumerRunningInfo, mayGet, rpc.Handle(svc.ConsumerRunningInfo))
	admin(protocol.RequestConsumeMessageDirectly, mayConsume, rpc.Handle(svc.consumeDirectly))
	admin(protocol.RequestInvokeBrokerToGetConsumerStatus, rpc.GroupAndTopic("group", auth.Get), rpc.Handle(svc.ConsumerStatus))
}

func (svc *Service) userRoutes(m *rpc.Mux) {
	get := rpc.Handle(svc.answerUsers)
	change := svc.copiedFromMaster(m.Relayed(get)) // tools send changes to every node of a cluster
	mayGet, mayChange := auth.Cluster(auth.Get), auth.SuperUser
	admin := m.Family(rpc.FamilyAdmin)
	admin(protocol.RequestAuthCreateUser, mayChange, change)
	admin(protocol.RequestAuthUpdateUser, mayChange, change)
	admin(protocol.RequestAuthDeleteUser, mayChange, change)
	admin(protocol.RequestUpdateAndCreateACLConfig, mayChange, change)
	admin(protocol.RequestDeleteACLConfig, mayChange, change)
	admin(protocol.RequestAuthCreateACL, mayChange, change)
	admin(protocol.RequestAuthUpdateACL, mayChange, change)
	admin(protocol.RequestAuthDeleteACL, mayChange, change)
	admin(protocol.RequestAuthGetUser, mayGet, get)
	admin(protocol.RequestAuthListUser, mayGet, get)
	admin(protocol.RequestAuthGetACL, mayGet, get)
	admin(protocol.RequestAuthListACL, mayGet, get)
	admin(protocol.RequestCheckACL, auth.Explain, svc.checkACL)

	const why = "this broker has the access control of 5.x: "
	m.RefuseCode(protocol.RequestGetBrokerClusterACLInfo, why+"see mqadmin listUser and listAcl")
	m.RefuseCode(protocol.RequestGetBrokerClusterACLConfig, why+"see mqadmin listUser and listAcl")
	m.RefuseCode(protocol.RequestUpdateGlobalWhiteAddrsConfig, why+"no address lets clients in without a signature: give them a user")
}

// Durations of creations.
var (
	descTopicCreate = metrics.DescIn("milliseconds", "rocketmq_topic_create_execution_time",
		"Milliseconds to create or change topics on request.",
		"invocation_status", "is_system")
	descGroupCreate = metrics.DescIn("milliseconds", "rocketmq_consumer_group_create_execution_time",
		"Milliseconds to create or change consumer groups on request.",
		"invocation_status", "is_system")
)

// Collect implements [feature.Feature].
func (svc *Service) Collect(m metrics.Scrape) {
	for i, status := range []string{"failed", "success"} {
		m.Show(svc.topicTimes[i].Metric(descTopicCreate, stats.NanosPerMilli, status, "false"))
		m.Show(svc.groupTimes[i].Metric(descGroupCreate, stats.NanosPerMilli, status, "false"))
	}
}

// The rights to read one entry. An update replaces the whole entry, so a tool reads it first to keep the rest.
var (
	mayReadTopic = orForUpdate(auth.Topic("topic", auth.Get), auth.Topic("topic", auth.Create))
	mayReadGroup = orForUpdate(auth.Group("group", auth.Get), auth.Group("group", auth.Create))
)

// orForUpdate requires read, or change if the request has [protocol.ExtForUpdate]. One right with both actions would let
// a policy that denies changes also deny reading.
func orForUpdate(read, change auth.Right) auth.Right {
	return auth.From(func(needs []auth.Need, req *protocol.Command) ([]auth.Need, error) {
		if req.GetString(protocol.ExtForUpdate) == "true" {
			return change.Needs(needs, req)
		}
		return read.Needs(needs, req)
	})
}
