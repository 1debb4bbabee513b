//go:build unix

package host

import (
	"time"

	"golang.org/x/sys/unix"
)

// Monotonic returns the time of a clock that all processes of this host share, and that never goes back.
func Monotonic() time.Duration { return read(unix.CLOCK_MONOTONIC) }

// ProcessCPU returns the CPU time of this process.
func ProcessCPU() time.Duration { return read(unix.CLOCK_PROCESS_CPUTIME_ID) }

// ThreadCPU returns the CPU time of the calling thread, 0 without such a clock. The caller has locked its thread.
func ThreadCPU() time.Duration { return read(unix.CLOCK_THREAD_CPUTIME_ID) }

func read(clock int32) time.Duration {
	var ts unix.Timespec
	if unix.ClockGettime(clock, &ts) != nil {
		return 0
	}
	return time.Duration(ts.Nano())
}

// ContextSwitches returns the number of context switches of this process, 0 if it is not known.
func ContextSwitches() int64 {
	var u unix.Rusage
	if unix.Getrusage(unix.RUSAGE_SELF, &u) != nil {
		return 0
	}
	return u.Nvcsw + u.Nivcsw
}
