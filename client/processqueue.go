package client

import (
	"bytes"
	"cmp"
	"slices"
	"sync"
	"time"

	"rmq/internal/base/run"
)

// processQueue caches the messages of one queue that are pulled but not yet consumed
// (org.apache.rocketmq.client.impl.consumer.ProcessQueue).
//
// Offsets ascend. Consumed messages leave only from the head, so the offset to commit never passes a message that a
// handler still has. Safe for concurrent use.
//
//	slots:  removed | open  done  open  done |
//	                  ^ head: first()          ^ next
type processQueue struct {
	queue MessageQueue
	tap   *tap // gets the memory of consumed responses back
	// room gets a token when messages leave. The puller waits for it while the cache is full.
	room chan struct{}

	mu      sync.Mutex
	slots   []slot // slots[head:] are in use
	head    int
	count   int    // messages in slots[head:] that are not done
	bytes   int    // size of their bodies
	next    int64  // offset after the newest message put
	parked  []slot // failed messages of a broadcasting consumer that have left slots, by offset; they count as cached
	dropped bool

	lastPull    time.Time // when a pull was last answered
	lastConsume time.Time // when a handler last got messages, or looked for some
	lastLock    time.Time // when the broker last granted the lock; zero: not locked
}

// slot is one cached message and its progress.
type slot struct {
	offset  int64
	msg     *MessageExt // nil once it is done
	from    *response
	bytes   int // of its body, which a handler may change
	done    bool
	taken   bool      // an ordered handler has it
	started time.Time // when a handler got it; zero: none has it
}

// response is the memory that the messages of one pull share.
type response struct {
	bytes int
	open  int // messages that are not done
}

func newProcessQueue(q MessageQueue, next int64, now time.Time) *processQueue {
	return &processQueue{
		queue:       q,
		next:        next,
		room:        make(chan struct{}, 1),
		lastPull:    now,
		lastConsume: now,
	}
}

// put adds the messages of a pull, except those that it has seen before, and returns the added ones.
func (p *processQueue) put(msgs []*MessageExt, memory int) []*MessageExt {
	p.mu.Lock()
	defer p.mu.Unlock()
	fresh := msgs[:0]
	from := &response{bytes: memory}
	for _, m := range msgs {
		if m.QueueOffset < p.next {
			continue
		}
		p.slots = append(p.slots, slot{offset: m.QueueOffset, msg: m, from: from, bytes: len(m.Body)})
		p.next = m.QueueOffset + 1
		p.count++
		p.bytes += len(m.Body)
		fresh = append(fresh, m)
	}
	if from.open = len(fresh); from.open == 0 {
		p.tap.release(memory)
	}
	return fresh
}

// find returns the slot of an offset, or nil. The caller holds mu.
func (p *processQueue) find(offset int64) *slot {
	inUse := p.slots[p.head:]
	i, ok := search(inUse, offset)
	if !ok {
		return nil
	}
	return &inUse[i]
}

// search returns the place of an offset in ordered slots.
func search(slots []slot, offset int64) (int, bool) {
	return slices.BinarySearchFunc(slots, offset, func(s slot, o int64) int { return cmp.Compare(s.offset, o) })
}

// start notes that a handler has the messages from now on.
func (p *processQueue) start(msgs []*MessageExt, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lastConsume = now
	for _, m := range msgs {
		if s := p.find(m.QueueOffset); s != nil {
			s.started = now
		}
	}
}

// done removes consumed messages. It calls note with the offset at which a successor would have to start, unless
// nothing has changed or the queue is dropped. note runs under the lock, so that no offset is noted after a drop.
func (p *processQueue) done(msgs []*MessageExt, note func(commit int64)) {
	p.mu.Lock()
	defer p.mu.Unlock()

	changed := false
	for _, m := range msgs {
		s := p.find(m.QueueOffset)
		i, isParked := search(p.parked, m.QueueOffset)
		switch {
		case isParked:
			p.bytes -= p.parked[i].bytes
			p.parked = slices.Delete(p.parked, i, i+1)
		case s != nil && !s.done:
			p.bytes -= s.bytes
			p.vacate(s)
		default:
			continue
		}
		p.count--
		changed = true
	}
	p.advance()
	if changed && !p.dropped {
		note(p.first())
	}
}

// park keeps the offset to commit before a message that waits for another try, and lets later ones pass it by any distance.
// It returns a copy that does not hold the memory of the whole response.
func (p *processQueue) park(m *MessageExt) *MessageExt {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := p.find(m.QueueOffset)
	if s == nil || s.done {
		return m // it is parked already
	}
	i, _ := search(p.parked, s.offset)
	p.parked = slices.Insert(p.parked, i, slot{offset: s.offset, bytes: s.bytes})
	p.vacate(s)
	p.advance()

	own := *m
	own.Body = bytes.Clone(m.Body)
	own.Properties = bytes.Clone(m.Properties)
	own.raw = bytes.Clone(m.Record())
	return &own
}

// vacate marks a slot as done, and releases its response after the last message. The caller holds mu.
func (p *processQueue) vacate(s *slot) {
	s.done = true
	s.msg = nil
	if s.from.open--; s.from.open == 0 {
		p.tap.release(s.from.bytes)
	}
}

// advance moves the head past the slots that are done. The caller holds mu.
func (p *processQueue) advance() {
	for p.head < len(p.slots) && p.slots[p.head].done {
		p.slots[p.head] = slot{}
		p.head++
	}
	if p.head > len(p.slots)/2 {
		p.slots = slices.Delete(p.slots, 0, p.head)
		p.head = 0
	}
	run.Wake(p.room)
}

// first returns the lowest offset that is not consumed. The caller holds mu.
func (p *processQueue) first() int64 {
	if len(p.parked) > 0 {
		return min(p.parked[0].offset, p.headOffset())
	}
	return p.headOffset()
}

// headOffset is first without the parked messages.
func (p *processQueue) headOffset() int64 {
	if p.head < len(p.slots) {
		return p.slots[p.head].offset
	}
	return p.next
}

// skipTo moves past messages that the subscriber does not want. It calls note as done does, unless earlier messages
// are still cached: those must be committed first.
func (p *processQueue) skipTo(next int64, note func(commit int64)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.next = max(p.next, next)
	if p.head == len(p.slots) && !p.dropped {
		note(p.first())
	}
}

// take hands out up to n messages in order for an ordered handler; they stay until done or put back.
func (p *processQueue) take(n int, now time.Time) []*MessageExt {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lastConsume = now
	var out []*MessageExt
	for i := p.head; i < len(p.slots) && len(out) < n; i++ {
		s := &p.slots[i]
		if s.done || s.taken {
			continue
		}
		s.taken = true
		s.started = now
		out = append(out, s.msg)
	}
	return out
}

// putBack makes messages available to take again.
func (p *processQueue) putBack(msgs []*MessageExt) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, m := range msgs {
		if s := p.find(m.QueueOffset); s != nil {
			s.taken = false
			s.started = time.Time{}
		}
	}
}

// expired returns the messages that a handler got before limit and has not finished.
func (p *processQueue) expired(limit time.Time) []*MessageExt {
	p.mu.Lock()
	defer p.mu.Unlock()
	var out []*MessageExt
	for _, s := range p.slots[p.head:] {
		inHandler := !s.done && !s.started.IsZero()
		if inHandler && s.started.Before(limit) {
			out = append(out, s.msg)
		}
	}
	return out
}

// full returns the reason why no more messages should be pulled, "" if there is none. maxSpan 0 means any.
func (p *processQueue) full(maxCount, maxBytes, maxSpan int) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.count >= maxCount:
		return "messages"
	case p.bytes >= maxBytes:
		return "bytes"
	case maxSpan > 0 && p.count > 0 && p.next-p.headOffset() > int64(maxSpan):
		return "span"
	}
	return ""
}

// drop marks the queue as given up: nothing more is committed for it.
func (p *processQueue) drop() {
	p.mu.Lock()
	p.dropped = true
	p.mu.Unlock()
}

func (p *processQueue) isDropped() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.dropped
}

// setLocked records whether the broker granted the queue's lock.
func (p *processQueue) setLocked(ok bool, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lastLock = time.Time{}
	if ok {
		p.lastLock = now
	}
}

// lockTrust is the time for which the consumer relies on a lock without renewing it. Brokers keep a lock for 60 s.
const lockTrust = 30 * time.Second

// locked reports whether the broker has granted the queue's lock within the last lockTrust.
func (p *processQueue) locked(now time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return !p.lastLock.IsZero() && now.Sub(p.lastLock) < lockTrust
}

// pulled records that a pull was answered.
func (p *processQueue) pulled(now time.Time) {
	p.mu.Lock()
	p.lastPull = now
	p.mu.Unlock()
}
