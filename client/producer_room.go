package client

import (
	"context"
	"sync/atomic"

	"rmq/internal/base/run"
)

// maxSendBytes is the memory of unfinished sends from which SendAsync waits. Callbacks and stalled brokers may double it.
const maxSendBytes = 32 << 20

// sendRoom is the memory that the producers of a client share.
type sendRoom struct {
	bytes   atomic.Int64 // of all batches
	stalled atomic.Int64 // of those, for stalled brokers
	changed signal       // a send has ended, or time has passed
}

// signal wakes all goroutines that wait for a change. They call next before they check their condition.
type signal struct{ c atomic.Pointer[chan struct{}] }

func (s *signal) next() <-chan struct{} {
	for {
		if c := s.c.Load(); c != nil {
			return *c
		}
		c := make(chan struct{})
		s.c.CompareAndSwap(nil, &c)
	}
}

func (s *signal) broadcast() {
	if s.c.Load() == nil {
		return
	}
	if c := s.c.Swap(nil); c != nil {
		close(*c)
	}
}

// excuse sets the sends and bytes that wait for stalled brokers. They take no room from other brokers.
func (p *Producer) excuse(sends, bytes int64) {
	p.stalledSends.Store(sends)
	p.c.room.stalled.Add(bytes - p.stalledBytes)
	p.stalledBytes = bytes
}

// tryEnter counts a send to l against MaxInFlight, if there is room.
//
// A callback must not wait for room that only later callbacks make, and should not delay them. So it counts only the sends
// without an outcome, against twice the limits.
func (p *Producer) tryEnter(l *lane, inCallback bool) bool {
	sends := int64(p.opt.MaxInFlight)
	bytes := int64(maxSendBytes)
	var extra int64
	if inCallback {
		extra = min(sends, 1<<32) + p.uncalled.Load()
		bytes *= 2
	} else if o := l.outlet.Load(); !o.stalled.Load() {
		extra = min(p.stalledSends.Load(), sends)
		if few := sends / 16; o.sends.Load()+p.uncalled.Load() < few {
			extra = max(extra, few) // slower brokers have the rest
		}
		bytes += min(p.c.room.stalled.Load(), bytes)
	}
	for {
		n := p.inFlight.Load()
		if n-extra >= sends || p.c.room.bytes.Load() >= bytes {
			return false
		}
		if p.inFlight.CompareAndSwap(n, n+1) {
			return true
		}
	}
}

// enter waits for room in l, or in another lane that serves as well, and returns that lane.
func (p *Producer) enter(ctx context.Context, l *lane) (*lane, error) {
	if !l.congested() && p.tryEnter(l, false) {
		return l, nil
	}

	run.Wake(p.active)
	since := p.clock.Load()
	inCallback := false
	checked := false
	for {
		changed := p.c.room.changed.next()
		if p.closed.Load() {
			return nil, ErrClosed
		}
		// The check is slow, so it is made at once only for a program whose callbacks are known to send.
		if !checked && (p.reentered.Load() || p.clock.Load() != since) {
			checked = true
			if own := p.c.crews.current(); own != nil && own.callsBack {
				inCallback = true
				p.reentered.Store(true)
			}
		}
		if !l.chosen() {
			l = p.viewOf(l.key.Topic).anyLane()
		}
		// A congested link is a reason to wait, not to fail.
		if (inCallback || ctx.Err() != nil || !l.congested()) && p.tryEnter(l, inCallback) {
			return l, nil
		}
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// leave undoes enter for n sends.
func (p *Producer) leave(n int) {
	p.inFlight.Add(-int64(n))
	p.c.room.changed.broadcast()
}
