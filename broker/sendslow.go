package broker

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"rmq/engine"
	"rmq/message"
	"rmq/remoting/protocol"
)

// parkedSends is a job of the send executor. It serves the sends of one connection that may block, because their topic
// must be created or they are retries, and all sends that follow them.
type parkedSends struct{ cs *connState }

// park queues a copy of a send after those that wait. It is called on the reader, and first submits the sends that the
// reader has gathered.
func (cs *connState) park(req *protocol.Command) {
	cs.submitGathered()
	if no := cs.b.tooMuchToStore(); no != nil {
		cs.b.refuseSend(cs, req, no)
		return
	}

	// Wait for room without mu, which the executor needs to take the parked sends.
	cs.mu.Lock()
	for end := time.Now().Add(parkPatience); len(cs.parked) >= maxParked; {
		cs.mu.Unlock()
		if time.Now().After(end) {
			remark := fmt.Sprintf("[OVERLOAD]system busy, start flow control for a while: "+
				"%d sends of this connection wait for a topic", maxParked)
			cs.b.refuseSend(cs, req, refuse(protocol.ResponseSystemBusy, remark))
			return
		}
		cs.conn.Flush()
		time.Sleep(time.Millisecond) // the connection is not read meanwhile
		cs.mu.Lock()
	}
	cs.b.sendBytes.Add(int64(len(req.Body)))
	cs.parked = append(cs.parked, req.Clone())
	first := !cs.parking.Load()
	cs.parking.Store(true)
	cs.mu.Unlock()

	// One job serves all parked sends of a connection, which keeps their order.
	if first && !cs.b.runParked(parkedSends{cs}) {
		parkedSends{cs}.refuse(cs.b.executors[familySend].full())
	}
}

// unpark is called when a send stops waiting. From here on the store counts its bytes, or it was dropped.
func (p parkedSends) unpark(req *protocol.Command) {
	p.cs.b.sendBytes.Add(-int64(len(req.Body)))
}

// maxParked bounds the parked sends of a connection. At the limit the connection is not read until some are served,
// and after parkPatience the send is refused. Their bytes count among those that wait to be stored.
const (
	maxParked    = 4096
	parkPatience = 2 * time.Second
)

// take removes and returns all parked sends. If there are none, the reader serves sends itself again.
func (p parkedSends) take() []*protocol.Command {
	cs := p.cs
	cs.mu.Lock()
	defer cs.mu.Unlock()
	all := cs.parked
	cs.parked = nil
	if len(all) == 0 {
		cs.parking.Store(false)
	}
	return all
}

// run implements job: it serves parked sends in order until none is left.
func (p parkedSends) run() {
	b := p.cs.b
	for all := p.take(); len(all) > 0; all = p.take() {
		b.createTopics(all)
		for _, req := range all {
			p.unpark(req)
			b.sendSlowly(p.cs, req)
		}
	}
}

// refuse implements job: it answers all parked sends with SYSTEM_BUSY.
func (p parkedSends) refuse(cause string) {
	for all := p.take(); len(all) > 0; all = p.take() {
		for _, req := range all {
			p.unpark(req)
			p.cs.b.refuseSend(p.cs, req, refuse(protocol.ResponseSystemBusy, cause))
		}
	}
}

// createTopics creates the topics that several sends wait for, so that they wait for the disk once.
func (b *Broker) createTopics(reqs []*protocol.Command) {
	if len(reqs) == 1 {
		return
	}
	var wishes []topicWish
	for _, req := range reqs {
		var h protocol.SendHeader
		if protocol.ParseSendHeader(req, &h) != nil {
			continue
		}
		topic, no := b.checkSend(&h)
		if topic == nil && no == nil {
			wish := topicWish{
				string(h.Topic),
				string(h.DefaultTopic),
				h.DefaultTopicQueueNums,
				h.UnitMode,
			}
			wishes = append(wishes, wish)
		}
	}
	b.Topics.createAllOnSend(b.group.Context(), wishes)
}

// sendSlowly is serveSend where blocking is allowed.
func (b *Broker) sendSlowly(cs *connState, req *protocol.Command) {
	// A panic costs this request only: the caller has more sends of the connection to serve.
	defer func() {
		if p := recover(); p != nil {
			cs.conn.Panicked(req, p)
		}
	}()

	var h protocol.SendHeader
	led := b.leads.Load()
	op, no := func() (*sendOp, *refusal) {
		if err := protocol.ParseSendHeader(req, &h); err != nil {
			return nil, refuse(protocol.ResponseSystemError, err.Error())
		}
		found, no := b.checkSend(&h)
		if no != nil {
			return nil, no
		}
		var topic *protocol.TopicConfig
		if found != nil {
			topic = &found.config
		} else if topic, no = b.createTopic(&h); no != nil {
			return nil, no
		}
		if group, isRetry := strings.CutPrefix(topic.TopicName, message.RetryPrefix); isRetry {
			return b.prepareRetry(cs, req, &h, group, topic)
		}
		return b.prepareSend(cs, req, &h, topic, b.Stats.Topic(h.Topic), asSent)
	}()

	if no != nil {
		switch {
		case b.forwardSlowly(cs, req, &h):
		case !led && b.leads.Load(): // this node has become the leader since the check
			b.sendSlowly(cs, req)
		default:
			b.refuseSend(cs, req, no)
		}
		return
	}
	cs.submit([]*sendOp{op}, []*engine.Append{&op.Append})
}

// createTopic creates the topic of a message from the template in the request. A retry topic is created even where
// automatic creation is off.
func (b *Broker) createTopic(h *protocol.SendHeader) (*protocol.TopicConfig, *refusal) {
	ctx := b.group.Context()
	topic, err := b.Topics.CreateOnSend(ctx,
		string(h.Topic), string(h.DefaultTopic), h.DefaultTopicQueueNums, h.UnitMode)
	if errors.Is(err, ErrTopicNotExist) {
		if group, isRetry := strings.CutPrefix(string(h.Topic), message.RetryPrefix); isRetry {
			topic, err = b.Topics.CreateRetry(ctx, group, 1, false, h.UnitMode)
		}
	}

	switch {
	case errors.Is(err, ErrTopicNotExist):
		return nil, noTopic(h.Topic)
	case topic == nil && err != nil:
		return nil, refuse(protocol.ResponseInvalidParameter, err.Error())
	case err != nil:
		return nil, refuse(protocol.ResponseSystemError, "the topic is created but could not be saved: "+err.Error())
	}
	return topic, nil
}

// versionMaxReconsume is the first client version whose maxReconsumeTimes counts (V3_4_9).
const versionMaxReconsume = 121

// prepareRetry makes the record of a message that a consumer sends to its retry topic because it could
// not send it back. Above the group's limit, or while the group consumes in order, it goes to the dead
// letters.
func (b *Broker) prepareRetry(
	cs *connState,
	req *protocol.Command,
	h *protocol.SendHeader,
	group string,
	topic *protocol.TopicConfig,
) (*sendOp, *refusal) {
	config := b.Groups.Find(group)
	if config == nil {
		return nil, refuse(protocol.ResponseSubscriptionGroupNotExist, "subscription group not exist, "+group)
	}
	limit := config.RetryLimit()
	if req.Version >= versionMaxReconsume && h.HasMaxReconsume {
		limit = h.MaxReconsumeTimes
	}
	if h.ReconsumeTimes <= limit && !b.Locks.HasUnexpired(group) {
		return b.prepareSend(cs, req, h, topic, b.Stats.Topic(h.Topic), asSent)
	}

	dead, err := b.Topics.CreateDLQ(context.WithoutCancel(b.group.Context()), group)
	if err != nil {
		return nil, refuse(protocol.ResponseSystemError, "the dead-letter topic could not be created: "+err.Error())
	}
	return b.prepareSend(cs, req, h, dead, b.Stats.Topic(h.Topic), toDeadLetters)
}
