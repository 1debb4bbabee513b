package client

import (
	"slices"
	"strings"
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
// writes. Beside these bytes and its key a message has only a part, so that little memory is touched for it.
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

	items *[]byte   // the body of the request; from package buffers
	keys  []keyTail // of the messages
	parts []part
	run   keyRun

	call   async
	send   sending
	msg    Message // the fields that the header of the request needs
	ranges [1][]byte
	// readers counts the request, and the connection while it has the items. That can outlast a request that timed out.
	readers atomic.Int32
	refs    atomic.Int32 // one for the items, and one for the callbacks

	res *SendResult // of the request
	err error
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
	callback SendCallback  // nil: a caller of Send waits
	watcher  *watcher      // nil for a callback without a trace
	selector QueueSelector // chooses again if the queue is gone
}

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

// batches recycles batches with their keys and parts.
var batches = sync.Pool{New: func() any { return &batch{} }}

func newBatch(l *lane, h batchHeader, room int) *batch {
	b := batches.Get().(*batch)
	b.lane = l
	b.header = h
	b.items = buffers.Get(room)
	*b.items = (*b.items)[:0]
	b.outlet = l.outlet.Load()
	b.plan = l.plan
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
		b.items, b.ranges[0], b.send.body, b.send.props = nil, nil, nil, nil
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
	b.Release()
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
	*b = batch{keys: b.keys[:0], parts: b.parts[:0]}
	batches.Put(b)
}

func (b *batch) size() int { return len(*b.items) }

// keyBytes is the length of each unique key.
func (b *batch) keyBytes() int { return len(b.lane.p.c.keys.blank) }

// grow makes room for n more bytes.
func (b *batch) grow(n int) {
	if need := b.size() + n; need > cap(*b.items) {
		larger := buffers.Get(need)
		*larger = append((*larger)[:0], *b.items...)
		b.charge(cap(*larger) - cap(*b.items))
		buffers.Put(b.items)
		b.items = larger
	}
}

// add appends a message. props begin with a blank unique key, which add fills in.
func (b *batch) add(flag int32, body []byte, props message.Properties, to part) {
	b.grow(message.BatchItemBytes + len(body) + len(props))
	items, _ := message.AppendBatchItem(*b.items, flag, body, props) // appendProperties has checked their length
	*b.items = (*b.items)[:len(items)]                               // the same memory: no write barrier
	keyEnd := len(items) - len(props) + len(message.PropUniqKey) + 1 + b.keyBytes()
	end := b.lane.p.c.keys.nextTail(&b.run)
	*(*keyTail)(items[keyEnd-len(end):]) = end
	b.keys = append(b.keys, end)
	b.parts = append(b.parts, to)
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
	b.outlet.queued.Add(-int64(size))
	*b.items = slices.Delete(*b.items, at, at+size)
	b.keys = slices.Delete(b.keys, i, i+1)
	b.parts = slices.Delete(b.parts, i, i+1)
	return true
}

// start sends the request. A single message goes as such, not as a batch.
func (b *batch) start() {
	l := b.lane
	b.msg.Topic = l.key.Topic
	s := &b.send
	*s = sending{
		plan:     b.plan,
		lane:     l,
		msg:      &b.msg,
		batch:    len(b.parts) > 1,
		body:     *b.items,
		sysFlag:  b.header.sysFlag,
		attempts: b.header.attempts,
	}
	if !s.batch {
		b.msg.Flag, s.body, s.props = message.FirstBatchItem(*b.items)
	} else if b.header.noWait {
		s.props = message.AppendProperty(s.props, message.PropWait, "false")
	}
	b.ranges[0] = s.body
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
		if res != nil {
			w.res = &b.results(i, 1)[0]
		}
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

// callBack implements [ender].
func (b *batch) callBack() {
	if len(b.parts) == 1 && b.res != nil {
		b.res.ID = b.lane.p.c.keys.join(b.keys)
		b.parts[0].callback(b.res, b.err)
		b.unref()
		return
	}

	var results []SendResult
	for i, to := range b.parts {
		var res *SendResult
		if b.res != nil {
			if len(results) == 0 {
				results = b.results(i, min(resultsAtOnce, len(b.parts)-i))
			}
			res, results = &results[0], results[1:]
		}
		if to.callback != nil {
			to.callback(res, b.err)
		}
	}
	b.unref()
}

// results returns those of n messages from the one with index first. The result of the request has the first queue offset,
// and the offset ids, all of one length, joined with commas.
func (b *batch) results(first, n int) []SendResult {
	keyBytes := b.keyBytes()
	keys := b.lane.p.c.keys.join(b.keys[first:][:n])
	ids := b.res.OffsetID
	idBytes := strings.IndexByte(ids, ',')
	if idBytes < 0 {
		idBytes = len(ids)
	}

	results := make([]SendResult, n)
	for i := range results {
		// Field by field: those that stay empty then cost the garbage collector nothing.
		r := &results[i]
		r.Status, r.Queue, r.Region = b.res.Status, b.res.Queue, b.res.Region
		r.ID = keys[i*keyBytes:][:keyBytes]
		at := min((first+i)*(idBytes+1), len(ids))
		r.OffsetID = ids[at:min(at+idBytes, len(ids))]
		r.QueueOffset = b.res.QueueOffset + int64(first+i)
	}
	return results
}
