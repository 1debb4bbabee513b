package bench

import (
	"time"

	"golang.org/x/sys/unix"
)

// exactTimers makes the kernel wake this thread on time instead of up to 50 µs later. The
// caller must have locked the thread.
func exactTimers() {
	// If this fails, pacing is coarser, which shows in the pacing error of the result.
	_ = unix.Prctl(unix.PR_SET_TIMERSLACK, 1, 0, 0, 0)
}

// nanosleep waits on the caller's thread, at most maxSleep: time.Sleep wakes a millisecond late
// below a millisecond.
func nanosleep(d time.Duration) {
	ts := unix.NsecToTimespec(int64(min(d, maxSleep)))
	_ = unix.Nanosleep(&ts, nil) // woken early by a signal: the caller looks at the clock
}
