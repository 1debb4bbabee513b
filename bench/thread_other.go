//go:build !linux

package bench

import "time"

// exactTimers does nothing: only Linux has a timer slack. The pacing error of the result shows how late sleeps end.
func exactTimers() {}

// nanosleep waits at most maxSleep.
func nanosleep(d time.Duration) { time.Sleep(min(d, maxSleep)) }
