package client

import (
	"context"
	"slices"
	"time"
)

const (
	// maxEchoes covers the timeout of a send, with one ping a tick.
	maxEchoes = 32
	// drainPeriod is the least time between two measurements of an empty link. Each idles it for two round trips.
	drainPeriod = 30 * time.Second
)

// echoes distinguish a slow broker from a full link, while responses are late. A ping queues on the link behind the requests
// that were written before it, and does not wait for the store:
//
//	request  written ------ link ------> stored, synced, replicated ------> response
//	ping         sent ------ link ------> back |<--------- held ---------->|
type echoes struct {
	recent  []echo // oldest first
	pinging bool
	drained time.Time // when the empty link was last measured
}

type echo struct{ sent, back time.Time }

// held returns a lower bound of the time for which the broker has had a request.
func (e *echoes) held(written, now time.Time) time.Duration {
	if n := len(e.recent); n == 0 || !e.recent[n-1].sent.After(written) {
		return 0
	}
	next := slices.IndexFunc(e.recent, func(x echo) bool { return x.sent.After(written) })
	return now.Sub(e.recent[next].back)
}

// pingIfLate pings the broker of o in the background if its responses are late.
func (p *Producer) pingIfLate(o *outlet, now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	e := &o.echoes
	took := time.Duration(o.took.Load())
	late := !o.progress.IsZero() && max(took, now.Sub(o.progress)) > o.window.delay/2
	if !late || e.pinging {
		return
	}

	// If even the smallest window has not helped, the round trip itself may have grown. Only an empty link shows that.
	drain := o.window.bytes == minWindow && took > o.window.target() && !o.stalled.Load() && now.Sub(e.drained) > drainPeriod
	if drain {
		e.drained = now
	}
	e.pinging = p.group.TryGo("ping", func(ctx context.Context) error {
		p.ping(ctx, o, drain)
		return nil
	})
}

// ping records an echo of the broker of o. With drain, SendAsync waits meanwhile, and the echo is the new round trip.
func (p *Producer) ping(ctx context.Context, o *outlet, drain bool) {
	ctx, cancel := context.WithTimeout(ctx, p.opt.Timeout)
	defer cancel()
	o.draining.Store(drain)
	for drain && o.sends.Load() > 0 && sleep(ctx, busyDelay) {
	}
	empty := drain && o.sent.Load() == 0
	sent := time.Now()
	conn := p.c.warmConn(p.c.routes.master(o.broker))
	responded := conn != nil && p.c.ping(ctx, conn) == nil
	back := time.Now()
	o.draining.Store(false)
	p.c.room.changed.broadcast()

	o.mu.Lock()
	defer o.mu.Unlock()
	e := &o.echoes
	e.pinging = false
	if !responded {
		return
	}
	if empty {
		o.window.roundTrip = back.Sub(sent)
	}
	if len(e.recent) == maxEchoes {
		e.recent = slices.Delete(e.recent, 0, 1)
	}
	e.recent = append(e.recent, echo{sent, back})
}
