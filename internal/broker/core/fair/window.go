package fair

import (
	"cmp"
	"time"
)

const (
	minWindowBytes = 256 << 10
	initialRate    = 256 << 20 // bytes a second

	smallBatchBytes = 64 << 10 // one read of a connection

	// The rate is measured over one target and one queue of batches, and at least over ratePeriod.
	ratePeriod = 10 * time.Millisecond

	// A probe leaves the store idle for about two round trips, so it is made once in probeTrips of them.
	probeTrips     = 100
	minProbePeriod = 500 * time.Millisecond

	// tightTime is the time for which the window stays tight after a send of a modest producer.
	tightTime = 3 * time.Second
)

// window is the product of the store's rate and the time that a batch should spend in it (Little's law).
//
// That time is a multiple of the round trip through an idle store. As in TCP BBR, the round trip is the minimum of recent
// samples, and a probe drains the queue now and then so that there is a true one.
type window struct {
	rate       float64 // bytes a second; 0: initialRate
	lowSamples int     // in a row, below half of the rate
	period     period

	trip, tripBefore time.Duration // the minimum since the last probe, and since the one before; 0: no sample
	probed           bool
	probedAt         time.Duration
	exact            bool // no heavy batch has shared the store with the last probe
	filled           bool // it has held a batch back since then

	tight   bool
	tightAt time.Duration
}

// period sums up the batches since the rate was last estimated.
type period struct {
	began   time.Duration
	batches int64
	bytes   int64
	queued  int64 // the bytes in the store when each was admitted
	took    time.Duration
}

func (w *window) roundTrip() time.Duration {
	return min(cmp.Or(w.trip, w.tripBefore), cmp.Or(w.tripBefore, w.trip))
}

// tighten records that a modest producer waits behind the window.
func (w *window) tighten(now time.Duration) {
	w.tight = true
	w.tightAt = now
}

func (w *window) isTight(now time.Duration) bool { return w.tight && now-w.tightAt < tightTime }

// target returns the time that a batch should spend in the store.
//
// With group commit a batch waits for the running sync and for its own, at each node, so less than four round trips would
// starve the store. The rest pays for the work on its bytes, and for the jitter of a short round trip, whose minimum is far
// below its mean. The last tenth of the throughput takes several times that queue, and gets it while no modest producer
// would wait behind it.
func (w *window) target(now time.Duration) time.Duration {
	trip := w.roundTrip()
	target := 5*trip + min(12*trip, 4*time.Millisecond) + time.Millisecond
	if w.isTight(now) {
		return target
	}
	return target + min(3*target+10*time.Millisecond, 150*time.Millisecond)
}

func (w *window) bytes(now time.Duration) int64 {
	return max(int64(cmp.Or(w.rate, initialRate)*w.target(now).Seconds()), minWindowBytes)
}

// probeDue is false while the round trip decides nothing, so that a long link stays full.
func (w *window) probeDue(now time.Duration) bool {
	if w.probed && !w.filled && !w.isTight(now) {
		return false
	}
	since := now - w.probedAt
	return !w.probed || since >= minProbePeriod && (!w.exact || since >= probeTrips*w.roundTrip())
}

func (w *window) beginProbe(now time.Duration) {
	w.probed = true
	w.probedAt = now
	w.exact = false
	w.filled = false
	w.tripBefore = w.trip
	w.trip = 0
}

// measure records a batch that has left the store. A light one shows the round trip best, and nothing of the rate.
//
// Bytes over elapsed time would not do as the rate: group commit ends a large group at one instant, which would count for
// the next interval.
func (w *window) measure(t *Ticket, now time.Duration) {
	took := max(now-t.at, 1)
	// The work on the bytes of a large batch is no part of the round trip. The rate may be low only because the window is,
	// so a part of the time always counts.
	work := time.Duration(float64(max(t.bytes-smallBatchBytes, 0)) / cmp.Or(w.rate, initialRate) * float64(time.Second))
	trip := max(took-work, took/3, 1)
	w.trip = min(cmp.Or(w.trip, trip), trip)
	if !t.Heavy {
		return
	}

	p := &w.period
	p.batches++
	p.bytes += t.bytes
	p.queued += t.queued
	p.took += took
	target := w.target(now)
	if wholeQueue := p.bytes >= p.queued/p.batches; !wholeQueue || now-p.began < max(target, ratePeriod) {
		return
	}
	w.estimate(float64(p.queued)/p.took.Seconds(), p.took > time.Duration(p.batches)*target)
	*p = period{began: now}
}

// estimate follows a sample of the rate. slow is set if batches took longer than the target; otherwise the senders limit
// the rate, and a low sample means nothing.
//
// A smaller window lowers the next sample too. So the estimate falls slowly, unless the store is much slower for longer than
// one stall.
func (w *window) estimate(sample float64, slow bool) {
	rate := cmp.Or(w.rate, initialRate)
	w.lowSamples++
	if !slow || sample > rate/2 {
		w.lowSamples = 0
	}
	switch {
	case sample > rate:
		w.rate = min((rate+sample)/2, 2*rate)
	case w.lowSamples > 2:
		w.rate = rate / 2
	case slow:
		w.rate = max(sample, rate-rate/32)
	}
}
