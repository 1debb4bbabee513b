package pull

import (
	"cmp"
	"time"

	"rmq/engine"
	"rmq/internal/base/background"
	"rmq/internal/base/memory"
	"rmq/internal/broker/core/longpoll"
	"rmq/internal/server/quota"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// PullRequestHold holds pulls that found nothing, by topic and queue, until a matching message arrives or they time out
// (org.apache.rocketmq.broker.longpolling.PullRequestHoldService). Each is then read once more and answered with
// whatever that finds. Safe for concurrent use.
//
// PullOp.finish adds a pull. The store's dispatcher calls arrive for each record of a queue that has held pulls, and
// Sweep finds those that have timed out. A woken pull goes to the pull executor, which calls heldPull.Run.
type PullRequestHold struct {
	longpoll.Room[*heldPull]
	svc   *Service
	Table map[HoldKey]*heldQueue
	swept time.Time // the time of the last sweep
}

// HoldKey identifies the queue for which pulls are held.
type HoldKey struct {
	Topic string
	Queue int32
}

// heldQueue lists the pulls held for one queue. It is kept for a while when empty, because the pulls of consumers that
// keep up come and go with every message.
type heldQueue struct {
	longpoll.Line[*heldPull]
	idle int // sweeps that found it empty
}

// heldPull is one held pull.
type heldPull struct {
	PullParams
	wait   longpoll.Poll
	grant  quota.Grant // if it has waited for a quota
	passed bool        // a message has arrived that its filter skips; guarded by the lock of PullRequestHold
	hold   longpoll.Hold[*heldPull]
}

// Times of the hold.
const (
	holdSweep     = 500 * time.Millisecond // between two sweeps
	holdIdleSweep = 20                     // an empty queue is forgotten after this many sweeps
	// HoldPassed is the time after which a pull ends if its filter has skipped messages. They count as lag until then.
	HoldPassed = 2 * time.Second
)

func newPullRequestHold(svc *Service) *PullRequestHold {
	return &PullRequestHold{
		Room:  longpoll.Room[*heldPull]{Memory: svc.Memory, Price: memory.WaitingPull},
		svc:   svc,
		Table: map[HoldKey]*heldQueue{},
	}
}

// admit returns why a connection cannot have another held pull.
func (s *PullRequestHold) admit(cs *pullConn) error {
	if s.Memory.Fits(s.Price) {
		return nil // without the lock
	}
	s.Lock()
	defer s.Unlock()
	if s.Fits(&cs.held, 1) {
		return nil
	}
	return s.svc.Memory.Lacks(memory.WaitingPull, "further waiting pulls")
}

// Hold holds a pull until deadline. It drops the pull if its connection has closed, and answers it at once after close.
func (s *PullRequestHold) Hold(p *PullParams, deadline time.Time) {
	h := p.held(deadline)
	key := HoldKey{p.Topic.TopicName, p.queueID}

	s.Lock()
	if p.cs.gone {
		s.Unlock()
		return
	}
	if s.Closed {
		s.Unlock()
		h.Run()
		return
	}
	q := s.Table[key]
	if q == nil {
		q = &heldQueue{}
		s.Table[key] = q
		s.svc.store.Watch(key.Topic, key.Queue)
	}
	q.idle = 0
	s.Enter(h, &h.hold, &p.cs.held, &q.Line, 1)
	s.Unlock()

	// Nothing announces a message that arrived between the empty read and the watch, nor a reset or a new subscription
	// in that time. Check for them now that the pull is in the table.
	_, high, ok := s.svc.store.QueueRange(key.Topic, key.Queue)
	arrived := ok && high > h.offset && !h.beyond
	missed := arrived ||
		s.svc.clients.Offsets.HasReset(p.Group.GroupName, key.Topic, key.Queue) ||
		h.outdated()
	if missed {
		s.Lock()
		left := s.Leave(&h.hold)
		s.Unlock()
		if left {
			s.wake(h)
		}
	}
}

// pick takes the matching pulls out of q, and appends them to woken. Called with the lock held.
func (s *PullRequestHold) pick(q *heldQueue, woken []*heldPull, match func(h *heldPull) bool) []*heldPull {
	for h := range q.All() {
		if match(h) {
			s.Leave(&h.hold)
			woken = append(woken, h)
		}
	}
	return woken
}

// everyPull is the match function that selects all pulls.
func everyPull(*heldPull) bool { return true }

// Arrive wakes the pulls that match a new record, and reports whether others still wait for its queue. It runs on the
// dispatcher of the store and does not block.
func (s *PullRequestHold) Arrive(a *engine.Arrival) (waiting bool) {
	s.Lock()
	woken := make([]*heldPull, 0, 64) // on the stack
	// This does not call wakeQueue, because passing the topic as a string would copy it.
	if q := s.Table[HoldKey{string(a.Topic), a.QueueID}]; q != nil {
		woken = s.pick(q, woken, func(h *heldPull) bool {
			if a.QueueOffset < h.offset || h.beyond {
				return false
			}
			h.passed = true
			return h.Takes(a)
		})
		waiting = !q.Empty()
	}
	s.Unlock()
	s.wake(woken...)
	return waiting
}

// wakeQueue wakes the matching pulls of one queue.
func (s *PullRequestHold) wakeQueue(topic string, queue int32, match func(h *heldPull) bool) {
	s.Lock()
	var woken []*heldPull
	if q := s.Table[HoldKey{topic, queue}]; q != nil {
		woken = s.pick(q, nil, match)
	}
	s.Unlock()
	s.wake(woken...)
}

// resubscribed wakes a group's pulls of a topic after a heartbeat has replaced the subscription. The members then pull
// again with the new one, before messages arrive that only the new one selects.
func (s *PullRequestHold) resubscribed(group string, topic *protocol.TopicConfig) {
	for id := range topic.ReadQueueNums {
		s.wakeQueue(topic.TopicName, id, func(h *heldPull) bool {
			return h.Group.GroupName == group
		})
	}
}

// wakeBeyond wakes the pulls that wait for a leader. It is called when there is one.
func (s *PullRequestHold) wakeBeyond() {
	s.Lock()
	var woken []*heldPull
	for _, q := range s.Table {
		woken = s.pick(q, woken, func(h *heldPull) bool {
			return h.beyond
		})
	}
	s.Unlock()
	s.wake(woken...)
}

// wake submits pulls to their executors, or refuses them if those are full.
func (s *PullRequestHold) wake(pulls ...*heldPull) {
	for _, h := range pulls {
		s.svc.mux.Executors[h.family()].Offer(h)
	}
}

// Sweep wakes the pulls whose wait is over, and forgets idle queues.
func (s *PullRequestHold) Sweep(now time.Time) {
	s.Lock()
	if now.Sub(s.swept) < holdSweep {
		s.Unlock()
		return
	}
	s.swept = now

	var woken []*heldPull
	for key, q := range s.Table {
		woken = s.pick(q, woken, func(h *heldPull) bool {
			lags := h.passed && now.Sub(h.began) >= HoldPassed
			return lags || h.wait.Over(now)
		})
		if !q.Empty() {
			continue
		}
		q.idle++
		if q.idle > holdIdleSweep {
			delete(s.Table, key)
			s.svc.store.Unwatch(key.Topic, key.Queue)
		}
	}
	s.Unlock()
	s.wake(woken...)
}

// drop forgets the pulls of a connection that has closed.
func (s *PullRequestHold) drop(cs *pullConn) {
	s.Lock()
	defer s.Unlock()
	cs.gone = true
	for h := range cs.held.All() {
		s.Leave(&h.hold)
	}
}

// close answers all pulls as if they had timed out. Later pulls are not held.
func (s *PullRequestHold) close() {
	s.Lock()
	s.Closed = true
	var woken []*heldPull
	for key, q := range s.Table {
		woken = s.pick(q, woken, everyPull)
		delete(s.Table, key)
		s.svc.store.Unwatch(key.Topic, key.Queue)
	}
	s.Unlock()

	for _, h := range woken {
		h.Run()
	}
}

// Run implements job: it reads the queue again and answers the pull. An offset that came with the pull was already
// committed on its arrival.
func (h *heldPull) Run() {
	svc := h.cs.svc
	op := h.op()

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
	op.Topic = svc.meta.Topics.Get(h.Topic.TopicName)
	if op.Topic == nil {
		op.Topic = h.Topic
		op.end(protocol.ResponseTopicNotExist, "the topic "+h.Topic.TopicName+" has been deleted")
		op.Release()
		return
	}

	if no := svc.meta.Barred(h.Group.GroupName, op.Topic.TopicName); no != nil {
		op.resp = codec.PullResponse{NextBeginOffset: op.offset}
		op.end(no.Code, no.Remark)
		op.Release()
		return
	}

	// The group's offset may have moved while the pull was held: by a reset, or because this node began to lead.
	if svc.lead.Leads() {
		group := h.Group.GroupName
		topic := op.Topic.TopicName
		if !op.led || svc.clients.Offsets.HasReset(group, topic, h.queueID) {
			op.led = true
			if op.moved([]byte(group), []byte(topic)) {
				return
			}
		}
	}

	// The quota of the group may have changed, too.
	op.Group = cmp.Or(svc.meta.Groups.Get(h.Group.GroupName), h.Group)
	if !op.reserve(h.wait.Deadline()) {
		return
	}

	// Read from memory if possible. Unlike the reader of a connection, this goroutine may then wait for a disk.
	if !op.read(true) {
		background.Yield()
		op.readDisk()
		return
	}
	if op.Result.Count() > 0 {
		background.Foreground(op.began)
	}
	op.finish()
}

// Refuse implements job.
func (h *heldPull) Refuse(cause string) { h.op().Refuse(cause) }

// op returns an operation that ends the pull.
func (h *heldPull) op() *PullOp {
	op := h.cs.svc.PullPool.Get().(*PullOp)
	op.PullParams = h.PullParams
	op.grant = h.grant
	return op
}
