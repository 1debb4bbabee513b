package client

import (
	"cmp"
	"context"
	"math"
	"regexp"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"rmq/internal/server/quota"
)

const (
	// farRoundTrip is the response time from which a broker counts as far away. Waiting for its response then costs more than a
	// further request does.
	farRoundTrip = 500 * time.Microsecond
	// distantRoundTrip is a response time that no load explains at a broker nearby.
	distantRoundTrip = 10 * farRoundTrip
	// farDepth is the number of requests that a lane spreads over one response time of a far broker.
	farDepth = 8
	// slowRate is the bytes a second that a link of unknown speed is expected to move.
	slowRate = 128 << 10
	// slowPatience bounds the time without progress after which a broker that returns pings counts as stalled.
	slowPatience = 2750 * time.Millisecond
	// limitMemory is the lifetime of a learned limit. The broker's may be raised.
	limitMemory = time.Minute
)

// outletKey names an outlet. topic is empty except for a topic that has met a quota: see lane.separate.
type outletKey struct{ broker, topic string }

// outlet is the way of a producer's lanes to one broker. Lanes without a route share the one of the name "". Safe for concurrent use.
type outlet struct {
	outletKey
	farFrom time.Duration

	queued  atomic.Int64 // bytes of messages without an outcome
	sends   atomic.Int64 // asynchronous ones among those messages
	sent    atomic.Int64 // bytes under way
	stalled atomic.Bool  // messages are queued, and the broker has stored none for long
	most    atomic.Int64 // of sends, from which SendAsync waits; a drain lowers it
	limit   atomic.Int64 // bytes of a batch that the broker takes
	advised atomic.Int64 // those that it has last asked for, because a low-rate producer waits behind them

	// Copies of the figures below, for each message.
	room atomic.Int64 // window.bytes, within the allowance
	took atomic.Int64 // the last response time
	far  atomic.Bool

	mu        sync.Mutex
	window    window
	echoes    echoes
	drain     drain
	slowest   sample // among the recent ones, see damp
	allowance allowance
	progress  time.Time // when a batch was last stored, or rejected for its size or a quota; zero: none was queued at the last tick
	transfer  time.Time // until then a slow link may be busy with a large message
	learned   time.Time // when limit was lowered
}

// outletLocked returns the outlet for a topic at a broker. The caller holds mu.
func (p *Producer) outletLocked(broker, topic string) *outlet {
	if own := p.outlets[outletKey{broker, topic}]; own != nil {
		return own
	}
	shared := outletKey{broker: broker}
	if p.outlets[shared] == nil {
		p.outlets[shared] = p.newOutlet(shared)
	}
	return p.outlets[shared]
}

func (p *Producer) newOutlet(key outletKey) *outlet {
	first := min(max(slowRate*p.sendDelay().Seconds(), 2*minWindow), maxWindow)
	o := &outlet{outletKey: key, farFrom: p.farFrom, window: window{bytes: int(first), delay: p.sendDelay()}}
	o.room.Store(int64(first))
	o.most.Store(math.MaxInt64)
	o.limit.Store(maxBatchBytes)
	o.advised.Store(maxBatchBytes)
	return o
}

// sendDelay is the time for which messages may queue in front of a link.
func (p *Producer) sendDelay() time.Duration { return p.opt.Timeout / 6 }

// begin counts a request of n bytes.
func (o *outlet) begin(n int, now time.Time) windowMark {
	o.sent.Add(int64(n))
	o.mu.Lock()
	defer o.mu.Unlock()
	if n > o.window.bytes/2 && o.transfer.IsZero() {
		o.transfer = now.Add(min(time.Duration(n)*time.Second/slowRate, 5*o.window.delay))
	}
	return o.window.mark(now)
}

// observe adapts the window to the outcome of the request of b.
func (o *outlet) observe(b *batch, stored bool) {
	now := time.Now()
	took := now.Sub(b.began.at)
	o.mu.Lock()
	defer o.mu.Unlock()
	limited := b.send.quota != quota.Amount{}
	if stored || limited {
		o.allowance.observe(b.send.quota, len(b.parts), b.size(), now)
		o.progress = now
		o.stalled.Store(false)
	}
	if stored {
		o.adapt(b, now, !limited)
		o.transfer = time.Time{}
		o.took.Store(int64(took))
		o.far.Store(o.window.roundTrip >= o.farFrom)
		o.advise(b)
	} else if took > 3*o.window.delay {
		o.window.bytes = minWindow
	}
	if limited || !o.undecided() {
		o.setRoom()
	}
}

// advise follows the wish in the response to b, unless small batches would leave the link to a far broker idle. The caller holds mu.
func (o *outlet) advise(b *batch) {
	switch wish := int64(b.send.wish); {
	case len(b.parts) == 1:
	case wish <= 0 || o.window.roundTrip >= distantRoundTrip:
		o.advised.Store(maxBatchBytes)
	default:
		o.advised.Store(min(max(wish, pipelineBytes), maxBatchBytes))
	}
}

// setRoom publishes the window. The caller holds mu.
func (o *outlet) setRoom() {
	o.room.Store(int64(min(o.window.bytes, cmp.Or(o.allowance.bytes, maxWindow))))
}

var statedLimit = regexp.MustCompile(`the limit is (\d+) \(maxMessageSize\)`)

// rejected lowers the limit after the broker has rejected a batch of n bytes as illegal. Only rmq states its limit. Halving finds
// that of other brokers, and it also isolates an illegal message.
func (o *outlet) rejected(n int, err error) {
	limit := n / 2
	if m := statedLimit.FindStringSubmatch(err.Error()); m != nil {
		if stated, err := strconv.Atoi(m[1]); err == nil && stated < n {
			limit = stated
		}
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.limit.Store(min(o.limit.Load(), int64(limit)))
	o.learned = time.Now()
	o.progress = o.learned // the batch has crossed the link, and has to cross it again
}

// tick updates stalled and limit, and reports whether o needs further ticks.
func (o *outlet) tick(now time.Time, patience time.Duration, silent bool) (active bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if now.Sub(o.learned) > limitMemory {
		o.limit.Store(maxBatchBytes)
	}
	// A broker that returns pings is slow, not gone. As a stalled one it would get more messages than can leave in time.
	if o.echoes.backSince(now.Add(-patience)) {
		patience = max(patience, min(11*o.window.delay/2, slowPatience))
	}
	switch {
	case o.queued.Load() == 0:
		o.progress = time.Time{}
		o.stalled.Store(o.stalled.Load() && silent)
		return o.stalled.Load()
	case o.progress.IsZero():
		o.progress = now
	case now.After(o.transfer) && now.Sub(o.progress) >= max(patience, 2*time.Duration(o.took.Load())):
		o.stalled.Store(true)
	}
	return true
}

// keepTime ticks while messages are under way, so that no send has to read the clock or set a timer.
func (p *Producer) keepTime(ctx context.Context) error {
	period := min(max(p.opt.Timeout/30, time.Millisecond), 100*time.Millisecond)
	defer p.excuse(0, 0)
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-p.active:
		}
		for sleep(ctx, period) && p.tick(time.Now()) {
		}
	}
}

// tick finds stalled brokers, and reports whether another tick is needed.
func (p *Producer) tick(now time.Time) (active bool) {
	p.clock.Store(int64(now.Sub(p.c.started)))
	var stalled []*lane
	anyStalled := false
	p.mu.Lock()
	for _, o := range p.outlets {
		patience := p.opt.Timeout
		if !p.throttled(o, now) {
			patience = min(p.opt.Timeout/3, time.Second)
			p.pingIfLate(o, now)
			p.drainIfDue(o)
		}
		active = o.tick(now, patience, p.c.isSilent(o.broker)) || active
		anyStalled = anyStalled || o.stalled.Load()
	}
	if anyStalled {
		for _, l := range p.lanes {
			if l.outlet.Load().stalled.Load() {
				stalled = append(stalled, l)
			}
		}
	}
	p.mu.Unlock()

	var sends, bytes int64
	for _, l := range stalled {
		l.mu.Lock()
		sends += l.accepted - l.finished
		bytes += l.memory.Load()
		l.startAndUnlock()
	}
	p.excuse(sends, bytes)
	p.c.room.changed.broadcast()
	return active || p.inFlight.Load() > 0
}

// A batch of bulkMessages or more adds its messages to the counts of its outlet only every maxUnbookedBytes, and when it leaves.
// Each addition is an atomic operation, which takes as long as the copy of a small body.
const (
	bulkMessages     = 64
	maxUnbookedBytes = 8 << 10
)

// unbooked has the counts that a lane has yet to add to an outlet.
type unbooked struct {
	outlet       *outlet
	bytes, sends int64
}

func (u *unbooked) book() {
	if u.bytes > 0 {
		u.outlet.queued.Add(u.bytes)
		u.outlet.sends.Add(u.sends)
		u.bytes = 0
		u.sends = 0
	}
}
