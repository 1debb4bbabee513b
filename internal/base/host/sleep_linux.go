package host

import (
	"runtime"
	"time"

	"golang.org/x/sys/unix"
)

// ExactThread locks the caller to its thread until release, and makes the kernel wake that on time instead of up to 50 µs later.
func ExactThread() (release func()) {
	runtime.LockOSThread()
	slack, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	if err != nil {
		return runtime.UnlockOSThread
	}
	_ = unix.Prctl(unix.PR_SET_TIMERSLACK, 1, 0, 0, 0) // a failure only makes sleeps coarser
	return func() {
		_ = unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(slack), 0, 0, 0) // it was valid before
		runtime.UnlockOSThread()
	}
}

// Nanosleep waits on the caller's thread: time.Sleep wakes a millisecond late below a millisecond. A signal ends it early.
func Nanosleep(d time.Duration) {
	ts := unix.NsecToTimespec(int64(d))
	_ = unix.Nanosleep(&ts, nil) // the caller looks at the clock
}
