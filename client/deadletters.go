package client

import (
	"context"
	"fmt"
	"time"

	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// ConsumeAgain makes the broker that stores m, such as a dead letter of the group, deliver it to the group once more,
// a second from now. Other groups do not get it. If the group fails again, the message is a dead letter again.
//
// In a group of lite topics the subscribers of its lite topic get it. The error is [ErrNotFound] if that lite topic no
// longer has the message.
func (a *Admin) ConsumeAgain(ctx context.Context, group string, m *MessageExt) error {
	ctx, cancel := boundedBy(ctx, adminTimeout)
	defer cancel()
	const soon = 1 // the first delay level
	h := &codec.SendBackHeader{
		Group:             group,
		Offset:            m.CommitLogOffset,
		DelayLevel:        soon,
		OriginMsgID:       m.OffsetID(),
		OriginTopic:       m.Topic,
		MaxReconsumeTimes: new(int32(m.ReconsumeTimes + 1)),
	}
	_, err := a.callHolder(ctx, m, codec.RequestConsumerSendMsgBack, h)
	if hasCode(err, protocol.ResponseNoMessage) {
		return fmt.Errorf("%w: %w", ErrNotFound, err)
	}
	return err
}

// Resent reports whether a dead letter was already sent to its group again, by [Admin.ConsumeAgain] of any tool.
// Call it before ConsumeAgain to avoid sending a letter twice.
//
// The answer comes from the log: a message that a group gets again first waits in the topic of delayed messages, with
// its unique key. A message that failed once more is a new dead letter, which counts as not sent again.
func (a *Admin) Resent(ctx context.Context, group string, letter *MessageExt) (bool, error) {
	ctx, cancel := boundedBy(ctx, adminTimeout)
	defer cancel()

	key := letter.UniqueKey()
	h := &codec.QueryMessageHeader{
		Topic:          message.TopicSchedule,
		Key:            key,
		MaxNum:         uniqueKeyCopies,
		UniqueKey:      true,
		BeginTimestamp: letter.StoreTime.Add(-time.Second).UnixMilli(),
		EndTimestamp:   1<<63 - 1,
	}
	resp, err := a.callHolder(ctx, letter, codec.RequestQueryMessage, h)
	if hasCode(err, protocol.ResponseQueryNotFound) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("dead letter %s of consumer group %s: it is not known whether it was sent again: %w",
			letter.ID(), group, err)
	}

	// Copies before the letter are the retries that led to it, and other groups retry under the same key.
	copies, err := DecodeMessages(resp.Body, letter.Queue.BrokerName)
	for _, m := range copies {
		if m.CommitLogOffset <= letter.CommitLogOffset || m.UniqueKey() != key {
			continue
		}
		if m.Property(message.PropRealTopic) == message.RetryPrefix+group {
			return true, nil
		}
	}
	return false, err
}

// callHolder calls the master of the broker that stores m.
func (a *Admin) callHolder(
	ctx context.Context,
	m *MessageExt,
	code codec.RequestCode,
	header any,
) (*codec.Command, error) {
	if a.c.routes.master(m.Queue.BrokerName) == "" { // the client may not have used the topic yet
		if _, err := a.c.refreshRoute(ctx, m.Topic); err != nil {
			return nil, err
		}
	}
	return a.c.callMaster(ctx, m.Queue.BrokerName, code, header, nil)
}
