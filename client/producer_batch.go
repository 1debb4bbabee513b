package client

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rmq/internal/base/buffers"
	"rmq/message"
)

// maxBatchBytes bounds the body of a request with several messages. With its header it fits into buffers of 512 KiB.
const maxBatchBytes = 511 << 10

// maxBatchMessages keeps the records of a batch, each of which is larger than its item, within a buffer of the broker's log.
const maxBatchMessages = 3072

// batch is the messages that a lane sends in one request. Each is encoded once, into the bytes that the connection
// writes. Beside these bytes a message has only a part, so that little memory is touched for it.
//
// A batch belongs to its lane while it waits, then to its request, then to the callbacks goroutine.
type batch struct {
	lane   *lane
	header batchHeader
	outlet *outlet // that counts its bytes
	plan   sendPlan
	full   bool // it takes no more messages
	// closes is the value of Producer.clock from which it takes no more. Its messages share the deadline of the first.
	closes    int64
	suspect   bool  // its messages were in a batch that a broker has rejected
	throttled bool  // it has waited for a quota
	accepted  int64 // asynchronous sends that its end adds to lane.finished
	blocks    bool  // see lane.blocked
	began     windowMark

	items *[]byte // see batchItems; from package buffers
	wire  *[]byte // the body of the first attempt, if that is not items; likewise
	parts []part
	added int               // uniqueIDs.added
	key   [maxKeyBytes]byte // of the first message, once the request has begun
	props []byte            // scratch, for a single message

	call   async
	send   sending
	msg    Message // the fields that the header of the request needs
	ranges [1][]byte
	// readers counts the request, and the connection while it has the items. That can outlast a request that timed out.
	readers atomic.Int32
	refs    atomic.Int32 // one for the items, and one for the callbacks

	res     *SendResult // of the request
	err     error
	outcome *outcome // made of res for the first receipt
	ids     string   // of the members of send.stored, once a result needs them
}

// batchHeader is what the messages of a request have in common.
type batchHeader struct {
	sysFlag  int32
	noWait   bool
	alone    bool // the request has one message
	attempts int
}

// part says where the outcome of one message goes.
type part struct {
	callback SendCallback // nil, as receipt: a caller of Send waits
	receipt  ReceiptCallback
	watcher  *watcher      // nil for a callback without a trace
	selector QueueSelector // chooses again if the queue is gone
}

// async reports whether the message has a callback.
func (to *part) async() bool { return to.callback != nil || to.receipt != nil }

// watcher gets the outcome of a message as soon as its request ends, whatever callbacks are due before.
type watcher struct {
	ended chan struct{} // closed when res and err are set; nil if nobody waits
	res   *SendResult
	err   error
	trace *sending // nil: none is written
}

// traced keeps what the trace of m needs.
func (to *part) traced(m *Message) {
	if to.watcher == nil {
		to.watcher = &watcher{}
	}
	s := &sending{msg: m, began: time.Now()}
	s.detach()
	to.watcher.trace = s
}

// batches recycles batches with their parts.
var batches = sync.Pool{New: func() any { return &batch{} }}

func newBatch(l *lane, h batchHeader, room int) *batch {
	b := batches.Get().(*batch)
	b.lane = l
	b.header = h
	b.items = buffers.Get(room)
	*b.items = (*b.items)[:0]
	b.outlet = l.outlet.Load()
	b.plan = l.plan
	b.added = l.p.c.keys.added
	b.readers.Store(1)
	b.refs.Store(2)
	b.charge(cap(*b.items))
	return b
}

// Ranges implements remoting.Payload.
func (b *batch) Ranges() [][]byte { return b.ranges[:] }

// Release implements remoting.Payload.
func (b *batch) Release() {
	if b.readers.Add(-1) == 0 {
		buffers.Put(b.items)
		if b.wire != nil {
			buffers.Put(b.wire)
		}
		b.items = nil
		b.wire = nil
		b.ranges[0], b.send.body, b.send.batch.items = nil, nil, nil
		b.unref()
	}
}

// charge counts memory of the items.
func (b *batch) charge(bytes int) {
	b.lane.memory.Add(int64(bytes))
	b.lane.p.c.room.bytes.Add(int64(bytes))
}

// dropItems frees the items at the end of the request, so that slow callbacks keep no bodies.
func (b *batch) dropItems() {
	b.charge(-cap(*b.items))
	if b.wire != nil {
		b.charge(-cap(*b.wire))
	}
	b.Release()
}

// wireRoom returns the buffer for the body of the first attempt.
func (b *batch) wireRoom(n int) []byte {
	b.wire = buffers.Get(n)
	b.charge(cap(*b.wire))
	return (*b.wire)[:0]
}

// discard recycles a batch without an outcome.
func (b *batch) discard() {
	b.dropItems()
	b.unref()
}

func (b *batch) unref() {
	if b.refs.Add(-1) > 0 {
		return
	}
	clear(b.parts)
	*b = batch{parts: b.parts[:0], props: b.props[:0]}
	batches.Put(b)
}

// size returns the bytes of the items with all their properties. So many go to a broker that takes no compact batches.
func (b *batch) size() int { return len(*b.items) + len(b.parts)*b.added }

// grow makes room for n more bytes.
func (b *batch) grow(n int) {
	if need := len(*b.items) + n; need > cap(*b.items) {
		larger := buffers.Get(need)
		*larger = append((*larger)[:0], *b.items...)
		b.charge(cap(*larger) - cap(*b.items))
		buffers.Put(b.items)
		b.items = larger
	}
}

// add appends a message with its own properties.
func (b *batch) add(flag int32, body []byte, own message.Properties, to part) {
	b.grow(message.BatchItemBytes + len(body) + len(own))
	items, _ := message.AppendBatchItem(*b.items, flag, body, own) // appendOwn has checked their length
	*b.items = (*b.items)[:len(items)]                             // the same memory: no write barrier
	b.parts = append(b.parts, to)
	buffers.Prefetch(items, min(message.BatchItemBytes+len(body)+64, 1<<10))
	buffers.Prefetch(b.parts, 3)
}

// remove takes the message of w out, and reports whether b had it.
func (b *batch) remove(w *watcher) bool {
	i := slices.IndexFunc(b.parts, func(p part) bool { return p.watcher == w })
	if i < 0 {
		return false
	}
	at := 0
	for range i {
		at += message.RecordSize((*b.items)[at:]) // an item begins with its size too
	}
	size := message.RecordSize((*b.items)[at:])
	b.outlet.queued.Add(-int64(size + b.added))
	*b.items = slices.Delete(*b.items, at, at+size)
	b.parts = slices.Delete(b.parts, i, i+1)
	return true
}

// start sends the request. A single message goes as such, not as a batch.
func (b *batch) start() {
	l := b.lane
	b.msg.Topic = l.key.Topic
	s := &b.send
	*s = sending{plan: b.plan, lane: l, msg: &b.msg, sysFlag: b.header.sysFlag, attempts: b.header.attempts}
	keys := message.BatchKeys{First: l.p.c.keys.reserve(b.key[:0], b.began.at, len(b.parts)), NoWait: b.header.noWait}
	s.batch.keys = keys
	if len(b.parts) > 1 {
		s.batch = batchItems{*b.items, len(b.parts), keys, b.header.sysFlag}
	} else {
		var own message.Properties
		b.msg.Flag, s.body, own = message.FirstBatchItem(*b.items)
		b.props = keys.AppendProperties(b.props[:0], 0, own)
		s.props = b.props
	}
	b.call.p, b.call.s, b.call.batch = l.p, s, b
	b.call.start()
}

// end gives the outcome of the request to the watchers, and hands b over for its callbacks.
func (b *batch) end(res *SendResult, err error) {
	b.res, b.err = res, err
	p := b.lane.p
	b.outlet.queued.Add(-int64(b.size()))
	b.dropItems()
	waited := 0
	for i, to := range b.parts {
		w := to.watcher
		if w == nil {
			continue
		}
		w.err = err
		w.res = b.receipt(i).Result()
		if w.trace != nil {
			w.trace.untraced = b.send.untraced
			p.trace.sent(p.opt.Group, w.trace, w.res)
		}
		if w.ended != nil {
			waited++
			close(w.ended)
		}
	}
	if waited == len(b.parts) {
		b.unref()
		return
	}
	p.callLater(b, len(b.parts)-waited)
}

// resultsAtOnce is the number of results that share an allocation. A caller that keeps one keeps them all.
const resultsAtOnce = 64

// receipt returns that of message i.
func (b *batch) receipt(i int) Receipt {
	if b.outcome == nil && b.res != nil {
		o := &outcome{SendResult: *b.res, batches: b.send.stored}
		o.keys.First = append(o.key[:0], b.send.batch.keys.First...)
		b.outcome = o
	}
	return Receipt{b.outcome, i}
}

// callBack implements [ender].
func (b *batch) callBack() {
	defer b.unref()
	if done := b.parts[0].callback; len(b.parts) == 1 && done != nil && b.res != nil {
		b.res.ID = string(b.send.batch.keys.First)
		done(b.res, b.err)
		return
	}

	var results []SendResult // from the message with index first on
	first := 0
	for i := range b.parts {
		switch to := &b.parts[i]; {
		case to.receipt != nil:
			to.receipt(b.receipt(i), b.err)
		case to.callback == nil:
		case b.res == nil:
			to.callback(nil, b.err)
		default:
			if i >= first+len(results) {
				first = i
				results = b.results(i, min(resultsAtOnce, len(b.parts)-i))
			}
			to.callback(&results[i-first], b.err)
		}
	}
}

// results returns those of n messages from the one with index first.
func (b *batch) results(first, n int) []SendResult {
	if b.send.stored != nil && b.ids == "" {
		b.ids = memberIDs(b.send.stored)
	}
	ids := cmp.Or(b.ids, b.res.OffsetID)
	var room [resultsAtOnce * maxKeyBytes]byte
	keys := string(appendKeys(room[:0], b.send.batch.keys, first, n, ""))
	keyBytes := len(keys) / n

	results := make([]SendResult, n)
	for i := range results {
		// Field by field: those that stay empty then cost the garbage collector nothing.
		r := &results[i]
		r.Status, r.Queue, r.Region = b.res.Status, b.res.Queue, b.res.Region
		r.ID = keys[i*keyBytes:][:keyBytes]
		r.OffsetID = idAt(ids, first+i)
		r.QueueOffset = b.res.QueueOffset + int64(first+i)
	}
	return results
}
