package client

import (
	"context"
	"slices"
	"time"
)

// maxEchoes covers the timeout of a send, with one ping a tick.
const maxEchoes = 32

// echoes distinguish a slow broker from a full link, while responses are late. A ping queues on the link behind the requests
// that were written before it, and does not wait for the store:
//
//	request  written ------ link ------> stored, synced, replicated ------> response
//	ping         sent ------ link ------> back |<--------- held ---------->|
type echoes struct {
	recent  []echo // oldest first
	pinging bool
}

type echo struct{ sent, back time.Time }

func (e *echoes) backSince(t time.Time) bool {
	return len(e.recent) > 0 && e.recent[len(e.recent)-1].back.After(t)
}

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
	e.pinging = p.group.TryGo("ping", func(ctx context.Context) error {
		x, ok := p.ping(ctx, o)
		o.mu.Lock()
		defer o.mu.Unlock()
		e.pinging = false
		if ok {
			e.recent = append(e.recent[max(len(e.recent)-maxEchoes, 0):], x)
		}
		return nil
	})
}

// ping returns an echo of the broker of o, if it is connected and responds.
func (p *Producer) ping(ctx context.Context, o *outlet) (_ echo, ok bool) {
	sent := time.Now()
	conn := p.c.warmConn(p.c.routes.master(o.broker))
	ok = conn != nil && p.c.ping(ctx, conn) == nil
	return echo{sent, time.Now()}, ok
}
