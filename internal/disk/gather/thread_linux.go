//go:build !plain

package gather

import "golang.org/x/sys/unix"

// yieldThread is for the threads that write responses and read requests, which the kernel often queues behind their waker.
func yieldThread() {
	_, _ = unix.RawSyscallNoError(unix.SYS_SCHED_YIELD, 0, 0, 0)
}
