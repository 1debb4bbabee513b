package host

import (
	"time"

	"golang.org/x/sys/unix"
)

// ExactTimers makes the kernel wake this thread on time instead of up to 50 µs later. The caller must have locked the thread.
func ExactTimers() {
	_ = unix.Prctl(unix.PR_SET_TIMERSLACK, 1, 0, 0, 0) // a failure only makes sleeps coarser
}

// Nanosleep waits on the caller's thread: time.Sleep wakes a millisecond late below a millisecond. A signal ends it early.
func Nanosleep(d time.Duration) {
	ts := unix.NsecToTimespec(int64(d))
	_ = unix.Nanosleep(&ts, nil) // the caller looks at the clock
}
