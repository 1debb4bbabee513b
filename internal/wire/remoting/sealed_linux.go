//go:build !plain

package remoting

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// maxSealed limits the ciphertext that waits to be written: the records that the writer seals at once, and answers
// to requests for new keys.
const maxSealed = 2 * streamBytes

// belowTLS returns the connection for a TLS handshake that begins with head, and a function that makes the transport
// once the handshake is over.
func (s *socket) belowTLS(head []byte) (net.Conn, func(*tls.Conn) transport) {
	w := &wire{TCPConn: s.conn, c: s.c, head: head, raw: s.raw}
	w.readStep = w.stepRead
	w.waitStep = w.stepWait
	return w, func(t *tls.Conn) transport {
		w.open = true
		return &sealed{conn: t, wire: w, sock: s, c: s.c}
	}
}

// sealed moves the bytes of a TLS connection. As on a plain [socket], all that has arrived is served before its
// answers leave, a reader waits without a buffer of ours, and a writer can try without waiting.
type sealed struct {
	conn *tls.Conn
	wire *wire
	sock *socket
	c    *Conn
	out  *outbox // the writer's: records that the kernel has not taken
}

func (s *sealed) read() (n int, err error) {
	in := s.c.borrow()
	for in.end < len(in.b) {
		k, err := s.conn.Read(in.b[in.end:])
		in.end += k
		n += k
		switch {
		case err == nil:
		case n > 0:
			return n, nil // the next read brings the error again
		case errors.Is(err, errNothing):
			s.c.idle()
			if err := s.wire.wait(); err != nil {
				return 0, err
			}
			// idle may have returned the inbox.
			in = s.c.borrow()
		default:
			return 0, err
		}
	}
	return n, nil
}

func (s *sealed) write(o *outbox, wait bool) (blocked bool, err error) {
	o.spread()
	for {
		if s.out == nil {
			if err := s.seal(o); err != nil {
				return false, err
			}
		}
		if s.out == nil {
			return false, nil
		}
		if blocked, err := s.sock.write(s.out, wait); blocked || err != nil {
			return blocked, err
		}
		s.out.release()
		s.out = nil
	}
}

// seal encrypts the next streamBytes of o.
func (s *sealed) seal(o *outbox) error {
	var room [1][]byte
	plain := 0
	for plain < streamBytes {
		iov, _ := o.next(room[:0])
		if len(iov) == 0 {
			break
		}
		b := iov[0]
		n, err := s.conn.Write(b[:min(len(b), streamBytes-plain)])
		if err != nil {
			return err
		}
		o.wrote(n)
		plain += n
	}

	s.out = s.wire.take()
	if s.out != nil {
		// The socket subtracts ciphertext from unsent, so count the records in place of the plain bytes.
		s.c.unsent.Add(int64(len(s.out.buf) - plain))
	}
	return nil
}

// wire is the net.Conn below a tls.Conn. It waits for the peer during the handshake only: afterwards Read returns
// errNothing where it would wait, and Write gathers records for [sealed] to send. An answer to a request for new keys
// leaves with the next frame; the peer does not need it earlier.
type wire struct {
	*net.TCPConn
	raw  syscall.RawConn
	c    *Conn
	head []byte
	open bool // the handshake is over

	readStep func(fd uintptr) bool // method values, made once
	waitStep func(fd uintptr) bool
	readTo   []byte
	readN    int
	readErr  error

	mu  sync.Mutex // the reader writes as well: it answers a request for new keys
	out *outbox
}

// errNothing means that no bytes have arrived. A tls.Conn goes on after an error that is temporary.
var errNothing net.Error = nothing{}

type nothing struct{}

func (nothing) Error() string   { return "nothing to read" }
func (nothing) Timeout() bool   { return true }
func (nothing) Temporary() bool { return true }

func (w *wire) Read(b []byte) (int, error) {
	if len(w.head) > 0 {
		n := copy(b, w.head)
		w.head = w.head[n:]
		return n, nil
	}
	if !w.open {
		return w.TCPConn.Read(b)
	}
	w.readTo = b
	err := w.raw.Read(w.readStep)
	w.readTo = nil
	if err != nil {
		return 0, err
	}
	return w.readN, w.readErr
}

func (w *wire) stepRead(fd uintptr) bool {
	for {
		n, err := unix.Read(int(fd), w.readTo)
		w.c.stats.reads.Add(1)
		w.readN = max(n, 0)
		w.readErr = err
		switch {
		case err == nil && n == 0:
			w.readErr = io.EOF
		case errors.Is(err, unix.EAGAIN):
			w.readErr = errNothing
		case errors.Is(err, unix.EINTR):
			continue
		}
		return true
	}
}

// wait returns when there is something to read.
func (w *wire) wait() error { return w.raw.Read(w.waitStep) }

// stepWait checks the socket itself: the runtime reports bytes that arrive during a wait, not those that are already
// there.
func (w *wire) stepWait(fd uintptr) bool {
	state := [1]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
	n, err := unix.Poll(state[:], 0)
	return n > 0 || err != nil
}

func (w *wire) Write(b []byte) (int, error) {
	if !w.open {
		return w.TCPConn.Write(b)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.out == nil {
		w.out = getOutbox()
	}
	if len(w.out.buf)+len(b) > maxSealed {
		return 0, errors.New("the peer asks for new keys and reads nothing")
	}
	w.out.buf = append(w.out.buf, b...)
	return len(b), nil
}

// take returns the records written so far, nil if there are none.
func (w *wire) take() *outbox {
	w.mu.Lock()
	defer w.mu.Unlock()
	o := w.out
	w.out = nil
	return o
}
