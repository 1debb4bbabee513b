package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"rmq/internal/lab/repeat"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// Topics are the topics of a load, on brokers of rmq or Apache.
type Topics struct {
	Client *remoting.Client
	Names  []string
	Queues int // of each
}

// Make makes the topics on one broker, many at a time. Those that are there already stay as they are.
func (t Topics) Make(ctx context.Context, addr, attributes string) error {
	const few = 32
	if len(t.Names) > few {
		// Apache's broker saves and registers its table for each request. Older ones take no lists.
		err := t.makeLists(ctx, addr)
		refused, ok := errors.AsType[*protocol.RemoteError](err)
		if !ok || refused.Code != protocol.ResponseRequestCodeNotSupported {
			return err
		}
	}

	// Requests that wait together share one save of the broker's topic table.
	const together = 64
	return repeat.Each(ctx, "topics", together, len(t.Names), func(ctx context.Context, i int) error {
		req := codec.RequestWith(codec.RequestUpdateAndCreateTopic, codec.CreateTopicHeader{
			Topic:           t.Names[i],
			DefaultTopic:    "TBW102",
			ReadQueueNums:   int32(t.Queues),
			WriteQueueNums:  int32(t.Queues),
			Perm:            protocol.PermRead | protocol.PermWrite,
			TopicFilterType: "SINGLE_TAG",
			Attributes:      attributes,
		})
		if _, err := Call(ctx, t.Client, addr, req); err != nil {
			return fmt.Errorf("make topics at %s: %w", addr, err)
		}
		return nil
	})
}

// makeLists makes the topics on one broker, thousands with one request.
func (t Topics) makeLists(ctx context.Context, addr string) error {
	const together = 20_000
	for some := range slices.Chunk(t.Names, together) {
		var list codec.TopicConfigList
		for _, topic := range some {
			config := protocol.NewTopicConfig(topic, int32(t.Queues))
			list.TopicConfigList = append(list.TopicConfigList, config)
		}

		req := codec.NewRequest(codec.RequestUpdateAndCreateTopicList)
		req.Body = codec.EncodeBody(list)
		if _, err := Call(ctx, t.Client, addr, req); err != nil {
			return fmt.Errorf("make topics at %s: %w", addr, err)
		}
	}
	return nil
}

// Queue is a queue of [Topics]. N counts them over all topics.
type Queue struct {
	N     int
	Topic string
	ID    int32
}

// EachQueue calls f for every queue, some at a time. Each call has a connection with addr to itself.
func (t Topics) EachQueue(ctx context.Context, addr string, f func(context.Context, *remoting.Conn, Queue) error) error {
	const together = 8
	total := len(t.Names) * t.Queues
	idle := make(chan *remoting.Conn, min(together, total))
	for range cap(idle) {
		conn, err := t.Client.Dial(ctx, addr)
		if err != nil {
			return err
		}
		defer func() { _ = conn.Close() }() // it only read
		idle <- conn
	}
	return repeat.Each(ctx, "queues", together, total, func(ctx context.Context, n int) error {
		conn := <-idle
		defer func() { idle <- conn }()
		q := Queue{N: n, Topic: t.Names[n/t.Queues], ID: int32(n % t.Queues)}
		if err := f(ctx, conn, q); err != nil {
			return fmt.Errorf("read %s/%d from %s: %w", q.Topic, q.ID, addr, err)
		}
		return nil
	})
}

// Ends returns the offset after the last message of every queue, by Queue.N.
func (t Topics) Ends(ctx context.Context, addr string) (ends []int64, err error) {
	ends = make([]int64, len(t.Names)*t.Queues)
	for n := 0; n < len(ends) && err == nil; n++ {
		ends[n], err = QueueEnd(ctx, t.Client, addr, t.Names[n/t.Queues], int32(n%t.Queues))
	}
	return ends, err
}

// QueueEnd is the offset after the last message of a queue.
func QueueEnd(ctx context.Context, client *remoting.Client, addr, topic string, queue int32) (int64, error) {
	req := codec.RequestWith(codec.RequestGetMaxOffset, codec.QueueHeader{Topic: topic, QueueID: queue})
	resp, err := Call(ctx, client, addr, req)
	var h codec.OffsetResponse
	if err == nil {
		err = codec.DecodeExt(resp, &h)
	}
	if err != nil {
		return 0, fmt.Errorf("end of %s/%d at %s: %w", topic, queue, addr, err)
	}
	return h.Offset, nil
}
