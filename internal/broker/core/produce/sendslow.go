package produce

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"rmq/internal/base/memory"
	"rmq/internal/broker/core/lead"
	"rmq/internal/broker/core/metadata"
	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// parkedSends is a job of the send executor. It serves the sends of one connection that may block, because their topic
// must be created or they are retries, and all sends that follow them.
type parkedSends struct{ cs *sendConn }

// park queues a copy of a send after those that wait. It is called on the reader, and first submits the sends that the
// reader has gathered.
func (cs *sendConn) park(req *codec.Command) {
	cs.SubmitGathered()
	if no := cs.svc.tooMuchToStore(&cs.own, cs.svc.SendBytes.Load()); no != nil {
		cs.svc.refuseSend(cs, req, no)
		return
	}

	// Wait for room without mu, which the executor needs to take the parked sends.
	cs.Mu.Lock()
	for end := time.Now().Add(parkPatience); len(cs.Parked) >= maxParked; {
		cs.Mu.Unlock()
		if time.Now().After(end) {
			remark := fmt.Sprintf("[OVERLOAD]system busy, start flow control for a while: "+
				"%d sends of this connection wait for a topic", maxParked)
			cs.svc.refuseSend(cs, req, reject.New(protocol.ResponseSystemBusy, remark))
			return
		}
		cs.Wire.Flush()
		time.Sleep(time.Millisecond) // the connection is not read meanwhile
		cs.Mu.Lock()
	}
	cs.parkAndUnlock(req)
}

// parkAndUnlock is the part of park that any goroutine may call, with Mu held.
func (cs *sendConn) parkAndUnlock(req *codec.Command) {
	cs.countParked(1, req)
	cs.Parked = append(cs.Parked, req.Clone())
	first := !cs.parking.Load()
	cs.parking.Store(true)
	cs.Mu.Unlock()

	// One job serves all parked sends of a connection, which keeps their order.
	if first && !cs.svc.runParked(parkedSends{cs}) {
		parkedSends{cs}.Refuse(cs.svc.mux.Executors[rpc.FamilySend].Full())
	}
}

// unpark is called when a send stops waiting. From here on the store counts its bytes, or it was dropped.
func (p parkedSends) unpark(req *codec.Command) {
	p.cs.countParked(-1, req)
}

// countParked adds a send to those of the connection, or with -1 removes it.
func (cs *sendConn) countParked(sign int64, req *codec.Command) {
	bytes := sign * int64(len(req.Body))
	cs.svc.gate.Count(&cs.own.Sender, sign, bytes)
	cs.svc.SendBytes.Add(bytes)
}

// maxParked bounds the parked sends of a connection. At the limit the connection is not read until some are served,
// and after parkPatience the send is refused. Their bytes count among those that wait to be stored.
const (
	maxParked    = 4096
	parkPatience = 2 * time.Second
)

// take removes and returns all parked sends. If there are none, the reader serves sends itself again.
func (p parkedSends) take() []*codec.Command {
	cs := p.cs
	cs.Mu.Lock()
	defer cs.Mu.Unlock()
	all := cs.Parked
	cs.Parked = nil
	if len(all) == 0 {
		cs.parking.Store(false)
	}
	return all
}

// Run implements job: it serves parked sends in order until none is left.
func (p parkedSends) Run() {
	svc := p.cs.svc
	for all := p.take(); len(all) > 0; all = p.take() {
		svc.createTopics(p.cs, all)
		for _, req := range all {
			p.unpark(req)
			svc.sendSlowly(p.cs, req)
		}
	}
}

// Refuse implements job: it answers all parked sends with SYSTEM_BUSY.
func (p parkedSends) Refuse(cause string) {
	for all := p.take(); len(all) > 0; all = p.take() {
		for _, req := range all {
			p.unpark(req)
			p.cs.svc.refuseSend(p.cs, req, reject.New(protocol.ResponseSystemBusy, cause))
		}
	}
}

// createTopics creates the topics that several sends wait for, so that they wait for the disk once.
func (svc *Service) createTopics(cs *sendConn, reqs []*codec.Command) {
	if len(reqs) == 1 {
		return
	}
	var wishes []metadata.TopicWish
	for _, req := range reqs {
		var h codec.SendHeader
		if codec.ParseSendHeader(req, &h) != nil {
			continue
		}
		topic, no := svc.checkSend(cs, &h)
		if topic == nil && no == nil && svc.checkRights(svc.meta.Caller(cs.Wire, req), req, &h) == nil {
			wish := metadata.TopicWish{
				Topic:           string(h.Topic),
				DefaultTopic:    string(h.DefaultTopic),
				ClientQueueNums: h.DefaultTopicQueueNums,
				Unit:            h.UnitMode,
			}
			wishes = append(wishes, wish)
		}
	}
	defer svc.mux.StepAside(rpc.FamilySend).Return()
	svc.meta.Topics.CreateAllOnSend(svc.Tasks.Context(), wishes)
}

// sendSlowly is ServeSend where blocking is allowed.
func (svc *Service) sendSlowly(cs *sendConn, req *codec.Command) {
	// A panic costs this request only: the caller has more sends of the connection to serve.
	defer func() {
		if p := recover(); p != nil {
			cs.Wire.Panicked(req, p)
		}
	}()

	var h codec.SendHeader
	if err := codec.ParseSendHeader(req, &h); err != nil {
		svc.refuseSend(cs, req, reject.New(protocol.ResponseSystemError, err.Error()))
		return
	}
	if names.IsOfGroup(h.Topic) && !h.Batch {
		h.Properties = svc.meta.NameOwnTopic(h.Topic, h.Properties)
	}
	if no := svc.checkRights(svc.meta.Caller(cs.Wire, req), req, &h); no != nil {
		svc.refuseSend(cs, req, no)
		return
	}

	led := svc.lead.TakesSends()
	op, no := func() (*sendOp, *reject.Error) {
		found, no := svc.checkSend(cs, &h)
		if no != nil {
			return nil, no
		}
		var topic *protocol.TopicConfig
		if found != nil {
			topic = &found.Config
		} else if topic, no = svc.createTopic(&h); no != nil {
			return nil, no
		}
		if group, isRetry := strings.CutPrefix(topic.TopicName, message.RetryPrefix); isRetry {
			return svc.prepareRetry(cs, req, &h, group, topic)
		}
		return svc.prepareSend(cs, req, &h, topic, svc.Stats.Topic(h.Topic), asSent)
	}()

	if no != nil {
		switch {
		case svc.forwardSlowly(cs, req, &h):
		case !led && svc.lead.TakesSends(): // this node has become the leader since the check
			svc.sendSlowly(cs, req)
		default:
			svc.refuseSend(cs, req, no)
		}
		return
	}
	cs.submitAlone(op)
}

// createTopic creates the topic of a message from the template in the request. A retry topic is created even where
// automatic creation is off.
func (svc *Service) createTopic(h *codec.SendHeader) (*protocol.TopicConfig, *reject.Error) {
	defer svc.mux.StepAside(rpc.FamilySend).Return()
	ctx := svc.Tasks.Context()
	term := svc.lead.Term()
	topic, err := svc.meta.Topics.CreateOnSend(ctx,
		string(h.Topic), string(h.DefaultTopic), h.DefaultTopicQueueNums, h.UnitMode)
	if errors.Is(err, metadata.ErrTopicNotExist) {
		if group, isRetry := strings.CutPrefix(string(h.Topic), message.RetryPrefix); isRetry {
			topic, err = svc.meta.Topics.CreateRetry(ctx, group, 1, false, h.UnitMode)
		}
	}

	switch {
	case errors.Is(err, metadata.ErrTopicNotExist):
		return nil, noTopic(h.Topic)
	case errors.As(err, new(*memory.LackError)):
		return nil, reject.Of(err)
	case topic == nil && err != nil:
		return nil, reject.New(protocol.ResponseInvalidParameter, err.Error())
	case err != nil:
		return nil, reject.New(protocol.ResponseSystemError, "the topic is created but could not be saved: "+err.Error())
	case !svc.lead.WritesIn(term): // consumers would find no topic for the message
		return nil, reject.Of(lead.ErrNotWriting)
	}
	return topic, nil
}

// versionMaxReconsume is the first client version whose maxReconsumeTimes counts (V3_4_9).
const versionMaxReconsume = 121

// prepareRetry makes the record of a message that a consumer sends to its retry topic because it could
// not send it back. Above the group's limit, or while the group consumes in order, it goes to the dead
// letters.
func (svc *Service) prepareRetry(
	cs *sendConn,
	req *codec.Command,
	h *codec.SendHeader,
	group string,
	topic *protocol.TopicConfig,
) (*sendOp, *reject.Error) {
	config := svc.meta.Groups.Find(group)
	if config == nil {
		return nil, reject.New(protocol.ResponseSubscriptionGroupNotExist, "subscription group not exist, "+group)
	}
	limit := config.RetryLimit()
	if req.Version >= versionMaxReconsume && h.HasMaxReconsume {
		limit = h.MaxReconsumeTimes
	}
	if h.ReconsumeTimes <= limit && !svc.clients.Locks.HasUnexpired(group) {
		return svc.prepareSend(cs, req, h, topic, svc.Stats.Topic(h.Topic), asSent)
	}

	dead, err := svc.meta.Topics.CreateDLQ(group)
	if err != nil {
		return nil, reject.New(protocol.ResponseSystemError, "the dead-letter topic could not be created: "+err.Error())
	}
	return svc.prepareSend(cs, req, h, dead, svc.Stats.Topic(h.Topic), toDeadLetters)
}
