//go:build unix

package background

import (
	"os"
	"runtime"
	"syscall"
)

// Poller waits for the scheduler's next poll of the network. The zero value is ready, and keeps a pipe open from its first use
// on. Not for concurrent use.
type Poller struct {
	r, w *os.File
	raw  syscall.RawConn
	step func(fd uintptr) bool
	sent bool // the byte is in the pipe
	b    [1]byte
}

// Await makes the pipe readable, and waits for the poller to report that.
func (p *Poller) Await() {
	if p.raw == nil && !p.open() || p.raw.Read(p.step) != nil {
		runtime.Gosched()
	}
}

// open fails if the process has no descriptor left. The next call tries again.
func (p *Poller) open() bool {
	var err error
	if p.r, p.w, err = os.Pipe(); err != nil {
		return false
	}
	p.step = p.stepPipe
	p.raw, err = p.r.SyscallConn()
	return err == nil
}

// stepPipe is called before the wait and after it. Returning false waits.
func (p *Poller) stepPipe(fd uintptr) bool {
	if !p.sent {
		_, err := p.w.Write(p.b[:])
		p.sent = err == nil
		return !p.sent
	}
	_, _ = syscall.Read(int(fd), p.b[:]) // the byte is there, and the descriptor does not block
	p.sent = false
	return true
}
