package memory

import (
	"math/bits"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"rmq/internal/base/host"
)

// The kernel sizes a receive buffer for the speed and distance of its sender, and the buffer takes memory only for the bytes that
// wait in it. So a socket is left alone, with two exceptions. It is *fixed* at an equal part of the share
//
//   - while it holds much and all of them hold half of the share: the broker is slower than this sender anyway;
//   - while there are so many sockets that a burst could fill the share before anybody looks, unless it is one of a few busy ones.
const (
	roomySocket = 256 << 10 // of the share for each socket that the kernel sizes
	usualSocket = 128 << 10 // a new receive buffer
	leastSocket = 16 << 10
	mostSocket  = 8 << 20
	// packetBytes is the most that the kernel handles in one piece. It queues that much beyond the limit for unsent bytes.
	packetBytes = 64 << 10

	busyTime     = 10 * time.Second // after a burst
	squeezedTime = 2 * time.Second  // after a socket has held too much
)

// sockets has the sums over all sockets.
type sockets struct {
	open    atomic.Int64
	roomy   atomic.Int64 // of those, the busy ones that the kernel sizes
	stalled atomic.Int64 // those whose send buffer is full
	held    atomic.Int64 // bytes in the receive buffers of the busy ones
}

// Socket keeps the kernel's buffers for one connection within its part of [Sockets]. A nil Socket does nothing. Safe for concurrent use.
type Socket struct {
	b    *Budget
	conn *net.TCPConn
	left atomic.Int64 // bytes until the next look

	mu       sync.Mutex
	busy     time.Time // until then
	squeezed time.Time // the same
	fixed    int64     // the size of the receive buffer; 0: the kernel sizes it
	part     int64     // for which unsent bytes are limited
	held     int64
	roomy    bool
	closed   bool
}

// Open counts a connection, and fits its buffers. Without a limit it returns nil.
func (b *Budget) Open(conn *net.TCPConn) *Socket {
	if b.Limit == 0 {
		return nil
	}
	b.sockets.open.Add(1)
	s := &Socket{b: b, conn: conn, part: mostSocket}
	s.Fit()
	return s
}

// Received counts bytes that were read. A buffer grows with those, so a busy socket is fitted between the calls of Fit too.
func (s *Socket) Received(n int64) {
	if s != nil && s.left.Add(-n) <= 0 {
		s.fit(true)
	}
}

// Fit is called periodically. It makes no system call for an idle socket, unless the number of all has doubled or halved.
func (s *Socket) Fit() {
	if s != nil {
		s.fit(false)
	}
}

func (s *Socket) fit(burst bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return
	}
	now := time.Now()
	all := &s.b.sockets
	share := s.b.Limit.Of(Sockets)
	part := min(max(share/all.open.Load(), leastSocket), mostSocket)
	if part < s.part || part >= 4*s.part {
		s.part = 1 << (bits.Len64(uint64(part)) - 1)
		host.LimitUnsent(s.conn, int(max(s.part/2, leastSocket)))
	}

	if burst {
		s.busy = now.Add(busyTime)
	}
	busy := now.Before(s.busy)
	if busy || s.held > 0 {
		s.hold(host.Unread(s.conn))
	}
	strained := all.held.Load() > share/2
	if strained && s.held > s.part/4 {
		s.squeezed = now.Add(squeezedTime)
	}

	few := all.open.Load() <= share/roomySocket
	mayGrow := s.roomy || !strained && all.roomy.Load() < share/roomySocket
	if free := few || busy && mayGrow; free && !now.Before(s.squeezed) {
		s.size(0, busy)
	} else {
		s.size(s.part, false)
	}
	s.left.Store(min(usualSocket, s.part) / 2)
	if s.roomy {
		s.left.Store(roomySocket)
	}
}

func (s *Socket) hold(bytes int64) {
	s.b.sockets.held.Add(bytes - s.held)
	s.held = bytes
}

// size fixes the receive buffer, or with 0 leaves it to the kernel.
func (s *Socket) size(fixed int64, roomy bool) {
	switch {
	case roomy && !s.roomy:
		s.b.sockets.roomy.Add(1)
	case !roomy && s.roomy:
		s.b.sockets.roomy.Add(-1)
	}
	s.roomy = roomy
	switch fixed {
	case s.fixed:
	case 0:
		host.FreeReceiveBuffer(s.conn, usualSocket)
	default:
		host.FixReceiveBuffer(s.conn, int(fixed))
	}
	s.fixed = fixed
}

// Close ends the count.
func (s *Socket) Close() {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	s.hold(0)
	s.size(s.fixed, false)
	s.b.sockets.open.Add(-1)
}

// Unread returns the bytes that wait in the receive buffers of busy sockets.
func (b *Budget) Unread() int64 { return b.sockets.held.Load() }

// Stall adds n to the connections whose socket takes no more.
func (b *Budget) Stall(n int64) { b.sockets.stalled.Add(n) }

// Strained reports whether clients that read nothing hold too much memory besides their quota.
func (b *Budget) Strained() bool {
	return b.sockets.stalled.Load() > b.Limit.Of(Sockets)/packetBytes
}
