package progress

import (
	"rmq/auth"
	"rmq/broker/internal/clients"
	"rmq/broker/internal/feature"
	"rmq/broker/internal/metadata"
	"rmq/broker/internal/node"
	"rmq/broker/internal/pull"
	"rmq/broker/internal/receive"
	"rmq/broker/internal/rpc"
	"rmq/remoting/protocol"
)

// Service answers how far consumer groups are, and moves them, whether they pull, pop or consume lite topics.
type Service struct {
	feature.Base
	*node.Node
	meta    *metadata.Service
	clients *clients.Service
	pull    *pull.Service
	receive *receive.Service

	times storeTimes
}

// New makes the feature.
func New(
	n *node.Node,
	meta *metadata.Service,
	members *clients.Service,
	pulls *pull.Service,
	receiver *receive.Service,
) *Service {
	return &Service{
		Node:    n,
		meta:    meta,
		clients: members,
		pull:    pulls,
		receive: receiver,
	}
}

// Routes implements [feature.Feature].
func (svc *Service) Routes(m *rpc.Mux) {
	consumer := m.Family(rpc.FamilyConsumer)
	mayQuery := rpc.GroupAndTopic("consumerGroup", auth.Sub|auth.Get)
	mayCommit := rpc.GroupAndTopic("consumerGroup", auth.Sub|auth.Update)
	consumer(protocol.RequestQueryConsumerOffset, mayQuery, rpc.Handle(svc.queryOffset))
	consumer(protocol.RequestUpdateConsumerOffset, mayCommit, rpc.Handle(svc.updateOffset))

	mayRead := auth.Topic("topic", auth.Sub|auth.Get)
	mayClone := auth.Every(
		auth.Group("srcGroup", auth.Get),
		auth.Group("destGroup", auth.Update),
		auth.TopicIfNamed("topic", auth.Update),
	)
	mayCorrect := auth.Every(
		auth.GroupsIfNamed("filterGroups", ",", auth.Update),
		rpc.GroupAndTopic("compareGroup", auth.Get),
	)
	admin := m.Family(rpc.FamilyAdmin)
	admin(protocol.RequestGetMaxOffset, mayRead, m.Current(rpc.Handle(svc.maxOffset)))
	admin(protocol.RequestGetMinOffset, mayRead, rpc.Handle(svc.minOffset))
	admin(protocol.RequestSearchOffsetByTimestamp, mayRead, m.Current(rpc.Handle(svc.searchOffset)))
	admin(protocol.RequestGetEarliestMsgStoreTime, mayRead, rpc.Handle(svc.earliestStoreTime))
	admin(protocol.RequestCloneGroupOffset, mayClone, m.Leading(rpc.Handle(svc.cloneOffset)))
	admin(protocol.RequestQueryCorrectionOffset, mayCorrect, rpc.Handle(svc.correctionOffset))
	admin(protocol.RequestQueryTopicsByConsumer, auth.Group("group", auth.Get), rpc.Handle(svc.topicsByConsumer))
	admin(protocol.RequestGetAllConsumerOffset, auth.Node, rpc.Handle(svc.allOffsets))
}
