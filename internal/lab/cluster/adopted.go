package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"

	"rmq/internal/base/host"
)

// Adopted is a process of this machine that is not our child.
type Adopted struct {
	PID  int
	args []string
	env  []string
	dir  string
}

// Signal sends a signal and does not wait.
func (p *Adopted) Signal(s syscall.Signal) error { return host.Kill(p.PID, s) }

// SignalAll sends a signal to processes of this machine.
func SignalAll(pids []int, s syscall.Signal) error {
	var errs []error
	for _, pid := range pids {
		if err := host.Kill(pid, s); err != nil {
			errs = append(errs, fmt.Errorf("process %d: %w", pid, err))
		}
	}
	return errors.Join(errs...)
}

// Adopt reads what it takes to start a process of this machine again.
func Adopt(pid int) (*Adopted, error) {
	if pid == 0 {
		return nil, errors.New("no process listens there any more")
	}
	proc := "/proc/" + strconv.Itoa(pid)
	list := func(name string) (out []string, err error) {
		b, err := os.ReadFile(filepath.Join(proc, name))
		b = bytes.TrimSuffix(b, []byte{0})
		for f := range bytes.SplitSeq(b, []byte{0}) {
			out = append(out, string(f))
		}
		return out, err
	}

	p := &Adopted{PID: pid}
	var errs [3]error
	p.args, errs[0] = list("cmdline")
	p.env, errs[1] = list("environ")
	p.dir, errs[2] = os.Readlink(filepath.Join(proc, "cwd"))
	return p, errors.Join(errs[:]...)
}

// Running reports whether the process has not ended.
func (p *Adopted) Running() bool {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", p.PID))
	if err != nil {
		return false
	}
	// The name, in parentheses, may hold anything.
	state := bytes.TrimSpace(b[bytes.LastIndexByte(b, ')')+1:])
	return len(state) > 0 && state[0] != 'Z' && state[0] != 'X'
}

// StartAgain starts the process with the command line, folder and environment that it had. A shell starts it and
// ends, so that it outlives this process.
func (p *Adopted) StartAgain(ctx context.Context, log string) error {
	const script = `log=$1; shift; "$@" >> "$log" 2>&1 < /dev/null &`
	args := append([]string{"-c", script, "sh", log}, p.args...)
	cmd := exec.CommandContext(ctx, "/bin/sh", args...)
	cmd.Env = p.env
	cmd.Dir = p.dir
	cmd.SysProcAttr = host.OwnSession()
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("start %s again: %w: %s", p.args[0], err, out)
	}
	return nil
}
