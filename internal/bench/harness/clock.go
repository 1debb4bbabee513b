package harness

import (
	"slices"
	"sync/atomic"
	"time"

	"rmq/internal/disk/sendtime"
)

// clock counts nanoseconds since a part began. It stops while other parts have their turns, so that window, recorder
// and series see one load without gaps. Until the first stop, adding mono converts its times to CLOCK_MONOTONIC.
type clock struct {
	origin  time.Time
	mono    int64 // CLOCK_MONOTONIC at origin
	process int64 // sendtime.Now at origin
	gaps    atomic.Pointer[[]gap]
}

// gap is a time in which a clock was stopped, in real nanoseconds since its origin.
type gap struct {
	from, to int64 // to is neverEnds until the clock resumes
	earlier  int64 // the length of all gaps before it
}

func newClock() *clock {
	now := time.Now()
	return &clock{origin: now, mono: monotonic(), process: sendtime.At(now)}
}

// past returns the gaps, oldest first.
func (c *clock) past() []gap {
	if gaps := c.gaps.Load(); gaps != nil {
		return *gaps
	}
	return nil
}

// now returns the nanoseconds for which the clock has run.
func (c *clock) now() int64 {
	at, _ := c.at(int64(time.Since(c.origin)))
	return at
}

// at converts real nanoseconds since origin, and reports whether the clock was running then.
func (c *clock) at(elapsed int64) (_ int64, running bool) {
	for _, g := range slices.Backward(c.past()) {
		if elapsed >= g.from {
			return g.from - g.earlier + max(0, elapsed-g.to), elapsed >= g.to
		}
	}
	return elapsed, true
}

// skipped returns the length of the gaps that have ended.
func (c *clock) skipped() int64 {
	for _, g := range slices.Backward(c.past()) {
		if g.to != neverEnds {
			return g.earlier + g.to - g.from
		}
	}
	return 0
}

// stop stops the clock until resume is called. Only one goroutine may stop it.
func (c *clock) stop() (resume func()) {
	past := slices.Clip(c.past())
	g := gap{from: int64(time.Since(c.origin)), to: neverEnds, earlier: c.skipped()}
	c.gaps.Store(new(append(past, g)))
	return func() {
		g.to = int64(time.Since(c.origin))
		c.gaps.Store(new(append(past, g)))
	}
}
