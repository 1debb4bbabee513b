package admin

import (
	"context"
	"errors"
	"fmt"
	"time"

	"rmq/engine"
	"rmq/internal/broker/core/clients"
	"rmq/internal/broker/core/lead"
	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/progress"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/message"
	"rmq/remoting/protocol"
)

// How long a client has for an answer that a tool waits for.
const (
	relayWait  = 10 * time.Second
	statusWait = 5 * time.Second
)

// relay passes the request of an administrator to one member of a group, and returns the member's answer.
func (svc *Service) relay(x *rpc.Exchange, group, clientID string, req *codec.Command) error {
	ch := svc.clients.Consumers.Member(group, clientID)
	if ch == nil {
		return reject.Errorf(protocol.ResponseSystemError, "The Consumer <%s> <%s> not online", group, clientID)
	}
	if ch.Version < codec.VersionRelay {
		return reject.Errorf(protocol.ResponseSystemError,
			"The Consumer <%s> Version <%s> too low to finish, please upgrade it to %s",
			clientID, codec.VersionName(ch.Version), codec.VersionName(codec.VersionRelay))
	}

	ctx, cancel := context.WithTimeout(context.Background(), relayWait)
	defer cancel()
	resp, err := ch.Conn.Call(ctx, req)
	if errors.Is(err, remoting.ErrTimeout) || errors.Is(err, context.DeadlineExceeded) {
		return reject.Errorf(protocol.ResponseConsumeMsgTimeout,
			"consumer <%s> <%s> timeout: no response within %s", group, clientID, relayWait)
	}
	if err != nil {
		return reject.Errorf(protocol.ResponseSystemError,
			"invoke consumer <%s> <%s> exception: %s", group, clientID, err)
	}

	x.Resp = codec.NewResponse(x.Req, protocol.ResponseCode(resp.Code), string(resp.Remark))
	for _, f := range resp.Ext {
		x.Resp.AddBytes(string(f.Key), f.Value)
	}
	x.Resp.Body = resp.Body
	return nil
}

// forClient copies the request of an administrator for a client, with its body and ext fields but without its signature.
func forClient(x *rpc.Exchange) *codec.Command {
	req := codec.NewRequest(codec.RequestCode(x.Req.Code))
	for _, f := range x.Req.Ext {
		req.AddBytes(string(f.Key), f.Value)
	}
	acl.RemoveSignature(req)
	req.Body = x.Req.Body
	return req
}

// ConsumerRunningInfo answers 307.
func (svc *Service) ConsumerRunningInfo(x *rpc.Exchange, h *codec.GetConsumerRunningInfoHeader) error {
	return svc.relay(x, h.ConsumerGroup, h.ClientID, forClient(x))
}

// consumeDirectly answers 309: one client consumes one stored message at once; without a client id any
// member of the group.
func (svc *Service) consumeDirectly(x *rpc.Exchange, h *codec.ConsumeMessageDirectlyHeader) error {
	id, err := message.ParseID(h.MsgID)
	if err != nil {
		return reject.Errorf(protocol.ResponseSystemError, "the message id %s: %s", h.MsgID, err)
	}
	if no := svc.meta.Allows(x.Conn, x.Req, id.Pos, acl.Sub); no != nil {
		return no
	}
	if _, err := svc.record(x, id.Pos, ""); err != nil {
		return reject.Errorf(protocol.ResponseSystemError, "can not find message by the offset, %d", id.Pos)
	}

	clientID := h.ClientID
	members := svc.clients.Consumers.Members(h.ConsumerGroup)
	if clientID == "" && len(members) > 0 {
		clientID = members[0].ClientID
	}
	for _, ch := range members {
		if ch.ClientID != clientID {
			continue
		}
		if no := svc.meta.CheckAt(svc.clients.Caller(ch), id.Pos, acl.Sub); no != nil {
			return no
		}
	}

	// The broker's values replace any that the request has.
	req := forClient(x)
	req.Remove("brokerName")
	req.Add("brokerName", svc.Conf().BrokerName)
	if t := svc.meta.Topics.Get(h.Topic); t != nil {
		req.Remove("topicSysFlag")
		req.AddInt("topicSysFlag", int64(t.TopicSysFlag))
	}
	if g := svc.meta.Groups.Get(h.ConsumerGroup); g != nil {
		req.Remove("groupSysFlag")
		req.AddInt("groupSysFlag", int64(g.GroupSysFlag))
	}
	// x.record has put the message into the response, but it is the client that needs it.
	req.Body = x.Resp.Body
	return svc.relay(x, h.ConsumerGroup, clientID, req)
}

// ConsumerStatus answers 223: the offsets that members of a group have in memory, by client.
func (svc *Service) ConsumerStatus(x *rpc.Exchange, h *codec.GetConsumerStatusHeader) error {
	members := svc.clients.Consumers.Members(h.Group)
	if len(members) == 0 {
		return reject.Errorf(protocol.ResponseSystemError, "No Any Consumer online in the consumer group: [%s]", h.Group)
	}

	b := codec.ConsumerStatusBody{
		ConsumerTable: map[string]map[protocol.MessageQueue]int64{},
	}
	for _, ch := range members {
		if h.ClientAddr != "" && h.ClientAddr != ch.ClientID {
			continue
		}
		if ch.Version < codec.VersionResetOffset {
			return reject.Errorf(protocol.ResponseSystemError,
				"the client does not support this feature. version=%s", codec.VersionName(ch.Version))
		}
		table, err := svc.statusOf(ch, h)
		if err != nil {
			svc.Log.Warn("a consumer did not respond to a request for its status",
				"group", h.Group, "client", ch.ClientID, "err", err)
			continue
		}
		b.ConsumerTable[ch.ClientID] = table
	}
	return x.Body(b)
}

// statusOf requests the offsets that one member has in memory. A client of the gRPC port has none, and shares all
// queues with the other members, so it gets those of its group.
func (svc *Service) statusOf(
	ch *clients.ClientChannel,
	h *codec.GetConsumerStatusHeader,
) (map[protocol.MessageQueue]int64, error) {
	if c := svc.meta.Topics.Get(h.Topic); c != nil && ch.Protocol == codec.ClientGRPC {
		table := map[protocol.MessageQueue]int64{}
		for id := range c.ReadQueueNums {
			table[svc.queueOf(h.Topic, id)] = svc.progress.ProgressOf(h.Group, h.Topic, id).Next
		}
		return table, nil
	}

	req := codec.RequestWith(codec.RequestGetConsumerStatusFromClient, codec.QueryConsumeTimeSpanHeader{
		Topic: h.Topic,
		Group: h.Group,
	})
	ctx, cancel := context.WithTimeout(context.Background(), statusWait)
	defer cancel()
	resp, err := ch.Conn.Call(ctx, req)
	if err == nil {
		err = resp.Err()
	}
	if err != nil {
		return nil, err
	}

	var b codec.ConsumerStatusBody
	if err := codec.DecodeBody(resp.Body, &b); err != nil {
		return nil, err
	}
	return b.MessageQueueTable, nil
}

// resetOffset answers 222.
func (svc *Service) resetOffset(x *rpc.Exchange, h *codec.ResetOffsetHeader) error {
	c := svc.meta.Topics.Get(h.Topic)
	switch {
	case !svc.lead.Leads():
		return reject.Errorf(protocol.ResponseSystemError, "Can not reset offset in slave broker")
	case c == nil:
		return reject.Errorf(protocol.ResponseTopicNotExist, "Topic %s does not exist", h.Topic)
	case svc.meta.Groups.Get(h.Group) == nil:
		return reject.Errorf(protocol.ResponseSubscriptionGroupNotExist, "Group %s does not exist", h.Group)
	case !svc.lead.Writes():
		return lead.ErrNotWriting
	case !svc.Conf().ServerSideReset && h.QueueID < 0 && svc.pullsOnly(h.Group, c):
		return svc.resetByClients(x, h, c)
	}

	term := svc.lead.Term()
	table, err := svc.resetTargets(h, c)
	if err != nil {
		return err
	}
	b := codec.ResetOffsetBody{
		OffsetTable: map[protocol.MessageQueue]int64{},
	}
	// Apache's tools send isForce=false with a single queue or a skip too, and mean a move in any direction.
	backOnly := x.Req.GetString("isForce") != "" && !h.IsForce && h.QueueID < 0 && h.Timestamp >= 0
	for id, offset := range table {
		table[id], err = svc.progress.MoveGroup(&progress.GroupMove{
			Group:    h.Group,
			Topic:    h.Topic,
			QueueID:  id,
			To:       clients.Position{Next: offset},
			BackOnly: backOnly,
			HandOut:  true,
		})
		if err != nil {
			return err
		}
		b.OffsetTable[svc.queueOf(h.Topic, id)] = table[id]
	}
	if err := svc.progress.PersistProgress(term); err != nil {
		return err
	}
	svc.Log.Info("offsets reset", "group", h.Group, "topic", h.Topic, "offsets", table)
	return x.Body(b)
}

// pullsOnly reports whether a group pulls all queues of a topic. Only such members can reset their offsets themselves.
func (svc *Service) pullsOnly(group string, topic *protocol.TopicConfig) bool {
	for id := range topic.ReadQueueNums {
		if svc.progress.PopQueue(group, topic.TopicName, id) != nil {
			return false
		}
	}
	return !svc.progress.IsLite(group, topic.TopicName)
}

// resetTargets returns the new offset of each queue.
func (svc *Service) resetTargets(h *codec.ResetOffsetHeader, c *protocol.TopicConfig) (map[int32]int64, error) {
	if h.QueueID >= 0 {
		if h.QueueID >= names.MaxQueueID {
			return nil, reject.Invalidf("queueId %d is not in 0 to %d", h.QueueID, names.MaxQueueID-1)
		}
		low, high, _ := svc.store.Backend.QueueRange(h.Topic, h.QueueID)
		// An offset of -1 means that the request has a time instead.
		if h.Offset != -1 {
			if h.Offset < low || h.Offset > high+1 {
				return nil, reject.Errorf(protocol.ResponseSystemError,
					"Target offset %d not in consume queue range [%d-%d]", h.Offset, low, high)
			}
			return map[int32]int64{h.QueueID: h.Offset}, nil
		}
		offset, err := svc.resetTarget(h.Topic, h.QueueID, h.Timestamp)
		return map[int32]int64{h.QueueID: offset}, err
	}

	table := map[int32]int64{}
	for id := range c.ReadQueueNums {
		offset, err := svc.resetTarget(h.Topic, id, h.Timestamp)
		if err != nil {
			return nil, err
		}
		table[id] = offset
	}
	if len(table) == 0 {
		return nil, reject.Errorf(protocol.ResponseSystemError, "No queues to reset.")
	}
	return table, nil
}

// resetTarget returns the offset of a time, or the end of the queue for a time below 0.
func (svc *Service) resetTarget(topic string, id int32, millis int64) (int64, error) {
	if millis < 0 {
		_, high, _ := svc.store.QueueRange(topic, id)
		return high, nil
	}
	return svc.store.OffsetByTime(topic, id, millis, engine.LowerBound)
}

// resetByClients resets offsets as 4.9 does: it sends the new offsets to every member of the group (220). Offsets move
// forward only with isForce.
func (svc *Service) resetByClients(x *rpc.Exchange, h *codec.ResetOffsetHeader, c *protocol.TopicConfig) error {
	b := codec.ResetOffsetBody{
		OffsetTable: map[protocol.MessageQueue]int64{},
	}
	for id := range c.WriteQueueNums {
		now, ok := svc.clients.Offsets.Query([]byte(h.Group), []byte(h.Topic), id)
		if !ok {
			return reject.Errorf(protocol.ResponseSystemError, "THe consumer group <%s> not exist", h.Group)
		}
		target, err := svc.resetTarget(h.Topic, id, h.Timestamp)
		if err != nil {
			return err
		}
		if !h.IsForce {
			target = min(target, now)
		}
		b.OffsetTable[svc.queueOf(h.Topic, id)] = target
	}

	members := svc.clients.Consumers.Members(h.Group)
	if len(members) == 0 {
		return reject.Errorf(protocol.ResponseConsumerNotOnline,
			"Consumer not online, so can not reset offset, Group: %s Topic: %s Timestamp: %d",
			h.Group, h.Topic, h.Timestamp)
	}
	for _, ch := range members {
		// As in Apache, the members before this one have got their offsets already.
		if ch.Version < codec.VersionResetOffset {
			return reject.Errorf(protocol.ResponseSystemError,
				"the client does not support this feature. version=%s", codec.VersionName(ch.Version))
		}
		req := resetRequest(ch.Language, h, &b)
		if err := ch.Conn.Oneway(req); err != nil {
			return fmt.Errorf("tell %s to reset its offsets: %w", ch.ClientID, err)
		}
	}
	return x.Body(b)
}

// resetRequest returns the request (220) for a client in language l. C++ clients get the offsets as a list.
func resetRequest(l codec.Language, h *codec.ResetOffsetHeader, b *codec.ResetOffsetBody) *codec.Command {
	req := codec.NewRequest(codec.RequestResetConsumerClientOffset)
	req.MarkOneway()
	codec.EncodeExt(req, h)
	if l != codec.CPP {
		req.Body = codec.EncodeBody(b)
		return req
	}
	var list codec.ResetOffsetCBody
	for q, offset := range b.OffsetTable {
		list.OffsetTable = append(list.OffsetTable, codec.QueueOffset{
			MessageQueue: q,
			Offset:       offset,
		})
	}
	req.Body = codec.EncodeBody(list)
	return req
}
