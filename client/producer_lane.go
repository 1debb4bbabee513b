package client

import (
	"context"
	"errors"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/server/quota"
	"rmq/message"
	"rmq/remoting/protocol"
)

const (
	// maxDepth bounds the requests that a lane has under way to a near broker. More would be smaller, and each has a cost of its own.
	maxDepth = 2
	// busyRequests is the number of requests, over all lanes, from which each lane keeps to one at a near broker.
	busyRequests = 8
	// After lateFactor times farRoundTrip a batch no longer waits for a near broker, which may have become slow.
	lateFactor = 20
	// pipelineBytes is the least size of a batch that leaves for a near broker while another is under way.
	pipelineBytes = 8 << 10
)

// lane holds the messages of SendAsync and AutoBatch for one chosen queue, or for any queue of a topic at one broker.
//
// In the lane of a chosen queue no request leaves while an asynchronous message is under way. That keeps the order when a request
// is repeated, and at Apache's broker, which serves a connection with several threads. Other requests have no order.
type lane struct {
	p        *Producer
	key      MessageQueue
	plan     sendPlan // of its requests
	batches  bool     // messages share requests
	outlet   atomic.Pointer[outlet]
	turn     atomic.Uint32 // among the queues of its broker
	memory   atomic.Int64  // of its batches
	backlog  atomic.Int64  // len(waiting)
	retrying atomic.Int32  // requests that have a goroutine
	// passed is set if newer messages of its keys went to other queues. Its own must not follow them there.
	passed atomic.Bool
	// depth is the number of requests that may be under way to a near broker. It is 1 until a first attempt succeeds, and again
	// when one fails.
	depth atomic.Int32

	mu       sync.Mutex
	underWay int      // requests that have not ended yet
	blocked  bool     // one of them must not be overtaken
	waiting  []*batch // oldest first
	lastSize int      // of the newest batch that takes no more: the next one begins with as much room
	due      bool     // a request has ended since the last one began, so the next need not be full
	starting bool     // a goroutine is starting requests; only one does, so that they leave in order
	began    time.Time
	pause    *time.Timer // between requests to a far broker
	pausing  bool
	wrapped  []byte // scratch
	unbooked unbooked

	accepted, finished int64 // asynchronous sends so far
}

func newLane(p *Producer, key MessageQueue, o *outlet) *lane {
	l := &lane{p: p, key: key}
	if l.chosen() {
		ToQueue(key)(&l.plan)
	}
	l.batches = p.opt.AutoBatch || l.chosen()
	l.outlet.Store(o)
	l.turn.Store(rand.Uint32())
	l.depth.Store(1)
	return l
}

func (l *lane) chosen() bool { return l.key.QueueID != anyQueue }

// usable reports whether the broker of l should get messages that may go to any.
func (l *lane) usable() bool {
	o := l.outlet.Load()
	return !o.stalled.Load() && l.p.usable(o.broker)
}

// congested reports whether a further message would queue for too long. That of a stalled broker is accepted: its sender may
// have messages for other brokers too.
func (l *lane) congested() bool {
	o := l.outlet.Load()
	full := o.queued.Load() >= o.room.Load() || o.sends.Load() >= o.most.Load()
	if n := l.backlog.Load(); n > 1 && l.chosen() {
		// Each batch takes a round trip, however small it is.
		took := o.took.Load()
		full = full || n*took > int64(l.p.sendDelay()) || took == 0 && n >= busyRequests
	}
	return full && !o.stalled.Load()
}

// batchBytes bounds the next batch. Several fit into the window, so that a slow link shows its progress.
func (l *lane) batchBytes() int {
	o := l.outlet.Load()
	share := o.room.Load() / 4
	if l.chosen() {
		share *= 2
	}
	return min(int(min(o.limit.Load(), o.advised.Load(), share)), l.p.opt.MaxMessageBytes)
}

// outgrown reports whether b must be divided because batchBytes has shrunk. In the lane of a chosen queue a small rest would take
// a round trip of its own, which is longer than the link needs for its bytes.
func (l *lane) outgrown(b *batch) bool {
	most := l.batchBytes()
	if l.chosen() {
		most = min(most*3/2, int(l.outlet.Load().limit.Load()), l.p.opt.MaxMessageBytes)
	}
	return b.size() > most && len(b.parts) > 1
}

// add queues a message, of whose timeout the time waited has passed.
func (l *lane) add(h batchHeader, flag int32, body, props []byte, to part, waited time.Duration) error {
	propBytes := len(props) + l.p.c.keys.added
	l.mu.Lock()
	if n := len(l.waiting); n > 0 && h.sysFlag == 0 && l.waiting[n-1].header.sysFlag != 0 && l.inOrder() {
		h, body = l.disguise(h, body, propBytes)
	}
	size := message.BatchItemBytes + len(body) + propBytes
	b, err := l.batchFor(h, size)
	if err != nil {
		l.mu.Unlock()
		return err
	}
	b.add(flag, body, props, to)
	if waited > 0 && time.Until(b.call.deadline) > l.p.opt.Timeout-waited {
		b.call.deadline = time.Now().Add(l.p.opt.Timeout - waited)
	}
	if l.unbooked.outlet != b.outlet {
		l.unbooked.book()
		l.unbooked.outlet = b.outlet
	}
	l.unbooked.bytes += int64(size)
	if to.async() {
		l.accepted++
		b.accepted++
		l.unbooked.sends++
	}
	if len(b.parts) < bulkMessages || l.unbooked.bytes >= maxUnbookedBytes || b.outlet.far.Load() {
		l.unbooked.book()
	}

	if !h.alone && l.underWay == 0 && !l.starting && (to.async() || b.outlet.far.Load()) {
		// More sends tend to follow at once. They would have to wait if this one left now.
		l.starting = l.p.group.TryGo("start", l.startSoon)
	}
	l.startAndUnlock()
	return nil
}

// inOrder reports whether messages must not pass each other in the lane.
func (l *lane) inOrder() bool { return l.chosen() || l.depth.Load() == 1 }

// disguise lets a plain body join the compressed ones of the last batch. The caller holds mu.
func (l *lane) disguise(h batchHeader, body []byte, propBytes int) (batchHeader, []byte) {
	if len(body) > maxWrapBytes {
		return h, body
	}
	last := l.waiting[len(l.waiting)-1]
	packed := h
	packed.sysFlag = last.header.sysFlag
	var err error
	l.wrapped, err = wrap(l.wrapped[:0], body, l.p.opt.Compression)
	if err != nil || last.header != packed || !l.fits(last, message.BatchItemBytes+len(l.wrapped)+propBytes) {
		return h, body
	}
	return packed, l.wrapped
}

// fits reports whether b takes another message of size bytes.
func (l *lane) fits(b *batch, size int) bool {
	return !b.full && b.size()+size <= l.batchBytes() && len(b.parts) < maxBatchMessages && l.p.clock.Load() < b.closes
}

// openBatches bounds the search for a batch with the right header.
const openBatches = 4

// batchFor returns the batch that takes a message of size bytes. From its first message on, Close waits for a batch.
// The caller holds mu.
func (l *lane) batchFor(h batchHeader, size int) (*batch, error) {
	p := l.p
	if p.closed.Load() {
		return nil, ErrClosed
	}
	for i := len(l.waiting) - 1; i >= max(len(l.waiting)-openBatches, 0) && !h.alone; i-- {
		b := l.waiting[i]
		if b.header == h && l.fits(b, size) {
			return b, nil
		}
		if b.header == h || l.inOrder() {
			b.full = true
			l.lastSize = b.size()
			break
		}
	}
	if err := p.begin(); err != nil {
		return nil, err
	}

	if !h.alone {
		size = max(size, min(l.lastSize, maxBatchBytes))
	}
	b := newBatch(l, h, size)
	now := time.Now()
	b.call.deadline = now.Add(p.opt.Timeout)
	b.closes = int64(now.Sub(p.c.started) + p.opt.Timeout/2)
	l.waiting = append(l.waiting, b)
	l.backlog.Add(1)
	run.Wake(p.active)
	return b, nil
}

// startSoon starts the requests that add has left to it.
func (l *lane) startSoon(context.Context) error {
	runtime.Gosched()
	l.mu.Lock()
	l.starting = false
	l.startAndUnlock()
	return nil
}

// startAndUnlock starts the requests that may leave now. The caller holds mu.
func (l *lane) startAndUnlock() {
	for !l.starting && len(l.waiting) > 0 && (l.underWay == 0 || l.mayFollow(l.waiting[0])) {
		b := l.next()
		l.starting = true
		l.mu.Unlock()
		b.start()
		l.mu.Lock()
		l.starting = false
	}
	l.mu.Unlock()
}

// mayFollow reports whether b may leave while other requests are under way. The caller holds mu.
func (l *lane) mayFollow(b *batch) bool {
	o := l.outlet.Load()
	switch {
	case l.blocked:
		return false
	case o.stalled.Load() && !l.chosen() && slices.ContainsFunc(l.p.viewOf(l.key.Topic).lanes, (*lane).usable):
		return true // for another broker
	case o.sent.Load() >= o.room.Load():
		return false
	case b.header.alone:
		return true
	case l.key.BrokerName == "" && l.retrying.Load() > 0:
		return false // it would wait for the same route, connection or leader
	case o.far.Load():
		return b.full || l.paused(time.Duration(o.took.Load())/farDepth)
	case b.full && !l.inOrder() && o.limit.Load() < maxBatchBytes:
		return true // small batches need more depth
	}
	gathering := !l.due && len(l.waiting) == 1 && b.size() < max(l.lastSize, pipelineBytes)
	if !gathering && l.underWay < int(l.depth.Load()) && l.p.requests.Load() < busyRequests {
		return true
	}
	return l.paused(lateFactor * o.farFrom)
}

// paused reports whether d has passed since the last request began. If not, the lane resumes then. The caller holds mu.
func (l *lane) paused(d time.Duration) bool {
	if l.pausing {
		return false
	}
	left := d - time.Since(l.began)
	if left <= 0 {
		return true
	}
	l.pausing = true
	if l.pause != nil {
		l.pause.Reset(left)
		return false
	}
	l.pause = time.AfterFunc(left, func() {
		l.mu.Lock()
		l.pausing = false
		l.startAndUnlock()
	})
	return false
}

// next takes the batch that has waited longest, or as much of it as may leave at once. The caller holds mu.
func (l *lane) next() *batch {
	l.unbooked.book()
	b := l.waiting[0]
	if l.outgrown(b) {
		l.waiting = slices.Replace(l.waiting, 0, 1, b.chop(l.batchBytes())...)
		b = l.waiting[0]
	}
	l.waiting[0] = nil
	if len(l.waiting) > 1 {
		l.waiting = l.waiting[1:]
	} else {
		l.waiting = l.waiting[:0]
		l.lastSize = b.size()
	}
	l.backlog.Store(int64(len(l.waiting)))

	l.underWay++
	l.p.requests.Add(1)
	l.due = false
	b.blocks = l.chosen() && slices.ContainsFunc(b.parts, func(to part) bool { return to.async() })
	l.blocked = b.blocks
	l.began = time.Now()
	if o := l.outlet.Load(); l.p.throttled(o, l.began) {
		b.moveTo(o)
		b.call.deadline = l.began.Add(l.p.opt.Timeout)
	}
	b.began = b.outlet.begin(b.size(), l.began)
	return b
}

// queueIn returns the queue for the first attempt of a request that may go to any.
func (l *lane) queueIn(r *topicRoute) MessageQueue {
	if l.key.BrokerName == "" {
		return r.inTurn("", l.p.usable)
	}
	if own := r.queuesAt(l.key.BrokerName); len(own) > 0 && l.usable() {
		return own[l.turn.Add(1)%uint32(len(own))]
	}
	return r.inTurn(l.key.BrokerName, l.p.usable)
}

// succeeded notes that the first attempt of a request has succeeded, in a topic with so many queues.
func (l *lane) succeeded(queues int) {
	if !l.chosen() {
		l.depth.Store(int32(min(queues, maxDepth)))
	}
}

// leave removes the message of w from the lane and reports whether it was still waiting.
func (l *lane) leave(w *watcher) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.unbooked.book()
	for i, b := range l.waiting {
		if !b.remove(w) {
			continue
		}
		if len(b.parts) == 0 {
			l.waiting = slices.Delete(l.waiting, i, i+1)
			l.backlog.Add(-1)
			b.discard()
			l.p.live.Done()
		}
		return true
	}
	return false
}

// await returns true once the asynchronous sends that l has accepted so far have ended, and false if ctx ends first. It passes a
// retired lane whose broker has stalled.
func (l *lane) await(ctx context.Context, retired bool) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for target := l.accepted; l.finished < target; {
		if ctx.Err() != nil {
			return false
		}
		if retired && l.outlet.Load().stalled.Load() {
			l.passed.Store(true)
			break
		}
		changed := l.p.c.room.changed.next()
		l.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
		}
		l.mu.Lock()
	}
	return true
}

// observe adapts the outlet to the outcome of the request of b.
func (l *lane) observe(b *batch, res *SendResult, err error) {
	limited := b.send.quota != quota.Amount{}
	if limited {
		l.separate()
	} else if b.outlet.broker == "" {
		l.p.viewOf(l.key.Topic) // the lane may have a broker by now
		b.outlet.observe(b, err == nil)
	}
	o := l.outlet.Load()
	direct := o.broker == b.send.last.BrokerName && o.broker != ""
	// The lane waits for a quota also if another broker has stated it.
	if direct || o.topic != "" && limited {
		if o != b.outlet {
			b.began = o.begin(0, b.began.at)
		}
		o.observe(b, res != nil)
	}
}

// ended runs when the request of b has ended. It gives each message its result, then starts the next request of the lane. That
// one may end at once, and its callbacks must not overtake these.
func (l *lane) ended(b *batch, res *SendResult, err error) {
	b.outlet.sent.Add(-int64(b.size()))
	blocks := b.blocks
	var finished int64
	again := l.repeat(b, err)
	if again == nil {
		finished = b.accepted
		b.outlet.sends.Add(-finished)
		b.end(res, err)
	}

	l.mu.Lock()
	l.waiting = slices.Insert(l.waiting, 0, again...)
	l.backlog.Add(int64(len(again)))
	l.followQuota(res != nil)
	if l.finished += finished; l.finished == l.accepted {
		l.passed.Store(false)
	}
	l.blocked = l.blocked && !blocks
	l.underWay--
	l.p.requests.Add(-1)
	l.due = len(l.waiting) > 0
	l.startAndUnlock()
	l.p.c.room.changed.broadcast()
	if again == nil {
		l.p.live.Done()
	}
}

// repeat returns the batches that take the place of b after a rejection, or nil if err is the outcome of its messages.
func (l *lane) repeat(b *batch, err error) []*batch {
	o := l.outlet.Load()
	illegal := hasCode(err, protocol.ResponseMessageIllegal)
	switch {
	case err == nil || isUnknown(err):
	case b.send.waitsForQuota(err):
		b.call.deadline = time.Now().Add(l.p.opt.Timeout)
		return b.chop(l.batchBytes())
	case illegal && len(b.parts) > 1:
		o.rejected(b.size(), err)
		b.suspect = true
		return b.chop(min(l.batchBytes(), b.size()-1))
	case illegal && b.suspect:
		o.limit.Store(maxBatchBytes) // this message was the reason, not the size
	case l.chosen() && !l.passed.Load() && (rejectsRoute(err) || errors.Is(err, ErrNoBroker)):
		return b.reselect(l.p.c.routes.get(l.key.Topic))
	}
	return nil
}
