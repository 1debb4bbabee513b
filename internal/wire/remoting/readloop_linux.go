//go:build !plain

package remoting

import (
	"cmp"
	"os"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// readLoop is the state of [socket.serveAll].
//
// Each call of RawConn.Read forgets the readiness that the poller has reported, so it must begin with a read, which mostly
// finds nothing. The loop stays inside one such call instead. After a read that has emptied the socket it waits at once.
type readLoop struct {
	state atomic.Uint32
	fd    int32 // its key in hangups
}

// Bits of readLoop.state.
const (
	loopRunning = 1 << iota
	loopStopped // it reads no more
	loopClosed  // it closes the descriptor when it ends
	loopHungUp  // a short read no longer proves that the next one would wait; see [hangups]
)

func (s *socket) watchHangup() bool {
	return s.c.ep.hangups.watch(s)
}

func (s *socket) serveAll() error {
	defer s.c.ep.hangups.forget(s)
	var serveErr error
	s.loop.state.Or(loopRunning)
	err := s.raw.Read(func(fd uintptr) (done bool) {
		done, serveErr = s.serveReady(fd)
		return done
	})
	if s.loop.state.And(^uint32(loopRunning))&loopClosed != 0 {
		_ = s.conn.Close() // fails if close came before the loop
	}
	if serveErr != nil {
		return serveErr
	}
	return s.c.readEnded(cmp.Or(err, s.readErr, os.ErrDeadlineExceeded))
}

// serveReady serves until the socket is empty. done is set if the loop has ended, and err if a frame has ended it.
func (s *socket) serveReady(fd uintptr) (done bool, err error) {
	for s.loop.state.Load()&loopStopped == 0 {
		if !s.stepRead(fd) {
			return false, nil
		}
		if s.readErr != nil {
			break
		}
		s.c.received(s.readN)
		if err := s.c.serveRead(); err != nil {
			return true, err
		}
		if s.drained && s.loop.state.Load() == loopRunning {
			s.c.idle()
			return false, nil
		}
	}
	return true, nil //nolint:nilerr // serveAll takes the error of a read from readErr
}

// interrupt ends the connection and leaves the descriptor to the loop. Closing it would wait for the loop, whose handler may be
// the caller.
func (s *socket) interrupt() error {
	_ = s.conn.SetDeadline(time.Unix(1, 0)) // fails if the loop has closed it by now
	return s.shutdown(unix.SHUT_RDWR)
}

// noteHangup makes the loop read on to the end of the stream.
func (s *socket) noteHangup() {
	s.loop.state.Or(loopHungUp)
	// The peer has ended this direction already, so the only effect is that the poller reports the socket again.
	_ = s.shutdown(unix.SHUT_RD)
}

func (s *socket) shutdown(how int) error {
	return s.raw.Control(func(fd uintptr) {
		_ = unix.Shutdown(int(fd), how) // after a reset it fails, and still wakes the poller
	})
}
