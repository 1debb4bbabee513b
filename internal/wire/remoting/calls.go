package remoting

import (
	"context"
	"fmt"
	"time"

	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// Call is one request whose answer is awaited without a goroutine. The caller owns it again when Done runs, and may
// start it again from there. Its fields do not change in between.
type Call struct {
	Request *codec.Command // encoded by Start, which sets its Opaque
	// Build, if not nil, appends the whole frame instead; its opaque must be the one given. It runs under the
	// connection's lock: it encodes and does nothing else.
	Build func(dst []byte, opaque int32) []byte
	// Body, if not nil, ends the frame of Build, whose head counts its bytes. Its ranges are in memory, and large ones are
	// not copied. It is released in any case, perhaps after Done.
	Body    Payload
	Timeout time.Duration // 0: the CallTimeout of the client or server
	// Done runs once, if Start returned nil: on the reader goroutine, or on the clock's when time is up. It must not
	// block.
	Done func(*Call)

	Response *codec.Command // valid during Done, nil if Err is not
	Err      error          // [ErrTimeout], or why the connection closed ([ErrClosed] among it)

	opaque   int32
	deadline int64 // on the coarse clock
	next     *Call // in a list of calls that failed together
	keeps    bool  // Done keeps the response
	ownBody  bool  // the body of the response stays valid after Done
}

// maxCalls limits the outstanding calls of one connection.
const maxCalls = 1 << 16

// callTable finds the outstanding call of an opaque. Opaques count up and skip those whose slot is taken. So a lookup
// is an index, and an answer that comes after its call timed out finds nothing until the counter has wrapped round.
type callTable struct {
	slots   []callSlot // a power of two, at most half full
	pending int
	last    int32 // the newest opaque
	// earliest is not after any deadline in the table.
	earliest int64
}

type callSlot struct {
	call   *Call
	opaque int32
}

// add gives call an opaque; false if there are too many.
func (t *callTable) add(call *Call) (opaque int32, ok bool) {
	if 2*(t.pending+1) > len(t.slots) {
		if t.pending >= maxCalls {
			return 0, false
		}
		t.grow()
	}
	for {
		t.last++
		if s := t.slot(t.last); s.call == nil {
			s.call = call
			s.opaque = t.last
			call.opaque = t.last
			if t.pending == 0 || call.deadline < t.earliest {
				t.earliest = call.deadline
			}
			t.pending++
			return t.last, true
		}
	}
}

func (t *callTable) slot(opaque int32) *callSlot {
	return &t.slots[uint32(opaque)&uint32(len(t.slots)-1)]
}

func (t *callTable) grow() {
	old := t.slots
	t.slots = make([]callSlot, max(8, 2*len(old)))
	for _, s := range old {
		if s.call != nil {
			*t.slot(s.opaque) = s
		}
	}
}

// take removes and returns the call of opaque, nil if there is none.
func (t *callTable) take(opaque int32) *Call {
	if t.pending == 0 {
		return nil
	}
	s := t.slot(opaque)
	if s.call == nil || s.opaque != opaque {
		return nil
	}
	call := s.call
	s.call = nil
	t.pending--
	return call
}

// remove takes call out and reports whether it was there.
func (t *callTable) remove(call *Call) bool {
	s := t.slot(call.opaque)
	if s.call != call {
		return false
	}
	s.call = nil
	t.pending--
	return true
}

// expire removes and chains the calls whose deadline is not after now.
func (t *callTable) expire(now int64) *Call {
	if t.pending == 0 || now < t.earliest {
		return nil
	}
	var head *Call
	var earliest int64
	for i := range t.slots {
		s := &t.slots[i]
		switch {
		case s.call == nil:
		case s.call.deadline <= now:
			s.call.next = head
			head = s.call
			s.call = nil
			t.pending--
		case earliest == 0 || s.call.deadline < earliest:
			earliest = s.call.deadline
		}
	}
	t.earliest = earliest
	return head
}

// failAll ends a chain of calls with err.
func failAll(head *Call, err error) {
	for head != nil {
		call := head
		head = call.next
		call.next = nil
		call.Response = nil
		call.Err = err
		call.Done(call)
	}
}

// Start sends a request and returns. call.Done runs when the answer has come, or the call has failed. After an error
// nothing was sent and Done does not run: [ErrClosed], [ErrBusy] when the peer does not keep up, or
// [codec.ErrTooLarge].
//
// Requests that are started together leave together: from Done or Serve when the bytes read have been worked off,
// from elsewhere when the flusher gets to it. No allocations once the connection is warm.
func (c *Conn) Start(call *Call) error {
	body := call.Body // read first: Done may run before Start returns
	err := c.enqueue(call)
	if err == nil {
		if n := len(c.out.payloads); n > 0 && c.out.payloads[n-1].at == len(c.out.buf) {
			body = nil // the outbox has it
		}
		c.kick()
	}
	if body != nil {
		body.Release()
	}
	return err
}

// enqueue puts the request into the outbox and leaves the connection locked if that went well.
func (c *Conn) enqueue(call *Call) error {
	timeout := call.Timeout
	if timeout <= 0 {
		timeout = c.ep.callTimeout
	}
	if c.unsent.Load() > c.ep.maxUnsent {
		return fmt.Errorf("%w: %d bytes unsent to %s, limit %d",
			ErrBusy, c.unsent.Load(), c.remote, c.ep.maxUnsent)
	}
	// The clock is up to one tick behind; a call must not end early.
	call.deadline = c.ep.clock.Load() + int64(timeout) + int64(c.ep.tick)

	c.mu.Lock()
	if c.closed || c.leaving {
		c.mu.Unlock()
		return c.closedError()
	}
	opaque, ok := c.calls.add(call)
	if !ok {
		c.mu.Unlock()
		return fmt.Errorf("%w: %d calls outstanding to %s", ErrBusy, maxCalls, c.remote)
	}
	if err := c.put(call, opaque); err != nil {
		c.calls.take(opaque)
		// kick unlocks c.mu, and schedules a writer for the outbox that put may have borrowed.
		c.kick()
		return err
	}
	return nil
}

// put appends the frame of a request to the outbox. c.mu is held. It refuses a frame that would make the peer hang up.
func (c *Conn) put(call *Call, opaque int32) error {
	o := c.outbox()
	before := len(o.buf)
	if call.Build != nil {
		o.buf = call.Build(o.buf, opaque)
	} else {
		call.Request.Opaque = opaque
		o.buf = codec.AppendCommand(o.buf, call.Request)
	}

	apart := 0 // bytes of the frame that stay in the payload
	if call.Body != nil {
		ranges := call.Body.Ranges()
		copyIt, size := copied(ranges)
		if copyIt || c.signer != nil { // the signature covers the body
			o.buf = appendRanges(o.buf, ranges)
		} else {
			apart = size
		}
	}

	if c.signer != nil && len(o.buf)-before <= codec.MaxFrameBytes {
		signed, err := c.signer.SignFrame(o.buf, before)
		if err != nil {
			o.buf = o.buf[:before]
			return fmt.Errorf("sign a request to %s: %w", c.remote, err)
		}
		o.buf = signed
	}

	// The signature adds bytes, so the final check of the length comes after it.
	n := len(o.buf) - before + apart
	if n > codec.MaxFrameBytes {
		o.buf = o.buf[:before]
		return fmt.Errorf("request of %d bytes to %s: %w: peers take %d",
			n, c.remote, codec.ErrTooLarge, codec.MaxFrameBytes)
	}
	if apart > 0 {
		o.payloads = append(o.payloads, placed{at: len(o.buf), payload: call.Body})
	}
	c.queued(n)
	return nil
}

// answered completes the call that resp belongs to.
func (c *Conn) answered(resp *codec.Command) {
	c.mu.Lock()
	call := c.calls.take(resp.Opaque)
	// A server that is about to close marks its refusals. The client then starts no more calls on this connection, and
	// closes it after the last outstanding answer.
	unavailable := resp.Code == int32(protocol.ResponseServiceNotAvailable)
	if unavailable && !c.ep.holdReaders && resp.GetString(codec.ExtClosing) != "" {
		c.leaving = true
		c.cause = errLeaving
		resp.Remove(codec.ExtClosing) // it is about this connection, and the answer may be handed on
	}
	over := c.leaving && c.calls.pending == 0
	c.mu.Unlock()

	if over {
		defer c.fail(errLeaving)
	}
	if call == nil {
		// Either the call has ended already, or the server gives its reason for refusing the connection.
		c.stats.late.Add(1)
		if err := refused(resp); err != nil && !c.ep.holdReaders {
			c.fail(err)
		}
		return
	}
	c.keeps = call.keeps && len(resp.Body) >= minOwnBytes && !c.ep.holdReaders
	call.ownBody = c.in.own
	call.Response = resp
	call.Err = nil
	call.Done(call)
}

// never is the timeout of a call that its context ends.
const never = time.Duration(1 << 61)

// waiter is a Call that a goroutine waits for.
type waiter struct {
	call  Call
	resp  *codec.Command
	ready chan struct{}
}

func newWaiter() any {
	w := &waiter{ready: make(chan struct{}, 1)}
	w.call.keeps = true
	w.call.Done = func(call *Call) {
		switch resp := call.Response; {
		case resp == nil:
		case call.ownBody:
			body := resp.Body
			resp.Body = nil
			w.resp = resp.Clone()
			w.resp.Body = body
		default:
			w.resp = resp.Clone()
		}
		w.ready <- struct{}{}
	}
	return w
}

// Call sends req and waits for the answer, which is detached and whose code the caller judges. Without a deadline in
// ctx it waits for the CallTimeout. It sets req's Opaque, and writes on the calling goroutine: the shortest way for
// one request at a time. It must not be called from Serve or Done.
//
// Errors: ctx's, [ErrTimeout], [ErrBusy], [codec.ErrTooLarge], [ErrClosed] and what closed the connection.
func (c *Conn) Call(ctx context.Context, req *codec.Command) (*codec.Command, error) {
	resp, _, err := c.call(ctx, req)
	return resp, err
}

// call is Call that also reports whether req was queued at all.
func (c *Conn) call(ctx context.Context, req *codec.Command) (resp *codec.Command, sent bool, err error) {
	if err := ctx.Err(); err != nil {
		return nil, false, err
	}

	w := c.ep.waiters.Get().(*waiter)
	w.call.Request = req
	w.call.Timeout = 0
	w.resp = nil
	// The deadline of ctx replaces the endpoint's timeout.
	if _, ok := ctx.Deadline(); ok {
		w.call.Timeout = never
	}
	if err := c.enqueue(&w.call); err != nil {
		w.call.Request = nil
		c.ep.waiters.Put(w)
		return nil, false, err
	}

	// enqueue has returned with c.mu held. Each case releases it.
	switch {
	case c.serving: // the reader is about to flush
		c.mu.Unlock()
	case c.calls.pending > 1:
		// Other callers are active, and may have more to send in a moment.
		c.flushGathered()
	default:
		c.out.lone = !c.writing
		c.flushLocked()
	}

	select {
	case <-w.ready:
	case <-ctx.Done():
		c.mu.Lock()
		removed := c.calls.remove(&w.call)
		c.mu.Unlock()
		if removed {
			w.call.Err = ctx.Err()
			break
		}
		// The call is being completed at this moment. w must not return to the pool before Done has run.
		<-w.ready
	}

	resp = w.resp
	err = w.call.Err
	w.call.Request = nil
	w.call.Response = nil
	w.call.Err = nil
	w.resp = nil
	c.ep.waiters.Put(w)
	return resp, true, err
}

// Oneway sends req and expects no answer. It sets req's Opaque and one-way flag. A nil error means that req is queued.
func (c *Conn) Oneway(req *codec.Command) error {
	if c.unsent.Load() > c.ep.maxUnsent {
		return fmt.Errorf("%w: %d bytes unsent to %s, limit %d",
			ErrBusy, c.unsent.Load(), c.remote, c.ep.maxUnsent)
	}

	c.mu.Lock()
	if c.closed || c.leaving {
		c.mu.Unlock()
		return c.closedError()
	}
	c.calls.last++
	req.MarkOneway()
	err := c.put(&Call{Request: req}, c.calls.last)
	c.kick()
	return err
}
