package remoting

import (
	"context"
	"log/slog"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"rmq/auth"
	"rmq/internal/base/memory"
	"rmq/internal/base/run"
	"rmq/internal/server/certs"
)

// counters count the work of one connection; each is written by one goroutine at a time.
type counters struct {
	reads, writes                      atomic.Int64 // system calls
	bytesIn, bytesOut                  atomic.Int64
	requests, refused, responses, late atomic.Int64 // frames
}

func (n *counters) addTo(s *Stats) {
	s.Reads += n.reads.Load()
	s.Writes += n.writes.Load()
	s.BytesIn += n.bytesIn.Load()
	s.BytesOut += n.bytesOut.Load()
	s.Requests += n.requests.Load()
	s.RefusedRequests += n.refused.Load()
	s.Responses += n.responses.Load()
	s.Late += n.late.Load()
}

// Stats counts the work of a server or client since its start, over all its connections, the closed ones included.
type Stats struct {
	Conns             int   // open now
	Opened            int64 // connections ever
	Reads, Writes     int64 // system calls that moved bytes or tried to
	BytesIn, BytesOut int64
	Requests          int64 // handed to the handler
	Responses         int64 // received
	Late              int64 // of those, answers to no outstanding call
	Unsent            int64 // bytes queued now
	Panics            int64 // requests whose serving has panicked

	// Refusals: connections and requests by [ClientLimits], connections also for lack of descriptors, frames by their
	// length or because they break the rules of the wire.
	RefusedConns, RefusedRequests, RefusedFrames int64
}

// limits are the options that servers and clients share.
type limits struct {
	maxFrame    int
	maxUnsent   int64
	memory      *memory.Budget // nil at a client
	idleTimeout time.Duration
	slowTimeout time.Duration
	callTimeout time.Duration
	tick        time.Duration
	holdReaders bool       // too much unsent stops reading; true at servers, false at clients
	port        certs.Port // of a server
}

// endpoint is the common part of servers and clients: the connections, and the goroutines that serve them all. It owns
// "clock", which ticks, ends calls and looks for dead peers, and one "flusher" a processor.
type endpoint struct {
	group   *run.Group
	handler Handler
	log     *slog.Logger
	flusher flusher
	hangups hangups

	limits
	credentials auth.Credentials // of a client

	// waiters belong to the endpoint, not the process: their channels must not leave the bubble of a test in virtual
	// time.
	waiters sync.Pool

	epoch time.Time
	clock atomic.Int64 // since epoch, in ns, as of the last tick

	panics      atomic.Int64 // requests that have panicked
	panicLogged atomic.Int64 // when one was last logged, since epoch

	maxConns, maxRequests atomic.Int64 // [ClientLimits]
	refusedFrames         atomic.Int64
	told                  run.Seldom // refusals that were logged

	mu           sync.Mutex
	accounts     map[owner]*account // with connections, or with requests of the last second
	refusedConns int64
	conns        []*Conn
	spares       []*Conn // of those, the spare ones, oldest first
	past         Stats   // of closed connections
	opened       int64
	closed       bool
}

// start begins the goroutines; the rest of e is set.
func (e *endpoint) start(ctx context.Context, name string) {
	e.group = run.New(context.WithoutCancel(ctx), name)
	e.epoch = time.Now()
	e.waiters.New = newWaiter
	e.flusher.ready.L = &e.flusher.mu
	e.group.Go("clock", e.runClock)
	for range runtime.GOMAXPROCS(0) {
		e.group.Go("flusher", func(context.Context) error {
			e.flusher.run()
			return nil
		})
	}
}

// add takes a new connection in, or returns the reason for refusing it.
func (e *endpoint) add(c *Conn) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.closed {
		return ErrClosed
	}
	if e.holdReaders {
		if err := e.admit(c, c.remote.Addr()); err != nil {
			return err
		}
	}
	if c.tcp != nil && e.memory != nil {
		c.socket = e.memory.Open(c.tcp)
		e.memory.Charge(memory.Connection, 1)
	}
	c.index = len(e.conns)
	e.conns = append(e.conns, c)
	if c.spare != nil {
		e.spares = append(e.spares, c)
	}
	e.opened++
	return nil
}

// forget removes a closed connection and keeps its counts. The last connection moves into its place.
func (e *endpoint) forget(c *Conn) {
	e.mu.Lock()
	defer e.mu.Unlock()
	last := len(e.conns) - 1
	e.conns[c.index] = e.conns[last]
	e.conns[c.index].index = c.index
	e.conns[last] = nil
	e.conns = e.conns[:last]
	c.stats.addTo(&e.past)
	e.dropSpare(c)
	if c.socket != nil {
		c.socket.Close()
		e.memory.Charge(memory.Connection, -1)
		if c.greetedWithTLS {
			e.memory.Charge(memory.Encryption, -1)
		}
	}
	if c.home != nil {
		e.dismiss(c)
	}
}

// snapshot appends all connections to dst.
func (e *endpoint) snapshot(dst []*Conn) []*Conn {
	e.mu.Lock()
	defer e.mu.Unlock()
	return append(dst, e.conns...)
}

func (e *endpoint) statistics() Stats {
	e.mu.Lock()
	defer e.mu.Unlock()
	s := e.past
	s.Conns = len(e.conns)
	s.Opened = e.opened
	s.Panics = e.panics.Load()
	s.RefusedConns = e.refusedConns
	s.RefusedFrames = e.refusedFrames.Load()
	for _, c := range e.conns {
		c.stats.addTo(&s)
		s.Unsent += c.unsent.Load()
	}
	return s
}

// runClock moves the coarse clock and sweeps.
func (e *endpoint) runClock(ctx context.Context) error {
	var conns []*Conn
	for range run.Ticks(ctx, e.tick) {
		now := int64(time.Since(e.epoch))
		e.clock.Store(now)
		conns = e.snapshot(conns[:0])
		for _, c := range conns {
			c.sweep(now)
		}
		e.dropAccounts(now)
		clear(conns)
	}
	return nil
}

// sweep ends the calls whose time is up and closes the connection if its peer is dead or does not read.
func (c *Conn) sweep(now int64) {
	c.mu.Lock()
	calls := c.calls.expire(now)
	c.mu.Unlock()
	failAll(calls, ErrTimeout)

	sent := c.stats.bytesOut.Load()
	unsent := c.unsent.Load()
	switch {
	// Below the limit any progress is enough. Above it the peer has slowTimeout to get below.
	case unsent == 0, unsent <= c.ep.maxUnsent && sent != c.stuckAt:
		c.stuckSince = now
	case now-c.stuckSince >= int64(c.ep.slowTimeout), sent == c.stuckAt && now-c.stuckSince >= int64(memory.Patience) && c.harms():
		c.ep.log.Warn("connection closed: the client does not read its responses",
			"peer", c.remote, "unsent", unsent)
		c.fail(ErrSlowPeer)
	}
	c.stuckAt = sent

	c.socket.Fit()
	if c.ep.memory == nil || !c.ep.memory.In.Contended() {
		c.alone = now
	}
	// Some bytes now and then are not enough: a few connections could keep all others from sending large requests.
	if c.lent.Load() != 0 {
		blocksSince := max(c.entered.Load(), c.alone)
		if now-blocksSince >= int64(c.ep.slowTimeout) {
			c.ep.log.Warn("connection closed: a large request came too slowly while others waited", "peer", c.remote)
			c.fail(ErrIdle)
		}
	}

	if now-c.active.Load() >= int64(c.ep.idleTimeout) {
		c.fail(ErrIdle)
	}
}

// harms reports whether the unread responses of c hold memory that others need.
func (c *Conn) harms() bool {
	m := c.ep.memory
	return m != nil && !c.inProcess && (m.Strained() || c.overdrawn.Load() && m.Out.Contended())
}

// close ends all connections and waits for their goroutines.
func (e *endpoint) close() error {
	e.mu.Lock()
	e.closed = true
	e.mu.Unlock()
	for _, c := range e.snapshot(nil) {
		c.fail(ErrClosed)
	}
	e.group.Cancel()
	e.flusher.close()
	return e.group.Wait()
}

// flusher writes for connections whose frames were queued by goroutines that do not write themselves.
type flusher struct {
	mu     sync.Mutex
	ready  sync.Cond
	queue  []*Conn
	head   int // queue[head:] waits
	closed bool
}

func (f *flusher) push(c *Conn) {
	f.mu.Lock()
	if f.head > 0 && len(f.queue) == cap(f.queue) {
		n := copy(f.queue, f.queue[f.head:])
		clear(f.queue[n:])
		f.queue = f.queue[:n]
		f.head = 0
	}
	f.queue = append(f.queue, c)
	f.mu.Unlock()
	f.ready.Signal()
}

// pop waits for a connection; nil when closed.
func (f *flusher) pop() (c *Conn, slept bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for f.head == len(f.queue) {
		if f.closed {
			return nil, slept
		}
		slept = true
		f.ready.Wait()
	}
	c = f.queue[f.head]
	f.queue[f.head] = nil
	f.head++
	if f.head == len(f.queue) {
		f.queue = f.queue[:0]
		f.head = 0
	}
	return c, slept
}

func (f *flusher) run() {
	var last *Conn
	for c, slept := f.pop(); c != nil; c, slept = f.pop() {
		// The goroutine that queued a frame often has more of them: let it go on before the system call. A yield for each
		// connection would put every response behind all requests that are ready.
		if slept || c == last {
			runtime.Gosched()
		}
		c.flushed()
		last = c
	}
}

func (f *flusher) close() {
	f.mu.Lock()
	f.closed = true
	f.mu.Unlock()
	f.ready.Broadcast()
}
