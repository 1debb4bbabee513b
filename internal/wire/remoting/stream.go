package remoting

import (
	"net"
	"runtime"
	"time"
)

// streamBytes is the most written at once, so that a peer that reads slowly is seen to read.
const streamBytes = 64 << 10

// stream drives any net.Conn: pipes, and TCP without the tuned socket. Its reader waits with a small
// buffer of its own, and its writer may wait for the peer.
type stream struct {
	conn  net.Conn
	local *pipe // conn, if it is one; it needs no idle buffer
	c     *Conn
	idle  []byte
}

func newStream(conn net.Conn, c *Conn) *stream {
	if local, ok := conn.(*pipe); ok {
		return &stream{conn: conn, local: local, c: c}
	}
	return &stream{conn: conn, c: c, idle: make([]byte, idleBytes)}
}

func (s *stream) read() (int, error) {
	s.c.idle()
	if s.local != nil {
		s.local.await(s.c)
		if s.c.ep.holdReaders {
			// Go runs this reader right after the first caller, whose request would get a write to the log of its own.
			runtime.Gosched()
		}
		s.c.borrow()
	}
	if in := s.c.in; in != nil {
		n, err := s.conn.Read(in.b[in.end:])
		s.c.stats.reads.Add(1)
		in.end += n
		return n, pending(n, err)
	}
	n, err := s.conn.Read(s.idle)
	s.c.stats.reads.Add(1)
	in := s.c.borrow()
	in.end += copy(in.b[in.end:], s.idle[:n])
	return n, pending(n, err)
}

// pending defers an error that came with bytes: the next read returns it again.
func pending(n int, err error) error {
	if n > 0 {
		return nil
	}
	return err
}

func (s *stream) write(o *outbox, wait bool) (blocked bool, err error) {
	if !wait && (s.local == nil || len(o.payloads) > 0) {
		// A net.Conn cannot try a write without waiting, so leave all of o to a goroutine that may wait.
		return true, nil
	}
	if !wait && s.deliver(o) {
		return false, nil
	}
	o.spread()
	var room [1][]byte
	for {
		iov, _ := o.next(room[:0])
		if len(iov) == 0 {
			return false, nil
		}
		b := iov[0]
		n := len(b)
		if wait {
			n, err = s.conn.Write(b[:min(n, streamBytes)])
		} else if !s.local.tryWrite(b) {
			return true, nil
		}
		s.c.stats.writes.Add(1)
		o.wrote(n)
		s.c.wrote(n)
		if err != nil {
			return false, err
		}
	}
}

// deliver serves o at the other end of a pipe on this goroutine, which saves the wake-up of that end's reader. It reports
// whether it has. A server's handler may wait for its store, so only a lone caller, who would wait anyway, does that work.
func (s *stream) deliver(o *outbox) bool {
	if o.started || len(o.buf) > smallOutbox || !s.c.ep.holdReaders && !o.lone {
		return false
	}
	peer := s.local.borrowReader()
	if peer == nil {
		return false
	}
	defer s.local.returnReader()
	defer peer.idle()

	in := peer.borrow()
	if in.end > 0 || len(o.buf) > len(in.b) {
		return false // a large frame is arriving
	}
	in.end = copy(in.b, o.buf)
	s.c.stats.writes.Add(1)
	s.c.wrote(in.end)
	peer.received(in.end)
	if err := peer.serveRead(); err != nil {
		peer.fail(err)
	}
	return true
}

func (s *stream) stopReading() {
	_ = s.conn.SetReadDeadline(time.Unix(1, 0))
}

func (s *stream) unacked() int { return 0 }

func (s *stream) hungUp() bool { return false }

func (s *stream) close() error { return s.conn.Close() }
