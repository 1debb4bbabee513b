package admin

import (
	"rmq/internal/broker/core/clients"
	"rmq/internal/broker/core/env"
	"rmq/internal/broker/core/feature"
	"rmq/internal/broker/core/lead"
	"rmq/internal/broker/core/metadata"
	"rmq/internal/broker/core/metrics"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/broker/core/progress"
	"rmq/internal/broker/core/pull"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/broker/core/stats"
	"rmq/internal/wire/acl"
	"rmq/remoting/protocol"
)

// Service answers the requests of tools about topics, consumer groups, clients, users and messages
// (org.apache.rocketmq.broker.processor.AdminBrokerProcessor, QueryMessageProcessor).
type Service struct {
	feature.Base
	*env.Env
	lead     *lead.Lead
	store    *msgstore.Store
	mux      *rpc.Mux
	meta     *metadata.Service
	clients  *clients.Service
	pull     *pull.Service
	progress *progress.Service

	// How long creations take: [0] those that failed, [1] those that succeeded.
	topicTimes [2]*stats.Histogram
	groupTimes [2]*stats.Histogram
}

// New makes the feature.
func New(
	e *env.Env,
	l *lead.Lead,
	store *msgstore.Store,
	mux *rpc.Mux,
	meta *metadata.Service,
	members *clients.Service,
	pulls *pull.Service,
	groups *progress.Service,
) *Service {
	svc := &Service{
		Env:      e,
		lead:     l,
		store:    store,
		mux:      mux,
		meta:     meta,
		clients:  members,
		pull:     pulls,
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
	maySearch := acl.Topic("topic", acl.Sub|acl.Get)
	query(protocol.RequestQueryMessage, maySearch, m.Once(m.Current(rpc.Handle(svc.queryMessage)), noMessage))
	query(protocol.RequestViewMessageByID, acl.TopicIfNamed("topic", acl.Sub|acl.Get), rpc.Handle(svc.viewMessage))
	m.ReadsAtOffset(protocol.RequestViewMessageByID)

	svc.topicRoutes(m)
	svc.groupRoutes(m)
	svc.clientRoutes(m)
	svc.userRoutes(m)
}

func (svc *Service) topicRoutes(m *rpc.Mux) {
	var (
		mayGet       = acl.Topic("topic", acl.Get)
		mayCreate    = acl.Topic("topic", acl.Create)
		mayList      = acl.Cluster(acl.Get | acl.List)
		mayClean     = acl.Cluster(acl.Update)
		mayReadQueue = acl.Every(mayGet, acl.GroupIfNamed("consumerGroup", acl.Get))
	)
	admin := m.Family(rpc.FamilyAdmin)
	admin(protocol.RequestUpdateAndCreateTopic, mayCreate, m.Leading(rpc.Timed(svc.topicTimes, svc.updateTopic)))
	admin(protocol.RequestUpdateAndCreateTopicList, acl.CreateTopics, m.Leading(rpc.Timed(svc.topicTimes, svc.updateTopicList)))
	admin(protocol.RequestDeleteTopicInBroker, acl.Topic("topic", acl.Delete), m.Relayed(rpc.Handle(svc.deleteTopic)))
	admin(protocol.RequestDeleteTopicList, acl.DeleteTopics, m.Relayed(rpc.Handle(svc.deleteTopicList)))
	admin(protocol.RequestGetPendingMessages, mayCount, rpc.Handle(svc.pendingMessages))
	admin(protocol.RequestGetAllTopicConfig, mayList, rpc.Handle(svc.allTopics))
	admin(protocol.RequestGetTopicConfig, mayReadTopic, rpc.Handle(svc.topicConfig))
	admin(protocol.RequestGetTopicStatsInfo, mayGet, m.Current(rpc.Handle(svc.topicStats)))
	admin(protocol.RequestGetSystemTopicListFromBroker, mayList, rpc.Handle(svc.systemTopics))
	admin(protocol.RequestQueryTopicConsumeByWho, mayGet, rpc.Handle(svc.consumedByWho))
	admin(protocol.RequestQueryConsumeTimeSpan, rpc.GroupAndTopic("group", acl.Get), m.Once(m.Current(rpc.Handle(svc.consumeTimeSpan)), noTimeSpan))
	admin(protocol.RequestQueryConsumeQueue, mayReadQueue, m.Current(rpc.Handle(svc.queryConsumeQueue)))
	admin(protocol.RequestCleanUnusedTopic, mayClean, m.Leading(rpc.Handle(svc.cleanUnusedTopics)))
	admin(protocol.RequestCleanExpiredConsumeQueue, mayClean, rpc.Handle(svc.cleanExpiredQueues))
	admin(protocol.RequestDeleteExpiredCommitLog, mayClean, rpc.Handle(svc.deleteExpired))
}

func (svc *Service) groupRoutes(m *rpc.Mux) {
	mayReadStats := acl.Every(
		acl.Group("consumerGroup", acl.Get),
		acl.TopicIfNamed("topic", acl.Get),
		acl.TopicsIfNamed("topicList", ";", acl.Get),
	)
	mayUpdate := rpc.GroupAndTopic("group", acl.Update)
	admin := m.Family(rpc.FamilyAdmin)
	admin(protocol.RequestUpdateAndCreateSubscriptionGroup, acl.CreateGroup, m.Leading(rpc.Timed(svc.groupTimes, svc.updateGroup)))
	admin(protocol.RequestUpdateAndCreateSubscriptionGroupList, acl.CreateGroups, m.Leading(rpc.Timed(svc.groupTimes, svc.updateGroupList)))
	admin(protocol.RequestGetAllSubscriptionGroupConfig, acl.Cluster(acl.Get|acl.List), rpc.Handle(svc.allGroups))
	admin(protocol.RequestGetSubscriptionGroupConfig, mayReadGroup, rpc.Handle(svc.groupConfig))
	admin(protocol.RequestDeleteSubscriptionGroup, acl.Group("groupName", acl.Delete), m.Leading(rpc.Handle(svc.deleteGroup)))
	admin(protocol.RequestUpdateAndGetGroupForbidden, mayUpdate, m.Leading(rpc.Handle(svc.groupForbidden)))
	admin(protocol.RequestQuerySubscriptionByConsumer, rpc.GroupAndTopic("group", acl.Get), rpc.Handle(svc.subscription))
	admin(protocol.RequestGetConsumeStats, mayReadStats, m.Current(rpc.Handle(svc.consumeStats)))
	admin(protocol.RequestGetLagCauses, acl.Group("group", acl.Get), rpc.Handle(svc.lagCauses))
	admin(protocol.RequestGetMessageState, rpc.GroupAndTopic("consumerGroup", acl.Get), m.Current(rpc.Handle(svc.messageState)))
	admin(protocol.RequestGetBrokerConsumeStats, acl.Cluster(acl.Get), m.Current(rpc.Handle(svc.brokerConsumeStats)))
	admin(protocol.RequestInvokeBrokerToResetOffset, mayUpdate, m.ByLeader(m.Current(rpc.Handle(svc.resetOffset))))
}

func (svc *Service) clientRoutes(m *rpc.Mux) {
	mayGet := acl.Group("consumerGroup", acl.Get)
	mayConsume := acl.Every(acl.Group("consumerGroup", acl.Sub), acl.TopicIfNamed("topic", acl.Sub))
	admin := m.Family(rpc.FamilyAdmin)
	admin(protocol.RequestGetConsumerConnectionList, mayGet, rpc.Handle(svc.consumerConnections))
	admin(protocol.RequestGetProducerConnectionList, acl.Cluster(acl.Get), rpc.Handle(svc.producerConnections))
	admin(protocol.RequestGetAllProducerInfo, acl.Cluster(acl.Get), rpc.Handle(svc.allProducers))
	admin(protocol.RequestGetConsumerRunningInfo, mayGet, rpc.Handle(svc.ConsumerRunningInfo))
	admin(protocol.RequestConsumeMessageDirectly, mayConsume, rpc.Handle(svc.consumeDirectly))
	admin(protocol.RequestInvokeBrokerToGetConsumerStatus, rpc.GroupAndTopic("group", acl.Get), rpc.Handle(svc.ConsumerStatus))
}

func (svc *Service) userRoutes(m *rpc.Mux) {
	get := rpc.Handle(svc.answerUsers)
	change := svc.copiedFromMaster(m.Relayed(get)) // tools send changes to every node of a cluster
	mayGet, mayChange := acl.Cluster(acl.Get), acl.SuperUser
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
	admin(protocol.RequestCheckACL, acl.Explain, svc.checkACL)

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
	mayReadTopic = orForUpdate(acl.Topic("topic", acl.Get), acl.Topic("topic", acl.Create))
	mayReadGroup = orForUpdate(acl.Group("group", acl.Get), acl.Group("group", acl.Create))
)

// orForUpdate requires read, or change if the request has [protocol.ExtForUpdate]. One right with both actions would let
// a policy that denies changes also deny reading.
func orForUpdate(read, change acl.Right) acl.Right {
	return acl.From(func(needs []acl.Need, req *protocol.Command) ([]acl.Need, error) {
		if req.GetString(protocol.ExtForUpdate) == "true" {
			return change.Needs(needs, req)
		}
		return read.Needs(needs, req)
	})
}
