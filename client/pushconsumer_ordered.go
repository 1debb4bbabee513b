package client

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"rmq/internal/wire/codec"
)

// consumeInOrder gives the messages of one queue to the handler in order, while the queue is locked for this
// client (ConsumeMessageOrderlyService).
func (p *PushConsumer) consumeInOrder(ctx context.Context, aq *assignedQueue) {
	all := gate(p.slots)
	topic := gate(p.tasks.slotsOf(aq.pq.queue.Topic))
	for ctx.Err() == nil {
		if !p.mayConsume(aq) {
			sleep(ctx, lockDelay)
			continue
		}

		msgs := aq.pq.take(p.opt.BatchSize, time.Now())
		if len(msgs) == 0 {
			select {
			case <-ctx.Done():
			case <-aq.arrived:
			}
			continue
		}

		// Each queue has its own goroutine, so the slots keep the number of running handlers within Concurrency.
		if topic.enter(ctx) != nil {
			return
		}
		var rest time.Duration
		if all.enter(ctx) == nil {
			rest = p.consumeBatch(aq, msgs)
			all.leave()
		}
		topic.leave()
		if rest > 0 {
			sleep(ctx, rest)
		}
	}
}

// mayConsume reports whether the queue is locked for this client. Broadcast groups need no lock.
func (p *PushConsumer) mayConsume(aq *assignedQueue) bool {
	return p.opt.Model == Broadcasting || aq.pq.locked(time.Now())
}

// consumeBatch calls the handler with messages of one queue and returns the pause before the next call. The handler's
// context outlives the queue's, so that a handler can finish after a rebalance has taken the queue away.
func (p *PushConsumer) consumeBatch(aq *assignedQueue, msgs []*MessageExt) (rest time.Duration) {
	began := time.Now()
	ctx := p.work.Context()
	err := p.handle(ctx, msgs)
	p.stats.consumed(msgs[0].Topic, len(msgs), time.Since(began), err, time.Now())

	if aq.pq.isDropped() {
		// Another member has the queue by now, and gets these messages again.
		return 0
	}
	if err == nil {
		p.finish(aq, msgs)
		return 0
	}

	from := 0
	rest = time.Second
	if r, ok := errors.AsType[*RetryError](err); ok {
		from = min(max(r.From, 0), len(msgs))
		if r.After != 0 {
			rest = r.After
		}
	}
	rest = min(max(rest, 10*time.Millisecond), 30*time.Second)
	p.finish(aq, msgs[:from])
	p.c.opt.Logger.Info("handler failed, queue rests",
		"group", p.opt.Group, "queue", aq.pq.queue, "err", err)

	failed := msgs[from:]
	if len(failed) == 0 {
		return 0
	}
	if p.opt.Model == Clustering && p.exhausted(ctx, aq, failed[0]) {
		failed = failed[1:]
		rest = 0
	}
	aq.pq.putBack(failed)
	return rest
}

// exhausted counts one more attempt at a message. After the last one it sends the message to the retry topic, where
// the broker files it as a dead letter, and returns true. Later messages of the batch are not counted, because they
// may not have failed.
func (p *PushConsumer) exhausted(ctx context.Context, aq *assignedQueue, m *MessageExt) bool {
	limit := p.opt.MaxReconsumeTimes
	if limit < 0 {
		limit = math.MaxInt32
	}
	if m.ReconsumeTimes < limit {
		m.ReconsumeTimes++
		return false
	}

	if err := p.resend(ctx, m, 3+m.ReconsumeTimes, limit); err != nil {
		p.c.opt.Logger.Warn("message not sent to the dead letters",
			"group", p.opt.Group, "queue", m.Queue, "offset", m.QueueOffset, "err", err)
		return false
	}
	p.finish(aq, []*MessageExt{m})
	return true
}

// keepLocks renews the locks of all queues, which brokers forget after 60 s.
func (p *PushConsumer) keepLocks(ctx context.Context) error {
	for pause := p.opt.LockInterval; sleep(ctx, pause); {
		p.locking.Lock()
		if len(p.owed) > 0 {
			p.returnLocks(ctx)
		}
		queues := p.Assigned()
		got := p.c.lock(ctx, p.opt.Group, queues)
		pause = p.opt.LockInterval
		if len(got) < len(queues) || len(p.owed) > 0 {
			pause = min(pause, p.opt.ErrorDelay)
		}
		p.locking.Unlock()

		mine := map[MessageQueue]bool{}
		for _, q := range got {
			mine[q] = true
		}
		now := time.Now()
		for _, q := range queues {
			aq := p.find(q)
			if aq == nil || ctx.Err() != nil {
				continue
			}
			if !mine[q] {
				p.c.opt.Logger.Warn("queue is not locked: another client has it, or its broker does not respond",
					"group", p.opt.Group, "queue", q)
			}
			aq.pq.setLocked(mine[q], now)
		}
	}
	return nil
}

// lock locks queues at their brokers, and returns those that this client may now consume alone.
func (c *Client) lock(ctx context.Context, group string, queues []MessageQueue) (locked []MessageQueue) {
	var mu sync.Mutex
	err := eachBroker(queues, func(_ string, queues []MessageQueue) error {
		got, err := decode[codec.LockBatchResponseBody](c.callLocks(ctx, codec.RequestLockBatchMQ, group, queues))
		if err == nil {
			mu.Lock()
			defer mu.Unlock()
			locked = append(locked, got.LockOKMQSet...)
		}
		return err
	})
	if err != nil && ctx.Err() == nil {
		c.opt.Logger.Warn("queues not locked", "group", group, "err", err)
	}
	return locked
}

// unlock releases the locks of queues, and returns those whose broker has not answered.
func (c *Client) unlock(ctx context.Context, group string, queues []MessageQueue) (left []MessageQueue) {
	var mu sync.Mutex
	err := eachBroker(queues, func(_ string, queues []MessageQueue) error {
		_, err := c.callLocks(ctx, codec.RequestUnlockBatchMQ, group, queues)
		if err != nil {
			mu.Lock()
			defer mu.Unlock()
			left = append(left, queues...)
		}
		return err
	})
	if err != nil {
		c.opt.Logger.Warn("queues not unlocked: they are free in 60 s at the latest", "group", group, "err", err)
	}
	return left
}

// callLocks locks or unlocks queues of one broker.
func (c *Client) callLocks(ctx context.Context, code codec.RequestCode, group string, queues []MessageQueue) (*codec.Command, error) {
	broker := queues[0].BrokerName
	if c.isSilent(broker) {
		return nil, fmt.Errorf("broker %s: %w", broker, errSilent)
	}
	body := codec.EncodeBody(codec.LockBatchBody{ClientID: c.id, ConsumerGroup: group, MQSet: queues})
	return c.callMaster(ctx, broker, code, nil, body)
}
