package remoting

import (
	"context"
	"math"
	"runtime"

	"rmq/internal/wire/codec"
)

const (
	// Above flushBytes of queued answers the reader writes before it has served all that it read.
	flushBytes = 128 << 10
	// maxRounds limits the outboxes that a writer sends in a row before a flusher takes over.
	maxRounds = 4
	// lostFactor times MaxUnsentBytes, and a frame more, closes a connection.
	lostFactor = 4
)

// outbox returns the buffer in which frames are queued. c.mu is held.
func (c *Conn) outbox() *outbox {
	switch {
	case c.out != nil:
	case c.slow:
		c.out = &outbox{} // one from the pool may be large, and this one will wait
	default:
		c.out = getOutbox()
	}
	return c.out
}

// queued counts n bytes more in the outbox. c.mu is held.
func (c *Conn) queued(n int) {
	if c.closed {
		return
	}
	c.unsent.Add(int64(n))
	o := c.out
	o.bytes += int64(n)
	if o.bytes > smallOutbox && c.ep.memory != nil {
		o.charge.lend(c.ep.memory.Out, o.bytes)
	}
}

// kick makes sure that a writer is scheduled. It unlocks c.mu.
func (c *Conn) kick() {
	if c.closed {
		o := c.out
		c.out = nil
		c.mu.Unlock()
		o.release()
		return
	}
	if c.slow && c.out.bytes > smallOutbox {
		c.shelve()
	}
	wake := !c.writing && !c.serving && !c.inFlusher
	if wake {
		c.inFlusher = true
	}
	lost := c.unsent.Load() > lostFactor*c.ep.maxUnsent+codec.MaxFrameBytes
	c.mu.Unlock()
	if wake {
		c.ep.flusher.push(c)
	}
	if lost {
		c.fail(ErrSlowPeer)
	}
}

// Flush writes what is queued on the calling goroutine, unless another one is about to. It does not wait for the peer.
func (c *Conn) Flush() {
	c.mu.Lock()
	c.flushLocked()
}

// flushGathered is flushLocked by one of several callers. It lets the others run first, so that their frames leave by
// the same system call.
func (c *Conn) flushGathered() {
	if !c.writing {
		c.writing = true
		c.mu.Unlock()
		runtime.Gosched()
		c.mu.Lock()
		c.writing = false
	}
	c.flushLocked()
}

// flushLocked is flush for a caller that holds c.mu. It releases c.mu.
func (c *Conn) flushLocked() {
	if c.writing {
		c.mu.Unlock()
		return
	}
	c.writing = true
	for round := 0; c.out != nil && !c.closed; round++ {
		// A busy connection must not keep this goroutine, which has answers of other connections to write.
		if round == maxRounds {
			c.handOver(nil)
			return
		}

		// Write without the lock, so that others can fill the next outbox meanwhile.
		o := c.out
		c.out = nil
		c.mu.Unlock()
		blocked, err := c.tr.write(o, false)
		if err != nil {
			o.release()
			c.fail(err)
			blocked = false
		} else if !blocked {
			o.release()
		}
		c.mu.Lock()
		if blocked {
			c.handOver(o)
			return
		}
	}
	c.writing = false
	c.mu.Unlock()
}

// handOver leaves the rest to a flusher, and releases c.mu. If an outbox is partly written, c.writing stays true,
// so that nothing is sent before its remaining bytes.
func (c *Conn) handOver(partial *outbox) {
	if c.closed && partial != nil {
		c.writing = false
		c.mu.Unlock()
		partial.release()
		return
	}
	c.partial = partial
	c.writing = partial != nil
	wake := !c.inFlusher
	c.inFlusher = true
	c.mu.Unlock()
	if wake {
		c.ep.flusher.push(c)
	}
}

// flushed is called by a flusher that took c from its queue.
func (c *Conn) flushed() {
	c.mu.Lock()
	c.inFlusher = false
	if o := c.partial; o != nil {
		c.partial = nil
		c.mu.Unlock()
		c.ep.group.Go("writer", func(context.Context) error {
			c.writeSlowly(o)
			return nil
		})
		return
	}
	c.flushLocked()
}

// settled is the value of Conn.unsent after the connection has ended. It is so far below zero that late additions
// leave it negative.
const settled = math.MinInt64 / 2

// wrote counts n bytes that are with the kernel.
func (c *Conn) wrote(n int) {
	c.stats.bytesOut.Add(int64(n))
	c.active.Store(c.ep.clock.Load())
	c.unsent.Add(-int64(n))
	c.ease()
}

// limit returns how much may be unsent before the connection reads no more. A reader can produce responses faster than they are
// stowed, so it is low while the quota is used up.
func (c *Conn) limit() int64 {
	if m := c.ep.memory; m != nil && c.unsent.Load() > flushBytes && m.Out.Room() == 0 {
		return min(c.ep.maxUnsent, 2*flushBytes)
	}
	return c.ep.maxUnsent
}

// caughtUp reports whether a reader that waits for its peer may go on.
func (c *Conn) caughtUp() bool {
	return c.unsent.Load() <= c.limit()/2 && c.crowded.Load() == 0
}

// ease wakes such a reader.
func (c *Conn) ease() {
	if c.waiting.Load() && c.caughtUp() {
		c.mu.Lock()
		c.eased.Broadcast()
		c.mu.Unlock()
	}
}
