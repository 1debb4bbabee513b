package remoting

import (
	"io"
	"net"
	"os"
	"sync"
	"time"

	"rmq/internal/base/buffers"
)

// pipe is one end of a connection within the process. It works like [net.Pipe], but also takes small writes without a wait,
// as a socket does. Otherwise each frame would need a flusher and a new goroutine.
type pipe struct {
	in, out *pipeFlow
	peer    net.Addr
}

// pipeFlow is one direction of a pipe.
type pipeFlow struct {
	writer sync.Mutex // held for a whole Write

	mu      sync.Mutex
	changed sync.Cond
	buf     *[]byte // of tryWrite; nil when all is read
	read    int     // bytes of buf
	offered []byte  // the rest of a Write that waits; it comes after buf

	idle     *Conn // its reader waits in await
	borrowed bool  // a writer does the work of that reader, see borrowReader

	reading, writing pipeSide
}

// pipeSide is the state of the reader or the writer of a flow.
type pipeSide struct {
	closed   bool
	deadline time.Time
	timer    *time.Timer
}

func (s *pipeSide) err() error {
	switch {
	case s.closed:
		return io.ErrClosedPipe
	case !s.deadline.IsZero() && time.Until(s.deadline) <= 0:
		return os.ErrDeadlineExceeded
	}
	return nil
}

type pipeAddr struct{}

func (pipeAddr) Network() string { return "pipe" }
func (pipeAddr) String() string  { return "pipe" }

// newPipe returns both ends. The server's has from as the address of its peer.
func newPipe(from net.Addr) (client, server *pipe) {
	up, down := &pipeFlow{}, &pipeFlow{}
	up.changed.L = &up.mu
	down.changed.L = &down.mu
	return &pipe{in: down, out: up, peer: pipeAddr{}}, &pipe{in: up, out: down, peer: from}
}

func (p *pipe) Read(b []byte) (int, error) {
	f := p.in
	f.mu.Lock()
	defer f.mu.Unlock()
	for ; ; f.changed.Wait() {
		switch err := f.reading.err(); {
		case err != nil:
			return 0, err
		case f.buf != nil:
			n := copy(b, (*f.buf)[f.read:])
			if f.read += n; f.read == len(*f.buf) {
				buffers.Put(f.buf)
				f.buf = nil
			}
			return n, nil
		case len(f.offered) > 0:
			n := copy(b, f.offered)
			if f.offered = f.offered[n:]; len(f.offered) == 0 {
				f.changed.Broadcast()
			}
			return n, nil
		case f.writing.closed:
			return 0, io.EOF
		}
	}
}

// await returns when a Read would not wait. Until then a writer may do the work of c's reader.
func (p *pipe) await(c *Conn) {
	f := p.in
	f.mu.Lock()
	defer f.mu.Unlock()
	f.idle = c
	for f.borrowed || !f.readable() {
		f.changed.Wait()
	}
	f.idle = nil
}

func (f *pipeFlow) readable() bool {
	return f.buf != nil || len(f.offered) > 0 || f.writing.closed || f.reading.err() != nil
}

// borrowReader returns the connection at the other end if its reader has nothing to do, else nil. That reader keeps waiting
// until returnReader.
func (p *pipe) borrowReader() *Conn {
	f := p.out
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.idle == nil || f.borrowed || f.readable() || f.writeErr() != nil {
		return nil
	}
	f.borrowed = true
	return f.idle
}

func (p *pipe) returnReader() {
	f := p.out
	f.mu.Lock()
	defer f.mu.Unlock()
	f.borrowed = false
	if f.readable() {
		f.changed.Broadcast()
	}
}

func (p *pipe) Write(b []byte) (n int, err error) {
	f := p.out
	f.writer.Lock()
	defer f.writer.Unlock()
	f.mu.Lock()
	defer f.mu.Unlock()
	f.offered = b
	f.changed.Broadcast()
	for len(f.offered) > 0 {
		if err = f.writeErr(); err != nil {
			break
		}
		f.changed.Wait()
	}
	n = len(b) - len(f.offered)
	f.offered = nil
	return n, err
}

func (f *pipeFlow) writeErr() error {
	if f.reading.closed {
		return io.ErrClosedPipe
	}
	return f.writing.err()
}

// tryWrite takes all of b or nothing. No quota counts the buffer, so it is no larger than a small outbox.
func (p *pipe) tryWrite(b []byte) bool {
	f := p.out
	f.mu.Lock()
	defer f.mu.Unlock()
	var unread []byte
	if f.buf != nil {
		unread = (*f.buf)[f.read:]
	}
	if len(unread)+len(b) > smallOutbox || len(f.offered) > 0 || f.writeErr() != nil {
		return false
	}

	if old := f.buf; len(b) > cap(unread)-len(unread) {
		f.buf = buffers.Get(len(unread) + len(b))
		*f.buf = append((*f.buf)[:0], unread...)
		f.read = 0
		if old != nil {
			buffers.Put(old)
		}
	}
	if len(b) > 0 {
		*f.buf = append(*f.buf, b...)
		f.changed.Broadcast()
	}
	return true
}

// Close leaves the bytes of tryWrite for the peer to read.
func (p *pipe) Close() error {
	p.in.change(func() { p.in.reading.closed = true })
	p.out.change(func() { p.out.writing.closed = true })
	return p.SetDeadline(time.Time{})
}

// change calls set under the lock, and wakes the calls that wait.
func (f *pipeFlow) change(set func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	set()
	f.changed.Broadcast()
}

func (f *pipeFlow) setDeadline(s *pipeSide, t time.Time) {
	f.change(func() {
		if s.timer != nil {
			s.timer.Stop()
		}
		// A deadline without a monotonic reading would disagree with its timer after a step of the clock.
		if s.deadline = t; time.Until(t) > 0 {
			s.deadline = time.Now().Add(time.Until(t))
			s.timer = time.AfterFunc(time.Until(s.deadline), func() { f.change(func() {}) })
		}
	})
}

func (p *pipe) SetDeadline(t time.Time) error {
	p.in.setDeadline(&p.in.reading, t)
	return p.SetWriteDeadline(t)
}

func (p *pipe) SetReadDeadline(t time.Time) error {
	p.in.setDeadline(&p.in.reading, t)
	return nil
}

func (p *pipe) SetWriteDeadline(t time.Time) error {
	p.out.setDeadline(&p.out.writing, t)
	return nil
}

func (p *pipe) LocalAddr() net.Addr  { return pipeAddr{} }
func (p *pipe) RemoteAddr() net.Addr { return p.peer }
