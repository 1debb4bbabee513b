package remoting

import (
	"context"
	"fmt"

	"rmq/internal/base/memory"
)

// A client decides how long its responses wait. So once the kernel takes no more, a server keeps them in memory only within
// its quota. Beyond that they go to the spool, and the connection is [Conn.Full].

const (
	// An outbox of up to smallOutbox bytes is not worth a visit to the quota, unless it has to wait for its peer.
	smallOutbox = 16 << 10
	// spoolPiece is read from the spool at once. It stays in memory while the peer pauses.
	spoolPiece = 16 << 10
)

// charge is an outbox's part of the quota and the spool.
type charge struct {
	quota      *memory.Quota
	lent, kept int64
	spill      *memory.Spill // in place of all unwritten bytes
	crowds     bool          // counted in Conn.crowded
}

// lend raises the borrowed bytes to total.
func (g *charge) lend(q *memory.Quota, total int64) {
	g.quota = q
	q.Lend(total - g.lent)
	g.lent = total
}

func (g *charge) repay() {
	if g.lent > 0 {
		g.quota.Repay(g.lent)
		g.lent = 0
	}
}

func (g *charge) end() {
	g.repay()
	if g.kept > 0 {
		g.quota.Drop(g.kept)
	}
	if g.spill != nil {
		g.spill.Release()
	}
	*g = charge{}
}

// writeSlowly has the writer's role and waits for the peer until nothing is queued.
func (c *Conn) writeSlowly(o *outbox) {
	// The other end of a connection within the process has a quota of its own, and never pauses.
	if m := c.ep.memory; m != nil && !c.inProcess {
		m.Stall(1)
		defer m.Stall(-1)
		c.mu.Lock()
		c.slow = true
		if c.out != nil {
			c.shelve()
		}
		c.mu.Unlock()
		c.stow(o)
	}

	for ; o != nil; o = c.nextSlowly() {
		if o.stowed != nil {
			<-o.stowed
		}
		err := c.writeStowed(o)
		crowds := o.charge.crowds
		o.release()
		if err != nil {
			c.fail(err)
		}
		if crowds {
			c.crowded.Add(-1)
			c.ease()
		}
	}
}

// nextSlowly returns the next outbox for writeSlowly. Without one it gives up the writer's role.
func (c *Conn) nextSlowly() (o *outbox) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case len(c.backlog) > 0: // also after a close, to release it
		o = c.backlog[0]
		c.backlog[0] = nil
		c.backlog = c.backlog[1:]
	case c.out != nil && !c.closed:
		o = c.out
		c.out = nil
	default:
		c.writing = false
		c.slow = false
		c.backlog = nil
		c.overdrawn.Store(false)
	}
	return o
}

// shelve moves the outbox to the backlog. Another goroutine stows it, since callers must not wait for a disk. c.mu is held.
func (c *Conn) shelve() {
	o := c.out
	c.out = nil
	c.backlog = append(c.backlog, o)
	stowed := make(chan struct{})
	o.stowed = stowed
	started := c.ep.group.TryGo("stow", func(context.Context) error {
		defer close(stowed)
		c.stow(o)
		return nil
	})
	if !started {
		close(stowed)
	}
}

// stow prepares o for a long wait. If neither quota nor spool has room, it stays borrowed, and others wait for it.
func (c *Conn) stow(o *outbox) {
	m := c.ep.memory
	g := &o.charge
	g.quota = m.Out
	if cost := o.cost(); m.Out.Keep(cost) {
		g.kept = cost
		if m.Limit > 0 && len(o.payloads) > 0 {
			o.flatten()
		}
		g.repay()
		return
	}

	g.crowds = true
	c.crowded.Add(1)
	spill := m.Out.Spool.Spill()
	if err := o.eachUnwritten(spill.Append); err != nil {
		spill.Release()
		g.lend(m.Out, max(g.lent, o.cost()))
		c.overdrawn.Store(true)
		return
	}
	o.dropPayloads()
	o.buf = nil
	g.spill = spill
	g.repay()
}

// cost returns the memory that o takes.
func (o *outbox) cost() int64 {
	copies := 0
	for _, b := range o.extra {
		copies += cap(*b)
	}
	return int64(cap(o.buf)) + max(int64(copies), o.bytes-int64(len(o.buf)))
}

// flatten replaces the payloads by a copy. A short payload may keep a large buffer of its owner alive.
func (o *outbox) flatten() {
	size := 0
	_ = o.eachUnwritten(func(b []byte) error { size += len(b); return nil })
	flat := make([]byte, 0, size)
	_ = o.eachUnwritten(func(b []byte) error { flat = append(flat, b...); return nil })
	o.dropPayloads()
	o.buf = flat
}

// eachUnwritten calls f with the bytes that are left, in order.
func (o *outbox) eachUnwritten(f func(b []byte) error) error {
	if len(o.payloads) == 0 {
		return f(o.buf[o.sent:])
	}
	o.spread()
	for _, s := range o.spans[o.done:] {
		if err := f(s.b); err != nil {
			return err
		}
	}
	return nil
}

// writeStowed writes all of o, from memory or from the spool.
func (c *Conn) writeStowed(o *outbox) error {
	spill := o.charge.spill
	if spill == nil || spill.Len() == 0 { // TLS may still have its last records
		_, err := c.tr.write(o, true)
		return err
	}
	piece := make([]byte, min(spill.Len(), spoolPiece))
	for at := int64(0); at < spill.Len(); at += spoolPiece {
		o.buf = piece[:min(spill.Len()-at, spoolPiece)]
		o.sent = 0
		if _, err := spill.ReadAt(o.buf, at); err != nil {
			return fmt.Errorf("read a response from the spool: %w", err)
		}
		if _, err := c.tr.write(o, true); err != nil {
			return err
		}
	}
	return nil
}
