// Package steadytest has a clock that steps as a machine's does.
package steadytest

import (
	"sync/atomic"
	"time"
	"unsafe"
)

// Clock is the machine's clock with two shifts. The zero value has none. Safe for concurrent use.
type Clock struct{ passed, stepped atomic.Int64 }

// Pass lets time pass.
func (c *Clock) Pass(d time.Duration) { c.passed.Add(int64(d)) }

// Step moves the wall reading alone.
func (c *Clock) Step(d time.Duration) { c.stepped.Add(int64(d)) }

// Now returns the time.
func (c *Clock) Now() time.Time {
	stepped := c.stepped.Load()
	t := time.Now().Add(time.Duration(c.passed.Load() + stepped))
	// Package time cannot make such a value. Its second word has the monotonic reading.
	(*[2]int64)(unsafe.Pointer(&t))[1] -= stepped
	return t
}
