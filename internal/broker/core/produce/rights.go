package produce

import (
	"fmt"
	"slices"
	"strings"

	"rmq/internal/broker/core/clients"
	"rmq/internal/broker/core/metadata"
	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/reject"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// dropClaimedHost removes the address that a user gives as the sender's. Only nodes pass on the sends of others. Called on
// the reader.
func (cs *sendConn) dropClaimedHost(req *codec.Command, h *codec.SendHeader) {
	if len(h.ForwardedFor) > 0 && cs.User.User() != "" && !cs.User.Node() {
		h.ForwardedFor = nil
		req.Remove(codec.ExtForwardedFor)
	}
}

// checkRights checks the rights that a send needs beyond that to its topic. It runs on the node that the user has reached,
// because the leader takes a forwarded send as a node's. It may block for a retry or dead-letter topic.
func (svc *Service) checkRights(who acl.Caller, req *codec.Command, h *codec.SendHeader) *reject.Error {
	switch {
	case !who.Limited():
		return nil
	case !names.IsOfGroup(h.Topic):
		if svc.meta.Topics.FindRow(h.Topic) != nil {
			return nil
		}
		return metadata.Denied(who.CheckAutoCreate())
	case !h.Batch:
		return svc.checkGivenBack(who, h.Topic, h.Properties)
	}
	for _, props := range message.BatchItems(req.Body) {
		if no := svc.checkGivenBack(who, h.Topic, props); no != nil {
			return no
		}
	}
	return nil
}

// needsMoreRights reports whether checkRights has anything to check. topic is nil if the caller has not found it.
func (cs *sendConn) needsMoreRights(h *codec.SendHeader, topic *metadata.TopicRow) bool {
	if !cs.User.Caller().Limited() {
		return false
	}
	return names.IsOfGroup(h.Topic) || topic == nil && cs.svc.meta.Topics.FindRow(h.Topic) == nil
}

// checkGivenBack checks a message that a user sends to a retry or dead-letter topic. Consumers do so when the broker has
// not taken a message back, so the right to consume its own topic is enough.
func (svc *Service) checkGivenBack(who acl.Caller, place []byte, props message.Properties) *reject.Error {
	own := svc.meta.OwnTopic(place, props)
	if own != nil {
		if no := who.CheckMessage(own, acl.Sub); no != nil {
			return metadata.Denied(no)
		}
	}
	group, isRetry := strings.CutPrefix(string(place), message.RetryPrefix)
	switch {
	case !isRetry:
		return nil
	case own == nil:
		return svc.checkTopicsOf(who, group)
	}
	return svc.checkTaken(group, own)
}

// checkTopicsOf checks a retry that names no topic. Consumers handle it like their other messages, so it needs the right
// to the topics that the group subscribes to, and, since the group may be offline, to its newest retry.
func (svc *Service) checkTopicsOf(who acl.Caller, group string) *reject.Error {
	if g := svc.clients.Consumers.Find(group); g != nil {
		for topic := range g.Subscriptions() {
			if no := who.CheckTopic([]byte(topic), acl.Sub); no != nil {
				return metadata.Denied(no)
			}
		}
	}
	retries := message.RetryPrefix + group
	low, high, _ := svc.store.Backend.QueueRange(retries, 0)
	if high <= low {
		return nil
	}
	m, err := svc.store.HeadAt(retries, 0, high-1)
	if err != nil {
		return reject.Of(err)
	}
	if m == nil {
		return nil // retention has just removed it
	}
	return metadata.Denied(svc.meta.CheckMessage(who, m, acl.Sub))
}

// checkTaken rejects a retry that none of the members of a group may consume. It would only become one of their dead letters.
func (svc *Service) checkTaken(group string, topic []byte) *reject.Error {
	members := svc.clients.Consumers.Members(group)
	takes := func(ch *clients.ClientChannel) bool {
		return ch.User == "" || svc.clients.Grants(ch, topic, acl.Sub)
	}
	if len(members) == 0 || slices.ContainsFunc(members, takes) {
		return nil
	}
	return reject.New(protocol.ResponseNoPermission, fmt.Sprintf(
		"access denied: no member of consumer group %s may consume this message: give their user Sub on its topic", group))
}

// checkSendBack checks a request to give the message at pos to a group once more.
func (svc *Service) checkSendBack(who acl.Caller, group string, pos int64) *reject.Error {
	if !who.Limited() {
		return nil
	}
	if err := svc.meta.CheckAt(who, pos, acl.Sub); err != nil {
		return reject.Of(err)
	}

	// Members need no right to the place from which the message comes, such as their dead letters.
	m, _ := svc.meta.Head(pos) // takeBack handles a message that is gone
	if m == nil {
		return nil
	}
	return svc.checkTaken(group, svc.meta.RetryDraft(m).Properties.Get(names.PropRetryTopic))
}
