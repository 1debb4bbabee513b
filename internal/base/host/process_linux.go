package host

import (
	"syscall"
	"time"
)

// Dependent is [OwnGroup] for a child that is killed when the thread that started it ends.
func Dependent() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
}

// SetNice sets the scheduling priority of one thread. Only a privileged process may lower the value.
func SetNice(thread, nice int) error { return syscall.Setpriority(syscall.PRIO_PROCESS, thread, nice) }

// Block waits in a system call, as for a disk. time.Sleep would round short times up to a millisecond.
func Block(d time.Duration) {
	defer ExactThread()() // so would the timer slack of a broker
	for end := time.Now().Add(d); d > 0; d = time.Until(end) {
		_ = syscall.Nanosleep(new(syscall.NsecToTimespec(int64(d))), nil) // the loop handles a signal
	}
}
