package client

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"
)

// anyQueue is the queue id in the key of a lane whose messages may go to any queue.
const anyQueue = -1

// view is the lanes of a topic under one route.
type view struct {
	topic string
	route *topicRoute // nil: not known yet
	// lanes is for messages to any queue. With several brokers it has that of its broker for each queue of the route, so that a
	// slow broker collects no more than its share.
	lanes []*lane
	// retired has the queues of earlier routes. Until retiredEnd their lanes may have messages that move to the remaining queues.
	retired    []MessageQueue
	retiredEnd time.Time

	missing atomic.Pointer[error] // see lookUp
}

// cachedView returns the view of the previous send if it is valid for topic, else nil.
func (p *Producer) cachedView(topic string) *view {
	if v := p.lastView.Load(); v != nil && v.topic == topic && v.route != nil && !v.route.replaced.Load() {
		return v
	}
	return nil
}

// viewOf returns the view of a legal topic under its cached route.
func (p *Producer) viewOf(topic string) *view {
	if v := p.cachedView(topic); v != nil {
		return v
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	v := p.views[topic]
	if r := p.c.routes.get(topic); v == nil || v.route != r {
		v = p.newView(topic, r, v)
		p.views[topic] = v
		p.used[topic] = true
	}
	p.lastView.Store(v)
	return v
}

// newView returns the successor of old, which may be nil. The caller holds mu.
func (p *Producer) newView(topic string, r *topicRoute, old *view) *view {
	v := &view{topic: topic, route: r}
	var queues []MessageQueue
	if r != nil {
		queues = r.publish
	}
	if old != nil && old.route != nil {
		v.retired = slices.DeleteFunc(slices.Concat(old.retiring(), old.route.publish), r.takes)
		v.retiredEnd = time.Now().Add(2 * p.opt.Timeout)
	}

	if len(queues) > 0 && queues[0].BrokerName != queues[len(queues)-1].BrokerName {
		for _, q := range queues {
			q.QueueID = anyQueue
			v.lanes = append(v.lanes, p.laneLocked(q))
		}
		return v
	}
	// The same lane serves before and after the look-up, which keeps the order in a topic of one queue.
	l := p.laneLocked(MessageQueue{Topic: topic, QueueID: anyQueue})
	if len(queues) > 0 {
		l.outlet.Store(p.outletLocked(queues[0].BrokerName, topic))
	}
	v.lanes = []*lane{l}
	return v
}

// retiring returns the retired queues that may still have messages.
func (v *view) retiring() []MessageQueue {
	if len(v.retired) == 0 || time.Now().After(v.retiredEnd) {
		return nil
	}
	return v.retired
}

// settled reports whether a queue can be chosen without a wait.
func (v *view) settled() bool {
	return v.route != nil && v.route.writable() && v.retiring() == nil
}

// anyLane returns the lane of the next broker in turn that is usable and has room.
func (v *view) anyLane() *lane {
	if len(v.lanes) == 1 {
		return v.lanes[0]
	}
	first := int(v.route.turn.Add(1) % uint32(len(v.lanes)))
	best := v.lanes[first]
	var previous *lane
	for i := range v.lanes {
		l := v.lanes[(first+i)%len(v.lanes)]
		if l != previous && l.usable() {
			if !l.congested() && l.outlet.Load().sends.Load() <= int64(l.p.opt.MaxInFlight/2) {
				return l
			}
			best = l
		}
		previous = l
	}
	return best
}

// laneLocked returns the lane with a key. The caller holds mu.
func (p *Producer) laneLocked(key MessageQueue) *lane {
	l := p.lanes[key]
	if l == nil {
		l = newLane(p, key, p.outletLocked(key.BrokerName, key.Topic))
		p.lanes[key] = l
	}
	return l
}

// chosenLane returns the lane of the queue that selector chooses for m, and the time that it has waited for that.
func (p *Producer) chosenLane(ctx context.Context, v *view, m *Message, selector QueueSelector) (_ *lane, waited time.Duration, err error) {
	r := v.route
	if !v.settled() {
		began := time.Now()
		ctx, cancel := context.WithTimeout(ctx, p.opt.Timeout)
		defer cancel()
		if r, err = p.lookUp(ctx, v); err != nil {
			return nil, 0, err
		}
		if err := p.awaitLanes(ctx, true, p.viewOf(m.Topic).retiring()...); err != nil {
			return nil, 0, err
		}
		waited = time.Since(began)
	}
	q, err := selector.among(r, m)
	if err != nil {
		return nil, 0, err
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	p.ordering.Store(true)
	return p.laneLocked(chosenKey(m.Topic, q)), waited, nil
}

// lookUp returns the route for sends to the topic of v. After a slow failure it goes on in the background and fails at once, so
// that the caller can serve its other topics.
func (p *Producer) lookUp(ctx context.Context, v *view) (*topicRoute, error) {
	if err := v.missing.Load(); err != nil {
		return nil, *err
	}
	fetch := func(ctx context.Context) (r *topicRoute, slow bool, err error) {
		began := time.Now()
		r, err = p.c.publishRoute(ctx, v.topic, p.opt.NewTopicQueues)
		return r, err != nil && time.Since(began) > time.Second, err
	}
	r, slow, err := fetch(ctx)
	if slow && v.missing.CompareAndSwap(nil, &err) {
		p.group.TryGo("route", func(ctx context.Context) error {
			for again := true; again && ctx.Err() == nil; {
				_, again, _ = fetch(ctx)
			}
			v.missing.Store(nil)
			return nil
		})
	}
	return r, err
}

// chosenKey returns the key of the lane for a chosen queue. Any negative id leaves the choice to the broker.
func chosenKey(topic string, q MessageQueue) MessageQueue {
	q.Topic = topic
	if q.QueueID < 0 {
		q.QueueID = anyQueue - 1
	}
	return q
}

// awaitEarlier keeps a send outside the lanes from overtaking the asynchronous ones for its queue.
func (p *Producer) awaitEarlier(ctx context.Context, s *sending, q MessageQueue) error {
	if !p.ordering.Load() || s.awaited == q {
		return nil
	}
	topic := s.msg.Topic
	if err := p.awaitLanes(ctx, true, p.viewOf(topic).retiring()...); err != nil {
		return err
	}
	err := p.awaitLanes(ctx, false, chosenKey(topic, q))

	p.mu.Lock()
	o := p.outletLocked(q.BrokerName, topic)
	p.mu.Unlock()
	if !p.throttled(o, time.Now()) {
		return err
	}
	if err == nil {
		s.awaited = q
	}
	return errBehindQuota
}

// awaitLanes waits until the asynchronous sends that are in the lanes of queues now have ended.
func (p *Producer) awaitLanes(ctx context.Context, retired bool, queues ...MessageQueue) error {
	for _, q := range queues {
		p.mu.Lock()
		l := p.lanes[q]
		p.mu.Unlock()
		if l != nil && !l.await(ctx, retired) {
			return notItsTurn(q.Topic, ctx.Err())
		}
	}
	return nil
}

// notItsTurn is the error of a message that has never left.
func notItsTurn(topic string, cause error) error {
	return fmt.Errorf("send to topic %s: %w before its turn came", topic, cause)
}
