package remoting

import (
	"sync"

	"rmq/internal/base/buffers"
	"rmq/internal/base/memory"
	"rmq/internal/wire/codec"
)

const (
	// readBytes is the size of a reader's borrowed buffer.
	readBytes = memory.ReadBuffer
	// idleBytes is the most that a reader keeps of a cut frame while it waits for the rest.
	idleBytes = 4 << 10
	// A response of minOwnBytes to maxOwnBytes that its caller keeps is read into memory of its own, not copied there.
	minOwnBytes = 16 << 10
	maxOwnBytes = 4 << 20
)

// inbox has the bytes read and not yet served, and the command parsed last. A reader borrows one while bytes flow.
type inbox struct {
	b          []byte // base, big's memory, or that of one frame if own is set
	own        bool
	lent       bool // big holds a frame from the spool
	start, end int  // b[start:end] is not yet served
	req        codec.Command
	base       []byte         // readBytes long, or twice idleBytes
	budget     *memory.Budget // that has granted base, unless the quota for requests counts it
	big        *[]byte        // borrowed for a frame that does not fit into base; else nil
}

var (
	inboxes      = sync.Pool{New: func() any { return newInbox(readBytes) }}
	smallInboxes = sync.Pool{New: func() any { return newInbox(2 * idleBytes) }}
)

func newInbox(size int) *inbox {
	b := make([]byte, size)
	return &inbox{b: b, base: b}
}

// getInbox is the one place where a connection gets memory for the bytes that it reads. budget is nil at a client.
func getInbox(budget *memory.Budget) *inbox {
	if budget != nil && !budget.BeginRead() {
		return smallInboxes.Get().(*inbox)
	}
	in := inboxes.Get().(*inbox)
	in.budget = budget
	return in
}

// endRead returns the grant for base.
func (in *inbox) endRead() {
	if in.budget != nil {
		in.budget.EndRead()
		in.budget = nil
	}
}

func (in *inbox) unserved() []byte { return in.b[in.start:in.end] }

// compact moves the bytes not yet served to the front.
func (in *inbox) compact() {
	if in.start == 0 {
		return
	}
	if in.start == in.end {
		in.start = 0
		in.end = 0
		in.shrink()
		return
	}
	in.end = copy(in.b, in.b[in.start:in.end])
	in.start = 0
	if in.big != nil && (in.end <= len(in.base)/2 || in.lent) {
		copy(in.base, in.b[:in.end])
		in.shrink()
	}
}

// shrink returns the large buffer, if there is one. It copies no bytes.
func (in *inbox) shrink() {
	if in.big != nil {
		buffers.Put(in.big)
		// The last command would keep the buffer alive.
		clear(in.req.Ext[:cap(in.req.Ext)])
		in.req.Body = nil
		in.req.Remark = nil
	}
	in.b, in.big, in.own = in.base, nil, false
	in.lent = false
}

// isolate moves the frame of n bytes that has begun to arrive into memory that its caller may keep.
func (in *inbox) isolate(n int) {
	b := buffers.Give(n)
	copy(b, in.b[:in.end])
	in.shrink()
	in.b, in.own = b, true
}

// grow makes room for n bytes, and copies those that have arrived.
func (in *inbox) grow(n int) {
	if n <= len(in.b) {
		return
	}
	big := buffers.Get(n)
	b := (*big)[:cap(*big)]
	copy(b, in.b[:in.end])
	in.shrink()
	in.big = big
	in.b = b
}

func (in *inbox) release() {
	in.start = 0
	in.end = 0
	in.shrink()
	in.endRead()
	if len(in.base) < readBytes {
		smallInboxes.Put(in)
		return
	}
	inboxes.Put(in)
}

// outbox is frames that wait to be written: bytes, and payloads that go between them.
type outbox struct {
	buf      []byte
	payloads []placed
	borrowed borrowed // the last of them, in EndBorrowed
	bytes    int64    // with those of the payloads

	lone bool // its writer is the only caller of the connection

	charge charge
	stowed chan struct{} // in a backlog: closed when [Conn.stow] has ended

	// The writer's progress.
	started bool // spread has run
	sent    int  // bytes of buf, when there are no payloads
	spans   []span
	done    int       // spans written
	extra   []*[]byte // pooled buffers with the rest of a borrowed payload
}

// placed is a payload that follows the first at bytes of buf.
type placed struct {
	at      int
	payload Payload
}

var outboxes = sync.Pool{New: func() any {
	// Thousands of connections may get a small response at once. The buffers in steady use soon have the size that they need.
	return &outbox{buf: make([]byte, 0, idleBytes)}
}}

// keepOutBytes is the largest buffer that an outbox takes back to the pool.
const keepOutBytes = 1 << 20

func getOutbox() *outbox { return outboxes.Get().(*outbox) }

// release releases the payloads that were not written, and returns all memory to its pools.
func (o *outbox) release() {
	o.dropPayloads()
	o.charge.end()
	o.bytes = 0
	o.stowed = nil
	o.started = false
	o.lone = false

	if cap(o.buf) > keepOutBytes {
		return
	}
	o.buf = o.buf[:0]
	outboxes.Put(o)
}

// dropPayloads leaves only buf, as if nothing were written.
func (o *outbox) dropPayloads() {
	for i := range o.payloads {
		if p := o.payloads[i].payload; p != nil {
			p.Release()
		}
	}
	for i, b := range o.extra {
		buffers.Put(b)
		o.extra[i] = nil
	}

	clear(o.payloads)
	clear(o.spans)
	o.payloads = o.payloads[:0]
	o.spans = o.spans[:0]
	o.extra = o.extra[:0]
	o.sent = 0
	o.done = 0
}
