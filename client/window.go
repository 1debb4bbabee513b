package client

import "time"

const (
	minWindow   = 32 << 10
	firstWindow = 256 << 10
	maxWindow   = 16 << 20
	// windowGrowth bounds a step up. Buffers on the way make a slow link look fast for its first bytes.
	windowGrowth = 8
)

// window estimates how many bytes may be under way on a link: what it moves in a round trip and a tolerated delay. More would only
// wait in buffers until their requests time out.
type window struct {
	bytes     int
	delay     time.Duration // that is tolerated
	roundTrip time.Duration // the shortest so far
	moved     int64         // bytes of all requests that have ended
	newest    time.Time     // the latest start among them
}

// windowMark is the state of a window at the start of a request.
type windowMark struct {
	at    time.Time
	moved int64
}

func (w *window) mark(now time.Time) windowMark { return windowMark{now, w.moved} }

// target returns the response time of a link that is just full. excused is a time at the broker that no window would shorten.
// The bound keeps a margin to the timeout of sends, which is six delays.
func (w *window) target(excused time.Duration) time.Duration {
	return min(min(w.roundTrip, 2*w.delay)+w.delay+excused, 5*w.delay)
}

// observe counts a request that has moved n bytes. It may lower the estimate only if the broker had no reason to hold it.
func (w *window) observe(from windowMark, n int, now time.Time, excused time.Duration, mayShrink bool) {
	took := max(now.Sub(from.at), time.Microsecond)
	if w.roundTrip == 0 || took < w.roundTrip {
		w.roundTrip = took
	}
	w.moved += int64(n)

	// A link keeps the order. So a request that a much later one has overtaken has waited at the broker.
	overtaken := w.newest.Sub(from.at) > w.delay/2
	if from.at.After(w.newest) {
		w.newest = from.at
	}

	target := w.target(excused)
	estimate := float64(w.moved-from.moved) * min(float64(target)/float64(took), windowGrowth)
	bytes := int(min(max(estimate, minWindow), maxWindow))
	// A quick response with few bytes shows a light load, not a slow link.
	if bytes > w.bytes || mayShrink && !overtaken && took > target {
		w.bytes = bytes
	}
}
