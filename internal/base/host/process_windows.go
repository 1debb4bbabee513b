package host

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"syscall"

	"golang.org/x/sys/windows"
)

// Windows cannot freeze a process: [Signal] rejects these.
const (
	SIGSTOP syscall.Signal = 19
	SIGCONT syscall.Signal = 18
)

// ExeSuffix ends the file name of a program.
const ExeSuffix = ".exe"

// Signal sends s to p and does not wait. Windows has no signals: SIGKILL terminates the process, and SIGTERM and SIGINT
// set its [StopEvent].
func Signal(p *os.Process, s syscall.Signal) error {
	switch s {
	case syscall.SIGKILL:
		return p.Kill()
	case syscall.SIGTERM, syscall.SIGINT:
		event, err := windows.OpenEvent(windows.EVENT_MODIFY_STATE, false, stopEventName(p.Pid))
		if err != nil {
			return fmt.Errorf("process %d takes no request to stop: %w", p.Pid, err)
		}
		return errors.Join(windows.SetEvent(event), windows.CloseHandle(event))
	}
	return fmt.Errorf("signal %d on Windows: %w", s, errors.ErrUnsupported)
}

// StopEvent creates the event by which other processes ask this one to stop. The caller closes it.
func StopEvent() (windows.Handle, error) {
	const manualReset = 1
	event, err := windows.CreateEvent(nil, manualReset, 0, stopEventName(os.Getpid()))
	if errors.Is(err, windows.ERROR_ALREADY_EXISTS) {
		err = nil // several servers in one process share it
	}
	return event, err
}

func stopEventName(pid int) *uint16 {
	return windows.StringToUTF16Ptr(`Global\rmq-stop-` + strconv.Itoa(pid))
}

// Kill sends s to the process with the id pid, as [Signal] does.
func Kill(pid int, s syscall.Signal) error {
	p, err := os.FindProcess(pid)
	if err != nil {
		return err
	}
	return errors.Join(Signal(p, s), p.Release())
}

// Exists reports whether a process has the id pid.
func Exists(pid int) bool {
	h, err := windows.OpenProcess(windows.SYNCHRONIZE, false, uint32(pid))
	if err != nil {
		return errors.Is(err, windows.ERROR_ACCESS_DENIED)
	}
	state, _ := windows.WaitForSingleObject(h, 0) // an error counts as running
	_ = windows.CloseHandle(h)                    // it was only read
	return state != windows.WAIT_OBJECT_0
}

// OwnGroup returns the attributes of a child that Ctrl-C does not reach.
func OwnGroup() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{CreationFlags: windows.CREATE_NEW_PROCESS_GROUP}
}

// Exec runs program and ends this process with its exit code. It returns only if the program does not start.
func Exec(program string, args, env []string) error {
	cmd := &exec.Cmd{Path: program, Args: args, Env: env, Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr}
	// Ctrl-C reaches the child too, and this process waits for its end.
	signal.Notify(make(chan os.Signal, 1), os.Interrupt)
	if err := cmd.Run(); cmd.ProcessState == nil {
		return err
	}
	os.Exit(cmd.ProcessState.ExitCode())
	return nil
}
