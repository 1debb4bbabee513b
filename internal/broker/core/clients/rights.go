package clients

import (
	"net/netip"
	"slices"

	"rmq/internal/broker/core/rpc"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// admission is the heartbeat by which a consumer is a member. It is checked again when users or policies change.
type admission struct {
	heartbeat *codec.Command
	topics    []string   // of the member in this group
	rules     *acl.Rules // of the last check; guarded by the manager
}

// addresses returns the addresses by which policies judge a client, as in [acl.Session].
func (svc *Service) addresses(ch *ClientChannel) (from, claimed netip.Addr) {
	c, ok := ch.Conn.(*remoting.Conn)
	if !ok {
		return ch.Conn.RemoteAddr().Addr(), claimed
	}
	cs := rpc.StateOf(c)
	return cs.Source(svc.Conf()), cs.ClaimedAddr()
}

// Caller returns the user of a registered client, with the rights that it has now.
func (svc *Service) Caller(ch *ClientChannel) acl.Caller {
	rules := svc.meta.Users.Guard.Rules()
	if rules == nil || !rules.Authorize && ch.User == "" {
		return acl.Caller{}
	}
	from, claimed := svc.addresses(ch)
	return rules.Caller(ch.User, from, claimed)
}

// Grants reports whether a registered client may do one of the actions with a topic, from each of its addresses.
func (svc *Service) Grants(ch *ClientChannel, topic []byte, oneOf acl.Actions) bool {
	return svc.Caller(ch).CheckTopic(topic, oneOf) == nil
}

// subscriptionsOfOthers returns the subscriptions of a group that a heartbeat of ch must not end: other members have
// them, and its user has no right to their topics.
func (svc *Service) subscriptionsOfOthers(ch *ClientChannel, group string) (kept []*protocol.SubscriptionData) {
	g := svc.Consumers.Find(group)
	if g == nil || ch.User == "" {
		return nil
	}
	for topic, s := range g.Subscriptions() {
		if slices.Contains(ch.admitted.topics, topic) || svc.Grants(ch, []byte(topic), acl.Sub) {
			continue
		}
		subscribes := func(other *ClientChannel) bool {
			return other.Conn != ch.Conn && other.admitted != nil && slices.Contains(other.admitted.topics, topic)
		}
		if slices.ContainsFunc(svc.Consumers.Members(group), subscribes) {
			kept = append(kept, s)
		}
	}
	return kept
}

// RemoveRevoked takes the consumers out of their groups whose heartbeat would now be rejected, so that the other members
// get their queues. Their connections stay, since producers may share them.
func (svc *Service) RemoveRevoked() {
	rules := svc.meta.Users.Guard.Rules()
	if rules == nil {
		return
	}
	for ch, group := range svc.Consumers.uncheckedUnder(rules) {
		if no := svc.checkMember(ch, group); no != nil {
			svc.Log.Warn("removing a consumer that has lost its rights", "group", group, "client", ch.ClientID, "why", no.Why)
			svc.Locks.lose(svc.Consumers.remove(ch, group))
		}
	}
}

// checkMember returns nil if the signature of a member's heartbeat is still valid, and its user may still consume its
// topics in the group.
func (svc *Service) checkMember(ch *ClientChannel, group string) *acl.Refusal {
	var s acl.Session
	s.From, s.Claimed = svc.addresses(ch)
	if no := svc.meta.Users.Guard.Check(&s, &acl.User, ch.admitted.heartbeat, false); no != nil {
		return no
	}
	for _, topic := range ch.admitted.topics {
		if no := s.Caller().CheckTopic([]byte(topic), acl.Sub); no != nil {
			return no
		}
	}
	return s.Caller().CheckGroup([]byte(group), acl.Sub)
}

// uncheckedUnder returns the members that it has not yet returned for these rules, with their groups.
func (m *ConsumerManager) uncheckedUnder(rules *acl.Rules) map[*ClientChannel]string {
	m.mu.Lock()
	defer m.mu.Unlock()
	members := map[*ClientChannel]string{}
	m.Each(func(g *ConsumerGroupInfo) {
		for _, ch := range g.channels {
			if ch.admitted != nil && ch.admitted.rules != rules {
				ch.admitted.rules = rules
				members[ch] = g.Group
			}
		}
	})
	return members
}

// remove takes a member out of a group, unless it has sent another heartbeat meanwhile.
func (m *ConsumerManager) remove(ch *ClientChannel, group string) (gone []formerMember) {
	var others []*ClientChannel
	m.mu.Lock()
	if g := m.Find(group); g != nil && g.channels[ch.Conn] == ch {
		gone = m.appendGone(nil, ch.Conn, group)
		others = m.leave(ch.Conn, group, m.notifies(group))
	}
	m.mu.Unlock()
	notifyMembers(group, others)
	return gone
}
