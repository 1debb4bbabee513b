package remoting

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"

	"rmq/internal/base/memory"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// flagResponse marks a frame as an answer.
const flagResponse = 1

// transport moves the bytes of one connection. One goroutine reads; the one that holds the writer's role writes.
type transport interface {
	// read waits for bytes and appends them to the inbox.
	read() (n int, err error)
	// write sends o, or as much as goes out without waiting; blocked is set if some is left.
	write(o *outbox, wait bool) (blocked bool, err error)
}

// line is the lower end of a connection, the same with TLS and without.
type line interface {
	// stopReading ends a read that waits, and all later ones.
	stopReading()
	// unacked returns how many written bytes the peer's kernel has not confirmed.
	unacked() int
	// hungUp reports whether the peer has closed its side, even if bytes before that are unread.
	hungUp() bool
	close() error
}

// Conn is one connection of a [Server] or a [Client]; requests go either way. Safe for concurrent use.
//
// Goroutines: one reader, and one writer only while the peer does not keep up. Queued frames are written by the first
// of these: the reader at the end of what it has read, a caller of Call or Flush, or a flusher of the endpoint.
type Conn struct {
	id       uint64
	ep       *endpoint
	tr       transport // the reader's and the writer's
	line     line
	listener string
	remote   netip.AddrPort
	local    netip.AddrPort
	state    atomic.Pointer[any]

	inProcess bool                           // it needs no TLS
	spare     *spare                         // nil unless its descriptor is from the reserve
	client    atomic.Pointer[netip.AddrPort] // takes the place of remote, see ForwardFor

	in    *inbox // the reader's; nil while it waits
	full  bool   // the reader's: it filled the inbox and has not flushed
	keeps bool   // the reader's: the last response was large and its caller has kept it, as with pulls
	small []byte // at most idleBytes: a cut frame while the reader waits; in a pause, all that is not served

	upload         *upload      // the reader's; nil unless a frame arrives in the spool
	kept           int64        // the reader's: the quota of its inbox
	tcp            *net.TCPConn // nil for other kinds
	socket         *memory.Socket
	greetedWithTLS bool // the reader's; its price is charged

	unsent    atomic.Int64 // bytes queued and not with the kernel
	crowded   atomic.Int32 // outboxes that wait for the peer beyond the quota
	overdrawn atomic.Bool  // one of them is in memory all the same
	active    atomic.Int64 // when bytes moved last, coarse clock
	lent      atomic.Int64 // the quota of an inbox with a frame from the spool
	entered   atomic.Int64 // when it got the memory for that, coarse clock
	waiting   atomic.Bool  // the reader waits for unsent to fall
	parked    atomic.Bool  // the reader has stopped for good
	done      chan struct{}
	stats     counters

	home      *account                // of its address; nil at a client
	account   atomic.Pointer[account] // the one that its requests are charged to
	allowance allowance

	mu        sync.Mutex
	signer    *acl.Signer // of requests; nil: they go unsigned
	eased     sync.Cond   // unsent fell, or the connection closed
	calls     callTable
	out       *outbox   // waits for a writer; nil when empty
	partial   *outbox   // a writer could not finish it; waits for a goroutine that may block
	backlog   []*outbox // come before out, while slow is set
	slow      bool      // a server's writer waits for the peer
	writing   bool      // a goroutine has the writer's role
	serving   bool      // the reader will flush when it has served what it read
	inFlusher bool      // it is in the flusher's queue
	stopping  bool      // no more reading
	leaving   bool      // the server is about to close: no more requests
	closed    bool
	cause     error

	// The sweeper's.
	index      int   // in endpoint.conns, under its lock
	alone      int64 // when no connection waited for memory last
	stuckSince int64 // when the peer last kept up, coarse clock
	stuckAt    int64 // stats.bytesOut at the last sweep
}

var lastConnID atomic.Uint64

func newConn(ep *endpoint, nc net.Conn, listener string) (*Conn, error) {
	c := &Conn{
		id:       lastConnID.Add(1),
		ep:       ep,
		listener: listener,
		done:     make(chan struct{}),
		remote:   addrPort(nc.RemoteAddr()),
		local:    addrPort(nc.LocalAddr()),
	}
	c.eased.L = &c.mu
	if ep.credentials.AccessKey != "" {
		c.signer = acl.NewSigner(ep.credentials)
	}
	now := ep.clock.Load()
	c.active.Store(now)
	c.stuckSince = now // the first sweep may find its first answer under way

	if tcp, ok := nc.(*net.TCPConn); ok {
		s, err := newSocket(tcp, c, ep.slowTimeout)
		if err != nil {
			return nil, fmt.Errorf("set up connection with %s: %w", c.remote, err)
		}
		c.tcp = tcp
		c.tr = s
		c.line = s
		// On a port that offers TLS nothing may be sent before the first byte shows whether to use it. Taking the
		// writer's role keeps frames queued until then.
		c.writing = ep.port.Config != nil
		return c, nil
	}
	s := newStream(nc, c)
	c.tr = s
	c.line = s
	return c, nil
}

func addrPort(a net.Addr) netip.AddrPort {
	if t, ok := a.(*net.TCPAddr); ok {
		ap := t.AddrPort()
		return netip.AddrPortFrom(ap.Addr().Unmap(), ap.Port())
	}
	return netip.AddrPort{}
}

// ID is unique in the process and never used again.
func (c *Conn) ID() uint64 { return c.id }

// RemoteAddr is the peer's address, or that given to [Conn.ForwardFor]; the zero AddrPort if the connection is not TCP.
func (c *Conn) RemoteAddr() netip.AddrPort {
	if client := c.client.Load(); client != nil {
		return *client
	}
	return c.remote
}

// LocalAddr is this side's address.
func (c *Conn) LocalAddr() netip.AddrPort { return c.local }

// Listener is the name under which the server listens where this connection came in; empty at a client.
func (c *Conn) Listener() string { return c.listener }

// State returns the value that the handler has attached to the connection; nil at first.
func (c *Conn) State() any {
	if p := c.state.Load(); p != nil {
		return *p
	}
	return nil
}

// SetState replaces what State returns. It is the handler's, and best set in Opened.
func (c *Conn) SetState(v any) { c.state.Store(&v) }

// SignFor binds the signatures of further requests to this connection. nonce comes from the other side.
func (c *Conn) SignFor(nonce string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.signer != nil {
		c.signer.Nonce = nonce
	}
}

// Done is closed when the connection is.
func (c *Conn) Done() <-chan struct{} { return c.done }

// HungUp reports whether the peer has closed the connection. On Linux it does so before the last request has been read.
func (c *Conn) HungUp() bool {
	select {
	case <-c.done:
		return true
	default:
		return c.line.hungUp()
	}
}

// Unsent returns how many bytes are queued and have not gone out.
func (c *Conn) Unsent() int64 { return max(0, c.unsent.Load()) }

// Received returns how many bytes have arrived so far.
func (c *Conn) Received() int64 { return c.stats.bytesIn.Load() }

// Full reports whether the peer reads too slowly for the queued bytes. The connection then reads no requests until it
// has caught up, and callers that answer outside Serve should delay long answers. Safe for concurrent use.
func (c *Conn) Full() bool { return c.unsent.Load() > c.limit() || c.crowded.Load() > 0 }

// Begin returns the buffer of frames to be sent, for one or several whole frames to be appended to, and locks the
// connection until End or EndPayload. In between the caller encodes and does nothing else.
//
//	c.End(codec.AppendCommand(c.Begin(), resp))
func (c *Conn) Begin() []byte {
	c.mu.Lock()
	return c.outbox().buf
}

// End takes the buffer of Begin back with what was appended. The frames leave soon, and together with those of
// others; End never waits. On a closed connection they are dropped. Over MaxUnsentBytes the connection stops reading
// requests until half of them are gone; over four times as much and a frame it is closed.
func (c *Conn) End(dst []byte) {
	o := c.out
	n := len(dst) - len(o.buf)
	o.buf = dst
	c.queued(n)
	c.kick()
}

// EndPayload is End for a last frame whose body is p; the head must count the bytes of p. Small and scattered payloads
// are copied, long ones are gathered by writev.
func (c *Conn) EndPayload(dst []byte, p Payload) {
	o := c.out
	n := len(dst) - len(o.buf)
	ranges := p.Ranges()
	copyIt, size := copied(ranges)
	if copyIt || c.closed {
		if !c.closed {
			dst = appendRanges(dst, ranges)
		}
		o.buf = dst
		c.queued(n + size)
		c.kick()
		// kick has unlocked c.mu, so Release does not run under it.
		p.Release()
		return
	}
	o.buf = dst
	o.payloads = append(o.payloads, placed{at: len(dst), payload: p})
	c.queued(n + size)
	c.kick()
}

// EndNow is End that also writes, on the calling goroutine, unless another one is about to: the shortest way for a
// lone frame, at the price of a system call. It does not wait for the peer.
func (c *Conn) EndNow(dst []byte) {
	if c.closed || c.writing || c.serving || c.inFlusher {
		c.End(dst)
		return
	}
	n := len(dst) - len(c.out.buf)
	c.out.buf = dst
	c.queued(n)
	c.flushLocked()
}

// Write is Begin, build, End.
func (c *Conn) Write(build func(dst []byte) []byte) {
	c.End(build(c.Begin()))
}

// Reply answers req with resp, which takes req's opaque and header encoding. Nothing is sent if req is one-way. An
// answer too long for a frame, at which the peer would hang up, becomes a SYSTEM_ERROR with that reason.
func (c *Conn) Reply(req, resp *codec.Command) {
	if req.IsOneway() {
		return
	}
	answer(req, resp)
	dst := c.Begin()
	at := len(dst)
	dst = codec.AppendCommand(dst, resp)
	if n := len(dst) - at; n > codec.MaxFrameBytes {
		dst = appendTooLong(dst[:at], req, n)
	}
	c.End(dst)
}

// appendTooLong appends the error that replaces a response of n bytes.
func appendTooLong(dst []byte, req *codec.Command, n int) []byte {
	remark := fmt.Sprintf("the response has %d bytes, a frame at most %d: ask for less at once", n, codec.MaxFrameBytes)
	return codec.AppendCommand(dst, codec.NewResponse(req, protocol.ResponseSystemError, remark))
}

// answer makes resp the answer to req.
func answer(req, resp *codec.Command) {
	resp.Opaque = req.Opaque
	resp.Serialize = req.Serialize
	resp.Flag |= flagResponse
}

// Close closes the connection at once: unsent bytes are lost, outstanding calls end with [ErrClosed]. It may be called
// more than once and does not wait for [Handler.Closed].
func (c *Conn) Close() error {
	c.fail(ErrClosed)
	return nil
}

// fail closes the connection because of err; the reader does the rest.
func (c *Conn) fail(err error) {
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return
	}
	c.closed = true
	c.cause = err
	c.eased.Broadcast()
	c.mu.Unlock()
	close(c.done)
	if err := c.line.close(); err != nil && !errors.Is(err, net.ErrClosed) {
		c.ep.log.Debug("close connection", "peer", c.remote, "err", err)
	}
}

// closedError returns the error for callers of a closed connection. It wraps [ErrClosed] and the cause.
func (c *Conn) closedError() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if errors.Is(c.cause, ErrClosed) {
		return c.cause
	}
	if !c.remote.IsValid() { // a connection within the process
		return fmt.Errorf("%w: %w", ErrClosed, c.cause)
	}
	return fmt.Errorf("%w: %s: %w", ErrClosed, c.remote, c.cause)
}

// settled reports whether everything has gone out to the peer, or never will.
func (c *Conn) settled() bool {
	select {
	case <-c.done:
		return true
	default:
		return c.unsent.Load() == 0 && c.line.unacked() == 0
	}
}

// quiet reports whether no request is being served: the reader has stopped, or its peer makes it wait.
func (c *Conn) quiet() bool {
	select {
	case <-c.done:
		return true
	default:
		return c.parked.Load() || c.waiting.Load()
	}
}

// stop ends reading for good; queued frames still leave.
func (c *Conn) stop() {
	c.mu.Lock()
	c.stopping = true
	c.mu.Unlock()
	c.line.stopReading()
}
