package client

import (
	"context"
	"math"
	"time"
)

// The least time between two drains, by their reason. A slow link is always late, and each drain idles it for two round trips.
const (
	heldDrainPause = 5 * time.Second
	linkDrainPause = 30 * time.Second
)

// drain finds out whether a smaller window shortens late responses, as ProbeRTT does in TCP BBR. It lets an outlet run empty,
// and times a ping and a lone message. A slow sync delays that message too, but a disk that only lacks bandwidth does not.
type drain struct {
	wait time.Duration // for which the broker has held the last lone message

	due, running bool
	ended        time.Time
	cause        sample
	bytes        int // of the window before that response
}

// sample is the timing of a stored request.
type sample struct {
	at   time.Time
	took time.Duration
	held time.Duration // of took, at the broker
}

// excused returns the part of a response time that does not count against the window. The caller holds mu.
func (o *outlet) excused(r sample) time.Duration {
	// With group commit a request waits for two syncs where a lone one waits for one, and wait is a lower bound.
	held := min(r.held, 3*o.drain.wait)
	// Messages by key first wait for the request before theirs. They get room for that too, unless the link has a queue.
	queued := max(r.took-r.held-o.window.roundTrip, 0)
	return held + max(held-queued, 0)
}

func (o *outlet) isLate(r sample) bool { return r.took > o.window.target(o.excused(r)) }

// undecided reports whether the broker may be the reason for a late response. The room does not shrink before that is known,
// which would split waiting batches into more round trips. The caller holds mu.
func (o *outlet) undecided() bool {
	d := &o.drain
	return (d.due || d.running) && d.cause.took-d.cause.held < o.window.target(0)
}

// adapt follows a stored request. The caller holds mu.
func (o *outlet) adapt(b *batch, now time.Time, mayShrink bool) {
	d := &o.drain
	w := &o.window
	r := sample{at: now, took: max(now.Sub(b.began.at), 1), held: o.echoes.held(b.send.written, now)}
	d.wait = min(d.wait, r.took)
	if lone := len(b.parts) == 1 && b.began.moved == w.moved && o.sent.Load() == int64(b.size()); lone {
		d.wait = r.held
		o.most.CompareAndSwap(1, 0) // the drain has its sample
	}

	before := w.bytes
	if mayShrink && o.isLate(r) && !d.due && !d.running {
		// If even the smallest window has not helped, the round trip itself may have grown.
		since := now.Sub(d.ended)
		d.due = r.held > w.delay/2 && since > heldDrainPause || before == minWindow && since > linkDrainPause
		d.cause = r
		d.bytes = before
	}
	w.observe(b.began, b.size(), now, o.excused(r), mayShrink)
	if o.echoes.backSince(now.Add(-w.delay)) {
		o.damp(before, b.began, r)
	}
}

// damp bounds a change of the window at a slow broker. Group commit ends many requests at once, so little seems to have moved
// during the first of them, and the whole group during the last. The caller holds mu.
func (o *outlet) damp(before int, from windowMark, r sample) {
	if r.took >= o.slowest.took || o.slowest.at.Before(from.at) {
		o.slowest = r
	}
	w := &o.window
	excused := o.excused(r)
	estimate := func(bytes int64, took time.Duration) int {
		return int(min(float64(bytes)*float64(w.target(excused))/float64(took), maxWindow))
	}
	switch {
	case w.bytes > before:
		most := estimate(w.moved-from.moved, max(r.took, o.slowest.took-excused/2))
		w.bytes = max(before, min(w.bytes, most))
	case r.held > 0:
		least := estimate(o.sent.Load(), r.took)
		w.bytes = min(before, max(w.bytes, least))
	}
}

// drainIfDue starts a drain of o in the background.
func (p *Producer) drainIfDue(o *outlet) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.drain.due {
		o.drain.due = false
		o.drain.running = p.group.TryGo("drain", func(ctx context.Context) error {
			p.runDrain(ctx, o)
			return nil
		})
	}
}

// runDrain holds SendAsync back while it measures, and then restores the window if the delay has remained.
func (p *Producer) runDrain(ctx context.Context, o *outlet) {
	ctx, cancel := context.WithTimeout(ctx, 2*p.opt.Timeout)
	defer cancel()
	admit := func(sends int64) {
		o.most.Store(sends)
		p.c.room.changed.broadcast()
	}
	defer admit(math.MaxInt64)

	admit(0)
	for o.sends.Load() > 0 && sleep(ctx, busyDelay) {
	}
	empty := o.sent.Load() == 0 // callbacks and Send are not held back
	x, responded := p.ping(ctx, o)
	admit(1)
	for empty && o.most.Load() == 1 && sleep(ctx, busyDelay) {
	}

	o.mu.Lock()
	defer o.mu.Unlock()
	d := &o.drain
	defer o.setRoom()
	d.running = false
	d.ended = time.Now()
	if !responded {
		return
	}
	if empty {
		o.window.roundTrip = x.back.Sub(x.sent)
	} else {
		d.wait = d.cause.held
	}
	if !o.isLate(d.cause) {
		o.window.bytes = max(o.window.bytes, d.bytes)
	}
}
