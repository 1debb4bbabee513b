package progress

import (
	"rmq/internal/broker/core/clients"
	"rmq/internal/broker/core/env"
	"rmq/internal/broker/core/feature"
	"rmq/internal/broker/core/lead"
	"rmq/internal/broker/core/metadata"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/broker/core/pull"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/broker/core/tables"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
)

// Service answers how far consumer groups are, and moves them, whether they pull, pop or consume lite topics.
type Service struct {
	feature.Base
	*env.Env
	lead    *lead.Lead
	store   *msgstore.Store
	meta    *metadata.Service
	clients *clients.Service
	pull    *pull.Service
	tables  *tables.Log
	AddOns

	times storeTimes
}

// New makes the feature.
func New(
	e *env.Env,
	l *lead.Lead,
	store *msgstore.Store,
	log *tables.Log,
	meta *metadata.Service,
	members *clients.Service,
	pulls *pull.Service,
) *Service {
	svc := &Service{
		Env:     e,
		lead:    l,
		store:   store,
		meta:    meta,
		clients: members,
		pull:    pulls,
		tables:  log,
	}
	meta.OnGone = svc.ForgetConsumers
	return svc
}

// Routes implements [feature.Feature].
func (svc *Service) Routes(m *rpc.Mux) {
	consumer := m.Family(rpc.FamilyConsumer)
	mayQuery := rpc.GroupAndTopic("consumerGroup", acl.Sub|acl.Get)
	mayCommit := rpc.GroupAndTopic("consumerGroup", acl.Sub|acl.Update)
	consumer(codec.RequestQueryConsumerOffset, mayQuery, rpc.Handle(svc.queryOffset))
	consumer(codec.RequestUpdateConsumerOffset, mayCommit, rpc.Handle(svc.updateOffset))

	mayRead := acl.Topic("topic", acl.Sub|acl.Get)
	mayClone := acl.Every(
		acl.Group("srcGroup", acl.Get),
		acl.Group("destGroup", acl.Update),
		acl.TopicIfNamed("topic", acl.Update),
	)
	mayCorrect := acl.Every(
		acl.GroupsIfNamed("filterGroups", ",", acl.Update),
		rpc.GroupAndTopic("compareGroup", acl.Get),
	)
	admin := m.Family(rpc.FamilyAdmin)
	admin(codec.RequestGetMaxOffset, mayRead, m.Current(rpc.Handle(svc.maxOffset)))
	admin(codec.RequestGetMinOffset, mayRead, rpc.Handle(svc.minOffset))
	admin(codec.RequestSearchOffsetByTimestamp, mayRead, m.Current(rpc.Handle(svc.searchOffset)))
	admin(codec.RequestGetEarliestMsgStoreTime, mayRead, rpc.Handle(svc.earliestStoreTime))
	admin(codec.RequestCloneGroupOffset, mayClone, m.Leading(rpc.Handle(svc.cloneOffset)))
	admin(codec.RequestQueryCorrectionOffset, mayCorrect, rpc.Handle(svc.correctionOffset))
	admin(codec.RequestQueryTopicsByConsumer, acl.Group("group", acl.Get), rpc.Handle(svc.topicsByConsumer))
	admin(codec.RequestGetAllConsumerOffset, acl.Node, rpc.Handle(svc.allOffsets))
}
