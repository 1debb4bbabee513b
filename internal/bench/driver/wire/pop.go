package wire

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"time"

	"rmq/internal/bench/harness"
	"rmq/internal/lab/cluster"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/message"
	"rmq/remoting/protocol"
)

// Pop describes a consumer that pops from all queues of a topic.
type Pop struct {
	Broker, Group, Topic string
	Most                 int32 // messages of a batch
	Poll, Invisible      time.Duration
	Ack                  string // level of [harness.FactorAck]
}

// pops reports whether the consumers pop instead of pulling.
func (s *session) pops() bool {
	return s.driver.GRPC != nil || s.cell.Cell.Extra[harness.FactorAck] != ""
}

// startPops starts the consumers of one group. Each keeps a pop open at every master.
func (t *tail) startPops(ctx context.Context, group, consumers int) error {
	for master := range t.s.cluster.brokers {
		if err := t.popFrom(ctx, master, group, consumers); err != nil {
			return err
		}
	}
	return nil
}

// popFrom starts the pops of one group at one master.
func (t *tail) popFrom(ctx context.Context, master, group, consumers int) error {
	s := t.s
	addr := s.cluster.brokers[master]
	p := Pop{
		Broker:    s.cluster.masterName(master),
		Group:     fmt.Sprintf("rmqbench-pop-%d", group+1),
		Topic:     s.cell.Topics[0],
		Most:      tailCount,
		Poll:      tailSuspend,
		Invisible: time.Hour, // no message comes twice
		Ack:       s.cell.Cell.Extra[harness.FactorAck],
	}
	req := codec.NewRequest(codec.RequestUpdateAndCreateSubscriptionGroup)
	req.Body = codec.EncodeBody(protocol.NewSubscriptionGroupConfig(p.Group))
	if err := cluster.Ask(ctx, s.client, addr, req, nil); err != nil {
		return fmt.Errorf("make consumer group %s: %w", p.Group, err)
	}

	for range consumers {
		pop, err := t.connectPop(ctx, master, p)
		if err != nil {
			return err
		}
		take := s.cell.GroupConsumer(group)
		t.g.Go(p.Group, func(ctx context.Context) error {
			for {
				n, err := pop(ctx, take)
				if err != nil {
					err = fmt.Errorf("consumer of %s: %w", p.Topic, err)
					t.failed.CompareAndSwap(nil, &err)
					return err
				}
				t.consumed[group].Add(int64(n))
			}
		})
	}
	return nil
}

// popFunc is [Port.Pop].
type popFunc func(ctx context.Context, take func(body []byte)) (int, error)

// connectPop connects one consumer.
func (t *tail) connectPop(ctx context.Context, master int, p Pop) (popFunc, error) {
	if t.s.driver.GRPC != nil {
		port, err := t.s.dialPort(master, p)
		if err != nil {
			return nil, err
		}
		return port.Pop, nil
	}
	conn, err := t.s.client.Dial(ctx, t.s.cluster.brokers[master])
	if err != nil {
		return nil, err
	}
	t.conns = append(t.conns, conn)
	return func(ctx context.Context, take func([]byte)) (int, error) {
		return p.overRemoting(ctx, conn, take)
	}, nil
}

// overRemoting pops one batch, and acknowledges it with one request.
func (p Pop) overRemoting(ctx context.Context, conn *remoting.Conn, take func([]byte)) (n int, err error) {
	req := codec.RequestWith(codec.RequestPopMessage, codec.PopMessageHeader{
		ConsumerGroup:  p.Group,
		Topic:          p.Topic,
		QueueID:        -1,
		MaxMsgNums:     p.Most,
		InvisibleTime:  p.Invisible.Milliseconds(),
		PollTime:       p.Poll.Milliseconds(),
		BornTime:       time.Now().UnixMilli(),
		ExpressionType: "TAG",
		Expression:     "*",
	})
	resp, err := conn.Call(ctx, req)
	if err != nil || resp.Code == int32(protocol.ResponsePollingTimeout) {
		return 0, err
	}
	var h codec.PopMessageResponse
	if err := errors.Join(resp.Err(), codec.DecodeExt(resp, &h)); err != nil {
		return 0, err
	}

	// The response has a run of consecutive messages for each queue.
	var acks []codec.BatchAck
	var runs []int
	var m message.Record
	for rest := resp.Body; len(rest) > 0; rest = rest[m.Size:] {
		if err := message.ParseRecord(rest, &m); err != nil {
			return n, err
		}
		take(m.Body)
		n++
		if len(acks) == 0 || acks[len(acks)-1].QueueID != m.QueueID {
			runs = append(runs, 0)
			acks = append(acks, codec.BatchAck{
				ConsumerGroup: p.Group,
				Topic:         p.Topic,
				Retry:         "0",
				StartOffset:   m.QueueOffset,
				QueueID:       m.QueueID,
				ReviveQueueID: h.ReviveQid,
				PopTime:       h.PopTime,
				InvisibleTime: h.InvisibleTime,
			})
		}
		runs[len(runs)-1]++
	}
	if p.Ack == harness.AckNone {
		return n, nil
	}

	for i, length := range runs {
		bits := make([]byte, (length+7)/8)
		for bit := range length {
			bits[bit/8] |= 1 << (bit % 8)
		}
		acks[i].BitSet = base64.StdEncoding.EncodeToString(bits)
	}
	req = codec.NewRequest(codec.RequestBatchAckMessage)
	req.Body = codec.EncodeBody(codec.BatchAckBody{BrokerName: p.Broker, Acks: acks})
	if resp, err = conn.Call(ctx, req); err != nil {
		return n, err
	}
	return n, resp.Err()
}
