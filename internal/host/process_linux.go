package host

import "syscall"

// Dependent is [OwnGroup] for a child that is killed when the thread that started it ends.
func Dependent() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
}

// SetNice sets the scheduling priority of one thread. Only a privileged process may lower the value.
func SetNice(thread, nice int) error { return syscall.Setpriority(syscall.PRIO_PROCESS, thread, nice) }
