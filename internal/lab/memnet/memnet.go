// Package memnet is a network in memory: hosts that listen and dial, and links between them that can be cut or lose large packets.
// All waits are on conditions and timers, so that it works under the virtual clock of testing/synctest.
package memnet

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"time"
)

// maxUnread limits the bytes that one side may send before the other reads them.
const maxUnread = 1 << 20

// Net connects hosts.
type Net struct {
	mu        sync.Mutex
	listeners map[netip.AddrPort]*listener
	conns     map[*conn]struct{} // one side of each
	cut       map[[2]netip.Addr]bool
	mtu       map[[2]netip.Addr]int // from, to; 0: any
	lastPort  uint16
	healed    *sync.Cond
}

// New returns a network without hosts.
func New() *Net {
	n := &Net{
		listeners: map[netip.AddrPort]*listener{},
		conns:     map[*conn]struct{}{},
		cut:       map[[2]netip.Addr]bool{},
		mtu:       map[[2]netip.Addr]int{},
	}
	n.healed = sync.NewCond(&n.mu)
	return n
}

// Host is the network as one process on one machine sees it.
type Host struct {
	net  *Net
	addr netip.Addr
	down bool
}

// Host returns the network for a new process on the machine with an address.
func (n *Net) Host(addr string) *Host {
	return &Host{net: n, addr: netip.MustParseAddr(addr)}
}

// Cut stops all bytes between two hosts, or lets them go on: what was sent meanwhile arrives then, as with TCP.
func (n *Net) Cut(a, b *Host, yes bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cut[[2]netip.Addr{a.addr, b.addr}] = yes
	n.cut[[2]netip.Addr{b.addr, a.addr}] = yes
	n.wakeAll()
}

// SetMTU stops a connection from one host to another at its first write of more than size bytes. With 0 all go on.
func (n *Net) SetMTU(from, to *Host, size int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.mtu[[2]netip.Addr{from.addr, to.addr}] = size
	n.wakeAll()
}

func (n *Net) wakeAll() {
	n.healed.Broadcast()
	for c := range n.conns {
		c.in.changed.Broadcast()
		c.other.in.changed.Broadcast()
	}
}

// Down closes every port and connection of a machine, as the end of its processes does. Goroutines that still have h
// cannot open new ones.
func (h *Host) Down() {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	h.down = true
	for at, l := range h.net.listeners {
		if at.Addr() == h.addr {
			l.closeLocked()
		}
	}
	for c := range h.net.conns {
		if c.local.Addr() == h.addr || c.remote.Addr() == h.addr {
			c.closeLocked()
		}
	}
}

// Listen opens a port of this host.
func (h *Host) Listen(_ context.Context, addr string) (net.Listener, error) {
	at, err := netip.ParseAddrPort(addr)
	if err != nil {
		return nil, err
	}
	fail := func(err error) (net.Listener, error) {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Addr: net.TCPAddrFromAddrPort(at), Err: err}
	}

	n := h.net
	n.mu.Lock()
	defer n.mu.Unlock()
	if h.down {
		return fail(net.ErrClosed)
	}
	if n.listeners[at] != nil {
		return fail(syscall.EADDRINUSE)
	}
	l := &listener{net: n, at: at, arrived: sync.NewCond(&n.mu)}
	n.listeners[at] = l
	return l, nil
}

// Dial reaches a port. Over a link that is cut it waits until ctx ends.
func (h *Host) Dial(ctx context.Context, addr string) (net.Conn, error) {
	to, err := netip.ParseAddrPort(addr)
	if err != nil {
		return nil, err
	}
	n := h.net

	// A sync.Cond cannot wait for a context, so the end of ctx has to wake the wait below.
	stop := context.AfterFunc(ctx, func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.healed.Broadcast()
	})
	defer stop()
	n.mu.Lock()
	defer n.mu.Unlock()
	link := [2]netip.Addr{h.addr, to.Addr()}
	for n.cut[link] && ctx.Err() == nil {
		n.healed.Wait()
	}

	fail := func(err error) (net.Conn, error) {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: net.TCPAddrFromAddrPort(to), Err: err}
	}
	if err := ctx.Err(); err != nil {
		return fail(err)
	}
	l := n.listeners[to]
	if l == nil || h.down {
		return fail(syscall.ECONNREFUSED)
	}

	// As with TCP, the connection exists before the listener accepts it.
	n.lastPort++
	from := netip.AddrPortFrom(h.addr, 10_000+n.lastPort%50_000)
	out := &conn{net: n, local: from, remote: to}
	in := &conn{net: n, local: to, remote: from}
	out.other, in.other = in, out
	for _, c := range []*conn{out, in} {
		c.in.changed = sync.NewCond(&n.mu)
		c.room = sync.NewCond(&n.mu)
	}
	n.conns[out] = struct{}{}
	l.waiting = append(l.waiting, in)
	l.arrived.Signal()
	return out, nil
}

// DialContext is [Host.Dial] with the signature of [net.Dialer].
func (h *Host) DialContext(ctx context.Context, _, addr string) (net.Conn, error) {
	return h.Dial(ctx, addr)
}

type listener struct {
	net     *Net
	at      netip.AddrPort
	arrived *sync.Cond
	waiting []*conn
	closed  bool
}

// Accept implements [net.Listener].
func (l *listener) Accept() (net.Conn, error) {
	l.net.mu.Lock()
	defer l.net.mu.Unlock()
	for len(l.waiting) == 0 && !l.closed {
		l.arrived.Wait()
	}
	if l.closed {
		return nil, fmt.Errorf("accept at %s: %w", l.at, net.ErrClosed)
	}
	c := l.waiting[0]
	l.waiting = l.waiting[1:]
	return c, nil
}

// Close implements [net.Listener].
func (l *listener) Close() error {
	l.net.mu.Lock()
	defer l.net.mu.Unlock()
	l.closeLocked()
	return nil
}

func (l *listener) closeLocked() {
	if l.closed {
		return
	}
	l.closed = true
	for _, c := range l.waiting {
		c.closeLocked()
	}
	delete(l.net.listeners, l.at)
	l.arrived.Broadcast()
}

// Addr implements [net.Listener].
func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.at) }

// conn is one side of a connection.
type conn struct {
	net           *Net
	local, remote netip.AddrPort
	other         *conn
	in            struct { // what has arrived and was not read
		bytes   []byte
		held    int // at the end of bytes: from the first write on that exceeded the MTU
		changed *sync.Cond
	}
	room                  *sync.Cond // the other side has read
	closed                bool
	readUntil, writeUntil deadline
}

// deadline ends a wait.
type deadline struct {
	at    time.Time
	timer *time.Timer
}

func (d *deadline) over() bool {
	return !d.at.IsZero() && !time.Now().Before(d.at)
}

func (d *deadline) set(t time.Time, wake *sync.Cond) {
	if d.timer != nil {
		d.timer.Stop()
	}
	d.at = t
	d.timer = nil
	if !t.IsZero() {
		d.timer = time.AfterFunc(time.Until(t), func() {
			wake.L.Lock()
			defer wake.L.Unlock()
			wake.Broadcast()
		})
	}
	wake.Broadcast()
}

// Read implements [net.Conn].
func (c *conn) Read(b []byte) (int, error) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	for {
		link := [2]netip.Addr{c.remote.Addr(), c.local.Addr()}
		if c.net.mtu[link] == 0 {
			c.in.held = 0
		}
		arrived := c.in.bytes[:len(c.in.bytes)-c.in.held]
		switch {
		case c.closed:
			return 0, c.fail("read", net.ErrClosed)
		case c.readUntil.over():
			return 0, c.fail("read", os.ErrDeadlineExceeded)
		case len(arrived) > 0 && !c.net.cut[link]:
			n := copy(b, arrived)
			c.in.bytes = c.in.bytes[n:]
			c.other.room.Broadcast()
			return n, nil
		case c.other.closed && !c.net.cut[link]:
			return 0, io.EOF
		}
		c.in.changed.Wait()
	}
}

// Write implements [net.Conn].
func (c *conn) Write(b []byte) (int, error) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	for {
		switch {
		case c.closed:
			return 0, c.fail("write", net.ErrClosed)
		case c.other.closed:
			return 0, c.fail("write", syscall.ECONNRESET)
		case c.writeUntil.over():
			return 0, c.fail("write", os.ErrDeadlineExceeded)
		case len(c.other.in.bytes) < maxUnread:
			mtu := c.net.mtu[[2]netip.Addr{c.local.Addr(), c.remote.Addr()}]
			if c.other.in.held > 0 || mtu > 0 && len(b) > mtu {
				c.other.in.held += len(b)
			}
			c.other.in.bytes = append(c.other.in.bytes, b...)
			c.other.in.changed.Broadcast()
			return len(b), nil
		}
		c.room.Wait()
	}
}

func (c *conn) fail(op string, err error) error {
	return &net.OpError{
		Op:     op,
		Net:    "tcp",
		Source: c.LocalAddr(),
		Addr:   c.RemoteAddr(),
		Err:    err,
	}
}

// Close implements [net.Conn].
func (c *conn) Close() error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	if c.closed {
		return c.fail("close", net.ErrClosed)
	}
	c.closeLocked()
	return nil
}

func (c *conn) closeLocked() {
	c.closed = true
	for _, d := range []*deadline{&c.readUntil, &c.writeUntil} {
		if d.timer != nil {
			d.timer.Stop()
		}
	}
	delete(c.net.conns, c)
	if c.other.closed {
		delete(c.net.conns, c.other)
	}
	for _, side := range []*conn{c, c.other} {
		side.in.changed.Broadcast()
		side.room.Broadcast()
	}
}

// LocalAddr implements [net.Conn].
func (c *conn) LocalAddr() net.Addr { return net.TCPAddrFromAddrPort(c.local) }

// RemoteAddr implements [net.Conn].
func (c *conn) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(c.remote) }

// SetDeadline implements [net.Conn].
func (c *conn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

// SetReadDeadline implements [net.Conn].
func (c *conn) SetReadDeadline(t time.Time) error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	c.readUntil.set(t, c.in.changed)
	return nil
}

// SetWriteDeadline implements [net.Conn].
func (c *conn) SetWriteDeadline(t time.Time) error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	c.writeUntil.set(t, c.room)
	return nil
}
