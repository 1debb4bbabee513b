package remoting

import (
	"errors"

	"rmq/internal/base/buffers"
	"rmq/internal/wire/codec"
)

// minBorrowedRange is the average length of ranges below which one write of a copy beats several gathered ones.
const minBorrowedRange = 512

var errBodyUnreadable = errors.New("the body of a response has become unreadable")

// borrowed is the payload of [Conn.EndBorrowed].
type borrowed [][]byte

func (b *borrowed) Ranges() [][]byte { return *b }
func (b *borrowed) Release()         { *b = nil }

// EndBorrowed is EndPayload for ranges that are valid only during the call, such as mapped pages. It writes
// them on the calling goroutine as far as the socket takes them at once, and copies the rest. So neither a slow peer
// nor another goroutine depends on them. If a page is unreadable the connection is closed, also when that is a panic.
func (c *Conn) EndBorrowed(dst []byte, body [][]byte) {
	_, size := copied(body)
	_, bare := c.tr.(*socket)
	if c.writing || c.closed || !bare || size < minBorrowedRange*len(body) {
		c.endCopied(dst, body)
		return
	}

	o := c.out
	c.queued(len(dst) - len(o.buf) + size)
	o.buf = dst
	o.borrowed = body
	o.payloads = append(o.payloads, placed{at: len(dst), payload: &o.borrowed})
	c.out = nil
	c.writing = true
	c.mu.Unlock()

	blocked := false
	err := errBodyUnreadable // stays after a panic
	defer func() { c.endWrite(o, blocked, err) }()
	blocked, err = c.writeBorrowed(o)
}

// ReplyBorrowed is Reply with a body as for [Conn.EndBorrowed].
func (c *Conn) ReplyBorrowed(req, resp *codec.Command, body [][]byte) {
	if req.IsOneway() {
		return
	}
	answer(req, resp)
	_, size := copied(body)
	dst := c.Begin()
	at := len(dst)
	dst = codec.AppendHead(dst, resp, size)
	if n := len(dst) - at + size; n > codec.MaxFrameBytes {
		c.End(appendTooLong(dst[:at], req, n))
		return
	}
	c.EndBorrowed(dst, body)
}

// endCopied is End with a copy of body after dst.
func (c *Conn) endCopied(dst []byte, body [][]byte) {
	whole := false
	defer func() {
		if !whole {
			c.End(c.out.buf) // without the head
			c.fail(errBodyUnreadable)
		}
	}()
	dst = appendRanges(dst, body)
	whole = true
	c.End(dst)
}

// writeBorrowed writes o without waiting, and replaces the rest of its borrowed payload by a copy.
func (c *Conn) writeBorrowed(o *outbox) (blocked bool, err error) {
	if blocked, err = c.tr.write(o, false); !blocked || err != nil {
		return false, err
	}
	o.spread() // a plain socket does not even try

	// The payload comes last: a span for each range, and one that marks its end.
	mark := len(o.spans) - 1
	rest := o.spans[max(mark-len(o.borrowed), o.done):mark]
	size := 0
	for _, s := range rest {
		size += len(s.b)
	}
	buf := buffers.Get(size)
	o.extra = append(o.extra, buf)
	own := (*buf)[:0]
	for i := range rest {
		own = append(own, rest[i].b...)
		rest[i].b = nil
	}
	if size > 0 {
		rest[0].b = own
	}
	return true, nil
}

// endWrite gives up the writer's role after one write of o. Frames that were queued meanwhile go to a flusher.
func (c *Conn) endWrite(o *outbox, blocked bool, err error) {
	if !blocked {
		o.release()
		o = nil
	}
	if err != nil {
		c.fail(err)
	}
	c.mu.Lock()
	if o == nil && c.out == nil {
		c.writing = false
		c.mu.Unlock()
		return
	}
	c.handOver(o)
}
