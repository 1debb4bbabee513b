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
	"rmq/internal/wire/codec"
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
	query(codec.RequestQueryMessage, maySearch, m.Once(m.Current(rpc.Handle(svc.queryMessage)), noMessage))
	query(codec.RequestViewMessageByID, acl.TopicIfNamed("topic", acl.Sub|acl.Get), rpc.Handle(svc.viewMessage))
	m.ReadsAtOffset(codec.RequestViewMessageByID)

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
	admin(codec.RequestUpdateAndCreateTopic, mayCreate, m.Leading(rpc.Timed(svc.topicTimes, svc.updateTopic)))
	admin(codec.RequestUpdateAndCreateTopicList, acl.CreateTopics, m.Leading(rpc.Timed(svc.topicTimes, svc.updateTopicList)))
	admin(codec.RequestDeleteTopicInBroker, acl.Topic("topic", acl.Delete), m.Relayed(rpc.Handle(svc.deleteTopic)))
	admin(codec.RequestDeleteTopicList, acl.DeleteTopics, m.Relayed(rpc.Handle(svc.deleteTopicList)))
	admin(codec.RequestGetPendingMessages, mayCount, rpc.Handle(svc.pendingMessages))
	admin(codec.RequestGetAllTopicConfig, mayList, rpc.Handle(svc.allTopics))
	admin(codec.RequestGetTopicConfig, mayReadTopic, rpc.Handle(svc.topicConfig))
	admin(codec.RequestGetTopicStatsInfo, mayGet, m.Current(rpc.Handle(svc.topicStats)))
	admin(codec.RequestGetSystemTopicListFromBroker, mayList, rpc.Handle(svc.systemTopics))
	admin(codec.RequestQueryTopicConsumeByWho, mayGet, rpc.Handle(svc.consumedByWho))
	admin(codec.RequestQueryConsumeTimeSpan, rpc.GroupAndTopic("group", acl.Get), m.Once(m.Current(rpc.Handle(svc.consumeTimeSpan)), noTimeSpan))
	admin(codec.RequestQueryConsumeQueue, mayReadQueue, m.Current(rpc.Handle(svc.queryConsumeQueue)))
	admin(codec.RequestCleanUnusedTopic, mayClean, m.Leading(rpc.Handle(svc.cleanUnusedTopics)))
	admin(codec.RequestCleanExpiredConsumeQueue, mayClean, rpc.Handle(svc.cleanExpiredQueues))
	admin(codec.RequestDeleteExpiredCommitLog, mayClean, rpc.Handle(svc.deleteExpired))
}

func (svc *Service) groupRoutes(m *rpc.Mux) {
	mayReadStats := acl.Every(
		acl.Group("consumerGroup", acl.Get),
		acl.TopicIfNamed("topic", acl.Get),
		acl.TopicsIfNamed("topicList", ";", acl.Get),
	)
	mayUpdate := rpc.GroupAndTopic("group", acl.Update)
	admin := m.Family(rpc.FamilyAdmin)
	admin(codec.RequestUpdateAndCreateSubscriptionGroup, acl.CreateGroup, m.Leading(rpc.Timed(svc.groupTimes, svc.updateGroup)))
	admin(codec.RequestUpdateAndCreateSubscriptionGroupList, acl.CreateGroups, m.Leading(rpc.Timed(svc.groupTimes, svc.updateGroupList)))
	admin(codec.RequestGetAllSubscriptionGroupConfig, acl.Cluster(acl.Get|acl.List), rpc.Handle(svc.allGroups))
	admin(codec.RequestGetSubscriptionGroupConfig, mayReadGroup, rpc.Handle(svc.groupConfig))
	admin(codec.RequestDeleteSubscriptionGroup, acl.Group("groupName", acl.Delete), m.Leading(rpc.Handle(svc.deleteGroup)))
	admin(codec.RequestUpdateAndGetGroupForbidden, mayUpdate, m.Leading(rpc.Handle(svc.groupForbidden)))
	admin(codec.RequestQuerySubscriptionByConsumer, rpc.GroupAndTopic("group", acl.Get), rpc.Handle(svc.subscription))
	admin(codec.RequestGetConsumeStats, mayReadStats, m.Current(rpc.Handle(svc.consumeStats)))
	admin(codec.RequestGetLagCauses, acl.Group("group", acl.Get), rpc.Handle(svc.lagCauses))
	admin(codec.RequestGetMessageState, rpc.GroupAndTopic("consumerGroup", acl.Get), m.Current(rpc.Handle(svc.messageState)))
	admin(codec.RequestGetBrokerConsumeStats, acl.Cluster(acl.Get), m.Current(rpc.Handle(svc.brokerConsumeStats)))
	admin(codec.RequestInvokeBrokerToResetOffset, mayUpdate, m.ByLeader(m.Current(rpc.Handle(svc.resetOffset))))
}

func (svc *Service) clientRoutes(m *rpc.Mux) {
	mayGet := acl.Group("consumerGroup", acl.Get)
	mayConsume := acl.Every(acl.Group("consumerGroup", acl.Sub), acl.TopicIfNamed("topic", acl.Sub))
	admin := m.Family(rpc.FamilyAdmin)
	admin(codec.RequestGetConsumerConnectionList, mayGet, rpc.Handle(svc.consumerConnections))
	admin(codec.RequestGetProducerConnectionList, acl.Cluster(acl.Get), rpc.Handle(svc.producerConnections))
	admin(codec.RequestGetAllProducerInfo, acl.Cluster(acl.Get), rpc.Handle(svc.allProducers))
	admin(codec.RequestGetConsumerRunningInfo, mayGet, rpc.Handle(svc.ConsumerRunningInfo))
	admin(codec.RequestConsumeMessageDirectly, mayConsume, rpc.Handle(svc.consumeDirectly))
	admin(codec.RequestInvokeBrokerToGetConsumerStatus, rpc.GroupAndTopic("group", acl.Get), rpc.Handle(svc.ConsumerStatus))
}

func (svc *Service) userRoutes(m *rpc.Mux) {
	get := rpc.Handle(svc.answerUsers)
	change := svc.copiedFromMaster(m.Relayed(get)) // tools send changes to every node of a cluster
	mayGet := acl.Cluster(acl.Get)
	mayChange := acl.SuperUser
	admin := m.Family(rpc.FamilyAdmin)
	admin(codec.RequestAuthCreateUser, mayChange, change)
	admin(codec.RequestAuthUpdateUser, mayChange, change)
	admin(codec.RequestAuthDeleteUser, mayChange, change)
	admin(codec.RequestUpdateAndCreateACLConfig, mayChange, change)
	admin(codec.RequestDeleteACLConfig, mayChange, change)
	admin(codec.RequestAuthCreateACL, mayChange, change)
	admin(codec.RequestAuthUpdateACL, mayChange, change)
	admin(codec.RequestAuthDeleteACL, mayChange, change)
	admin(codec.RequestAuthGetUser, mayGet, get)
	admin(codec.RequestAuthListUser, mayGet, get)
	admin(codec.RequestAuthGetACL, mayGet, get)
	admin(codec.RequestAuthListACL, mayGet, get)
	admin(codec.RequestCheckACL, acl.Explain, svc.checkACL)

	const why = "this broker has the access control of 5.x: "
	m.RefuseCode(codec.RequestGetBrokerClusterACLInfo, why+"see mqadmin listUser and listAcl")
	m.RefuseCode(codec.RequestGetBrokerClusterACLConfig, why+"see mqadmin listUser and listAcl")
	m.RefuseCode(codec.RequestUpdateGlobalWhiteAddrsConfig, why+"no address lets clients in without a signature: give them a user")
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

// orForUpdate requires read, or change if the request has [codec.ExtForUpdate]. One right with both actions would let
// a policy that denies changes also deny reading.
func orForUpdate(read, change acl.Right) acl.Right {
	return acl.From(func(needs []acl.Need, req *codec.Command) ([]acl.Need, error) {
		if req.GetString(codec.ExtForUpdate) == "true" {
			return change.Needs(needs, req)
		}
		return read.Needs(needs, req)
	})
}
