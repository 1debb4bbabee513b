package client

import (
	"context"
	"errors"
	"time"

	"rmq/internal/base/run"
	"rmq/remoting/protocol"
)

// Pauses before the next try.
const (
	fullDelay   = 50 * time.Millisecond // while the cache is full
	lockDelay   = time.Second           // while the queue is not locked
	busyDelay   = 20 * time.Millisecond // after a temporary refusal
	absentDelay = time.Second           // until a heartbeat has brought the subscription to the broker
)

// pull brings the messages of one queue until ctx ends or the queue has to be acquired again.
func (p *PushConsumer) pull(ctx context.Context, aq *assignedQueue) {
	aq.pq.tap = p.c.newTap(p.opt.Group, aq.pq.queue)
	defer aq.pq.tap.close()
	next := aq.start
	for ctx.Err() == nil {
		if wait := p.pullDelay(aq); wait > 0 {
			run.Sleep(ctx, wait, aq.pq.room) // ends early when messages leave the cache
			continue
		}

		began := time.Now()
		res, err := p.c.pullThrough(ctx, p.pullRequest(aq, next))
		now := time.Now()
		if err != nil {
			if ctx.Err() == nil {
				p.pullFailed(ctx, aq, err)
			}
			continue
		}

		aq.pq.pulled(now)
		aq.broker.Store(res.suggested)
		if res.Status == PullOffsetIllegal {
			p.moveTo(ctx, aq, res.Next)
			return
		}
		p.stats.pulled(aq.pq.queue.Topic, res.found, now.Sub(began), now)
		p.take(aq, res)
		next = max(next, res.Next)
	}
}

// pullRequest returns the pull of a queue from the offset next. In a clustering group it also carries the offset to
// commit.
func (p *PushConsumer) pullRequest(aq *assignedQueue, next int64) *pullRequest {
	r := &pullRequest{
		group:    p.opt.Group,
		queue:    aq.pq.queue,
		offset:   next,
		max:      p.opt.PullBatch,
		sub:      aq.sub,
		suspend:  pushSuspend,
		brokerID: aq.broker.Load(),
		tap:      aq.pq.tap,
	}
	if p.opt.Model == Clustering {
		r.commit, r.hasOffset = p.store.noted(aq.pq.queue)
		r.hasOffset = r.hasOffset && r.commit > 0
	}
	return r
}

// take caches the messages of a pull and passes them to the handlers.
func (p *PushConsumer) take(aq *assignedQueue, res *PullResult) {
	var fresh []*MessageExt
	if res.pulled != nil {
		msgs := res.pulled.appendMessages(nil)
		for _, m := range msgs {
			m.restoreTopic(p.opt.Group)
		}
		fresh = aq.pq.put(msgs, res.pulled.memory)
	}
	aq.pq.skipTo(res.Next, func(commit int64) {
		p.store.update(aq.pq.queue, commit, true)
	})

	switch {
	case len(fresh) == 0:
	case p.opt.Ordered:
		run.Wake(aq.arrived)
	default:
		p.tasks.add(task{aq, fresh})
	}
}

// pullDelay returns the pause before the next pull, 0 for none.
func (p *PushConsumer) pullDelay(aq *assignedQueue) time.Duration {
	if p.opt.Ordered {
		if p.opt.Model == Clustering && !aq.pq.locked(time.Now()) {
			return lockDelay
		}
		if aq.pq.full(p.opt.MaxCachedMessages, p.opt.MaxCachedBytes, 0) != "" {
			return fullDelay
		}
		return 0
	}
	if aq.pq.full(p.opt.MaxCachedMessages, p.opt.MaxCachedBytes, p.opt.MaxSpan) != "" {
		return fullDelay
	}
	return 0
}

// pullFailed handles a failed pull, and pauses for a time that depends on the error.
func (p *PushConsumer) pullFailed(ctx context.Context, aq *assignedQueue, err error) {
	delay := p.opt.ErrorDelay
	switch {
	case hasCode(err, protocol.ResponseSystemBusy, protocol.ResponseFlowControl):
		delay = min(delay, busyDelay)
	case hasCode(err, protocol.ResponseSubscriptionNotExist, protocol.ResponseSubscriptionNotLatest):
		// The broker has restarted, or missed a change of the subscription: a heartbeat brings it.
		p.c.heartbeatSoon()
		delay = min(delay, absentDelay)
	default:
		p.c.opt.Logger.Warn("pull failed",
			"group", p.opt.Group, "queue", aq.pq.queue, "err", err)
		aq.broker.Store(protocol.MasterID)
	}
	sleep(ctx, delay)
}

// moveTo stores next as the offset of a queue and gives the queue up, so that a rebalance takes it again from there.
// It is used when the broker has reset the group, or has deleted the messages at the consumer's offset.
func (p *PushConsumer) moveTo(ctx context.Context, aq *assignedQueue, next int64) {
	q := aq.pq.queue
	p.c.opt.Logger.Warn("offset moved", "group", p.opt.Group, "queue", q, "to", next)

	// Drop the cache first, so that a handler that ends now cannot note an offset after this one.
	aq.pq.drop()
	p.store.update(q, next, false)
	err := p.store.persist(ctx, true, q)
	if err != nil && !errors.Is(err, context.Canceled) {
		p.c.opt.Logger.Warn("moved offset not stored",
			"group", p.opt.Group, "queue", q, "err", err)
	}
	p.drop(q)
}

// expire sends messages back that handlers have had for longer than ConsumeTimeout, as if they had failed
// (ProcessQueue.cleanExpiredMsg).
func (p *PushConsumer) expire(ctx context.Context) error {
	interval := min(p.opt.ConsumeTimeout, time.Minute)
	for now := range run.Ticks(ctx, interval) {
		for _, aq := range p.assignedQueues() {
			p.expireQueue(ctx, aq, now)
		}
	}
	return nil
}

func (p *PushConsumer) expireQueue(ctx context.Context, aq *assignedQueue, now time.Time) {
	limit := now.Add(-p.opt.ConsumeTimeout)
	for _, m := range aq.pq.expired(limit) {
		p.c.opt.Logger.Warn("handler keeps a message too long",
			"group", p.opt.Group, "queue", aq.pq.queue, "offset", m.QueueOffset, "id", m.ID())
		if p.giveBack(ctx, m, expiredLevel) {
			p.finish(aq, []*MessageExt{m})
		}
	}
}

// expiredLevel is the delay level of messages that handlers kept too long.
const expiredLevel = 3
