//go:build !plain

package sockets

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"runtime"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// System calls go past the scheduler here. Announced to it, they would keep the runtime's monitor thread waking every 20 µs.

// waiting counts the pollers that wait, each of which holds a processor of the runtime.
var waiting atomic.Int32

// poller is an epoll instance. Its timer is a descriptor, which has no slack and so needs no locked thread.
type poller struct {
	epoll, timer int
	armed        time.Time // when the timer fires; zero once it has
	mayHold      int32     // processors
	conns        map[int32]*Conn
	events       []unix.EpollEvent
}

func newPoller() (_ *poller, err error) {
	p := &poller{timer: -1, mayHold: int32(runtime.GOMAXPROCS(0) / 2), conns: map[int32]*Conn{}, events: make([]unix.EpollEvent, 1)}
	p.epoll, err = unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err == nil {
		p.timer, err = unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_CLOEXEC)
	}
	if err == nil {
		err = p.control(unix.EPOLL_CTL_ADD, p.timer, unix.EPOLLIN|unix.EPOLLET)
	}
	if err != nil {
		p.close()
		return nil, fmt.Errorf("create a poller: %w", err)
	}
	return p, nil
}

func (p *poller) control(op, fd int, events uint32) error {
	return os.NewSyscallError("epoll_ctl", unix.EpollCtl(p.epoll, op, fd, &unix.EpollEvent{Events: events, Fd: int32(fd)}))
}

// add keeps a copy of the descriptor and closes nc, or each response would also wake the runtime's poller.
func (p *poller) add(nc net.Conn, c *Conn) (*socket, error) {
	defer func() { _ = nc.Close() }()
	raw, err := nc.(syscall.Conn).SyscallConn()
	if err != nil {
		return nil, err
	}
	s := &socket{poller: p}
	closed := raw.Control(func(fd uintptr) { s.fd, err = unix.FcntlInt(fd, unix.F_DUPFD_CLOEXEC, 0) })
	if err := errors.Join(closed, err); err != nil {
		return nil, err
	}
	if err := p.control(unix.EPOLL_CTL_ADD, s.fd, unix.EPOLLIN); err != nil {
		s.close()
		return nil, err
	}
	p.conns[int32(s.fd)] = c
	if len(p.events) <= len(p.conns) {
		p.events = append(p.events, unix.EpollEvent{})
	}
	return s, nil
}

func (p *poller) poll(until time.Time) {
	for _, e := range p.events[:p.wait(until)] {
		if int(e.Fd) == p.timer {
			p.armed = time.Time{}
		}
		c := p.conns[e.Fd]
		if c != nil && e.Events&^unix.EPOLLOUT != 0 {
			c.readable()
		}
		if c != nil && e.Events&unix.EPOLLOUT != 0 {
			c.writable()
		}
	}
}

// wait returns the number of events. The signal by which the runtime preempts a goroutine ends it early.
func (p *poller) wait(until time.Time) int {
	const forever = -1
	timeout := 0
	if d := time.Until(until); d > 0 {
		timeout = forever
		if p.armed.IsZero() || until.Before(p.armed) {
			at := unix.ItimerSpec{Value: unix.NsecToTimespec(int64(d))}
			_ = unix.TimerfdSettime(p.timer, 0, &at, nil) // its arguments are valid
			p.armed = until
		}
	}

	defer waiting.Add(-1)
	if waiting.Add(1) > p.mayHold {
		n, _ := unix.EpollWait(p.epoll, p.events, timeout) // consumers and the sampler need the other processors
		return max(0, n)
	}
	n, _, _ := unix.RawSyscall6(unix.SYS_EPOLL_PWAIT,
		uintptr(p.epoll), uintptr(unsafe.Pointer(&p.events[0])), uintptr(len(p.events)), uintptr(timeout), 0, 0)
	return max(0, int(n))
}

func (p *poller) close() {
	_ = unix.Close(p.timer) // neither holds data
	_ = unix.Close(p.epoll)
}

type socket struct {
	poller *poller
	fd     int
	full   bool // the poller reports when there is room
}

func (s *socket) transfer(call uintptr, b []byte) (int, unix.Errno) {
	n, _, errno := unix.RawSyscall6(call, uintptr(s.fd), uintptr(unsafe.Pointer(unsafe.SliceData(b))), uintptr(len(b)), unix.MSG_NOSIGNAL, 0, 0)
	return max(0, int(n)), errno
}

func (s *socket) read(b []byte) (int, error) {
	switch n, errno := s.transfer(unix.SYS_RECVFROM, b); {
	case errno == unix.EAGAIN:
		return 0, errEmpty
	case errno != 0:
		return 0, errno
	case n == 0:
		return 0, io.EOF
	default:
		return n, nil
	}
}

// write takes as much as there is room for. If that is not all, Conn.writable follows.
func (s *socket) write(b []byte) (int, error) {
	n, errno := s.transfer(unix.SYS_SENDTO, b)
	if errno != 0 && errno != unix.EAGAIN {
		return 0, errno
	}
	if s.full == (n < len(b)) {
		return n, nil
	}
	s.full = !s.full
	events := uint32(unix.EPOLLIN)
	if s.full {
		events |= unix.EPOLLOUT
	}
	return n, s.poller.control(unix.EPOLL_CTL_MOD, s.fd, events)
}

func (s *socket) close() {
	// A child between fork and exec has a copy, which would keep the socket in the poller.
	_ = s.poller.control(unix.EPOLL_CTL_DEL, s.fd, 0)
	_ = unix.Close(s.fd)
	delete(s.poller.conns, int32(s.fd))
}
