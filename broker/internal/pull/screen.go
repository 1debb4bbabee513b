package pull

import (
	"fmt"

	"rmq/auth"
	"rmq/broker/internal/names"
	"rmq/broker/internal/reject"
	"rmq/engine"
	"rmq/message"
	"rmq/remoting/protocol"
)

// Screened reports whether the topic has messages of other topics, to which the reader may have no right.
func (p *PullParams) Screened() bool {
	return p.Caller.Limited() && (names.IsOfGroup(p.Topic.TopicName) || auth.IsShared(p.Topic.TopicName))
}

// Screen keeps the messages of other topics from one read of a queue. The zero value is ready.
//
// A tool skips them, and so does a reader of the topics that all users share. A consumer of retries or dead letters stops
// at the first one. Otherwise it would move its group past a message that another member, or this one after a grant, has
// yet to consume.
type Screen struct {
	Refusal *reject.Error // why the read has stopped, if it has
	offset  int64         // of the message at which it has stopped
}

// Admits reports whether the reader of p gets a message. A read may be repeated.
func (s *Screen) Admits(p *PullParams, m *message.Record) bool {
	if !p.Screened() {
		return true
	}
	if s.Refusal != nil && m.QueueOffset >= s.offset {
		return false
	}
	no := p.cs.svc.meta.CheckMessage(p.Caller, m, auth.Sub)
	if no != nil && p.Group.GroupName != names.ToolsGroup && !auth.IsShared(m.Topic) {
		s.offset = m.QueueOffset
		s.Refusal = reject.New(protocol.ResponseNoPermission, fmt.Sprintf(
			"access denied: message %d of %s waits for a consumer with the right to its topic: %s", s.offset, m.Topic, no.Why))
	}
	return no == nil
}

// End makes the next read begin with the message at which this one has stopped.
func (s *Screen) End(p *PullParams, r *engine.ReadResult) {
	if s.Refusal == nil {
		return
	}
	r.NextOffset = min(r.NextOffset, s.offset)
	if svc := p.cs.svc; svc.stalls.Due(p.Group.GroupName) {
		svc.Log.Warn("retries or dead letters wait for a right",
			"group", p.Group.GroupName, "peer", p.cs.Peer, "why", s.Refusal.Remark)
	}
}
