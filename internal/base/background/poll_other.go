//go:build !unix

package background

import "runtime"

// Poller has no pipe that the scheduler polls on this system.
type Poller struct{}

// Await only lets runnable goroutines go first.
func (*Poller) Await() { runtime.Gosched() }
