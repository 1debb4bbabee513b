package daemon

import (
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	defaultSlack = 50 * time.Microsecond // the kernel's
	timerSlack   = time.Millisecond
	// The monitor also frees the processor of a goroutine that syncs, and requests may be waiting for that.
	syncingSlack = 250 * time.Microsecond
)

// RelaxTimers lets the kernel end the sleeps of all threads up to 1 ms late. While a program writes files, Go's monitor thread
// sleeps 20 µs at a time, and in a virtual machine these wake-ups take up to a third of a broker's CPU time.
//
// A slack that the operator has set stays. So does that of a program built with cgo, where Go cannot reach all threads.
func RelaxTimers(syncFlush bool) {
	relaxed := timerSlack
	if syncFlush {
		relaxed = syncingSlack
	}
	if slack, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0); err == nil && slack == int(defaultSlack) {
		_, _, _ = syscall.AllThreadsSyscall(unix.SYS_PRCTL, unix.PR_SET_TIMERSLACK, uintptr(relaxed), 0)
	}
}
