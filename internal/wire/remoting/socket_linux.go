//go:build !plain

package remoting

import (
	"errors"
	"io"
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// socket drives a TCP connection by its descriptor, on the runtime's poller. Against net.Conn it gains three things: a
// reader waits without holding a buffer, a writer can try without waiting, and a file can follow a head in one go.
type socket struct {
	conn *net.TCPConn
	raw  syscall.RawConn
	c    *Conn

	readStep  func(fd uintptr) bool // method values, made once
	writeTry  func(fd uintptr) bool
	writeWait func(fd uintptr) bool

	readN   int
	readErr error
	drained bool // the last read has left nothing in the socket

	loop readLoop

	out      *outbox
	blocked  bool
	writeErr error
}

// newSocket sets the options of RocketMQ's peers: no delay, no keep-alive; and bounds how long sent bytes may stay
// unacknowledged, since a peer whose machine vanished would hold them for a quarter of an hour.
//
// The end of a server's process resets its connections, which [socket.close] does not. Java clients before 5 fail
// their outstanding calls when a connection is reset, but wait on, for up to 30 seconds, when it just ends.
func newSocket(conn *net.TCPConn, c *Conn, unacked time.Duration) (*socket, error) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return nil, err
	}
	s := &socket{conn: conn, raw: raw, c: c}
	s.readStep = s.stepRead
	s.writeTry = s.tryWrite
	s.writeWait = s.waitWrite

	var optErr error
	err = raw.Control(func(fd uintptr) {
		optErr = errors.Join(
			unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NODELAY, 1),
			unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(unacked.Milliseconds())))
		if c.listener != "" {
			reset := &unix.Linger{Onoff: 1} // linger for no time
			optErr = errors.Join(optErr, unix.SetsockoptLinger(int(fd), unix.SOL_SOCKET, unix.SO_LINGER, reset))
		}
	})
	return s, errors.Join(err, optErr)
}

// read waits for bytes and puts what there is into the connection's inbox.
func (s *socket) read() (int, error) {
	if err := s.raw.Read(s.readStep); err != nil {
		return 0, err
	}
	return s.readN, s.readErr
}

// stepRead is called when the descriptor may be readable; returning false waits until it is. During the wait the
// connection keeps nothing but a short cut frame.
func (s *socket) stepRead(fd uintptr) bool {
	in := s.c.borrow()
	for {
		room := s.c.room(in)
		n, err := sysRead(int(fd), room)
		s.c.stats.reads.Add(1)
		switch {
		case err == nil && n == 0:
			s.readN = 0
			s.readErr = io.EOF
			return true
		case err == nil:
			in.end += n
			s.readN = n
			s.drained = n < len(room)
			s.readErr = nil
			return true
		case errors.Is(err, unix.EAGAIN):
			s.c.idle()
			return false
		case errors.Is(err, unix.EINTR):
		default:
			s.readN = 0
			s.readErr = err
			return true
		}
	}
}

// write sends as much of o as the kernel takes. If some is left, it sets blocked; with wait it waits instead.
func (s *socket) write(o *outbox, wait bool) (blocked bool, err error) {
	o.spread()
	s.out = o
	step := s.writeTry
	if wait {
		step = s.writeWait
	}
	err = s.raw.Write(step)
	s.out = nil
	if err != nil {
		return false, err
	}
	return s.blocked, s.writeErr
}

func (s *socket) tryWrite(fd uintptr) bool {
	s.blocked, s.writeErr = s.pump(int(fd))
	return true
}

func (s *socket) waitWrite(fd uintptr) bool {
	s.blocked, s.writeErr = s.pump(int(fd))
	return !s.blocked
}

// pump writes until everything is out, or the kernel takes no more.
func (s *socket) pump(fd int) (blocked bool, err error) {
	if len(s.out.payloads) > 0 {
		return s.pumpPayloads(fd)
	}
	var room [1][]byte
	return s.pumpThrough(fd, room[:])
}

// pumpPayloads keeps a large frame off the stack of a caller that writes one request. Each garbage collection would shrink
// that stack while it waits for the response.
//
//go:noinline
func (s *socket) pumpPayloads(fd int) (blocked bool, err error) {
	var room [maxGather][]byte
	return s.pumpThrough(fd, room[:])
}

// pumpThrough is pump with room for the ranges of one write.
func (s *socket) pumpThrough(fd int, room [][]byte) (blocked bool, err error) {
	for {
		iov, more := s.out.next(room[:0])
		if len(iov) == 0 {
			return false, nil
		}

		var n int
		switch {
		case more:
			// With MSG_MORE the kernel joins these bytes with the next ones.
			n, err = unix.SendmsgBuffers(fd, iov, nil, nil, unix.MSG_MORE|unix.MSG_NOSIGNAL)
		case len(iov) == 1:
			n, err = sysWrite(fd, iov[0])
		default:
			n, err = sysWritev(fd, iov)
		}

		s.c.stats.writes.Add(1)
		if n > 0 {
			s.out.wrote(n)
			s.c.wrote(n)
		}
		switch {
		case err == nil, errors.Is(err, unix.EINTR):
		case errors.Is(err, unix.EAGAIN):
			return true, nil
		default:
			return false, err
		}
	}
}

func (s *socket) stopReading() {
	s.loop.state.Or(loopStopped)
	_ = s.conn.SetReadDeadline(time.Unix(1, 0))
}

func (s *socket) unacked() (n int) {
	err := s.raw.Control(func(fd uintptr) {
		n, _ = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ) // no descriptor, nothing to wait for
		state := [1]unix.PollFd{{Fd: int32(fd)}}
		// After a reset by the peer the count stays above zero. A poll for no events reports only errors and hang-ups.
		if k, _ := unix.Poll(state[:], 0); n > 0 && k > 0 {
			n = 0
		}
	})
	if err != nil {
		return 0
	}
	return n
}

func (s *socket) hungUp() bool {
	var ready int
	err := s.raw.Control(func(fd uintptr) {
		state := [1]unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}
		ready, _ = unix.Poll(state[:], 0) // a failed poll proves nothing
	})
	return err != nil || ready > 0
}

func (s *socket) close() error {
	_ = s.conn.SetLinger(-1) // fails where the peer has closed it
	if s.loop.state.Or(loopStopped|loopClosed)&loopRunning != 0 {
		return s.interrupt()
	}
	return s.conn.Close()
}
