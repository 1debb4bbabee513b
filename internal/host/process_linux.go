package host

import "syscall"

// Dependent is [OwnGroup] for a child that is killed when the thread that started it ends.
func Dependent() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
}
