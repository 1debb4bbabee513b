package receive

import (
	"iter"
	"slices"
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
	longpoll.Room[*popCall]
	svc    *Service
	topics map[string]*heldTopic
	lites  popLine // each of these also waits in the inbox of its client, which wakes it
}

type popLine = longpoll.Line[*popCall]

// heldTopic has the pops that wait for messages of one topic.
type heldTopic struct {
	watched int32                   // the store reports arrivals in the queues with lower ids
	groups  map[string]*popLine     // the sweep removes empty ones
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
		Room:   longpoll.Room[*popCall]{Memory: svc.Memory, Price: memory.WaitingPop},
		svc:    svc,
		topics: map[string]*heldTopic{},
	}
}

// The answers to a pop that waits no longer, and to one that cannot wait.
var (
	pollingOver = reject.New(protocol.ResponsePollingTimeout, "no message has come within the polling time")
	pollingFull = reject.New(protocol.ResponsePollingFull, "too many pops wait for messages: ask again later")
)

// enter puts a call into its line, and reports whether there is room. A connection gets no more places than stay free, so
// that it cannot keep others out.
func (s *popHolds) enter(p *popCall) bool {
	size := 0
	for _, f := range p.req.Ext {
		size += len(f.Key) + len(f.Value)
	}
	places := 1 + size/popPlaceBytes

	s.Lock()
	defer s.Unlock()
	c := &p.cs.held
	if s.Closed || !s.Fits(c, places) || c.Places+places > MaxPopHolds-s.Places {
		return false
	}
	line := &s.lites
	if p.lite == nil {
		groups := s.watch(p).groups
		if line = groups[p.h.ConsumerGroup]; line == nil {
			line = &popLine{}
			groups[p.h.ConsumerGroup] = line
		}
	}
	s.Enter(p, &p.hold, c, line, places)
	return true
}

// leave takes a call out of its line, and reports whether it was there.
func (s *popHolds) leave(p *popCall) bool {
	s.Lock()
	defer s.Unlock()
	return s.Leave(&p.hold)
}

// end rejects the waiting calls in all that match accepts.
func (s *popHolds) end(all iter.Seq[*popCall], no *reject.Error, match func(p *popCall) bool) {
	var calls []*popCall
	s.Lock()
	for p := range all {
		if match(p) {
			calls = append(calls, p)
		}
	}
	s.Unlock()
	for _, p := range calls {
		// The inbox goes first: if it has woken the call, the call must take its news.
		if (p.lite == nil || p.lite.leaveInbox()) && s.leave(p) {
			p.refuseWith(no)
		}
	}
}

func everyPop(*popCall) bool { return true }

// cancelPop answers CANCEL_POP. A pop whose client has gone would keep its memory, and take messages from the others.
func (svc *Service) cancelPop(x *rpc.Exchange, h *codec.CancelPopHeader) error {
	cs := svc.Conns.Of(rpc.StateOf(x.Conn))
	cs.leaveLine(h.Opaque)
	svc.PopHolds.end(cs.held.All(), pollingOver, func(p *popCall) bool { return p.req.Opaque == h.Opaque })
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
	case !s.enter(p):
		p.refuseWith(pollingFull)
		return
	}

	// A message that arrived between the read of the queues and the watch wakes no call, so check once more.
	s.check(p, time.Now())
}

// check wakes a held call if it has messages, or its wait is over.
func (s *popHolds) check(p *popCall, now time.Time) {
	if (p.poll.Over(now) || p.more()) && s.leave(p) {
		s.run(p)
	}
}

// watch has the store report arrivals in the topic of a call. Called with the lock held.
func (s *popHolds) watch(p *popCall) *heldTopic {
	t := s.topics[p.h.Topic]
	if t == nil {
		t = &heldTopic{groups: map[string]*popLine{}, active: map[string]activeQueues{}}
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
	s.Lock()
	defer s.Unlock()
	for p := range s.line(topic, group).All() {
		if p.h.QueueID == queue {
			n++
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
	s.Lock()
	defer s.Unlock()
	return first(s.line(topic, group), match) != nil
}

// wake runs the first held call of a group that match accepts.
func (s *popHolds) wake(topic, group string, match func(p *popCall) bool) {
	s.Lock()
	p := first(s.line(topic, group), match)
	woken := p != nil && s.Leave(&p.hold)
	s.Unlock()
	if woken {
		s.run(p)
	}
}

// line returns the held calls of a group, or nil. Called with the lock held.
func (s *popHolds) line(topic, group string) *popLine {
	if t := s.topics[topic]; t != nil {
		return t.groups[group]
	}
	return nil
}

// first returns the oldest call that match accepts, or nil.
func first(line *popLine, match func(p *popCall) bool) *popCall {
	for p := range line.All() {
		if match(p) {
			return p
		}
	}
	return nil
}

// run hands a woken call to the pull executor.
func (s *popHolds) run(p *popCall) {
	s.svc.mux.Executors[rpc.FamilyPull].Offer(p)
}

// arrive wakes one call of each group whose filter matches a new message, and reports whether others still wait for its
// topic. It runs on the dispatcher of the store and does not block.
func (s *popHolds) arrive(a *engine.Arrival) (waiting bool) {
	s.Lock()
	var woken []*popCall
	if t := s.topics[string(a.Topic)]; t != nil {
		t.activate(a.QueueID)
		matches := func(p *popCall) bool {
			inQueue := p.h.QueueID < 0 || p.h.QueueID == a.QueueID
			return inQueue && p.filter.Takes(a)
		}
		for _, line := range t.groups {
			if p := first(line, matches); p != nil {
				s.Leave(&p.hold)
				woken = append(woken, p)
			}
			waiting = waiting || !line.Empty()
		}
	}
	s.Unlock()

	for _, p := range woken {
		s.run(p)
	}
	return waiting
}

// sweep answers calls that have timed out, and wakes those for which messages are due for redelivery.
func (s *popHolds) sweep(now time.Time) {
	s.Lock()
	var due []*popCall
	for name, t := range s.topics {
		for group, line := range t.groups {
			// Of the calls that wait for the same queues, one is enough to check for redeliveries.
			oldest := first(line, everyPop)
			if oldest == nil {
				delete(t.groups, group)
			}
			for p := range line.All() {
				if p == oldest || p.poll.Over(now) || p.h.QueueID != oldest.h.QueueID {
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
	s.Unlock()

	for _, p := range due {
		s.check(p, now)
	}
}

// close answers all held calls. Later ones are refused.
func (s *popHolds) close() {
	s.Lock()
	s.Closed = true
	var all []*popCall
	for name, t := range s.topics {
		for _, line := range t.groups {
			all = slices.AppendSeq(all, line.All())
		}
		for id := range t.watched {
			s.svc.store.Unwatch(name, id)
		}
	}
	clear(s.topics)
	s.Unlock()
	s.end(slices.Values(all), reject.New(protocol.ResponsePollingTimeout, "the broker is shutting down"), everyPop)
}
