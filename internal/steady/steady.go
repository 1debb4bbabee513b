// Package steady provides the clock for store times, which decrease only when a wrong step forwards is taken back.
//
// A step shows as a difference between the wall reading and the monotonic reading of a [time.Time].
package steady

import (
	"reflect"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// Slack is a difference that clocks may well have.
	Slack = time.Minute

	period = time.Millisecond // between two readings of the machine's wall clock
)

// Clock follows the wall clock, and notices when a step forwards is taken back. Safe for concurrent use.
type Clock struct {
	source  func() time.Time
	machine bool      // source is time.Now
	began   time.Time // its first reading

	// Both count from began, in ns.
	stepped  atomic.Int64 // by how much the wall clock has gained on the monotonic one
	compared atomic.Int64 // when that was measured

	takenBack atomic.Bool

	mu      sync.Mutex
	left    []time.Duration // stepped before each step forwards that still holds
	highest time.Duration   // of stepped, without the steps that were taken back
}

// New returns a clock that reads source.
func New(source func() time.Time) *Clock {
	machine := reflect.ValueOf(source).Pointer() == reflect.ValueOf(time.Now).Pointer()
	return &Clock{source: source, machine: machine, began: source()}
}

// Now returns the time. Between comparisons it reads one of the machine's clocks, where [time.Now] reads two.
func (c *Clock) Now() time.Time {
	if c.machine {
		if passed := time.Since(c.began); passed-time.Duration(c.compared.Load()) < period {
			return c.began.Add(passed + time.Duration(c.stepped.Load())).Round(0)
		}
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.source()
	passed := now.Sub(c.began)
	stepped := now.Round(0).Sub(c.began) - passed
	before := time.Duration(c.stepped.Swap(int64(stepped)))
	c.compared.Store(int64(passed))
	switch {
	case stepped-before > Slack && stepped > c.highest+Slack: // else it returns from a wrong step back
		c.left = append(c.left, before)
	case before-stepped > Slack:
		c.noteBack(stepped)
	}
	c.highest = max(c.highest, stepped)
	return now
}

// noteBack notes a step back if it ends where a step forwards began. Called with mu held.
func (c *Clock) noteBack(to time.Duration) {
	for i, from := range c.left {
		if (to - from).Abs() <= Slack {
			c.left = c.left[:i]
			c.highest = to
			c.takenBack.Store(true)
			return
		}
	}
}

// TakenBack reports whether a step forwards was taken back since its last call.
func (c *Clock) TakenBack() bool {
	return c.takenBack.Load() && c.takenBack.Swap(false)
}
