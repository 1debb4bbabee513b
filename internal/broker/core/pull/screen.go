package pull

import (
	"fmt"
	"slices"

	"rmq/engine"
	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/reject"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/withheld"
	"rmq/message"
	"rmq/remoting/protocol"
)

// Screened reports whether the topic has messages of other topics, to which the reader may have no right.
func (p *PullParams) Screened() bool {
	return p.Caller.Limited() && (names.IsOfGroup(p.Topic.TopicName) || acl.IsShared(p.Topic.TopicName))
}

// Screen keeps the messages of other topics from one read of a queue. The zero value is ready for a pull.
//
//	a topic that all users share           the read passes such a message
//	a tool                                 passes it, and the response names it
//	another member will consume it         the read stops, so that the group skips nothing
//	a retry of the reader's group          the read stops until [Screen.GiveUp] has made it a dead letter
//	a dead letter, or another's retry      the read passes it, and the broker logs that
type Screen struct {
	Pops    bool          // all members of the group read this queue
	Refusal *reject.Error // why the read has stopped, if it has
	offset  int64         // of the message at which it has stopped
	why     string        // the right that the reader lacks for that

	retries  []int64 // the positions of those to give up
	withheld []int64 // the queue offsets that a tool has passed
}

// screenBatch bounds the retries that one read gives up, and the offsets in a response.
const screenBatch = 32

// Admits reports whether the reader of p gets a message. A read may be repeated.
func (s *Screen) Admits(p *PullParams, m *message.Record) bool {
	if !p.Screened() {
		return true
	}
	svc := p.cs.svc
	group := p.Group.GroupName
	stopped := s.Refusal != nil && m.QueueOffset >= s.offset
	no := svc.meta.CheckMessage(p.Caller, m, acl.Sub)
	switch {
	case no == nil:
		return !stopped
	case acl.IsShared(m.Topic):
	case group == names.ToolsGroup:
		s.withheld = addOnce(s.withheld, m.QueueOffset)
	case p.Caller.CheckMessage(m.Topic, acl.Sub) != nil, s.leavesToMember(p, m):
		s.stop(m, no)
	case string(m.Topic) != message.RetryPrefix+group:
		if !stopped && svc.logged.Due(group+"@"+p.Topic.TopicName) {
			svc.Log.Warn("a consumer group skips messages for lack of a right: grant it, and reset the group's offset",
				"group", group, "topic", p.Topic.TopicName, "queue", m.QueueID, "offset", m.QueueOffset, "why", no.Why)
		}
	case !svc.deadRetries.has(m.PhysicalOffset):
		s.retries = addOnce(s.retries, m.PhysicalOffset)
		s.stop(m, no)
	}
	return false
}

func addOnce(batch []int64, n int64) []int64 {
	if len(batch) == screenBatch || slices.Contains(batch, n) {
		return batch
	}
	return append(batch, n)
}

// leavesToMember reports whether a member with the right to m can get it. A member that pulls has its queue to itself. While the
// group is offline, any user with the rights may become one.
func (s *Screen) leavesToMember(p *PullParams, m *message.Record) (yes bool) {
	svc := p.cs.svc
	members := svc.clients.Consumers.Members(p.Group.GroupName)
	for _, member := range members {
		if !s.Pops && member.User == p.user {
			return false
		}
		yes = yes || svc.meta.CheckMessage(svc.clients.Caller(member), m, acl.Sub) == nil
	}
	rules := svc.meta.Users.Guard.Rules()
	if len(members) > 0 || rules == nil {
		return yes
	}
	return slices.ContainsFunc(rules.Table.ListUsers(""), func(u codec.UserInfo) bool {
		who := rules.Caller(u.Username, p.cs.Source(svc.Conf()), p.cs.ClaimedAddr())
		return who.Limited() && who.CheckGroup([]byte(p.Group.GroupName), acl.Sub) == nil && svc.meta.CheckMessage(who, m, acl.Sub) == nil
	})
}

func (s *Screen) stop(m *message.Record, no *acl.Refusal) {
	if s.Refusal == nil || m.QueueOffset < s.offset {
		s.offset = m.QueueOffset
		s.why = no.Why
		s.Refusal = reject.New(protocol.ResponseNoPermission, fmt.Sprintf(
			"access denied: message %d of %s waits for a consumer with the right to its topic: %s", s.offset, m.Topic, no.Why))
	}
}

// End makes the next read begin with the message at which this one has stopped.
func (s *Screen) End(r *engine.ReadResult) {
	if s.Refusal != nil {
		r.NextOffset = min(r.NextOffset, s.offset)
	}
}

// HasRetries reports whether the read has found retries to give up.
func (s *Screen) HasRetries() bool {
	return len(s.retries) > 0
}

// remark returns that of a response with this status.
func (s *Screen) remark(status engine.ReadStatus) string {
	return withheld.Append(status.String(), s.withheld)
}
