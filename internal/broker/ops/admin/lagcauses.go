package admin

import (
	"maps"
	"slices"
	"time"

	"rmq/internal/broker/core/rpc"
	"rmq/internal/server/quota"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/holdup"
	"rmq/remoting/protocol"
)

// lagCauses answers GET_LAG_CAUSES: the reasons for which this broker now rejects or delays the reads of a group.
func (svc *Service) lagCauses(x *rpc.Exchange, h *codec.GroupHeader) error {
	causes := []holdup.Cause{}
	group := svc.meta.Groups.Get(h.Group)
	if group == nil {
		return x.Body(causes)
	}
	add := func(holds bool, c holdup.Cause) {
		if holds && !slices.Contains(causes, c) {
			causes = append(causes, c)
		}
	}
	limiting := map[quota.Account]bool{}
	for _, u := range svc.meta.Quotas.Usage(time.Now()) {
		limiting[u.Account] = u.Limiting
	}

	add(svc.Conf().BrokerPermission&protocol.PermRead == 0, holdup.Cause{Kind: holdup.BrokerUnreadable})
	add(!group.ConsumeEnable, holdup.Cause{Kind: holdup.GroupDisabled})
	add(limiting[quota.Account{Kind: quota.GroupReceive, Name: h.Group}], holdup.Cause{Kind: holdup.GroupQuota})

	// Offsets may be left from topics that the members no longer subscribe to.
	topics := svc.clients.Offsets.TopicsOf(h.Group)
	if g := svc.clients.Consumers.Find(h.Group); g != nil && len(g.Subscriptions()) > 0 {
		topics = slices.Sorted(maps.Keys(g.Subscriptions()))
	}
	for _, topic := range topics {
		t := svc.meta.Topics.Get(topic)
		add(t != nil && t.Perm&protocol.PermRead == 0, holdup.Cause{Kind: holdup.TopicUnreadable, Topic: topic})
		add(svc.meta.Groups.Forbidden(h.Group, topic), holdup.Cause{Kind: holdup.TopicForbidden, Topic: topic})
	}

	for u := range svc.clients.UsersOf(h.Group) {
		add(limiting[quota.Account{Kind: quota.UserReceive, Name: u.Name}], holdup.Cause{Kind: holdup.UserQuota, User: u.Name})
		who := svc.meta.Users.Guard.Rules().Caller(u.Name, u.From, u.Claimed)
		mayJoin := who.CheckGroup([]byte(h.Group), acl.Sub) == nil
		add(!mayJoin, holdup.Cause{Kind: holdup.UserLacksGroup, User: u.Name})
		for _, topic := range topics {
			lacks := mayJoin && who.CheckTopic([]byte(topic), acl.Sub) != nil
			add(lacks, holdup.Cause{Kind: holdup.UserLacksTopic, User: u.Name, Topic: topic})
		}
	}
	return x.Body(causes)
}
