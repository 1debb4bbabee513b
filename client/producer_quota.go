package client

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"rmq/internal/server/quota"
	"rmq/remoting/protocol"
)

// quotaSpan is the part of a quota that a producer keeps under way. The broker paces it by delaying the responses, and rejects
// sends only from twice as much.
const quotaSpan = quota.Patience / 2

// errBehindQuota ends an attempt whose time has passed behind asynchronous sends that wait for a quota.
var errBehindQuota = errors.New("earlier messages for its queue wait for a quota")

// waitsForQuota reports whether a send has stored nothing because of a quota, and begins again with a new timeout.
func (s *sending) waitsForQuota(err error) bool {
	if err == nil || s.unknown != nil {
		return false
	}
	return s.quota != (quota.Amount{}) && hasCode(err, protocol.ResponseFlowControl) || errors.Is(err, errBehindQuota)
}

// pauseForQuota follows a rejection. It is shorter than the debt that has caused it, and random so that senders take turns.
func pauseForQuota(ctx context.Context) { sleep(ctx, quotaSpan/2+rand.N(quotaSpan/2)) }

// allowance bounds the window of an outlet by the quota that its broker has stated. The zero value sets no bound.
type allowance struct {
	bytes        int
	messageBytes float64 // the recent mean
	stated       time.Time
}

// observe follows the response to a request. rates is the quota that has delayed or rejected it, if any.
func (a *allowance) observe(rates quota.Amount, messages, bytes int, now time.Time) {
	if rates == (quota.Amount{}) {
		if a.bytes > 0 {
			a.bytes = min(a.bytes+bytes, maxWindow) // the quota may have been raised or removed
		}
		return
	}

	const remembered = 16 // messages
	if a.messageBytes == 0 {
		a.messageBytes = float64(bytes) / float64(messages)
	}
	a.messageBytes = (remembered*a.messageBytes + float64(bytes)) / float64(remembered+messages)
	allowed := float64(maxWindow)
	for _, rate := range []float64{float64(rates.Bytes), float64(rates.Messages) * a.messageBytes} {
		if rate > 0 {
			allowed = min(allowed, rate*quotaSpan.Seconds())
		}
	}
	a.bytes = max(int(allowed), 1)
	a.stated = now
}

// throttled reports whether a quota has delayed or rejected a request of o within the last timeout.
func (p *Producer) throttled(o *outlet, now time.Time) bool {
	if o.topic == "" {
		return false
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	return now.Sub(o.allowance.stated) < p.opt.Timeout
}

// separate gives the topic of l an outlet of its own, so that messages which wait for its quota take no room from other topics.
func (l *lane) separate() {
	p := l.p
	p.viewOf(l.key.Topic) // the lane may have a broker by now
	shared := l.outlet.Load()
	if shared.topic != "" {
		return
	}
	key := outletKey{shared.broker, l.key.Topic}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.outlets[key] == nil {
		p.outlets[key] = p.newOutlet(key)
	}
	l.outlet.Store(p.outlets[key])
}

// followQuota updates the waiting batches after a request has ended. The backlog that a quota has caused may outlast it, so its
// timeout begins again with each stored request. The caller holds mu.
func (l *lane) followQuota(stored bool) {
	o := l.outlet.Load()
	if o.topic == "" {
		return
	}
	now := time.Now()
	throttled := l.p.throttled(o, now)
	deadline := now.Add(l.p.opt.Timeout)
	for _, b := range l.waiting {
		b.moveTo(o)
		b.throttled = b.throttled || throttled
		if b.throttled && stored {
			b.call.deadline = deadline
		}
	}
}

// moveTo counts a waiting batch at o.
func (b *batch) moveTo(o *outlet) {
	if b.outlet == o {
		return
	}
	b.outlet.queued.Add(-int64(b.size()))
	b.outlet.sends.Add(-b.accepted)
	b.outlet = o
	o.queued.Add(int64(b.size()))
	o.sends.Add(b.accepted)
}
