package client

import (
	"context"
	"errors"
	"maps"
	"runtime"
	"slices"
	"time"

	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// reset moves the consumer to other offsets in the queues of a topic, at an operator's request (code 220).
func (p *PushConsumer) reset(ctx context.Context, topic string, offsets map[MessageQueue]int64) {
	for q, o := range offsets {
		aq := p.find(q)
		if aq == nil || q.Topic != topic {
			continue
		}
		p.c.opt.Logger.Info("offset reset", "group", p.opt.Group, "queue", q, "to", o)
		p.moveTo(ctx, aq, o)
	}
}

// offsets returns the consumer's offsets in the queues of a topic (code 221).
func (p *PushConsumer) offsets(topic string) map[MessageQueue]int64 {
	out := map[MessageQueue]int64{}
	for _, q := range p.Assigned() {
		if q.Topic == topic {
			if o, ok := p.store.noted(q); ok {
				out[q] = o
			}
		}
	}
	return out
}

// assignedQueues returns the states of the queues that are assigned now, in no order.
func (p *PushConsumer) assignedQueues() []*assignedQueue {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Collect(maps.Values(p.queues))
}

// runningInfo returns the state of the consumer for operators (code 307).
func (p *PushConsumer) runningInfo() *codec.ConsumerRunningInfo {
	p.mu.Lock()
	started := p.started
	p.mu.Unlock()

	properties := p.c.properties(codec.ConsumePassively, p.opt.Ordered, p.opt.Concurrency, started.UnixMilli())
	info := newRunningInfo(properties, p.subscriptions(), p.stats.table(time.Now()))
	for _, aq := range p.assignedQueues() {
		q := aq.pq.info(time.Now())
		q.CommitOffset, _ = p.store.noted(aq.pq.queue)
		info.MQTable[aq.pq.queue] = q
	}
	return info
}

// newRunningInfo returns the running info of a consumer without its queues. The caller fills MQTable.
func newRunningInfo(
	properties map[string]string,
	subs []*subscription,
	status map[string]codec.ConsumeStatus,
) *codec.ConsumerRunningInfo {
	info := &codec.ConsumerRunningInfo{
		Properties:       properties,
		SubscriptionSet:  []protocol.SubscriptionData{},
		MQTable:          map[MessageQueue]codec.ProcessQueueInfo{},
		MQPopTable:       map[MessageQueue]codec.PopProcessQueueInfo{},
		StatusTable:      status,
		UserConsumerInfo: map[string]string{},
	}
	for _, s := range subs {
		info.SubscriptionSet = append(info.SubscriptionSet, *s.data)
	}
	return info
}

// info returns the state of the queue for operators, except for the offset to commit.
func (p *processQueue) info(now time.Time) codec.ProcessQueueInfo {
	locked := p.locked(now)
	p.mu.Lock()
	defer p.mu.Unlock()
	i := codec.ProcessQueueInfo{
		CachedMsgCount:       int32(p.count),
		CachedMsgSizeInMiB:   int32(p.bytes >> 20),
		Locked:               locked,
		TryUnlockTimes:       0,
		Dropped:              p.dropped,
		LastPullTimestamp:    p.lastPull.UnixMilli(),
		LastConsumeTimestamp: p.lastConsume.UnixMilli(),
	}
	if !p.lastLock.IsZero() {
		i.LastLockTimestamp = p.lastLock.UnixMilli()
	}
	if p.count > 0 {
		i.CachedMsgMinOffset = p.first()
		i.CachedMsgMaxOffset = p.next - 1
	}
	return i
}

// consumeDirectly passes one message to the handler at an operator's request, and returns the handler's result
// (code 309). No offset moves.
func (p *PushConsumer) consumeDirectly(_ context.Context, m *MessageExt) *codec.ConsumeMessageDirectlyResult {
	m.restoreTopic(p.opt.Group)
	began := time.Now()
	err := p.handle(p.work.Context(), []*MessageExt{m})
	res := &codec.ConsumeMessageDirectlyResult{
		Order:          p.opt.Ordered,
		AutoCommit:     true,
		ConsumeResult:  codec.CMSuccess,
		SpentTimeMills: time.Since(began).Milliseconds(),
	}
	switch {
	case errors.As(err, new(*PanicError)):
		res.ConsumeResult = codec.CMThrowException
		res.Remark = err.Error()
	case err != nil:
		res.ConsumeResult = codec.CMLater
		res.Remark = err.Error()
	}
	return res
}

// stacks returns the stacks of all goroutines, at most 4 MiB.
func stacks() string {
	b := make([]byte, 64<<10)
	for {
		n := runtime.Stack(b, true)
		if n < len(b) || len(b) >= 4<<20 {
			return string(b[:n])
		}
		b = make([]byte, 2*len(b))
	}
}
