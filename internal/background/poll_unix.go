//go:build unix

package background

import (
	"os"
	"runtime"
	"syscall"
)

// pipe is open from the first yield on, and guarded by the turnstile.
var pipe struct {
	r, w *os.File
	raw  syscall.RawConn
	step func(fd uintptr) bool
	sent bool // the byte is in the pipe
	b    [1]byte
}

// awaitPoll returns once the scheduler has polled the network. It makes a pipe readable, and waits for the poller to
// report that.
func awaitPoll() {
	if pipe.raw == nil && !openPipe() || pipe.raw.Read(pipe.step) != nil {
		runtime.Gosched()
	}
}

// openPipe fails if the process has no descriptor left. The next yield tries again.
func openPipe() bool {
	var err error
	if pipe.r, pipe.w, err = os.Pipe(); err != nil {
		return false
	}
	pipe.step = stepPipe
	pipe.raw, err = pipe.r.SyscallConn()
	return err == nil
}

// stepPipe is called before the wait and after it. Returning false waits.
func stepPipe(fd uintptr) bool {
	if !pipe.sent {
		_, err := pipe.w.Write(pipe.b[:])
		pipe.sent = err == nil
		return !pipe.sent
	}
	_, _ = syscall.Read(int(fd), pipe.b[:]) // the byte is there, and the descriptor does not block
	pipe.sent = false
	return true
}
