package client

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"rmq/internal/base/run"
)

// maxCongestion bounds the wait for a response that is queued behind others.
const maxCongestion = 10 * time.Minute

// pullCall is the request of a tap while it is under way.
type pullCall struct {
	addr   string
	due    time.Time
	cancel context.CancelFunc
	// overtaken means that the queue is slow, not the link. Its next pull reserves nothing.
	overtaken bool
}

func (t *tap) calling(call pullCall) {
	t.in.mu.Lock()
	defer t.in.mu.Unlock()
	t.call = call
}

// watchPulls ends the pulls of consumers that get no response. A plain timeout would also end those that wait on a slow link, and
// their repetitions would wait behind the abandoned responses, without end.
func (c *Client) watchPulls(ctx context.Context) error {
	for now := range run.Ticks(ctx, time.Second) {
		addrs := map[string]bool{}
		c.intake.eachLate(now, func(t *tap) { addrs[t.call.addr] = true })
		_ = inParallel(slices.Collect(maps.Keys(addrs)), func(addr string) error { // none fails
			if !c.congested(ctx, c.link(addr)) {
				c.intake.giveUp(addr, now)
			}
			return nil
		})
	}
	return nil
}

// congested reports whether bytes arrive over a link, but so many are queued that a heartbeat gets no response in time.
func (c *Client) congested(ctx context.Context, l *link) bool {
	received := l.received()
	return errors.Is(c.heartbeatTo(ctx, l), context.DeadlineExceeded) && l.received() != received
}

// eachLate calls f, under mu, for the taps whose pull is overdue or has had its reservation for long.
func (in *intake) eachLate(now time.Time, f func(*tap)) {
	in.mu.Lock()
	defer in.unlock()
	for _, l := range in.inlets {
		for t := range l.taps {
			blocks := t.reserved.stored > 0 && now.Sub(t.began.at) > 2*pullDelay
			if t.call.cancel != nil && (blocks || now.After(t.call.due)) {
				f(t)
			}
		}
	}
}

// giveUp handles the pulls at addr that were late at the given time, and whose responses are not on their way.
func (in *intake) giveUp(addr string, now time.Time) {
	in.eachLate(now, func(t *tap) {
		if t.call.addr != addr {
			return
		}
		t.unreserve()
		t.call.overtaken = true
		if now.After(t.call.due) {
			t.call.cancel()
		}
	})
}
