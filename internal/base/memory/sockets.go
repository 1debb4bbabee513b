package memory

import (
	"math/bits"
	"net"

	"rmq/internal/base/host"
)

const (
	// The kernel's own limits keep a socket below roomySocket.
	roomySocket = 8 << 20
	// A fixed receive buffer slows a distant producer down. So the kernel sizes it until a socket has less than tightSocket.
	tightSocket = 256 << 10
	leastUnsent = 16 << 10
	// packetBytes is the most that the kernel handles in one piece. It queues that much beyond the limit for unsent bytes, and a
	// smaller receive buffer stalls.
	packetBytes = 64 << 10
)

// Socket keeps the kernel's buffers for one connection within its part of [Sockets]. One goroutine uses it at a time.
type Socket struct {
	b     *Budget
	conn  *net.TCPConn
	bytes int64 // its part at the last change
}

// Open counts a connection, and fits its buffers. Without a limit it does nothing.
func (b *Budget) Open(conn *net.TCPConn) Socket {
	if b.Limit == 0 {
		return Socket{}
	}
	b.sockets.Add(1)
	s := Socket{b: b, conn: conn, bytes: roomySocket}
	s.Fit()
	return s
}

// Fit follows the number of connections. It makes a system call only when that has doubled or halved.
func (s *Socket) Fit() {
	if s.b == nil {
		return
	}
	part := s.b.Limit.Of(Sockets) / max(s.b.sockets.Load(), 1)
	part = min(max(part, 2*leastUnsent), roomySocket)
	if part >= s.bytes && part < 4*s.bytes {
		return
	}
	s.bytes = 1 << (bits.Len64(uint64(part)) - 1)
	host.LimitUnsent(s.conn, int(s.bytes/2))
	if s.bytes < tightSocket {
		_ = s.conn.SetReadBuffer(packetBytes) // fails if it is closed
	}
}

// Close ends the count. It may run beside Fit.
func (s *Socket) Close() {
	if s.b != nil {
		s.b.sockets.Add(-1)
	}
}

// Stall adds n to the connections whose socket takes no more.
func (b *Budget) Stall(n int64) { b.stalled.Add(n) }

// Strained reports whether clients that read nothing hold too much memory besides their quota.
func (b *Budget) Strained() bool {
	return b.Level() >= Over || b.stalled.Load() > b.Limit.Of(Sockets)/packetBytes
}
