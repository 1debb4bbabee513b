package client

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rmq/message"
	"rmq/remoting/protocol"
)

const (
	// maxDepth bounds the requests that a lane has under way. More would be smaller, and each has a cost of its own.
	maxDepth = 2
	// busyRequests is the number of requests, over all lanes, from which each lane keeps to one. More would only fill the
	// connections up to their limit of unsent bytes.
	busyRequests = 8
	// pipelineBytes is the least size of a batch that leaves while another is under way.
	pipelineBytes = 8 << 10
)

// lane gathers the messages of one queue, or those of a topic that may go to any of its queues. Messages wait while a
// request is under way, then they go together.
//
// A lane of one queue has one request at a time, which keeps the messages in order even when the request is repeated. The
// requests of a lane of several queues go to one queue after the other, and have no order among them. There a batch does not
// wait for the response to the previous one once it is as large.
type lane struct {
	p    *Producer
	key  MessageQueue
	plan sendPlan // of its requests
	// depth is the number of requests that may be under way. It is 1 until a first attempt succeeds, and again when one fails.
	depth atomic.Int32

	mu       sync.Mutex
	underWay int      // requests that have not ended yet
	waiting  []*batch // oldest first; the last one takes more messages
	lastSize int      // of the newest batch that takes no more: the next one begins with as much room
	due      bool     // a request has ended since the last one began, so the next need not be full
	starting bool     // a goroutine is starting requests; only one does, so that they leave in order
}

// autoBatches reports whether m may share a request with others. Brokers refuse delayed and retried messages in
// a batch.
func (o *ProducerOptions) autoBatches(m *Message) bool {
	return o.AutoBatch &&
		m.DelayLevel == 0 &&
		m.DeliverAt.IsZero() &&
		!strings.HasPrefix(m.Topic, message.RetryPrefix)
}

// laneOf returns the lane in which m waits for its turn. If there is a selector, laneOf chooses the queue now.
func (p *Producer) laneOf(ctx context.Context, m *Message, selector QueueSelector) (*lane, error) {
	key := MessageQueue{Topic: m.Topic, QueueID: -1}
	if selector != nil {
		var err error
		if key, err = p.selectQueue(ctx, m, selector); err != nil {
			return nil, err
		}
	}
	if l := p.lastLane.Load(); l != nil && l.key == key {
		return l, nil
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	l := p.lanes[key]
	if l == nil {
		if err := checkTopic(key.Topic); err != nil {
			return nil, err
		}
		l = &lane{p: p, key: key}
		if selector != nil {
			ToQueue(key)(&l.plan)
		}
		l.depth.Store(1)
		p.lanes[key] = l
		p.used[key.Topic] = true
	}
	p.lastLane.Store(l)
	return l, nil
}

// selectQueue returns the queue that selector chooses for m.
func (p *Producer) selectQueue(ctx context.Context, m *Message, selector QueueSelector) (MessageQueue, error) {
	r := p.c.routes.get(m.Topic)
	if r == nil || !r.writable() {
		if err := checkTopic(m.Topic); err != nil {
			return MessageQueue{}, err
		}
		ctx, cancel := context.WithTimeout(ctx, p.opt.Timeout)
		defer cancel()
		var err error
		if r, err = p.c.publishRoute(ctx, m.Topic, p.opt.NewTopicQueues); err != nil {
			return MessageQueue{}, err
		}
	}
	q, err := selector.among(r, m)
	q.Topic = m.Topic
	return q, err
}

// gather copies m into a batch of its lane, which it returns. The outcome goes to the callback, or else to the waiter.
func (p *Producer) gather(ctx context.Context, m *Message, opts []SendOption, to part) (*lane, error) {
	if m.bare() && len(m.Body) > 0 && len(m.Body) <= p.opt.MaxMessageBytes {
		return p.gatherChecked(ctx, m, p.c.keys.bare, opts, to)
	}
	if err := m.checkContent(p.opt.MaxMessageBytes); err != nil {
		return nil, err
	}
	var room [256]byte
	props, err := m.appendProperties(room[:0], p.c.keys.blank)
	if err != nil {
		return nil, err
	}
	return p.gatherChecked(ctx, m, props, opts, to)
}

// gatherChecked is gather for a legal message with these properties.
func (p *Producer) gatherChecked(ctx context.Context, m *Message, props []byte, opts []SendOption, to part) (*lane, error) {
	body, sysFlag, err := p.pack(m.Body)
	if err != nil {
		return nil, err
	}
	plan := p.planOf(m, opts)
	l, err := p.laneOf(ctx, m, plan.selector)
	if err != nil {
		return nil, err
	}
	if p.trace != nil {
		to.traced(m)
	}

	l.mu.Lock()
	b, err := l.batchFor(batchHeader{sysFlag, m.NoWait, plan.attempts}, message.BatchItemBytes+len(body)+len(props))
	if err != nil {
		l.mu.Unlock()
		return nil, err
	}
	b.add(m.Flag, body, props, to)
	if to.callback != nil && l.underWay == 0 && !l.starting {
		// More asynchronous sends tend to follow at once. They would wait for the response to this one if it left now.
		l.starting = true
		l.mu.Unlock()
		p.group.Go("start", l.startSoon)
		return l, nil
	}
	l.startAndUnlock()
	return l, nil
}

// startSoon starts the requests that gather has left to it.
func (l *lane) startSoon(context.Context) error {
	runtime.Gosched()
	l.mu.Lock()
	l.starting = false
	l.startAndUnlock()
	return nil
}

// batchFor returns the batch that takes a message of size bytes. From its first message on, Close waits for a batch.
// The caller holds mu.
func (l *lane) batchFor(h batchHeader, size int) (*batch, error) {
	if l.p.closed.Load() {
		return nil, ErrClosed
	}
	if n := len(l.waiting); n > 0 {
		b := l.waiting[n-1]
		fits := b.size()+size <= min(maxBatchBytes, l.p.opt.MaxMessageBytes) && len(b.parts) < maxBatchMessages
		if fits && !b.alone && b.header == h {
			return b, nil
		}
		l.lastSize = b.size()
	}
	if err := l.p.begin(); err != nil {
		return nil, err
	}
	b := newBatch(l, h, max(size, min(l.lastSize, maxBatchBytes)))
	l.waiting = append(l.waiting, b)
	return b, nil
}

// sendTogether implements [Producer.Send] for a message that may share a request with others.
func (p *Producer) sendTogether(ctx context.Context, m *Message, opts []SendOption) (*SendResult, error) {
	w := &watcher{ended: make(chan struct{})}
	l, err := p.gather(ctx, m, opts, part{watcher: w})
	if err != nil {
		return nil, err
	}
	select {
	case <-w.ended:
		return w.res, w.err
	case <-ctx.Done():
	}
	if l.leave(w) {
		return nil, fmt.Errorf("send to topic %s: %w before its turn came", m.Topic, ctx.Err())
	}
	return nil, &UnknownOutcomeError{"send", "topic " + m.Topic, ctx.Err()}
}

// startAndUnlock starts the requests that may leave now. The caller holds mu.
func (l *lane) startAndUnlock() {
	if !l.starting {
		for b := l.next(); b != nil; b = l.next() {
			l.starting = true
			l.mu.Unlock()
			b.start()
			l.mu.Lock()
			l.starting = false
		}
	}
	l.mu.Unlock()
}

// succeeded notes that the first attempt of a request has succeeded, in a topic with so many queues.
func (l *lane) succeeded(queues int) {
	if l.plan.selector == nil {
		l.depth.Store(int32(min(queues, maxDepth)))
	}
}

// leave removes the message of w from the lane and reports whether it was still waiting.
func (l *lane) leave(w *watcher) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, b := range l.waiting {
		if !b.remove(w) {
			continue
		}
		if len(b.parts) == 0 {
			l.waiting = slices.Delete(l.waiting, i, i+1)
			b.Release()
			l.p.live.Done()
		}
		return true
	}
	return false
}

// next takes the batch that has waited longest, or returns nil if none may leave now. The caller holds mu.
func (l *lane) next() *batch {
	if len(l.waiting) == 0 {
		return nil
	}
	if l.underWay > 0 {
		gathering := !l.due && len(l.waiting) == 1 && l.waiting[0].size() < max(l.lastSize, pipelineBytes)
		if gathering || l.underWay >= int(l.depth.Load()) || l.p.requests.Load() >= busyRequests {
			return nil
		}
	}

	b := l.waiting[0]
	l.waiting[0] = nil
	if len(l.waiting) > 1 {
		l.waiting = l.waiting[1:]
	} else {
		l.waiting = l.waiting[:0]
		l.lastSize = b.size()
	}
	l.underWay++
	l.p.requests.Add(1)
	l.due = false
	b.call.deadline = time.Now().Add(l.p.opt.Timeout)
	return b
}

// ended runs when the request of b has ended. It gives each message its result, then starts the next request of the lane. That
// one may end at once, and its callbacks must not overtake these.
func (l *lane) ended(b *batch, res *SendResult, err error) {
	// One illegal message makes the broker refuse the whole batch. Each message then goes again, alone.
	var singles []*batch
	if len(b.parts) > 1 && hasCode(err, protocol.ResponseMessageIllegal) && !errors.As(err, new(*UnknownOutcomeError)) {
		singles = b.split()
		l.p.live.Add(len(singles))
		b.Release()
	} else {
		b.end(res, err)
	}

	l.mu.Lock()
	l.waiting = slices.Insert(l.waiting, 0, singles...)
	l.underWay--
	l.p.requests.Add(-1)
	l.due = len(l.waiting) > 0
	l.startAndUnlock()
	l.p.live.Done()
}
