package broker

import (
	"sync"
	"time"

	"rmq/engine"
	"rmq/remoting/protocol"
)

// PullRequestHold holds pulls that found nothing, by topic and queue, until a matching message arrives or they time out
// (org.apache.rocketmq.broker.longpolling.PullRequestHoldService). Each is then read once more and answered with
// whatever that finds. Safe for concurrent use.
//
// pullOp.finish adds a pull. The store's dispatcher calls arrive for each record of a queue that has held pulls, and
// Broker.sweep finds those that have timed out. A woken pull goes to the pull executor, which calls heldPull.run.
type PullRequestHold struct {
	b *Broker

	mu     sync.Mutex
	table  map[holdKey]*heldQueue
	n      int       // held pulls
	swept  time.Time // the time of the last sweep
	closed bool
}

// holdKey identifies the queue for which pulls are held.
type holdKey struct {
	topic string
	queue int32
}

// heldQueue lists the pulls held for one queue. It is kept for a while when empty, because the pulls of consumers that
// keep up come and go with every message.
type heldQueue struct {
	key        holdKey
	head, tail *heldPull
	idle       int // sweeps that found it empty
}

// heldPull is one held pull. It is in two doubly linked lists:
//
//	of its queue:       heldQueue.head ⇄ … prev ⇄ h ⇄ next … ⇄ heldQueue.tail
//	of its connection:  … older ⇄ h ⇄ newer … ⇄ connState.held
type heldPull struct {
	pullParams
	deadline time.Time
	passed   bool // a message has arrived that its filter skips; guarded by the lock of PullRequestHold

	queue        *heldQueue // nil once it has left
	prev, next   *heldPull
	older, newer *heldPull
}

// Times of the hold.
const (
	holdSweep     = 500 * time.Millisecond // between two sweeps
	holdIdleSweep = 20                     // an empty queue is forgotten after this many sweeps
	// holdPassed is the time after which a pull ends if its filter has skipped messages. They count as lag until then.
	holdPassed = 2 * time.Second
)

func newPullRequestHold(b *Broker) *PullRequestHold {
	return &PullRequestHold{
		b:     b,
		table: map[holdKey]*heldQueue{},
	}
}

// Len returns the number of held pulls.
func (s *PullRequestHold) Len() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.n
}

// hold holds a pull until deadline. It drops the pull if its connection has closed, and answers it at once after close.
func (s *PullRequestHold) hold(p *pullParams, deadline time.Time) {
	h := &heldPull{pullParams: *p, deadline: deadline}
	key := holdKey{p.topic.TopicName, p.queueID}

	s.mu.Lock()
	if p.cs.gone {
		s.mu.Unlock()
		return
	}
	if s.closed {
		s.mu.Unlock()
		h.run()
		return
	}
	q := s.table[key]
	if q == nil {
		q = &heldQueue{key: key}
		s.table[key] = q
		s.b.store.Watch(key.topic, key.queue)
	}
	q.push(h)
	s.n++
	s.mu.Unlock()

	// Nothing announces a message that arrived between the empty read and the watch, nor a reset or a new subscription
	// in that time. Check for them now that the pull is in the table.
	_, high, ok := s.b.store.QueueRange(key.topic, key.queue)
	arrived := ok && high > h.offset && !h.beyond
	missed := arrived ||
		s.b.Offsets.HasReset(p.group.GroupName, key.topic, key.queue) ||
		h.outdated()
	if missed {
		s.mu.Lock()
		left := s.leave(h)
		s.mu.Unlock()
		if left {
			s.wake(h)
		}
	}
}

// push appends h to the list of q and to that of its connection. Called with the lock of PullRequestHold held.
func (q *heldQueue) push(h *heldPull) {
	h.queue = q
	h.prev = q.tail
	if q.tail == nil {
		q.head = h
	} else {
		q.tail.next = h
	}
	q.tail = h
	q.idle = 0

	h.older = h.cs.held
	if h.older != nil {
		h.older.newer = h
	}
	h.cs.held = h
}

// leave removes h from both lists, or returns false if another goroutine already has. Called with mu held.
func (s *PullRequestHold) leave(h *heldPull) bool {
	q := h.queue
	if q == nil {
		return false
	}

	// Unlink h from its queue.
	if h.prev == nil {
		q.head = h.next
	} else {
		h.prev.next = h.next
	}
	if h.next == nil {
		q.tail = h.prev
	} else {
		h.next.prev = h.prev
	}

	// Unlink h from its connection, which points at the newest pull only.
	if h.newer == nil {
		h.cs.held = h.older
	} else {
		h.newer.older = h.older
	}
	if h.older != nil {
		h.older.newer = h.newer
	}

	h.queue = nil
	h.prev = nil
	h.next = nil
	h.older = nil
	h.newer = nil
	s.n--
	return true
}

// pick removes the matching pulls from q and prepends them to woken, a list linked by next. Called with mu held.
func (s *PullRequestHold) pick(q *heldQueue, woken *heldPull, match func(h *heldPull) bool) *heldPull {
	for h := q.head; h != nil; {
		next := h.next
		if match(h) && s.leave(h) {
			h.next = woken
			woken = h
		}
		h = next
	}
	return woken
}

// everyPull is the match function that selects all pulls.
func everyPull(*heldPull) bool { return true }

// arrive wakes the pulls that match a new record. It runs on the dispatcher of the store and does not block.
func (s *PullRequestHold) arrive(a *engine.Arrival) {
	s.mu.Lock()
	var woken *heldPull
	// This does not call wakeQueue, because passing the topic as a string would copy it.
	if q := s.table[holdKey{string(a.Topic), a.QueueID}]; q != nil {
		woken = s.pick(q, nil, func(h *heldPull) bool {
			if a.QueueOffset < h.offset || h.beyond {
				return false
			}
			h.passed = true
			return h.takes(a)
		})
	}
	s.mu.Unlock()
	s.wakeAll(woken)
}

// wakeQueue wakes the matching pulls of one queue.
func (s *PullRequestHold) wakeQueue(topic string, queue int32, match func(h *heldPull) bool) {
	s.mu.Lock()
	var woken *heldPull
	if q := s.table[holdKey{topic, queue}]; q != nil {
		woken = s.pick(q, nil, match)
	}
	s.mu.Unlock()
	s.wakeAll(woken)
}

// resubscribed wakes a group's pulls of a topic after a heartbeat has replaced the subscription. The members then pull
// again with the new one, before messages arrive that only the new one selects.
func (s *PullRequestHold) resubscribed(group string, topic *protocol.TopicConfig) {
	for id := range topic.ReadQueueNums {
		s.wakeQueue(topic.TopicName, id, func(h *heldPull) bool {
			return h.group.GroupName == group
		})
	}
}

// wakeBeyond wakes the pulls that wait for a leader. It is called when there is one.
func (s *PullRequestHold) wakeBeyond() {
	s.mu.Lock()
	var woken *heldPull
	for _, q := range s.table {
		woken = s.pick(q, woken, func(h *heldPull) bool {
			return h.beyond
		})
	}
	s.mu.Unlock()
	s.wakeAll(woken)
}

// wakeAll wakes the pulls in a list that pick has built.
func (s *PullRequestHold) wakeAll(h *heldPull) {
	for h != nil {
		next := h.next
		h.next = nil
		s.wake(h)
		h = next
	}
}

// wake submits h to its pull executor, or refuses it if the executor is full.
func (s *PullRequestHold) wake(h *heldPull) {
	f := familyPull
	if h.lite {
		f = familyLitePull
	}
	e := s.b.executors[f]
	if !e.submit(h) {
		h.refuse(e.full())
	}
}

// sweep wakes the pulls that have timed out, and forgets idle queues. After a change of users or policies it wakes all
// pulls, so that each client's rights are checked again with its next pull.
func (s *PullRequestHold) sweep(now time.Time) {
	s.mu.Lock()
	if now.Sub(s.swept) < holdSweep {
		s.mu.Unlock()
		return
	}
	s.swept = now

	rules := s.b.Users.guard.Rules()
	var woken *heldPull
	for key, q := range s.table {
		woken = s.pick(q, woken, func(h *heldPull) bool {
			timedOut := !now.Before(h.deadline)
			lags := h.passed && now.Sub(h.began) >= holdPassed
			return timedOut || lags || h.rules != rules
		})
		if q.head != nil {
			continue
		}
		q.idle++
		if q.idle > holdIdleSweep {
			delete(s.table, key)
			s.b.store.Unwatch(key.topic, key.queue)
		}
	}
	s.mu.Unlock()
	s.wakeAll(woken)
}

// drop forgets the pulls of a connection that has closed.
func (s *PullRequestHold) drop(cs *connState) {
	s.mu.Lock()
	defer s.mu.Unlock()
	cs.gone = true
	for cs.held != nil {
		s.leave(cs.held)
	}
}

// close answers all pulls as if they had timed out. Later pulls are not held.
func (s *PullRequestHold) close() {
	s.mu.Lock()
	s.closed = true
	var woken *heldPull
	for key, q := range s.table {
		woken = s.pick(q, woken, everyPull)
		delete(s.table, key)
		s.b.store.Unwatch(key.topic, key.queue)
	}
	s.mu.Unlock()

	for h := woken; h != nil; {
		next := h.next
		h.next = nil
		h.run()
		h = next
	}
}

// run implements job: it reads the queue again and answers the pull. An offset that came with the pull was already
// committed on its arrival.
func (h *heldPull) run() {
	b := h.cs.b
	op := b.pullPool.Get().(*pullOp)
	op.pullParams = h.pullParams

	// op may be back in its pool by the time of a panic, so copy what the answer needs.
	cs := op.cs
	opaque := op.opaque
	ser := op.ser
	defer func() {
		if p := recover(); p != nil {
			cs.pullPanicked(opaque, ser, p)
		}
	}()

	op.began = time.Now()
	op.topic = b.Topics.Get(h.topic.TopicName)
	if op.topic == nil {
		op.topic = h.topic
		op.end(protocol.ResponseTopicNotExist, "the topic "+h.topic.TopicName+" has been deleted")
		op.Release()
		return
	}

	if no := b.barred(h.group.GroupName, op.topic.TopicName); no != nil {
		op.resp = protocol.PullResponse{NextBeginOffset: op.offset}
		op.end(no.code, no.remark)
		op.Release()
		return
	}

	// The group's offset may have moved while the pull was held: by a reset, or because this node began to lead.
	if b.leads.Load() {
		group := h.group.GroupName
		topic := op.topic.TopicName
		if !op.led || b.Offsets.HasReset(group, topic, h.queueID) {
			op.led = true
			if op.moved([]byte(group), []byte(topic)) {
				return
			}
		}
	}

	// Read from memory if possible. Unlike the reader of a connection, this goroutine may then wait for a disk.
	if !op.read(true) {
		op.read(false)
	}
	op.finish()
}

// refuse implements job.
func (h *heldPull) refuse(cause string) {
	op := h.cs.b.pullPool.Get().(*pullOp)
	op.pullParams = h.pullParams
	op.refuse(cause)
}
