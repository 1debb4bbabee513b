//go:build !plain

package remoting

import (
	"context"
	"errors"
	"os"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"rmq/internal/base/run"
)

// hangups notices the connections of an endpoint that their peers have closed or reset.
//
// If the end arrives together with the last bytes, the runtime's poller reports both as one event, and a [readLoop] reads only
// the bytes. So the sockets are also in a second epoll set, which reports nothing but their ends.
type hangups struct {
	mu      sync.Mutex
	set     syscall.RawConn   // nil before the first connection
	sockets map[int32]*socket // by descriptor
}

// watch adds s. It fails if the process has no descriptor or watch left.
func (h *hangups) watch(s *socket) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.set == nil && !h.open(s.c.ep.group) {
		return false
	}
	added := false
	_ = h.set.Control(func(set uintptr) { // neither function runs for a closed descriptor
		_ = s.raw.Control(func(fd uintptr) {
			event := unix.EpollEvent{Events: unix.EPOLLRDHUP | unix.EPOLLONESHOT, Fd: int32(fd)}
			if added = unix.EpollCtl(int(set), unix.EPOLL_CTL_ADD, int(fd), &event) == nil; added {
				s.loop.fd = event.Fd
				h.sockets[event.Fd] = s
			}
		})
	})
	return added
}

// forget removes s. The kernel takes it out of the set when it is closed.
func (h *hangups) forget(s *socket) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.sockets[s.loop.fd] == s {
		delete(h.sockets, s.loop.fd)
	}
}

// open creates the set and its goroutine, which both end with g. Called with mu held.
func (h *hangups) open(g *run.Group) bool {
	fd, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return false
	}
	blockErr := unix.SetNonblock(fd, true) // so that the runtime polls it
	file := os.NewFile(uintptr(fd), "hangups")
	set, err := file.SyscallConn()
	wait := func(ctx context.Context) error {
		defer context.AfterFunc(ctx, func() { _ = file.SetDeadline(time.Unix(1, 0)) })()
		_ = set.Read(h.report) // ends with ctx
		return file.Close()
	}
	// A deadline fails for a file that the runtime does not poll.
	if errors.Join(blockErr, err, file.SetDeadline(time.Time{})) != nil || !g.TryGo("hangups", wait) {
		_ = file.Close() // nothing was written
		return false
	}
	h.set = set
	h.sockets = map[int32]*socket{}
	return true
}

// report passes the events of the set on, and returns false to wait for more.
func (h *hangups) report(set uintptr) bool {
	var events [64]unix.EpollEvent
	for {
		n, err := unix.EpollWait(int(set), events[:], 0)
		if n <= 0 && !errors.Is(err, unix.EINTR) {
			return false
		}
		for _, event := range events[:max(n, 0)] {
			h.mu.Lock()
			s := h.sockets[event.Fd]
			h.mu.Unlock()
			if s != nil && s.hungUp() { // another connection may have the descriptor by now
				s.noteHangup()
			}
		}
	}
}
