package broker

import (
	"slices"
	"sync"
	"time"

	"rmq/engine"
	"rmq/remoting/protocol"
)

// popHolds holds pops that have found nothing until a matching message arrives, a message is due for redelivery, or
// they time out. Safe for concurrent use.
type popHolds struct {
	b *Broker

	mu     sync.Mutex
	topics map[string]*heldTopic
	n      int // places that are taken, by pops of lite topics too
	closed bool
}

// heldTopic has the pops that wait for messages of one topic.
type heldTopic struct {
	watched int32                 // the store reports arrivals in the queues with lower ids
	groups  map[string][]*popCall // oldest first
	idle    int                   // sweeps since a pop was last added
}

// Limits of the pops that wait.
const (
	maxPopHolds   = 100_000 // places
	popPlaceBytes = 2 << 10 // a pop takes one place, and another for so many bytes of its header
	popIdleSweeps = 100     // a topic without any is watched for so many sweeps more
)

func newPopHolds(b *Broker) *popHolds {
	return &popHolds{
		b:      b,
		topics: map[string]*heldTopic{},
	}
}

// The answers to a pop that waits no longer, and to one that cannot wait.
var (
	pollingOver = refuse(protocol.ResponsePollingTimeout, "no message has come within the polling time")
	pollingFull = refuse(protocol.ResponsePollingFull, "too many pops wait for messages: ask again later")
)

// occupy gives a call its places among those that wait, and reports whether there are any. A connection gets no more
// than stay free, so that it cannot keep others out.
func (s *popHolds) occupy(p *popCall) bool {
	size := 0
	for _, f := range p.req.Ext {
		size += len(f.Key) + len(f.Value)
	}
	places := 1 + size/popPlaceBytes

	s.mu.Lock()
	defer s.mu.Unlock()
	cs := p.filter.cs
	if s.closed || cs.popPlaces+places > maxPopHolds-s.n {
		return false
	}
	p.places = places
	cs.popPlaces += places
	s.n += places
	return true
}

// vacate frees the places of a call, if it has any.
func (s *popHolds) vacate(p *popCall) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.vacateLocked(p)
}

func (s *popHolds) vacateLocked(p *popCall) {
	s.n -= p.places
	p.filter.cs.popPlaces -= p.places
	p.places = 0
}

// drop forgets the waiting calls of a connection that has ended.
func (s *popHolds) drop(cs *connState) {
	s.mu.Lock()
	if cs.popPlaces == 0 {
		s.mu.Unlock()
		return
	}
	ofConn := func(p *popCall) bool {
		if p.filter.cs != cs {
			return false
		}
		s.vacateLocked(p)
		return true
	}
	for _, t := range s.topics {
		for group, waiting := range t.groups {
			t.groups[group] = slices.DeleteFunc(waiting, ofConn)
			if len(t.groups[group]) == 0 {
				delete(t.groups, group)
			}
		}
	}
	others := cs.popPlaces > 0
	s.mu.Unlock()

	if others {
		s.b.lites.endWaiting(func(p *popCall) bool {
			return p.filter.cs == cs
		})
	}
}

// cancelPop answers CANCEL_POP. A pop whose client has gone would keep its memory, and take messages from the others.
func (p *processors) cancelPop(x *exchange, h *protocol.CancelPopHeader) error {
	cs := x.conn.State().(*connState)
	meant := func(call *popCall) bool {
		return call.filter.cs == cs && call.req.Opaque == h.Opaque
	}

	s := p.popHolds
	s.mu.Lock()
	call := s.leave(s.topics[h.Topic], h.ConsumerGroup, meant)
	others := cs.popPlaces > 0
	s.mu.Unlock()

	switch {
	case call != nil:
		call.refuseWith(pollingOver)
	case h.Lite && others:
		p.lites.endWaiting(meant)
	}
	return nil
}

// over reports whether a call has no reason to wait any longer: its time has run out, or its connection has ended.
func (p *popCall) over(now time.Time) bool {
	select {
	case <-p.conn.Done():
		return true
	default:
		return !now.Before(p.deadline)
	}
}

// hold keeps a call, or answers it if it has to ask again, its group is at its limit, or its time is over.
func (s *popHolds) hold(p *popCall) {
	switch {
	case p.beyond > 0:
		p.answerBeyond()
		return
	case p.full != nil:
		p.refuseWith(p.full)
		return
	case p.over(time.Now()):
		p.refuseWith(pollingOver)
		return
	case !s.occupy(p):
		p.refuseWith(pollingFull)
		return
	}

	topic := p.h.Topic
	group := p.h.ConsumerGroup
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		p.refuseWith(pollingFull)
		return
	}
	t := s.topics[topic]
	if t == nil {
		t = &heldTopic{groups: map[string][]*popCall{}}
		s.topics[topic] = t
	}
	for ; t.watched < p.filter.topic.ReadQueueNums; t.watched++ {
		s.b.store.Watch(topic, t.watched)
	}
	t.idle = 0
	t.groups[group] = append(t.groups[group], p)
	s.mu.Unlock()

	// A message that arrived between the read of the queues and the watch wakes no call, so check once more.
	if p.more() || p.over(time.Now()) {
		s.wake(topic, group, func(other *popCall) bool {
			return other == p
		})
	}
}

// more reports whether a queue of the call has messages that are new to the group or due for redelivery.
func (p *popCall) more() bool {
	now := p.s.b.clock()
	for _, id := range p.ids {
		if p.s.isPulled(p.h.ConsumerGroup, p.h.Topic, id, now) {
			continue
		}
		_, high, _ := p.s.b.store.QueueRange(p.h.Topic, id)
		q := p.s.table.Find(p.key(id))
		if q == nil {
			// The group has not begun in this queue. A pop must run to begin it; a notification needs a message.
			if p.wants != toAwait || high > 0 {
				return true
			}
			continue
		}

		ready := p.s.advance(q, now)
		blocked := p.h.Order && q.Blocked()
		if blocked {
			continue
		}
		if ready || high > q.Next() {
			return true
		}
	}
	return false
}

// waiting returns the number of held pops of a group for a queue. Pops that take from any queue have an id below 0.
func (s *popHolds) waiting(topic, group string, queue int32) (n int32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if t := s.topics[topic]; t != nil {
		for _, p := range t.groups[group] {
			if p.h.QueueID == queue {
				n++
			}
		}
	}
	return n
}

// wake runs the first held call of a group that match accepts.
func (s *popHolds) wake(topic, group string, match func(p *popCall) bool) {
	s.mu.Lock()
	p := s.leave(s.topics[topic], group, match)
	s.mu.Unlock()
	s.run(p)
}

// leave removes and returns the first call of a group that match accepts, nil if there is none. Called with mu held.
func (s *popHolds) leave(t *heldTopic, group string, match func(p *popCall) bool) *popCall {
	if t == nil {
		return nil
	}
	waiting := t.groups[group]
	for i, p := range waiting {
		if !match(p) {
			continue
		}
		s.vacateLocked(p)
		if len(waiting) == 1 {
			delete(t.groups, group)
			return p
		}
		t.groups[group] = append(waiting[:i:i], waiting[i+1:]...)
		return p
	}
	return nil
}

// run hands a woken call to the pull executor. p may be nil.
func (s *popHolds) run(p *popCall) {
	if p == nil {
		return
	}
	e := s.b.executors[familyPull]
	if !e.submit(p) {
		p.refuse(e.full())
	}
}

// arrive wakes one call of each group whose filter matches a new message. It runs on the dispatcher of the store and
// does not block.
func (s *popHolds) arrive(a *engine.Arrival) {
	s.mu.Lock()
	var woken []*popCall
	if t := s.topics[string(a.Topic)]; t != nil {
		matches := func(p *popCall) bool {
			inQueue := p.h.QueueID < 0 || p.h.QueueID == a.QueueID
			return inQueue && p.filter.takes(a)
		}
		for group := range t.groups {
			if p := s.leave(t, group, matches); p != nil {
				woken = append(woken, p)
			}
		}
	}
	s.mu.Unlock()

	for _, p := range woken {
		s.run(p)
	}
}

// sweep answers calls that have timed out, and wakes those for which messages are due for redelivery.
func (s *popHolds) sweep(now time.Time) {
	s.mu.Lock()
	var due []*popCall
	for name, t := range s.topics {
		for _, waiting := range t.groups {
			// Of the calls that wait for the same queues, one is enough to check for redeliveries.
			first := waiting[0]
			due = append(due, first)
			for _, p := range waiting[1:] {
				timedOut := !now.Before(p.deadline)
				if timedOut || p.h.QueueID != first.h.QueueID {
					due = append(due, p)
				}
			}
		}

		t.idle++
		if len(t.groups) == 0 && t.idle > popIdleSweeps {
			for id := range t.watched {
				s.b.store.Unwatch(name, id)
			}
			delete(s.topics, name)
		}
	}
	s.mu.Unlock()

	for _, p := range due {
		if !now.Before(p.deadline) || p.more() {
			s.wake(p.h.Topic, p.h.ConsumerGroup, func(other *popCall) bool {
				return other == p
			})
		}
	}
}

// close answers all held calls. Later ones are refused.
func (s *popHolds) close() {
	s.mu.Lock()
	s.closed = true
	var all []*popCall
	for name, t := range s.topics {
		for _, waiting := range t.groups {
			all = append(all, waiting...)
		}
		for id := range t.watched {
			s.b.store.Unwatch(name, id)
		}
	}
	clear(s.topics)
	s.mu.Unlock()

	for _, p := range all {
		p.refuseWith(refuse(protocol.ResponsePollingTimeout, "the broker is shutting down"))
	}
}
