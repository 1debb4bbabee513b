//go:build !linux

package host

import "time"

// ExactTimers does nothing: only Linux has a timer slack.
func ExactTimers() {}

// Nanosleep is [time.Sleep].
func Nanosleep(d time.Duration) { time.Sleep(d) }
