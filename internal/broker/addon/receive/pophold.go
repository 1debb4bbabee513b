package receive

import (
	"slices"
	"sync"
	"time"

	"rmq/engine"
	"rmq/internal/base/memory"
	"rmq/internal/broker/addon/receive/pop"
	"rmq/internal/broker/core/longpoll"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// popHolds holds pops that have found nothing until a matching message arrives, a message is due for redelivery, or
// they time out. Safe for concurrent use.
type popHolds struct {
	svc *Service

	Mu     sync.Mutex
	topics map[string]*heldTopic
	N      int // places that are taken, by pops of lite topics too
	closed bool
}

// heldTopic has the pops that wait for messages of one topic.
type heldTopic struct {
	watched int32                   // the store reports arrivals in the queues with lower ids
	groups  map[string][]*popCall   // oldest first
	active  map[string]activeQueues // by group, since the last sweep
	idle    int                     // sweeps since the last long poll
}

// Limits of the pops that wait.
const (
	MaxPopHolds   = 100_000 // places
	popPlaceBytes = 2 << 10 // a pop takes one place, and another for so many bytes of its header
	popIdleSweeps = 100     // a topic without any is watched for so many sweeps more
)

func newPopHolds(svc *Service) *popHolds {
	return &popHolds{
		svc:    svc,
		topics: map[string]*heldTopic{},
	}
}

// The answers to a pop that waits no longer, and to one that cannot wait.
var (
	pollingOver = reject.New(protocol.ResponsePollingTimeout, "no message has come within the polling time")
	pollingFull = reject.New(protocol.ResponsePollingFull, "too many pops wait for messages: ask again later")
)

// occupy gives a call its places among those that wait, and reports whether there are any. A connection gets no more
// than stay free, so that it cannot keep others out.
func (s *popHolds) occupy(p *popCall) bool {
	size := 0
	for _, f := range p.req.Ext {
		size += len(f.Key) + len(f.Value)
	}
	places := 1 + size/popPlaceBytes

	s.Mu.Lock()
	defer s.Mu.Unlock()
	cs := p.cs
	noMemory := cs.popPlaces+places > longpoll.Granted && !s.svc.Memory.Fits(memory.WaitingPop)
	if s.closed || noMemory || cs.popPlaces+places > MaxPopHolds-s.N {
		return false
	}
	p.places = places
	cs.popPlaces += places
	s.N += places
	s.svc.Memory.Charge(memory.WaitingPop, places)
	return true
}

// vacate frees the places of a call, if it has any.
func (s *popHolds) vacate(p *popCall) {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	s.vacateLocked(p)
}

func (s *popHolds) vacateLocked(p *popCall) {
	s.N -= p.places
	s.svc.Memory.Charge(memory.WaitingPop, -p.places)
	p.cs.popPlaces -= p.places
	p.places = 0
}

// drop forgets the waiting calls of a connection that has ended.
func (s *popHolds) drop(cs *popConn) {
	s.Mu.Lock()
	if cs.popPlaces == 0 {
		s.Mu.Unlock()
		return
	}
	ofConn := func(p *popCall) bool {
		if p.cs != cs {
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
	s.Mu.Unlock()

	if others {
		s.svc.Lites.endWaiting(func(p *popCall) bool {
			return p.cs == cs
		})
	}
}

// cancelPop answers CANCEL_POP. A pop whose client has gone would keep its memory, and take messages from the others.
func (svc *Service) cancelPop(x *rpc.Exchange, h *codec.CancelPopHeader) error {
	cs := svc.Conns.Of(rpc.StateOf(x.Conn))
	meant := func(call *popCall) bool {
		return call.cs == cs && call.req.Opaque == h.Opaque
	}

	cs.leaveLine(h.Opaque)
	s := svc.PopHolds
	s.Mu.Lock()
	call := s.leave(s.topics[h.Topic], h.ConsumerGroup, meant)
	others := cs.popPlaces > 0
	s.Mu.Unlock()

	switch {
	case call != nil:
		call.refuseWith(pollingOver)
	case h.Lite && others:
		svc.Lites.endWaiting(meant)
	}
	return nil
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
	case p.poll.Over(time.Now()):
		p.refuseWith(pollingOver)
		return
	case !s.occupy(p):
		p.refuseWith(pollingFull)
		return
	}

	topic := p.h.Topic
	group := p.h.ConsumerGroup
	s.Mu.Lock()
	if s.closed {
		s.Mu.Unlock()
		p.refuseWith(pollingFull)
		return
	}
	t := s.watch(p)
	t.groups[group] = append(t.groups[group], p)
	s.Mu.Unlock()

	// A message that arrived between the read of the queues and the watch wakes no call, so check once more.
	if p.more() || p.poll.Over(time.Now()) {
		s.wake(topic, group, func(other *popCall) bool {
			return other == p
		})
	}
}

// watch has the store report arrivals in the topic of a call. Called with Mu held.
func (s *popHolds) watch(p *popCall) *heldTopic {
	t := s.topics[p.h.Topic]
	if t == nil {
		t = &heldTopic{groups: map[string][]*popCall{}, active: map[string]activeQueues{}}
		s.topics[p.h.Topic] = t
	}
	for ; t.watched < p.filter.Topic.ReadQueueNums; t.watched++ {
		s.svc.store.Watch(p.h.Topic, t.watched)
	}
	t.idle = 0
	return t
}

// more reports whether a queue of the call has messages that are new to the group or due for redelivery. A held
// call may be woken and run meanwhile, so more reads nothing that a run changes, such as ids.
func (p *popCall) more() bool {
	now := p.s.Now()
	var room [usualQueues]int32
	for _, id := range p.candidates(room[:0], false) {
		if p.s.isPulled(p.h.ConsumerGroup, p.h.Topic, id) {
			continue
		}
		_, high, _ := p.s.svc.store.QueueRange(p.h.Topic, id)
		q := p.s.Table.Find(p.key(id))
		if q == nil {
			// The group has not begun in this queue. A pop must run to begin it; a notification needs a message.
			if p.wants != toAwait || high > 0 {
				return true
			}
			continue
		}

		if p.finished(q) {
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

// Waiting returns the number of held pops of a group for a queue. Pops that take from any queue have an id below 0.
func (s *popHolds) Waiting(topic, group string, queue int32) (n int32) {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	if t := s.topics[topic]; t != nil {
		for _, p := range t.groups[group] {
			if p.h.QueueID == queue {
				n++
			}
		}
	}
	return n
}

// offer wakes a held call for a queue that has become deliverable without an arrival. With ordered, only such calls had to wait.
//
// The change need not be saved yet: the log gets it before the delivery, whose response waits for both.
func (s *popHolds) offer(q *pop.Queue, ordered bool) {
	wants := func(p *popCall) bool {
		return (p.h.Order || !ordered) && (p.h.QueueID < 0 || p.h.QueueID == q.ID)
	}
	if q.IsLite() || !s.holds(q.Topic, q.Group, wants) {
		return
	}

	pops := s.svc.Pops
	if _, high, _ := s.svc.store.QueueRange(q.Topic, q.ID); pops.advance(q, pops.Now()) || high > q.Next() {
		blocked := q.Blocked()
		s.wake(q.Topic, q.Group, func(p *popCall) bool { return wants(p) && (!p.h.Order || !blocked) })
	}
}

// passOn wakes the next held call of a group after p has filled its response. One wake-up may stand for many messages.
func (s *popHolds) passOn(p *popCall) {
	same := func(other *popCall) bool { return other.h.QueueID == p.h.QueueID }
	if s.holds(p.h.Topic, p.h.ConsumerGroup, same) && p.more() {
		s.wake(p.h.Topic, p.h.ConsumerGroup, same)
	}
}

// holds reports whether match accepts a held call of a group.
func (s *popHolds) holds(topic, group string, match func(p *popCall) bool) bool {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	t := s.topics[topic]
	return t != nil && slices.ContainsFunc(t.groups[group], match)
}

// wake runs the first held call of a group that match accepts.
func (s *popHolds) wake(topic, group string, match func(p *popCall) bool) {
	s.Mu.Lock()
	p := s.leave(s.topics[topic], group, match)
	s.Mu.Unlock()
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
	if p != nil {
		s.svc.mux.Executors[rpc.FamilyPull].Offer(p)
	}
}

// arrive wakes one call of each group whose filter matches a new message, and reports whether others still wait for its
// topic. It runs on the dispatcher of the store and does not block.
func (s *popHolds) arrive(a *engine.Arrival) (waiting bool) {
	s.Mu.Lock()
	var woken []*popCall
	if t := s.topics[string(a.Topic)]; t != nil {
		t.activate(a.QueueID)
		matches := func(p *popCall) bool {
			inQueue := p.h.QueueID < 0 || p.h.QueueID == a.QueueID
			return inQueue && p.filter.Takes(a)
		}
		for group := range t.groups {
			if p := s.leave(t, group, matches); p != nil {
				woken = append(woken, p)
			}
		}
		waiting = len(t.groups) > 0
	}
	s.Mu.Unlock()

	for _, p := range woken {
		s.run(p)
	}
	return waiting
}

// sweep answers calls that have timed out, and wakes those for which messages are due for redelivery.
func (s *popHolds) sweep(now time.Time) {
	s.Mu.Lock()
	var due []*popCall
	for name, t := range s.topics {
		for _, waiting := range t.groups {
			// Of the calls that wait for the same queues, one is enough to check for redeliveries.
			first := waiting[0]
			due = append(due, first)
			for _, p := range waiting[1:] {
				if p.poll.Over(now) || p.h.QueueID != first.h.QueueID {
					due = append(due, p)
				}
			}
		}

		clear(t.active)
		t.idle++
		if len(t.groups) == 0 && t.idle > popIdleSweeps {
			for id := range t.watched {
				s.svc.store.Unwatch(name, id)
			}
			delete(s.topics, name)
		}
	}
	s.Mu.Unlock()

	for _, p := range due {
		if p.poll.Over(now) || p.more() {
			s.wake(p.h.Topic, p.h.ConsumerGroup, func(other *popCall) bool {
				return other == p
			})
		}
	}
}

// close answers all held calls. Later ones are refused.
func (s *popHolds) close() {
	s.Mu.Lock()
	s.closed = true
	var all []*popCall
	for name, t := range s.topics {
		for _, waiting := range t.groups {
			all = append(all, waiting...)
		}
		for id := range t.watched {
			s.svc.store.Unwatch(name, id)
		}
	}
	clear(s.topics)
	s.Mu.Unlock()

	for _, p := range all {
		p.refuseWith(reject.New(protocol.ResponsePollingTimeout, "the broker is shutting down"))
	}
}
