package receive

import (
	"iter"
	"math/bits"

	"rmq/internal/broker/addon/receive/pop"
	"rmq/remoting/protocol"
)

// A topic may have thousands of queues, of which a consumer group that keeps up has work in few. So long polls visit only
// the active ones. A queue turns inactive when the group has acknowledged all its messages, and active with the next
// arrival. Every sweep makes all active, which covers the rare other causes, such as a reset offset.

// usualQueues is room for the candidates of most calls.
const usualQueues = 16

// queueSet has a bit for each queue id.
type queueSet []uint64

// appendAll appends a set of n queues to an empty one.
func (s queueSet) appendAll(n int32) queueSet {
	for ; n > 0; n -= 64 {
		s = append(s, 1<<min(n, 64)-1)
	}
	return s
}

func (s queueSet) ids() iter.Seq[int32] {
	return func(yield func(int32) bool) {
		for i, word := range s {
			for ; word != 0; word &= word - 1 {
				if !yield(int32(64*i + bits.TrailingZeros64(word))) {
					return
				}
			}
		}
	}
}

// activeQueues are those of one group in one topic. They are guarded by the lock of popHolds.
type activeQueues struct {
	// The set is valid for this metadata. A topic or group that was deleted and created again has to begin in all queues.
	topic *protocol.TopicConfig
	group *protocol.SubscriptionGroupConfig
	set   queueSet
}

// activate notes an arrival. Called with the lock of popHolds.
func (t *heldTopic) activate(id int32) {
	for _, a := range t.active {
		if id >= 0 && id < a.topic.ReadQueueNums {
			a.set[id/64] |= 1 << (id % 64)
		}
	}
}

// activeOf returns the active queues of a call's group, and begins to track them if needed. Called with the lock held.
func (s *popHolds) activeOf(p *popCall) queueSet {
	t := s.watch(p)
	a := t.active[p.h.ConsumerGroup]
	if a.topic != p.filter.Topic || a.group != p.filter.Group {
		a = activeQueues{p.filter.Topic, p.filter.Group, a.set[:0].appendAll(p.filter.Topic.ReadQueueNums)}
		t.active[p.h.ConsumerGroup] = a
	}
	return a.set
}

// tracksQueues reports whether the call may skip inactive queues. A message is readable just before its arrival is reported,
// so a call that does not wait must look everywhere. So must one that guarantees the highest priority.
func (p *popCall) tracksQueues() bool {
	return p.h.QueueID < 0 && p.h.PollTime > 0 && p.filter.Topic.MessageType() != protocol.TypePriority
}

// candidates appends the queues that may have work for the call, in the order of their ids.
func (p *popCall) candidates(ids []int32, all bool) []int32 {
	if p.h.QueueID >= 0 {
		return append(ids, p.h.QueueID)
	}
	s := p.s.svc.PopHolds
	s.Lock()
	defer s.Unlock()
	if all || s.Closed || !p.tracksQueues() {
		for id := range p.filter.Topic.ReadQueueNums {
			ids = append(ids, id)
		}
		return ids
	}
	for id := range s.activeOf(p).ids() {
		ids = append(ids, id)
	}
	return ids
}

// finished reports whether the group has acknowledged all messages of a queue, which is then inactive.
func (p *popCall) finished(q *pop.Queue) bool {
	svc := p.s.svc
	low := q.Low()
	atEnd := func() bool {
		_, high, _ := svc.store.QueueRange(q.Topic, q.ID)
		return high == low
	}
	if !atEnd() || svc.clients.Offsets.HasReset(q.Group, q.Topic, q.ID) {
		return false
	}

	s := svc.PopHolds
	s.Lock()
	defer s.Unlock()
	if !s.Closed && p.tracksQueues() {
		// The end is read again under the lock, so the arrival of any later message is yet to be reported.
		if set := s.activeOf(p); atEnd() {
			set[q.ID/64] &^= 1 << (q.ID % 64)
		}
	}
	return true
}
