// Package steady provides the clock for store times. These cannot decrease, so it ignores a step forwards until that has lasted.
//
// A step shows as a difference between the wall reading and the monotonic reading of a [time.Time]. A clock whose two
// readings move together, or that has only the first, is followed as it is.
package steady

import (
	"log/slog"
	"reflect"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// Patience is the time for which a step must last to be followed. It may be a correction, or the end of a suspend.
	Patience = 15 * time.Minute

	slack  = time.Minute           // the largest step forwards that is followed at once
	period = 10 * time.Millisecond // between two comparisons with the wall clock
)

// Clock tells the time by the monotonic clock, from the last wall reading that it trusts. Safe for concurrent use.
type Clock struct {
	source func() time.Time
	since  func(time.Time) time.Duration
	log    *slog.Logger
	anchor atomic.Pointer[time.Time] // the result of the last comparison

	mu       sync.Mutex
	step     time.Duration // that is being ignored; 0: none
	stepped  time.Time     // when it was first seen
	back     time.Duration // the steps back that it has followed, less the returns from them
	wentBack time.Time     // when it followed the last
}

// New returns a clock that reads source.
func New(source func() time.Time, log *slog.Logger) *Clock {
	c := &Clock{source: source, since: time.Since, log: log}
	// Options have time.Now as their default, and only for that clock is there the cheaper time.Since.
	if reflect.ValueOf(source).Pointer() != reflect.ValueOf(time.Now).Pointer() {
		c.since = func(t time.Time) time.Duration { return source().Sub(t) }
	}
	first := source()
	c.anchor.Store(&first)
	// A thread that is preempted between the two readings of one time gets a wall reading that is too old.
	if wall, _, step := c.read(); step > 0 {
		c.anchor.Store(&wall)
	}
	return c
}

// Now returns the time. Between comparisons it reads one of the machine's clocks, where [time.Now] reads two.
func (c *Clock) Now() time.Time {
	anchor := c.anchor.Load()
	if passed := c.since(*anchor); passed >= 0 && passed < period {
		return anchor.Add(passed)
	}
	return c.compare()
}

// Ignored returns by how much the wall clock is ahead of c. It is 0 unless c ignores a step.
func (c *Clock) Ignored() time.Duration {
	c.compare()
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.step.Round(time.Second)
}

// read returns the wall clock, the time that it should show, and their difference.
func (c *Clock) read() (wall, expected time.Time, step time.Duration) {
	anchor := c.anchor.Load()
	wall = c.source()
	expected = anchor.Add(wall.Sub(*anchor))
	return wall, expected, wall.Round(0).Sub(expected.Round(0))
}

// compare decides whether to follow the wall clock, and returns the time.
func (c *Clock) compare() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	wall, now, step := c.read()
	if step.Abs() >= time.Millisecond {
		wall, now, step = c.read() // the thread may have been preempted between the two readings of one time
	}
	if now.Sub(c.wentBack) >= Patience {
		c.back = 0 // it was a correction
	}

	switch {
	case step <= c.back+slack:
		if step.Abs() > slack {
			c.back = max(c.back-step, 0)
			c.wentBack = now
		}
		if c.step != 0 {
			c.log.Info("the wall clock is right again")
		}
		c.step = 0
		if step > 0 || step <= -time.Millisecond { // jitter must not make the time go back
			now = wall
		}
	case (step - c.step).Abs() > slack:
		c.step = step
		c.stepped = now
		c.log.Warn("the wall clock has stepped: store times ignore that for now", "step", step.Round(time.Second),
			"followedIn", Patience, "fix", "none, unless the clock is wrong now")
	case now.Sub(c.stepped) >= Patience:
		c.step = 0
		now = wall
		c.log.Warn("the step of the wall clock has lasted: store times follow it", "step", step.Round(time.Second))
	}
	c.anchor.Store(&now)
	return now
}
