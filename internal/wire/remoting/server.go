package remoting

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"rmq/internal/base/host"
	"rmq/internal/base/memory"
	"rmq/internal/server/certs"
	"rmq/internal/wire/codec"
)

// ServerOptions configure a [Server]. The zero value, with a Handler, suits a broker.
type ServerOptions struct {
	Name    string  // of its goroutines; "server"
	Handler Handler // nil answers every request with REQUEST_CODE_NOT_SUPPORTED

	MaxFrameBytes  int           // largest frame, its length word included; 16 MiB, which is also the most
	MaxUnsentBytes int64         // per connection, then it stops reading; 16 MiB
	MaxUnsentAll   int64         // of all connections; one whose bytes exceed half of it stops reading; 64 MiB
	MaxReading     int64         // of all requests that have arrived in part, then others wait; 64 MiB
	IdleTimeout    time.Duration // without a byte in either direction the connection is closed; 120 s
	SlowTimeout    time.Duration // likewise if the peer reads none of the queued bytes, or too few; 30 s
	CallTimeout    time.Duration // of calls to clients that name none; 3 s
	Tick           time.Duration // the precision of those times; 250 ms
	Logger         *slog.Logger

	// Memory takes the place of MaxUnsentAll and MaxReading, for a server that shares it with others. A broker sets it.
	Memory *memory.Budget

	TLS        *tls.Config // for connections that begin with a TLS handshake, on the same port; nil: they are refused
	RequireTLS bool        // connections without TLS are refused before a request is read
}

// EnsureDefaults fills what is zero.
func (o *ServerOptions) EnsureDefaults() {
	o.Name = cmp.Or(o.Name, "server")
	o.Handler = cmp.Or[Handler](o.Handler, refuser{})
	o.MaxFrameBytes = cmp.Or(o.MaxFrameBytes, codec.MaxFrameBytes)
	o.MaxUnsentBytes = cmp.Or(o.MaxUnsentBytes, 16<<20)
	o.MaxUnsentAll = cmp.Or(o.MaxUnsentAll, 64<<20)
	o.MaxReading = cmp.Or(o.MaxReading, 64<<20)
	o.IdleTimeout = cmp.Or(o.IdleTimeout, 120*time.Second)
	o.SlowTimeout = cmp.Or(o.SlowTimeout, 30*time.Second)
	o.CallTimeout = cmp.Or(o.CallTimeout, 3*time.Second)
	o.Tick = cmp.Or(o.Tick, 250*time.Millisecond)
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
}

// Validate returns every complaint.
func (o *ServerOptions) Validate() error {
	return errors.Join(
		checkFrame(o.MaxFrameBytes),
		positive("MaxUnsentBytes", o.MaxUnsentBytes),
		positive("MaxUnsentAll", o.MaxUnsentAll),
		positive("MaxReading", o.MaxReading),
		positive("IdleTimeout", o.IdleTimeout),
		positive("SlowTimeout", o.SlowTimeout),
		positive("CallTimeout", o.CallTimeout),
		positive("Tick", o.Tick),
		o.checkTLS(),
	)
}

func (o *ServerOptions) checkTLS() error {
	if o.RequireTLS && o.TLS == nil {
		return errors.New("RequireTLS without TLS: every connection would be rejected")
	}
	return nil
}

func checkFrame(n int) error {
	if n < 8 || n > codec.MaxFrameBytes {
		return fmt.Errorf("MaxFrameBytes is %d: peers accept 8 to %d", n, codec.MaxFrameBytes)
	}
	return nil
}

func positive[T int64 | time.Duration](name string, v T) error {
	if v <= 0 {
		return fmt.Errorf("%s is %v: must be above zero, or zero for the default", name, v)
	}
	return nil
}

// Server accepts connections and hands their requests to a [Handler]
// (org.apache.rocketmq.remoting.netty.NettyRemotingServer). Safe for concurrent use.
type Server struct {
	ep endpoint

	mu        sync.Mutex
	listeners []net.Listener
	stopped   bool
}

// NewServer returns a server that listens nowhere yet. It outlives ctx, so that requests under way can be answered:
// Shutdown or Close ends it.
func NewServer(ctx context.Context, o ServerOptions) (*Server, error) {
	o.EnsureDefaults()
	if err := o.Validate(); err != nil {
		return nil, err
	}
	if o.Memory == nil {
		o.Memory = memory.NewBudget(0, nil, nil)
		o.Memory.In = memory.NewFlow(o.MaxReading, nil)
		o.Memory.Out = memory.NewFlow(o.MaxUnsentAll, nil)
	}
	s := &Server{ep: endpoint{handler: o.Handler, log: o.Logger, limits: limits{
		maxFrame:    o.MaxFrameBytes,
		maxUnsent:   o.MaxUnsentBytes,
		memory:      o.Memory,
		idleTimeout: o.IdleTimeout,
		slowTimeout: o.SlowTimeout,
		callTimeout: o.CallTimeout,
		tick:        o.Tick,
		holdReaders: true,
		port:        certs.Port{Config: o.TLS, Required: o.RequireTLS},
	}}}
	s.ep.start(ctx, o.Name)
	return s, nil
}

// Listen accepts connections on addr, "host:port" where port 0 takes a free one, and returns the bound address. It may
// be called several times; [Conn.Listener] returns name for the connections of this call.
func (s *Server) Listen(name, addr string) (netip.AddrPort, error) {
	lc := net.ListenConfig{KeepAlive: -1}
	l, err := lc.Listen(s.ep.group.Context(), "tcp", addr)
	if err != nil {
		return netip.AddrPort{}, fmt.Errorf("listen as %s: %w", name, err)
	}
	return s.Accept(name, l)
}

// Accept accepts connections from l, which the server closes, under the name of a listener. It returns l's address.
func (s *Server) Accept(name string, l net.Listener) (netip.AddrPort, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopped {
		_ = l.Close() // never used
		return netip.AddrPort{}, ErrClosed
	}
	s.listeners = append(s.listeners, l)
	s.ep.group.Go("accept-"+name, func(ctx context.Context) error {
		s.accept(ctx, l, name)
		return nil
	})
	return addrPort(l.Addr()), nil
}

// accept takes connections in until l is closed. When the process has no descriptor left it waits for one.
func (s *Server) accept(ctx context.Context, l net.Listener, name string) {
	const most = time.Second
	pause := 5 * time.Millisecond
	for {
		nc, err := l.Accept()
		switch {
		case err == nil:
			pause = 5 * time.Millisecond
			s.serve(nc, name)
		case errors.Is(err, net.ErrClosed):
			return
		default:
			s.ep.log.Warn("connections cannot be accepted", "listener", name, "err", err, "pause", pause)
			select {
			case <-ctx.Done():
				return
			case <-time.After(pause):
			}
			pause = min(2*pause, most)
		}
	}
}

func (s *Server) serve(nc net.Conn, listener string) {
	places, err := host.SpareDescriptors(nc)
	if err == nil {
		places = sparesWithoutMemory
		err = s.ep.memory.Lacks(memory.Connection, "further clients")
	}
	switch {
	case err == nil:
		err = s.ServeConn(nc, listener)
	case places > 0:
		err = s.serveConn(nc, listener, false, &spare{shortage: err})
		s.ep.trimSpares(places)
	default:
		s.ep.countRejection()
		_ = nc.Close() // nothing was read or written
	}
	if err != nil {
		s.ep.logRejection(addrPort(nc.RemoteAddr()), err)
	}
}

// logRejection warns once a minute for each address, and not at all while the server closes.
func (e *endpoint) logRejection(peer netip.AddrPort, err error) {
	level := slog.LevelDebug
	if !errors.Is(err, ErrClosed) && e.told.Due("connection "+peer.Addr().String()) {
		level = slog.LevelWarn
	}
	e.log.Log(e.group.Context(), level, "connection rejected", "peer", peer, "err", err)
}

// CountRejectedConn adds a connection that the caller has accepted and then rejected to RefusedConns.
func (s *Server) CountRejectedConn() { s.ep.countRejection() }

// ServeConn serves a connection that the caller accepted, under the name of a listener. nc is closed in any case.
func (s *Server) ServeConn(nc net.Conn, listener string) error {
	return s.serveConn(nc, listener, false, nil)
}

// ServeInProcess is [Server.ServeConn] for a connection whose bytes never leave the process. RequireTLS does not apply.
func (s *Server) ServeInProcess(nc net.Conn, listener string) error {
	return s.serveConn(nc, listener, true, nil)
}

// Connect returns the client's end of a new connection within the process. The handler sees from as the address of its
// peer. RequireTLS does not apply.
func (s *Server) Connect(from net.Addr, listener string) (net.Conn, error) {
	near, far := newPipe(from)
	if err := s.ServeInProcess(far, listener); err != nil {
		return nil, errors.Join(err, near.Close())
	}
	return near, nil
}

func (s *Server) serveConn(nc net.Conn, listener string, inProcess bool, sp *spare) error {
	c, err := newConn(&s.ep, nc, listener)
	if err != nil {
		return errors.Join(err, nc.Close())
	}
	c.inProcess = inProcess
	c.spare = sp

	// Close takes this lock before it waits for the group, so Go cannot come too late.
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopped {
		return errors.Join(ErrClosed, nc.Close())
	}
	if err := s.ep.add(c); err != nil {
		return errors.Join(err, nc.Close())
	}
	s.ep.group.Go("conn", func(context.Context) error {
		s.ep.handler.Opened(c)
		c.run()
		return nil
	})
	return nil
}

// Limit puts l in force, for connections and requests to come. Without a call there are no such limits.
func (s *Server) Limit(l ClientLimits) {
	s.ep.maxConns.Store(int64(l.Conns))
	s.ep.maxRequests.Store(int64(l.Requests))
}

// Conns appends the open connections to dst.
func (s *Server) Conns(dst []*Conn) []*Conn { return s.ep.snapshot(dst) }

// Stats sums up what the server did.
func (s *Server) Stats() Stats { return s.ep.statistics() }

// Stop accepts no more connections and reads no more requests. Requests already served can still be answered.
func (s *Server) Stop() {
	s.mu.Lock()
	s.stopped = true
	for _, l := range s.listeners {
		_ = l.Close() // accept ends even if this fails
	}
	s.mu.Unlock()
	for _, c := range s.ep.snapshot(nil) {
		c.stop()
	}
}

// Quiet reports, after [Server.Stop], whether every request that was read has been handed to the [Handler].
func (s *Server) Quiet() bool {
	serving := func(c *Conn) bool { return !c.quiet() }
	return !slices.ContainsFunc(s.Conns(nil), serving)
}

// Shutdown is Stop, then Close as soon as the peers have received every queued answer. If ctx ends first, it closes
// then and also returns ctx's error. A handler that answers requests later than in Serve waits for them between Stop
// and Shutdown.
func (s *Server) Shutdown(ctx context.Context) error {
	s.Stop()
	ticker := time.NewTicker(2 * time.Millisecond)
	defer ticker.Stop()

	// Closing a connection with unread requests resets it, which discards the answers that are still under way.
	left := slices.DeleteFunc(s.Conns(nil), (*Conn).settled)
	var err error
	for err == nil && len(left) > 0 {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			err = fmt.Errorf("%d connections with responses in flight: %w", len(left), ctx.Err())
		}
		left = slices.DeleteFunc(left, (*Conn).settled)
	}
	return errors.Join(err, s.Close())
}

// Close closes everything at once and waits for the server's goroutines. It may be called more than once, but not from
// its Handler.
func (s *Server) Close() error {
	s.Stop()
	return s.ep.close()
}
