package proxy

import (
	"context"
	"time"

	"google.golang.org/grpc/mem"

	v2 "rmq/internal/wire/v2"
)

// read returns a request of size bytes. The caller makes it that of the call, and releases the call.
func (c *call) read(size int64) (mem.Buffer, error) {
	if size <= smallBytes {
		return c.readAtOnce(size)
	}
	if err := c.admit(size); err != nil {
		return nil, err
	}
	switch {
	case size <= streamWindow && c.conn.reading.Take(size, grantedBytes):
		c.held = size
	case c.s.limits.reading.Keep(size):
		c.kept = size
	default:
		return c.readSpooled(size)
	}
	defer c.limitTime().Stop()
	return c.readAtOnce(size)
}

// release returns the memory of the request.
func (c *call) release() {
	if c.request != nil {
		c.request.Free()
		c.request = nil
	}
	if c.held > 0 {
		c.conn.reading.Release(c.held)
	}
	if c.kept > 0 {
		c.s.limits.reading.Drop(c.kept)
	}
	c.held, c.kept = 0, 0
}

// admit decides whether a large request is read.
func (c *call) admit(size int64) error {
	if _, no := c.s.caller(c.Context()); no != nil {
		return &rejection{no}
	}
	if c.method.StreamName != "SendMessage" && size > maxOtherBytes {
		return reject(v2.Code_BAD_REQUEST, "the request has %d bytes, the limit is %d", size, maxOtherBytes)
	}
	const besideBody = 1 << 20
	one := int64(c.s.broker.Config().MaxMessageSize) + besideBody
	if limit := max(min(c.s.limits.reading.Limit(), maxRequestBytes), one); size > limit {
		return reject(v2.Code_MESSAGE_BODY_TOO_LARGE,
			"the request has %d bytes, the limit is %d: send fewer or smaller messages (maxMessageSize)", size, limit)
	}
	return nil
}

// limitTime closes the connection unless the timer is stopped within slowTime.
func (c *call) limitTime() *time.Timer {
	return time.AfterFunc(slowTime, func() { c.s.hangUpSlow(c.conn, "does not finish a large request", slowTime) })
}

func (c *call) readAtOnce(size int64) (mem.Buffer, error) {
	data, err := c.frames.Read(int(size))
	if err != nil {
		return nil, err
	}
	defer data.Free()
	return data.MaterializeToBuffer(mem.DefaultBufferPool()), nil
}

// readSpooled lets a request arrive in the spool, and only then waits for its memory. So a slow client holds none.
// If the spool takes no more, the rest arrives in memory.
func (c *call) readSpooled(size int64) (mem.Buffer, error) {
	arrived := min(size, streamWindow)
	if !c.conn.queued.Take(arrived, 0) {
		return nil, reject(v2.Code_TOO_MANY_REQUESTS,
			"too many large requests wait for memory: send fewer at once, or raise memoryLimit")
	}
	defer c.conn.queued.Release(arrived)

	spill := c.s.limits.reading.Spool.Spill()
	defer spill.Release()
	slow := c.limitTime()
	defer slow.Stop()
	var refused []byte // by the spool
	for refused == nil && spill.Len() < size {
		piece, err := c.readAtOnce(min(size-spill.Len(), streamWindow/2))
		if err != nil {
			return nil, err
		}
		if spill.Append(piece.ReadOnlyData()) != nil {
			refused = append(refused, piece.ReadOnlyData()...)
		}
		piece.Free()
	}

	slow.Stop()
	if ctx := c.Context(); !c.conn.reading.Await(ctx.Done(), size, grantedBytes) {
		return nil, context.Cause(ctx)
	}
	c.held = size
	slow.Reset(slowTime)

	whole := make([]byte, size)
	at, err := spill.ReadAt(whole[:spill.Len()], 0)
	if at += copy(whole[at:], refused); err == nil && at < len(whole) {
		var rest mem.BufferSlice
		rest, err = c.frames.Read(len(whole) - at)
		rest.CopyTo(whole[at:])
		rest.Free()
	}
	return mem.SliceBuffer(whole), err
}
