package remoting

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"rmq/internal/wire/codec"
)

// run is the life of the connection, on its reader goroutine.
func (c *Conn) run() {
	err := c.readAll()
	var bad *FrameError
	if errors.As(err, &bad) && c.ep.holdReaders {
		c.ep.refusedFrames.Add(1)
		if c.ep.told.Due("frame " + c.remote.Addr().String()) {
			c.ep.log.Warn("connection closed: a frame broke the rules of the wire, see frameMaxLength if it is too long",
				"peer", c.remote, "err", err)
		}
	}
	c.fail(err)
	c.finish()
}

// readAll serves frames until the connection ends, and returns the reason.
func (c *Conn) readAll() error {
	for first := true; ; first = false {
		n, err := c.tr.read()
		if err != nil {
			return c.readEnded(err)
		}
		c.received(n)
		if first {
			secured, err := c.greet()
			if err != nil {
				return err
			}
			if secured {
				continue
			}
		}
		if err := c.serveRead(); err != nil {
			return err
		}
		if s, ok := c.tr.(servingTransport); ok && first && s.watchHangup() {
			return s.serveAll()
		}
	}
}

// servingTransport is a transport with a read loop of its own, which needs fewer system calls.
type servingTransport interface {
	// watchHangup prepares serveAll, and reports whether that can be used.
	watchHangup() bool
	// serveAll is the rest of [Conn.readAll].
	serveAll() error
}

// received counts n bytes that were read.
func (c *Conn) received(n int) {
	c.stats.bytesIn.Add(int64(n))
	c.active.Store(c.ep.clock.Load())
	c.socket.Received(int64(n))
}

// readEnded returns the error of a read once the connection may be closed.
func (c *Conn) readEnded(err error) error {
	c.Rest()
	// Stop has ended the read. Returning would close the connection, but its answers must still leave.
	if c.stopped() {
		c.parked.Store(true)
		<-c.done
	}
	return err
}

// serveRead serves the bytes of one read, and sends the responses.
func (c *Conn) serveRead() error {
	full := c.in.end == len(c.in.b) && !c.in.own
	err := c.serve()
	if c.ep.holdReaders {
		c.unborrow() // the handler may wait for its store, on thousands of connections
	}
	c.ep.handler.Drained(c)
	// After a full inbox more bytes have most likely arrived. Skip one flush, never two in a row, so that their
	// answers leave with these.
	c.full = full && !c.full && err == nil
	if !c.full {
		c.Rest()
	}
	return err
}

// Rest is called when the reader is about to wait, also in Serve or Drained: the answers to what it has served leave.
func (c *Conn) Rest() {
	c.full = false
	c.mu.Lock()
	if !c.serving {
		c.mu.Unlock()
		return
	}
	c.serving = false
	c.flushLocked()
}

func (c *Conn) stopped() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.stopping && !c.closed
}

// serve works off the whole frames of the inbox.
func (c *Conn) serve() error {
	c.resume()
	if c.upload != nil {
		if err := c.spoolUpload(); err != nil || c.upload != nil {
			return err
		}
	}

	// Counted in locals, so that a batch of frames costs three atomic additions.
	var requests, refused, responses int64
	defer func() {
		c.stats.requests.Add(requests)
		c.stats.refused.Add(refused)
		c.stats.responses.Add(responses)
	}()

	for {
		in := c.in
		b := in.unserved()
		if len(b) < 4 {
			in.compact()
			c.returnInbox()
			return nil
		}
		n := int(int32(binary.BigEndian.Uint32(b)))
		if n < 4 || n > c.ep.maxFrame-4 {
			return &FrameError{Peer: c.remote, Length: n, Limit: c.ep.maxFrame}
		}
		// A server refuses an oversized header by its length, before it spends memory on the frame.
		if c.ep.holdReaders && len(b) >= 8 {
			header := int(binary.BigEndian.Uint32(b[4:]) & 0xFFFFFF)
			if header > maxHeaderBytes {
				return &FrameError{
					Peer:   c.remote,
					Length: n,
					Limit:  c.ep.maxFrame,
					Err:    fmt.Errorf("a header of %d bytes, requests have at most %d", header, maxHeaderBytes),
				}
			}
		}

		if len(b) < 4+n {
			return c.awaitRest(4 + n)
		}

		frame := b[4 : 4+n : 4+n]
		if err := codec.ParseCommand(frame, &in.req); err != nil {
			return &FrameError{Peer: c.remote, Length: n, Limit: c.ep.maxFrame, Err: err}
		}
		in.start += 4 + n
		switch {
		case in.req.IsResponse():
			responses++
			c.answered(&in.req)
		case c.spare != nil && !c.spare.serves(&in.req, c.ep.clock.Load()):
			return c.rejectUse(&in.req)
		case !c.withinRate(&in.req):
			refused++
			c.refuse(&in.req)
		default:
			requests++
			c.handle(&in.req)
		}

		// Answers normally leave together after the last frame. Write earlier if many have gathered.
		if c.unsent.Load() > flushBytes || c.crowded.Load() > 0 {
			if err := c.relieve(); err != nil {
				return err
			}
		}
	}
}

// growth returns the factor by which the inbox may grow in one step. A batch of sends fits after one, and at a client, which
// has chosen its peer, so does the response to a large pull.
func (c *Conn) growth() int {
	if c.ep.holdReaders {
		return 8
	}
	return 32
}

// maxHeaderBytes is the longest header of a request. It is far more than the properties of a message may have, so that
// the broker refuses a message with too many, and gives the reason.
const maxHeaderBytes = 4 << 20

// relieve sends what the frames served so far have produced, and, at a server, waits while there is too much of it.
func (c *Conn) relieve() error {
	c.Flush()
	if !c.ep.holdReaders || !c.Full() {
		return nil
	}
	c.pause()
	defer c.resume()

	c.mu.Lock()
	defer c.mu.Unlock()
	c.waiting.Store(true)
	for !c.closed && !c.caughtUp() {
		c.eased.Wait()
	}
	c.waiting.Store(false)
	if c.closed {
		return io.ErrClosedPipe
	}
	return nil
}

// pause prepares a long wait in serve. It passes on the requests that the handler has gathered, gives the frames that others
// queue meanwhile a writer, and returns the inbox if little is left in it.
func (c *Conn) pause() {
	c.ep.handler.Drained(c)
	c.Rest()
	if in := c.in; in.big == nil && !in.own && len(in.unserved()) <= idleBytes {
		c.small = append(c.small[:0], in.unserved()...)
		c.in = nil
		in.release()
	}
}

// resume begins to serve, or ends a pause.
func (c *Conn) resume() {
	c.borrow()
	c.mu.Lock()
	c.serving = true
	c.mu.Unlock()
}

// idle is called by the transport before it waits for bytes.
func (c *Conn) idle() {
	if c.full {
		c.Rest()
	}
	c.unborrow()
}

// borrow gives the reader its inbox.
func (c *Conn) borrow() *inbox {
	if c.in == nil {
		c.in = getInbox(c.ep.memory)
		c.in.end = copy(c.in.b, c.small)
		c.small = c.small[:0]
	}
	return c.in
}

// room returns the part of the inbox that the next read fills. Of a frame that is likely to be isolated it reads only the start.
func (c *Conn) room(in *inbox) []byte {
	if c.keeps && !in.own && in.end < idleBytes {
		return in.b[in.end:idleBytes]
	}
	return in.b[in.end:]
}

// unborrow returns the inbox before a wait, unless it contains more of a cut frame than c.small can keep.
func (c *Conn) unborrow() {
	in := c.in
	if in == nil || in.end > idleBytes || in.own {
		return
	}
	if in.end > 0 {
		if c.small == nil {
			c.small = make([]byte, 0, idleBytes)
		}
		c.small = append(c.small[:0], in.b[:in.end]...)
	}
	c.in = nil
	in.release()
}

// finish ends the calls of a closed connection.
func (c *Conn) finish() {
	c.mu.Lock()
	cause := c.cause
	o := c.out
	partial := c.partial
	c.out = nil
	c.partial = nil
	calls := c.calls.expire(int64(never) * 2) // later than every deadline
	c.mu.Unlock()

	for _, o := range []*outbox{o, partial} {
		if o != nil {
			o.release()
		}
	}
	if c.in != nil {
		c.in.release()
		c.in = nil
	}
	c.endUpload()

	failAll(calls, c.closedError())
	c.ep.forget(c)
	c.unsent.Store(settled)
	c.ep.handler.Closed(c, cause)
}
