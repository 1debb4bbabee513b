package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rmq/message"
	"rmq/remoting/protocol"
)

const (
	// maxBatchBytes bounds the body of a request with several messages. With its header it fits into buffers of 256 KiB.
	maxBatchBytes = 255 << 10
	// maxDepth bounds the requests that a lane has under way.
	maxDepth = 4
	// busyRequests is the number of requests, over all lanes, from which each lane keeps to one. More would only fill the
	// connections up to their limit of unsent bytes.
	busyRequests = 16
)

// lane gathers the messages of one queue, or those of a topic that may go to any of its queues. Messages wait while a
// request is under way, then they go together.
//
// A lane of one queue has one request at a time, which keeps the messages in order even when the request is repeated. The
// requests of a lane of several queues go to one queue after the other, and have no order among them. There a full batch
// does not wait for the response to the previous one.
type lane struct {
	p   *Producer
	key MessageQueue
	// depth is the number of requests that may be under way. It is 1 until a first attempt succeeds, and again when one fails.
	depth atomic.Int32

	mu       sync.Mutex
	underWay int        // requests that have not ended yet
	waiting  []*sending // oldest first
	bytes    int        // of those, in a batch
	due      bool       // a request has ended since the last one began, so the next need not be full
	starting bool       // a goroutine is starting requests; only one does, so that they leave in order
}

// autoBatches reports whether m may share a request with others. Brokers refuse delayed and retried messages in
// a batch.
func (o *ProducerOptions) autoBatches(m *Message) bool {
	return o.AutoBatch &&
		m.DelayLevel == 0 &&
		m.DeliverAt.IsZero() &&
		!strings.HasPrefix(m.Topic, message.RetryPrefix)
}

// laneOf returns the lane in which s waits for its turn. If s has a selector, laneOf chooses the queue now.
// From here on Close waits for s.
func (p *Producer) laneOf(ctx context.Context, s *sending) (*lane, error) {
	key := MessageQueue{Topic: s.msg.Topic, QueueID: -1}
	if s.plan.selector != nil {
		ctx, cancel := context.WithTimeout(ctx, p.opt.Timeout)
		defer cancel()
		q, err := p.choose(ctx, s)
		if err != nil {
			return nil, err
		}
		ToQueue(q)(&s.plan)
		key = q
	}

	s.detach() // s waits in its lane

	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil, ErrClosed
	}
	p.live.Add(1)
	if p.lastLane != nil && p.lastLane.key == key {
		return p.lastLane, nil
	}
	l := p.lanes[key]
	if l == nil {
		l = &lane{p: p, key: key}
		l.depth.Store(1)
		p.lanes[key] = l
	}
	p.lastLane = l
	return l, nil
}

// sendTogether implements [Producer.Send] for a message that may share a request with others.
func (p *Producer) sendTogether(ctx context.Context, s *sending) (*SendResult, error) {
	l, err := p.laneOf(ctx, s)
	if err != nil {
		return nil, err
	}

	// A caller that gives up may reuse the body while it is still being sent.
	if ctx.Done() != nil {
		s.body = slices.Clone(s.body)
	}
	ended := make(chan *sending, 1)
	s.ended = ended
	l.add(s)
	select {
	case <-ended:
		return s.outcome()
	case <-ctx.Done():
	}

	if l.leave(s) {
		p.live.Done()
		return nil, fmt.Errorf("send to topic %s: %w before its turn came", s.msg.Topic, ctx.Err())
	}
	return nil, &UnknownOutcomeError{"send", "topic " + s.msg.Topic, ctx.Err()}
}

// add sends s now, or with others when a request has ended.
func (l *lane) add(s *sending) {
	l.mu.Lock()
	l.waiting = append(l.waiting, s)
	l.bytes += s.itemBytes()
	l.startAndUnlock()
}

// startAndUnlock starts the requests that may leave now. The caller holds mu.
func (l *lane) startAndUnlock() {
	if !l.starting {
		l.starting = true
		for a := l.next(); a != nil; a = l.next() {
			l.mu.Unlock()
			a.start()
			l.mu.Lock()
		}
		l.starting = false
	}
	l.mu.Unlock()
}

// succeeded notes that the first attempt of a request has succeeded, in a topic with so many queues.
func (l *lane) succeeded(queues int) {
	if l.key.QueueID < 0 {
		l.depth.Store(int32(min(queues, maxDepth)))
	}
}

// leave removes s from the lane and reports whether it was still waiting.
func (l *lane) leave(s *sending) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	i := slices.Index(l.waiting, s)
	if i < 0 {
		return false
	}
	l.waiting = slices.Delete(l.waiting, i, i+1)
	l.bytes -= s.itemBytes()
	return true
}

// next makes a request of the messages that have waited longest, or returns nil if none may leave now.
// The caller holds mu.
func (l *lane) next() *async {
	limit := min(maxBatchBytes, l.p.opt.MaxMessageBytes)
	if len(l.waiting) == 0 {
		return nil
	}
	if l.underWay > 0 {
		gathering := !l.due && l.bytes < limit
		if gathering || l.underWay >= int(l.depth.Load()) || l.p.requests.Load() >= busyRequests {
			return nil
		}
	}

	first := l.waiting[0]
	n := 1
	size := first.itemBytes()
	for !first.alone && n < len(l.waiting) {
		s := l.waiting[n]
		sameHeader := s.sysFlag == first.sysFlag && s.msg.NoWait == first.msg.NoWait
		if s.alone || !sameHeader || size+s.itemBytes() > limit {
			break
		}
		size += s.itemBytes()
		n++
	}

	a := &async{
		p:        l.p,
		s:        first,
		lane:     l,
		parts:    l.waiting[:n:n],
		size:     size,
		deadline: time.Now().Add(l.p.opt.Timeout),
	}
	l.waiting = l.waiting[n:]
	l.bytes -= size
	l.underWay++
	l.p.requests.Add(1)
	l.due = false
	return a
}

// itemBytes returns the size of s in the body of a batch.
func (s *sending) itemBytes() int {
	return message.BatchItemBytes + len(s.body) + len(s.props)
}

// appendItems appends the body of the batch. The first attempt has it written straight into its request.
func (a *async) appendItems(dst []byte) []byte {
	for _, s := range a.parts {
		// This cannot fail: appendProperties has checked the length of the properties.
		dst, _ = message.AppendBatchItem(dst, s.msg.Flag, s.body, s.props)
	}
	return dst
}

// join makes one send of all parts, still without its body.
func (a *async) join() {
	first := a.parts[0]
	a.s = &sending{
		plan:     first.plan,
		msg:      first.msg,
		batch:    true,
		sysFlag:  first.sysFlag,
		attempts: first.attempts,
		began:    first.began,
	}
	if first.msg.NoWait {
		a.s.props = message.AppendProperty(a.s.props, message.PropWait, "false")
	}
}

// ended runs when the request a has ended. It starts the next one of the lane, then gives each message its result.
func (l *lane) ended(a *async, res *SendResult, err error) {
	// One illegal message makes the broker refuse the whole batch. Each message then goes again, alone.
	apart := len(a.parts) > 1 &&
		hasCode(err, protocol.ResponseMessageIllegal) &&
		!errors.As(err, new(*UnknownOutcomeError))

	l.mu.Lock()
	if apart {
		for _, s := range a.parts {
			s.alone = true
		}
		l.waiting = append(a.parts, l.waiting...)
		l.bytes += a.size
	}
	l.underWay--
	l.p.requests.Add(-1)
	l.due = len(l.waiting) > 0
	l.startAndUnlock()

	if apart {
		return
	}
	if len(a.parts) == 1 {
		l.p.end(a.s, res, err)
		return
	}

	// The result of a batch has the first queue offset, and the offset ids joined with commas.
	ids := ""
	var results []SendResult // one allocation for all
	if res != nil {
		ids = res.OffsetID
		results = make([]SendResult, len(a.parts))
	}
	for i, s := range a.parts {
		var own *SendResult
		if res != nil {
			own = &results[i]
			*own = *res
			own.ID = s.id
			own.OffsetID, ids, _ = strings.Cut(ids, ",")
			own.QueueOffset += int64(i)
			s.untraced = a.s.untraced
		}
		if l.p.trace != nil {
			l.p.trace.sent(l.p.opt.Group, s, own)
		}
		s.res, s.err = own, err
	}
	l.p.endAll(a.parts)
}
