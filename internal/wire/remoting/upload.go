package remoting

import (
	"fmt"
	"io"

	"rmq/internal/base/buffers"
	"rmq/internal/base/memory"
)

// A client decides how long a frame takes to arrive. So a server keeps the start of a frame in memory only within its quota.
// Beyond that the frame goes to the spool, and borrows memory once it is complete.

// upload is a frame that arrives in the spool.
type upload struct {
	spill *memory.Spill
	size  int64
}

// awaitRest makes room for the rest of a frame of n bytes. The inbox grows only when it is full.
func (c *Conn) awaitRest(n int) error {
	in := c.in
	in.compact()
	c.returnInbox()
	if c.keeps && !in.own && minOwnBytes <= n && n <= maxOwnBytes {
		in.isolate(n)
	}

	size := len(in.b)
	if in.end == size {
		size = min(n, c.growth()*size) // a length word alone must not cost memory
	}
	counts := c.ep.memory != nil && !in.own && !in.lent && in.end > idleBytes
	if counts && !c.keepInbox(size) {
		c.upload = &upload{spill: c.ep.memory.In.Spool.Spill(), size: int64(n)}
		return c.spoolUpload()
	}
	in.grow(size)
	return nil
}

// inboxCost returns the memory of an inbox with room for size bytes.
func inboxCost(size int) int64 {
	if size <= readBytes {
		return readBytes
	}
	return readBytes + int64(buffers.Capacity(size))
}

// keepInbox takes the quota for an inbox with room for size bytes, and reports whether it could.
func (c *Conn) keepInbox(size int) bool {
	more := inboxCost(size) - c.kept
	if more <= 0 {
		return true
	}
	ok := c.ep.memory.In.Keep(more)
	if ok {
		c.kept += more
		c.in.endRead()
	}
	return ok
}

// returnInbox returns the quota that the inbox no longer needs.
func (c *Conn) returnInbox() {
	in := c.in
	need := int64(0)
	if in != nil && !in.lent && (in.end > idleBytes || in.big != nil) {
		need = inboxCost(len(in.b))
	}
	if c.kept > need {
		c.ep.memory.In.Drop(c.kept - need)
		c.kept = need
	}
	if n := c.lent.Load(); n != 0 && (in == nil || !in.lent) {
		c.lent.Store(0)
		c.ep.memory.In.Repay(n)
	}
}

// spoolUpload moves the bytes of the upload from the inbox to the spool. Once it is complete, or the spool takes no more, it
// moves all of them back.
func (c *Conn) spoolUpload() error {
	u := c.upload
	c.pause() // the disk may be slow
	part := c.small
	if c.in != nil {
		part = c.in.unserved()
	}
	part = part[:min(int64(len(part)), u.size-u.spill.Len())]
	err := u.spill.Append(part)
	c.resume()
	if err == nil {
		c.in.start += len(part)
		c.in.compact()
		c.returnInbox()
	}
	if err == nil && u.spill.Len() < u.size {
		return nil
	}
	return c.loadUpload()
}

// loadUpload waits for the memory of the whole upload, and makes that the inbox.
func (c *Conn) loadUpload() error {
	u := c.upload
	spilled := int(u.spill.Len())
	size := max(int(u.size), spilled+len(c.in.unserved()))
	c.pause()
	ok := c.ep.memory.In.Borrow(c.done, inboxCost(size), false)
	c.resume()
	if !ok {
		return io.ErrClosedPipe
	}
	now := c.ep.clock.Load()
	c.active.Store(now) // the wait was not the peer's fault
	c.entered.Store(now)
	c.lent.Store(inboxCost(size))

	in := c.in
	big := buffers.Get(size)
	end := spilled + copy((*big)[spilled:], in.unserved())
	in.shrink()
	in.big = big
	in.b = *big // nothing beyond the frame is read into it
	in.lent = true
	in.endRead()
	in.start = 0
	in.end = end
	c.returnInbox()

	c.upload = nil
	defer u.spill.Release()
	if _, err := u.spill.ReadAt(in.b[:spilled], 0); err != nil {
		return fmt.Errorf("read a request from the spool: %w", err)
	}
	return nil
}

// endUpload returns all that the reader of a closed connection has taken. It has no inbox any more.
func (c *Conn) endUpload() {
	if c.upload != nil {
		c.upload.spill.Release()
		c.upload = nil
	}
	c.returnInbox()
}
