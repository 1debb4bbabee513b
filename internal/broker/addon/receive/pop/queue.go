package pop

import (
	"cmp"
	"slices"
	"sync"
)

// Key identifies a queue of a topic, as consumed by one group.
type Key struct {
	Group string
	Topic string
	ID    int32
	Lite  LiteID // for a lite topic, which has some of the messages of that queue; else zero
}

// message is a message that was delivered and is not acknowledged.
type message struct {
	offset int64
	due    int64 // ms: invisible until then
	taken  int64 // ms: when it was delivered; its receipt has the same time
	holder holder
	times  int32 // how often it was delivered
	ready  bool  // it may be delivered again
	done   bool  // it has ended, but is still in Queue.open
	// doubted is set if the holder may not have received the message. It then comes again when its time is over, even
	// if the holder is online.
	doubted bool
	// uncounted is set once the last delivery was taken off times, so that a repeated request takes off no other.
	uncounted bool
}

// uncount takes the last delivery off the count.
func (m *message) uncount() {
	if !m.uncounted && m.times > 0 {
		m.times--
	}
	m.uncounted = true
}

// free takes the message from its holder, and hides it until due, ms.
func (m *message) free(due int64) {
	m.holder = nobody
	m.doubted = false
	m.ready = false
	m.due = due
}

// invisible reports whether the message is open and not ready.
func (m *message) invisible() bool {
	return !m.done && !m.ready
}

// Queue is the state of a group in one queue. Safe for concurrent use.
type Queue struct {
	Key
	t *Table

	// The caller that delivers messages of the queue holds Turn while it reads them, so that none is delivered twice.
	Turn sync.Mutex

	mu      sync.Mutex
	removed bool
	rests   bool               // the table has its position instead, see [Queue.Rest]
	next    int64              // the first offset that was never delivered
	open    []message          // by offset, with those that are done in between; the first is not done
	done    int                // the number of messages in open that are done
	dues    heap               // by time; an item is valid as long as its message has that time
	undated bool               // dues has to be rebuilt
	ready   heap               // by offset; an item is valid as long as its message is ready
	last    map[holder]attempt // the attempt with which each client got its newest messages
	aside   map[int64]bool     // the offsets that [Queue.SetAside] has made invisible
}

// Next returns the first offset that was never delivered.
func (q *Queue) Next() int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.next
}

// Low returns the first offset that is not acknowledged.
func (q *Queue) Low() int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.low()
}

// low is Low with q.mu held.
func (q *Queue) low() int64 {
	if len(q.open) > 0 {
		return q.open[0].offset
	}
	return q.next
}

// Open returns the number of messages that wait for an acknowledgement.
func (q *Queue) Open() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.open) - q.done
}

func compareOffset(m message, offset int64) int {
	return cmp.Compare(m.offset, offset)
}

// find returns the open message at offset, or nil. q.mu must be held.
func (q *Queue) find(offset int64) *message {
	i, ok := slices.BinarySearchFunc(q.open, offset, compareOffset)
	if !ok || q.open[i].done {
		return nil
	}
	return &q.open[i]
}

// MoveTo makes offset the next one to deliver, unless the queue is already past it. It is for groups in which members
// that pull have consumed the messages before offset.
func (q *Queue) MoveTo(offset int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if offset > q.next {
		q.next = offset
		q.line(nil)
	}
}

// Reset forgets the open messages, and makes offset the next one to deliver.
func (q *Queue) Reset(offset int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.clear(offset)
	q.line([]byte("x\n")) // its head has the offset
}

// clear is Reset without the lock and without a line.
func (q *Queue) clear(next int64) {
	q.next = next
	q.done = 0
	q.undated = false
	clear(q.last)
	q.aside = nil
	q.open = nil
	q.dues = nil
	q.ready = nil
}

// maxHold is the longest time for which a client may keep a message, ms, as with Apache's proxy.
const maxHold = 3 * 3600 * 1000

// mayStay reports whether a client holds the message, and may keep it past now (ms) if it is online.
func (q *Queue) mayStay(m *message, now int64) bool {
	return m.holder != nobody && !m.doubted && q.t.heldFor(m, now) < maxHold
}

// Advance marks as ready the messages whose time is over at now, and reports whether any are ready. While alive returns
// true for a client, the messages that it holds stay with it, and their time becomes until.
func (q *Queue) Advance(now, until int64, alive func(client string) bool) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.undated {
		q.datesAnew()
	}

	for len(q.dues) > 0 && q.dues[0].by <= now {
		item := q.dues.pop()
		m := q.find(item.offset)
		switch {
		case m == nil || m.due != item.by || m.ready:
			// The item is out of date.
		case q.mayStay(m, now) && alive(m.holder.client()):
			m.due = until
			q.dues.push(heapItem{until, m.offset})
		default:
			delete(q.aside, m.offset)
			m.ready = true
			q.ready.push(heapItem{m.offset, m.offset})
		}
	}

	// Drop out-of-date items until a valid one is on top.
	for len(q.ready) > 0 {
		if m := q.find(q.ready[0].offset); m != nil && m.ready {
			return true
		}
		q.ready.pop()
	}
	return false
}

// Again is a message that is ready to be delivered again.
type Again struct {
	Offset int64
	Taken  int64 // ms: when it was delivered last
	Times  int32 // how often it was delivered
}

// Ready lists up to n messages that are ready, by offset.
func (q *Queue) Ready(n int) (all []Again) {
	q.mu.Lock()
	defer q.mu.Unlock()

	var back []heapItem
	for len(all) < n && len(q.ready) > 0 {
		item := q.ready.pop()
		m := q.find(item.offset)
		if m == nil || !m.ready {
			continue
		}
		// The heap may have a message twice.
		if len(all) == 0 || all[len(all)-1].Offset != m.offset {
			all = append(all, Again{m.offset, m.taken, m.times})
			back = append(back, item)
		}
	}

	// The messages stay ready until Take.
	for _, item := range back {
		q.ready.push(item)
	}
	return all
}

// Repeated marks as ready the messages that a client got with the same attempt, because the answer has not reached it.
// That delivery does not count. now is in ms. A request that its own repetition has overtaken changes nothing: the client
// is waiting for the response to the later one.
//
// The next answer may have no room for them, and then the client never repeats the attempt. So the change is noted, or the
// next leader would leave them with the client.
func (q *Queue) Repeated(client, name string, request uint64, now int64) {
	q.mu.Lock()
	defer q.mu.Unlock()

	holder := holderOf(client)
	last, ok := q.last[holder]
	if !ok || name == "" || last.name != name || request < last.request {
		return
	}

	delete(q.last, holder)
	var lost []*message
	for i := range q.open {
		m := &q.open[i]
		if m.invisible() && m.holder == holder && m.taken == last.taken {
			m.free(now)
			m.ready = true
			m.uncount()
			q.ready.push(heapItem{m.offset, m.offset})
			lost = append(lost, m)
		}
	}
	if len(lost) > 0 {
		q.line(q.appendOpen(nil, slices.Values(lost)))
	}
}

// Release makes the messages that a client holds come again at due, ms, as if it had never got them. It reports whether there are any.
func (q *Queue) Release(client string, due int64) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	h := holderOf(client)
	var released []*message
	for i := range q.open {
		if m := &q.open[i]; m.invisible() && m.holder == h {
			m.free(due)
			m.uncount()
			q.date(m)
			released = append(released, m)
		}
	}
	if len(released) > 0 {
		q.line(q.appendOpen(nil, slices.Values(released)))
	}
	return len(released) > 0
}

// Doubt makes the messages that holders got between since and to come again at due, even if the holders are online:
// the answer may not have reached them. All times are in ms.
func (q *Queue) Doubt(since, to, due int64) {
	q.mu.Lock()
	defer q.mu.Unlock()

	var doubted []*message
	for i := range q.open {
		m := &q.open[i]
		inWindow := m.taken >= since && m.taken <= to
		if m.invisible() && m.holder != nobody && !m.doubted && inWindow {
			m.doubted = true
			m.due = due
			q.date(m)
			doubted = append(doubted, m)
		}
	}
	if len(doubted) > 0 {
		q.line(q.appendOpen(nil, slices.Values(doubted)))
	}
}

// Blocked reports whether an ordered queue has to wait, because a client has not finished some of its messages.
func (q *Queue) Blocked() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return slices.ContainsFunc(q.open, func(m message) bool {
		return m.invisible() && !q.aside[m.offset]
	})
}

// SetAside hides a ready message until due, ms, without blocking an ordered queue. It is for a message that cannot be
// handled now and must not hold up the others. It notes no change: the next leader tries at once.
func (q *Queue) SetAside(offset, due int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	m := q.find(offset)
	if m == nil || !m.ready {
		return
	}

	m.free(due)
	q.date(m)
	if q.aside == nil {
		q.aside = map[int64]bool{}
	}
	q.aside[offset] = true
}

// Take is a delivery of messages to a client.
type Take struct {
	Offsets []int64 // in order
	Next    int64   // the queue continues here; offsets in between were skipped
	Now     int64   // ms
	Due     int64   // ms
	Holder  string  // the client that keeps the messages while online; "": none
	Attempt string  // the name of the request
	Request uint64  // grows with each request that arrives
}

// Take records a delivery, and returns how often each message was delivered before. The count is below 0 for a message
// that was acknowledged, or delivered to another request, in the meantime. Turn must be held.
func (q *Queue) Take(t *Take) []int32 {
	q.mu.Lock()
	defer q.mu.Unlock()

	holder := holderOf(t.Holder)
	before := make([]int32, len(t.Offsets))
	var taken []int64
	for i, offset := range t.Offsets {
		m := q.find(offset)
		ended := m == nil && offset < q.next
		takenByOther := m != nil && (!m.ready || m.taken >= t.Now)
		switch {
		case ended, takenByOther:
			// The message has ended, or another delivery has it. The time must also be later than that of the last
			// delivery, because Ack distinguishes deliveries by their times.
			before[i] = -1
			continue
		case m == nil:
			// This is its first delivery. The offset is at least q.next, so q.open stays sorted.
			q.open = append(q.open, message{offset: offset})
			m = &q.open[len(q.open)-1]
		}

		before[i] = m.times
		m.taken = t.Now
		m.due = t.Due
		m.holder = holder
		m.ready = false
		m.doubted = false
		m.uncounted = false
		m.times++
		q.date(m)
		taken = append(taken, offset)
	}

	q.next = max(q.next, t.Next)
	if t.Attempt != "" && len(taken) > 0 {
		q.remember(holder, attempt{t.Attempt, t.Now, t.Request})
	}
	delivered := func(yield func(m *message) bool) {
		for _, offset := range taken {
			if !yield(q.find(offset)) {
				return
			}
		}
	}
	q.line(q.appendOpen(nil, delivered))
	return before
}

// Held returns how often a message was delivered, and whether a client keeps it while online.
// ok is false in the same cases as for Change.
func (q *Queue) Held(offset, taken int64) (times int32, held, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	m := q.find(offset)
	if m == nil || m.taken != taken {
		return 0, false, false
	}
	return m.times, m.holder != nobody && !m.doubted, true
}

// Ack ends a message. taken is the time at which the client got it.
// It returns false if the message has been delivered again since.
func (q *Queue) Ack(offset, taken int64) bool {
	q.mu.Lock()
	defer q.mu.Unlock()

	m := q.find(offset)
	if m == nil {
		return offset < q.next // it was acknowledged before
	}
	if m.taken != taken {
		return false
	}

	q.end(m)
	q.lineEnded(offset)
	return true
}

// Drop ends a message that is ready, and cannot or need not be delivered any more.
func (q *Queue) Drop(offset int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if m := q.find(offset); m != nil && m.ready {
		q.end(m)
		q.lineEnded(offset)
	}
}

// tidyAt is the number of finished messages between open ones at which they are removed.
const tidyAt = 64

// end marks m as done, and removes finished messages from q.open. It may invalidate pointers into q.open.
func (q *Queue) end(m *message) {
	m.done = true
	q.done++
	delete(q.aside, m.offset)
	for len(q.open) > 0 && q.open[0].done {
		q.open = q.open[1:]
		q.done--
	}

	if len(q.open) == 0 {
		// Free the arrays, which have room for the most messages that were ever open.
		q.clear(q.next)
	}
	if q.done > tidyAt && q.done > len(q.open)/2 {
		q.open = slices.DeleteFunc(q.open, func(m message) bool {
			return m.done
		})
		q.done = 0
	}
}

// date puts a message into the heap of times. The items of messages that are done stay there until their time is over,
// or until there are many.
func (q *Queue) date(m *message) {
	q.dues.push(heapItem{m.due, m.offset})

	const slack = 1 << 10
	if len(q.dues) > slack+4*(len(q.open)-q.done) {
		q.undated = true
	}
}

// datesAnew rebuilds the heap of times from the open messages.
func (q *Queue) datesAnew() {
	q.dues = nil
	q.undated = false
	for i := range q.open {
		if m := &q.open[i]; m.invisible() {
			q.dues.push(heapItem{m.due, m.offset})
		}
	}
}

// Change makes a message invisible until due, ms. With uncounted, its last delivery does not count. It returns false if
// the message has been delivered again since taken, or was acknowledged.
func (q *Queue) Change(offset, taken, due int64, uncounted bool) bool {
	q.mu.Lock()
	defer q.mu.Unlock()

	m := q.find(offset)
	if m == nil || m.taken != taken {
		return false
	}

	m.free(due)
	if uncounted {
		m.uncount()
	}

	q.date(m)
	q.line(q.appendOpen(nil, slices.Values([]*message{m})))
	return true
}

// Discount takes a delivery off the count of a message that another request has taken since.
func (q *Queue) Discount(offset int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if m := q.find(offset); m != nil && m.times > 0 {
		m.times--
		q.line(q.appendOpen(nil, slices.Values([]*message{m})))
	}
}
