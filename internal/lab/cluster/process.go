package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"time"

	"rmq/internal/base/host"
	"rmq/internal/base/run"
	"rmq/internal/lab/repeat"
)

// ErrKilled is in the chain of the error of a process that did not stop in time.
var ErrKilled = errors.New("killed")

// Process is a child process.
type Process struct {
	Name string
	Log  string // the file with its output, after that of earlier processes of the same name and directory

	from   int64 // the offset of its output in Log
	cmd    *exec.Cmd
	reaper *run.Group
	done   chan struct{}
	err    error // set once done is closed
}

// Launch starts cmd and appends what it prints to NAME.log in dir. On Linux the child is killed if this process dies.
func Launch(dir, name string, cmd *exec.Cmd) (*Process, error) {
	p := &Process{
		Name: name,
		Log:  filepath.Join(dir, name+".log"),
		cmd:  cmd,
		done: make(chan struct{}),
	}
	out, err := os.OpenFile(p.Log, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		return nil, err
	}
	if p.from, err = out.Seek(0, io.SeekEnd); err != nil {
		return nil, errors.Join(err, out.Close())
	}
	cmd.Stderr = out
	if cmd.Stdout == nil {
		cmd.Stdout = out
	}
	cmd.SysProcAttr = host.Dependent()

	started := make(chan error, 1)
	p.reaper = run.New(context.Background(), "process/"+name)
	p.reaper.Go("wait", func(context.Context) error {
		// The kernel sends Pdeathsig at the end of the thread that started the child, not of the process. A thread
		// that the runtime gives to another goroutine may end at any time.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		defer close(p.done)
		err := cmd.Start()
		_ = out.Close() // the child has it
		started <- err
		if err == nil {
			p.err = cmd.Wait()
		}
		return nil
	})
	if err := <-started; err != nil {
		_ = p.reaper.Wait() // it returns nil
		return nil, fmt.Errorf("start %s: %w", name, err)
	}
	return p, nil
}

// Converse starts a program that reads and prints lines, such as a client in Java, and that ends with its input. It
// calls heard with every line that the program prints. Lines that heard does not take, and stderr, go to the log.
func Converse(dir, name string, cmd *exec.Cmd, heard func(line string) (taken bool)) (*Process, io.WriteCloser, error) {
	in, err := cmd.StdinPipe()
	if err != nil {
		return nil, nil, err
	}
	cmd.Stdout = &lines{log: filepath.Join(dir, name+".log"), heard: heard}
	p, err := Launch(dir, name, cmd)
	return p, in, err
}

// lines is a writer that passes whole lines to heard, and appends those that it does not take to the file log.
type lines struct {
	log   string
	heard func(line string) bool
	rest  []byte
}

func (l *lines) Write(b []byte) (int, error) {
	l.rest = append(l.rest, b...)
	for {
		line, rest, ok := bytes.Cut(l.rest, []byte("\n"))
		if !ok {
			return len(b), nil
		}
		l.rest = rest
		if l.heard(string(line)) {
			continue
		}
		f, err := os.OpenFile(l.log, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
		if err != nil {
			return 0, err
		}
		_, err = f.Write(append(line[:len(line):len(line)], '\n'))
		if err = errors.Join(err, f.Close()); err != nil {
			return 0, err
		}
	}
}

// PID is the process id.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Done is closed when the process has ended.
func (p *Process) Done() <-chan struct{} { return p.done }

// Running reports whether the process has not ended. A frozen process runs.
func (p *Process) Running() bool {
	select {
	case <-p.done:
		return false
	default:
		return true
	}
}

// ExitCode is the exit code of a process that has ended, -1 if a signal ended it.
func (p *Process) ExitCode() int {
	<-p.done
	return p.cmd.ProcessState.ExitCode()
}

// Signal sends a signal and does not wait. SIGSTOP freezes the process until SIGCONT.
func (p *Process) Signal(s syscall.Signal) error { return host.Signal(p.cmd.Process, s) }

// Freeze sends SIGSTOP, and on Linux returns when it has taken effect. Until then the process may still serve a request.
func (p *Process) Freeze() error {
	if err := p.Signal(host.SIGSTOP); err != nil {
		return err
	}
	return p.Await(context.Background(), openTimeout, func() error {
		stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", p.PID())) // empty on other systems
		if len(stat) > 0 && !bytes.Contains(stat, []byte(") T ")) {
			return errors.New("it has not stopped")
		}
		return nil
	})
}

// Kill ends the process with SIGKILL and returns when it is gone.
func (p *Process) Kill() {
	_ = p.cmd.Process.Kill() // it may have ended
	<-p.done
	_ = p.reaper.Wait() // it returns nil
}

// Stop sends SIGTERM and waits for the end as [Process.AwaitEnd] does.
func (p *Process) Stop(patience time.Duration) error {
	_ = p.Signal(syscall.SIGTERM) // it may have ended
	return p.AwaitEnd(patience)
}

// AwaitEnd waits until the process has ended, and kills it after patience. The error reports that, or an exit code
// other than 0 with the last lines of output.
func (p *Process) AwaitEnd(patience time.Duration) error {
	select {
	case <-p.done:
	case <-time.After(patience):
		p.Kill()
		return fmt.Errorf("%s did not stop within %v and was %w", p.cmd.Path, patience, ErrKilled)
	}
	_ = p.reaper.Wait() // it returns nil
	if p.err != nil {
		return p.ended()
	}
	return nil
}

// ended returns an error that describes the end of the process.
func (p *Process) ended() error {
	err := p.err
	if err == nil {
		err = errors.New("exit status 0")
	}
	return fmt.Errorf("%s ended: %w: %s", p.Name, err, p.LastLines())
}

// Output is all that the process has printed.
func (p *Process) Output() string {
	b, err := os.ReadFile(p.Log)
	if err != nil {
		return err.Error()
	}
	return string(b[min(p.from, int64(len(b))):])
}

// LastLines is the end of what the process has printed.
func (p *Process) LastLines() string {
	const long = 300 // bytes: some programs print their whole state in a line
	lines := strings.Split(strings.TrimSpace(p.Output()), "\n")
	lines = lines[max(0, len(lines)-3):]
	for i, l := range lines {
		if len(l) > long {
			lines[i] = strings.ToValidUTF8(l[:long], "") + "…"
		}
	}
	return strings.Join(lines, " | ")
}

// Await polls until ok returns nil. It fails after patience, and at once when the process or ctx ends.
func (p *Process) Await(ctx context.Context, patience time.Duration, ok func() error) error {
	err := repeat.Until(ctx, patience, 2*time.Millisecond, func() error {
		err := ok()
		if err != nil && !p.Running() {
			return repeat.Final(p.ended())
		}
		return err
	})
	if errors.Is(err, repeat.ErrGaveUp) {
		return fmt.Errorf("%s: %w: %s", p.Name, err, p.LastLines())
	}
	return err
}
