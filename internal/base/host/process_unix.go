//go:build unix

package host

import (
	"errors"
	"os"
	"syscall"
)

// SIGSTOP freezes a process, and SIGCONT resumes it.
const (
	SIGSTOP = syscall.SIGSTOP
	SIGCONT = syscall.SIGCONT
)

// ExeSuffix ends the file name of a program.
const ExeSuffix = ""

// Signal sends s to p and does not wait.
func Signal(p *os.Process, s syscall.Signal) error { return p.Signal(s) }

// Kill sends s to the process with the id pid and does not wait.
func Kill(pid int, s syscall.Signal) error { return syscall.Kill(pid, s) }

// Exists reports whether a process has the id pid.
func Exists(pid int) bool {
	return pid > 0 && !errors.Is(syscall.Kill(pid, 0), syscall.ESRCH)
}

// OwnGroup returns the attributes of a child that Ctrl-C does not reach.
func OwnGroup() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

// Exec replaces this process by program. It returns only if that fails.
func Exec(program string, args, env []string) error { return syscall.Exec(program, args, env) }
