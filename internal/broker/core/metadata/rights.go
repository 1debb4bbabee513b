package metadata

import (
	"context"
	"errors"
	"time"

	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/message"
	"rmq/remoting/protocol"
)

// Caller returns the sender of a request. It may be called on any goroutine.
func (svc *Service) Caller(c *remoting.Conn, req *codec.Command) acl.Caller {
	cs := rpc.StateOf(c)
	return svc.Users.Guard.Caller(req, cs.Source(svc.Conf()), cs.ClaimedAddr())
}

// CheckMessage returns nil if who may do one of the actions with a message. A message has the rights of its own topic
// wherever it waits. A retry or dead letter also needs the right to its place, which belongs to a consumer group:
//
//	SCHEDULE_TOPIC_XXXX ──REAL_TOPIC──► %RETRY%billing ──RETRY_TOPIC──► orders
//	no right                            Group:billing                   Topic:orders
func (svc *Service) CheckMessage(who acl.Caller, m *message.Record, oneOf acl.Actions) *acl.Refusal {
	if !who.Limited() {
		return nil
	}
	topic := names.Destination(m)
	if no := who.CheckMessage(topic, oneOf); no != nil || !names.IsOfGroup(topic) {
		return no
	}
	if own := svc.OwnTopic(topic, m.Properties); own != nil {
		return who.CheckMessage(own, oneOf)
	}
	return nil
}

// Denied returns the response for a refusal, or nil.
func Denied(no *acl.Refusal) *reject.Error {
	if no == nil {
		return nil
	}
	return reject.New(protocol.ResponseNoPermission, no.Remark)
}

// CopyWait is the time for which a follower waits for a message that its leader has just acknowledged.
const CopyWait = 500 * time.Millisecond

// Allows returns nil if the sender of a request may do one of the actions with the topic of the message at pos in the
// log. The topic in such a request proves nothing: it may be another one, or missing.
func (svc *Service) Allows(c *remoting.Conn, req *codec.Command, pos int64, oneOf acl.Actions) error {
	return svc.CheckAt(svc.Caller(c, req), pos, oneOf)
}

// CheckAt is [Service.CheckMessage] for the message at pos in the log.
func (svc *Service) CheckAt(who acl.Caller, pos int64, oneOf acl.Actions) error {
	if !who.Limited() {
		return nil
	}
	if !svc.lead.Leads() {
		ctx, cancel := context.WithTimeout(context.Background(), CopyWait)
		_ = svc.store.WaitDispatchedPos(ctx, pos+1) // lookup fails if the message has not come
		cancel()
	}

	m, err := svc.Head(pos)
	if errors.Is(err, ErrDeleted) {
		return nil // no request can read or store it
	}
	if err != nil {
		return NoMessageAt(pos, err)
	}
	if no := svc.CheckMessage(who, m, oneOf); no != nil {
		return Denied(no)
	}
	return nil
}
