package proxy

import (
	"net"
	"net/netip"
	"sync"
	"time"

	"rmq/internal/base/host"
	"rmq/internal/base/memory"
)

// listener keeps the state of each connection, and closes new ones beyond the limits. It does not wrap connections to
// notice their end, because gRPC frees the read buffer of an idle connection only if that is a *net.TCPConn.
type listener struct {
	net.Listener
	s *Server

	mu      sync.Mutex
	conns   map[net.Conn]*connection      // closed ones count until the next sweep
	hosts   map[netip.Addr]*memory.Holder // of limits.conns
	streams int64                         // that the budget is charged for
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		tcp, ok := conn.(*net.TCPConn)
		if !ok {
			return conn, err
		}
		why := l.admit(tcp)
		if why == "" {
			return conn, nil
		}

		l.s.broker.CountRejectedConn()
		_ = conn.Close() // nothing was read or written
		if from := hostOf(tcp); l.s.told.Due("connections " + from.String()) {
			l.s.log.Warn("a gRPC connection was closed: "+why, "peer", from)
		}
	}
}

// hostOf returns the address of the peer.
func hostOf(tcp *net.TCPConn) netip.Addr {
	return tcp.RemoteAddr().(*net.TCPAddr).AddrPort().Addr().Unmap()
}

// admit counts a connection, or returns the limit that it has reached.
func (l *listener) admit(tcp *net.TCPConn) (why string) {
	if err := host.CheckDescriptor(tcp); err != nil {
		return err.Error()
	}
	if err := l.s.limits.budget.Lacks(memory.GRPCClient, "further clients"); err != nil {
		return err.Error()
	}
	l.mu.Lock()
	defer l.mu.Unlock()

	from := hostOf(tcp)
	conns := l.hosts[from]
	if conns == nil {
		conns = new(l.s.limits.conns.Holder())
	}
	open, _ := conns.State()
	if limit := l.s.broker.Config().MaxConns; limit > 0 && open >= int64(limit) {
		return "its address has as many as maxConnectionsPerAddress allows"
	}
	if !conns.Take(1, 0) {
		return "its address has as many as the memory of the broker allows: raise memoryLimit"
	}
	l.hosts[from] = conns
	c := l.s.limits.connection(tcp)
	c.socket = l.s.limits.budget.Open(tcp)
	l.s.limits.budget.Charge(memory.GRPCClient, 1)
	l.conns[tcp] = c
	return ""
}

// find returns the state of a connection that Accept has returned; nil if it is closed.
func (l *listener) find(conn net.Conn) *connection {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.conns[conn]
}

// sweep forgets the connections that gRPC has closed, and closes those whose client does not read.
func (l *listener) sweep(now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	// gRPC has the responses, so they cannot go to the spool.
	patience := slowTime
	if limits := &l.s.limits; limits.popped.Contended() || limits.unsent.Contended() || limits.budget.Strained() {
		patience = memory.Patience
	}
	streams := l.s.limits.streams.Used()
	l.s.limits.budget.Charge(memory.GRPCStream, int(streams-l.streams))
	l.streams = streams
	for key, c := range l.conns {
		if c.stalled(now, patience) {
			l.s.hangUpSlow(c, "reads no responses", patience)
		}
		reading, read := c.reading.State()
		c.socket.Received(reading + read - c.received)
		c.received = reading + read
		c.socket.Fit()
		if !isClosed(c.tcp) {
			continue
		}

		// gRPC drops the responses of a closed connection without returning their buffers.
		c.unsent.End()
		c.socket.Close()
		l.s.limits.budget.Charge(memory.GRPCClient, -1)
		delete(l.conns, key)
		from := hostOf(c.tcp)
		conns := l.hosts[from]
		conns.Release(1)
		if open, _ := conns.State(); open == 0 {
			delete(l.hosts, from)
		}
	}
}

// hangUp closes the connections that have made no call, or all.
func (l *listener) hangUp(all bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.conns {
		if all || !c.called.Load() {
			_ = c.tcp.Close() // gRPC may have closed it
		}
	}
}

// hangUpSlow closes a connection that keeps memory from others.
func (s *Server) hangUpSlow(c *connection, what string, after time.Duration) {
	if c.tcp.Close() == nil && s.told.Due("slow "+hostOf(c.tcp).String()) {
		s.log.Warn("a gRPC connection was closed: its client "+what, "peer", c.tcp.RemoteAddr(), "for", after)
	}
}

// isClosed reports whether conn was closed on this side. It makes no system call.
func isClosed(conn *net.TCPConn) bool {
	raw, err := conn.SyscallConn()
	if err != nil {
		return true
	}
	// Control fails once the descriptor is closed.
	return raw.Control(func(uintptr) {}) != nil
}
