package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// MaxOffset returns the offset after the newest message of a queue. While the queue has no master, this and the other
// offset queries go to one of its slaves, as pulls do.
func (c *Client) MaxOffset(ctx context.Context, q MessageQueue) (int64, error) {
	h := queueHeader(q)
	return offsetOf(c.callReplica(ctx, q, codec.RequestGetMaxOffset, h))
}

// MinOffset returns the offset of the oldest message of a queue.
func (c *Client) MinOffset(ctx context.Context, q MessageQueue) (int64, error) {
	h := queueHeader(q)
	return offsetOf(c.callReplica(ctx, q, codec.RequestGetMinOffset, h))
}

// OffsetAt returns the offset of the first message stored at t or later, or the end of the queue if all are older.
func (c *Client) OffsetAt(ctx context.Context, q MessageQueue, t time.Time) (int64, error) {
	h := &codec.SearchOffsetHeader{
		Topic:     q.Topic,
		QueueID:   q.QueueID,
		Timestamp: t.UnixMilli(),
	}
	return offsetOf(c.callReplica(ctx, q, codec.RequestSearchOffsetByTimestamp, h))
}

// EarliestStoreTime returns the store time of the oldest message of a queue, [ErrNotFound] for an empty queue.
func (c *Client) EarliestStoreTime(ctx context.Context, q MessageQueue) (time.Time, error) {
	resp, err := c.callQueue(ctx, q, codec.RequestGetEarliestMsgStoreTime, queueHeader(q))
	h, err := header[codec.EarliestStoreTimeResponse](resp, err)
	if err != nil {
		return time.Time{}, err
	}
	if h.Timestamp < 0 {
		return time.Time{}, fmt.Errorf("queue %s: no message: %w", q, ErrNotFound)
	}
	return time.UnixMilli(h.Timestamp), nil
}

// CommittedOffset returns the next offset of a group in a queue. A group that never committed gets [ErrNotFound], or
// 0 if the broker lets it begin there, as in a young queue. While the queue has no master, a slave answers.
func (c *Client) CommittedOffset(ctx context.Context, group string, q MessageQueue) (int64, error) {
	h := &codec.QueryOffsetHeader{
		ConsumerGroup: group,
		Topic:         q.Topic,
		QueueID:       q.QueueID,
	}
	resp, err := c.callReplica(ctx, q, codec.RequestQueryConsumerOffset, h)
	if hasCode(err, protocol.ResponseQueryNotFound) {
		return 0, fmt.Errorf("offset of consumer group %s in queue %s: %w", group, q, ErrNotFound)
	}
	return offsetOf(resp, err)
}

// offsetOf decodes the answer to an offset query.
func offsetOf(resp *codec.Command, err error) (int64, error) {
	h, err := header[codec.OffsetResponse](resp, err)
	if err != nil {
		return 0, err
	}
	return h.Offset, nil
}

// CommitOffset stores the next offset of a group in a queue, even a lower one than before. It goes to the master, or
// to a slave while there is none.
func (c *Client) CommitOffset(ctx context.Context, group string, q MessageQueue, offset int64) error {
	h := commitHeader(group, q, offset)
	_, err := c.callReplica(ctx, q, codec.RequestUpdateConsumerOffset, h)
	return err
}

func queueHeader(q MessageQueue) *codec.QueueHeader {
	return &codec.QueueHeader{
		Topic:     q.Topic,
		QueueID:   q.QueueID,
		Committed: true,
	}
}

func commitHeader(group string, q MessageQueue, offset int64) *codec.UpdateOffsetHeader {
	return &codec.UpdateOffsetHeader{
		ConsumerGroup: group,
		Topic:         q.Topic,
		QueueID:       q.QueueID,
		CommitOffset:  offset,
	}
}

// callQueue calls the master of q. It fetches the topic's route first if necessary.
func (c *Client) callQueue(
	ctx context.Context,
	q MessageQueue,
	code codec.RequestCode,
	header any,
) (*codec.Command, error) {
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	if c.routes.master(q.BrokerName) == "" {
		if _, err := c.route(ctx, q.Topic); err != nil {
			return nil, err
		}
	}

	addr := c.routes.master(q.BrokerName)
	resp, err := c.callMaster(ctx, q.BrokerName, code, header, nil)
	answered := err == nil || errors.As(err, new(*protocol.RemoteError))
	if answered || ctx.Err() != nil {
		return resp, err
	}

	// The broker may be back at another address, and routes of topics that are not in use are not refreshed.
	_, routeErr := c.refreshRoute(ctx, q.Topic)
	if routeErr != nil || c.routes.master(q.BrokerName) == addr {
		return resp, err
	}
	return c.callMaster(ctx, q.BrokerName, code, header, nil)
}

// callReplica is like callQueue, but falls back to a slave while there is no master, since groups then read its copy
// (RemoteBrokerOffsetStore, MQClientInstance.findBrokerAddressInAdmin).
func (c *Client) callReplica(
	ctx context.Context,
	q MessageQueue,
	code codec.RequestCode,
	header any,
) (*codec.Command, error) {
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	resp, err := c.callQueue(ctx, q, code, header)
	if !errors.Is(err, ErrNoBroker) {
		return resp, err
	}
	addr, _ := c.routes.replica(q.BrokerName, protocol.MasterID)
	if addr == "" {
		return nil, err
	}
	return c.call(ctx, addr, code, header, nil)
}

// ConsumeFrom is the start of a new consumer group. A queue that appears later is always read from its beginning.
type ConsumeFrom int

const (
	// FromLast begins with the messages that arrive after the start. In a young topic it may still begin at 0:
	// the broker decides that.
	FromLast ConsumeFrom = iota
	// FromFirst begins with the oldest message.
	FromFirst
	// FromTime begins with the first message stored at a given time or later.
	FromTime
)

// String returns Java's name for f, which heartbeats carry.
func (f ConsumeFrom) String() string {
	switch f {
	case FromLast:
		return "CONSUME_FROM_LAST_OFFSET"
	case FromFirst:
		return "CONSUME_FROM_FIRST_OFFSET"
	case FromTime:
		return "CONSUME_FROM_TIMESTAMP"
	}
	return fmt.Sprintf("ConsumeFrom(%d)", int(f))
}

// startOffset returns the first offset for a consumer without a committed one
// (RebalancePushImpl.computePullFromWhere).
func (c *Client) startOffset(
	ctx context.Context,
	group string,
	q MessageQueue,
	from ConsumeFrom,
	at time.Time,
) (int64, error) {
	retry := q.Topic == message.RetryPrefix+group
	switch {
	case from == FromFirst, retry:
		return 0, nil
	case from == FromLast:
		return c.MaxOffset(ctx, q)
	default:
		return c.OffsetAt(ctx, q, at)
	}
}
