package proxy

import (
	"cmp"
	"context"
	"encoding/base64"
	"strings"

	"rmq/internal/wire/codec"
	v2 "rmq/internal/wire/v2"
	"rmq/message"
)

// EndTransaction implements v2.MessagingServiceServer.
func (s *Server) EndTransaction(
	ctx context.Context,
	req *v2.EndTransactionRequest,
) (*v2.EndTransactionResponse, error) {
	return &v2.EndTransactionResponse{Status: s.endTransaction(ctx, req)}, nil
}

// endTransaction does the work of EndTransaction, and returns the status for its answer.
func (s *Server) endTransaction(ctx context.Context, req *v2.EndTransactionRequest) *v2.Status {
	c, no := s.changer(ctx)
	if no != nil {
		return no
	}
	defer c.changing.Done()

	// The id has the broker and the position of the half message, so this node needs no state of the transaction.
	h, ok := parseHalf(req.GetTransactionId())
	if !ok {
		return statusf(v2.Code_INVALID_TRANSACTION_ID,
			"%.80q is not the id of a transaction that this broker has begun", req.GetTransactionId())
	}
	id, err := message.ParseID(h.id)
	if err != nil {
		return statusf(v2.Code_INVALID_TRANSACTION_ID, "the id of the transaction has no place in the log: %v", err)
	}

	var outcome message.SysFlag
	switch req.GetResolution() {
	case v2.TransactionResolution_COMMIT:
		outcome = message.FlagCommit
	case v2.TransactionResolution_ROLLBACK:
		outcome = message.FlagRollback
	default:
		// The outcome is not known yet. The broker will check the transaction later.
		return statusOK
	}

	topic := c.topicName(ctx, req.GetTopic(), routeAge)
	end := codec.RequestWith(codec.RequestEndTransaction, codec.EndTransactionHeader{
		Topic:                topic,
		ProducerGroup:        topic,
		TranStateTableOffset: h.offset,
		CommitLogOffset:      id.Pos,
		CommitOrRollback:     int32(outcome),
		FromTransactionCheck: req.GetSource() == v2.TransactionSource_SOURCE_SERVER_CHECK,
		MsgID:                h.key,
		TransactionID:        h.key,
		BrokerName:           h.broker,
	})
	_, st := s.callLeader(ctx, c, topic, h.broker, true, end)
	return st
}

// recover forwards a broker's check of a transaction to the client. Without an answer the broker checks again.
func (c *client) recover(req *codec.Command) {
	var h codec.CheckTransactionStateHeader
	var m message.Record
	// The message will wait in the client's queue, and the connection reuses its buffer.
	req = req.Clone()
	if codec.DecodeExt(req, &h) != nil || message.ParseRecord(req.Body, &m) != nil {
		return
	}
	if real := m.Properties.Get(message.PropRealTopic); len(real) > 0 {
		m.Topic = real
	}

	id := half{
		broker: h.BrokerName,
		id:     h.OffsetMsgID,
		offset: h.TranStateTableOffset,
		key:    h.TransactionID,
	}
	limit := int(c.s.broker.Config().MaxMessageSize)
	check := &v2.RecoverOrphanedTransactionCommand{
		Message:       messageOf(&m, c.current().namespace, limit),
		TransactionId: id.String(),
	}
	err := c.tell(&v2.TelemetryCommand{
		Command: &v2.TelemetryCommand_RecoverOrphanedTransactionCommand{
			RecoverOrphanedTransactionCommand: check,
		},
	})
	if err != nil {
		c.s.log.Debug("a producer was not asked how a transaction has ended", "client", c.id, "err", err)
		c.notAsked(string(m.Topic), &h)
	}
}

// notAsked reports a check that the broker must not count. To any other broker this is an unknown outcome.
func (c *client) notAsked(topic string, check *codec.CheckTransactionStateHeader) {
	req := codec.RequestWith(codec.RequestEndTransaction, codec.EndTransactionHeader{
		Topic:                topic,
		ProducerGroup:        topic,
		TranStateTableOffset: check.TranStateTableOffset,
		CommitLogOffset:      check.CommitLogOffset,
		FromTransactionCheck: true,
		MsgID:                check.MsgID,
	})
	req.Add(codec.ExtNotAsked, "true")
	c.s.group.TryGo("not asked", func(ctx context.Context) error {
		c.s.callLeader(ctx, c, topic, check.BrokerName, true, req) // after an error the check counts
		return nil
	})
}

// RecallMessage implements v2.MessagingServiceServer.
func (s *Server) RecallMessage(
	ctx context.Context,
	req *v2.RecallMessageRequest,
) (*v2.RecallMessageResponse, error) {
	c, no := s.changer(ctx)
	if no != nil {
		return &v2.RecallMessageResponse{Status: no}, nil
	}
	defer c.changing.Done()

	topic := c.topicName(ctx, req.GetTopic(), routeAge)
	recall := codec.RequestWith(codec.RequestRecallMessage, codec.RecallMessageHeader{
		Group:  topic,
		Topic:  topic,
		Handle: req.GetRecallHandle(),
	})
	named := recallBroker(req.GetRecallHandle())
	broker := cmp.Or(named, s.broker.Config().BrokerName)
	resp, st := s.callLeader(ctx, c, topic, broker, true, recall)

	answer := &v2.RecallMessageResponse{Status: st}
	if answer.Status.Code == v2.Code_OK {
		answer.MessageId = resp.GetString("msgId")
	}
	return answer, nil
}

// recallBroker returns the name of the broker that has the message of a recall handle. It returns "" for a malformed
// handle, which any broker can refuse.
func recallBroker(handle string) string {
	plain, err := base64.URLEncoding.DecodeString(handle)
	f := strings.Split(string(plain), " ")
	if err == nil && len(f) > 2 {
		return f[2]
	}
	return ""
}
