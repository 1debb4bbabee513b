package remoting

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"rmq/auth"
	"rmq/internal/server/certs"
	"rmq/internal/wire/codec"
)

// ClientOptions configure a [Client]; the zero value is usable.
type ClientOptions struct {
	Name    string  // of its goroutines; "client"
	Handler Handler // of requests from servers; nil answers them with REQUEST_CODE_NOT_SUPPORTED

	DialTimeout    time.Duration    // 3 s
	CallTimeout    time.Duration    // of calls that name none; 3 s
	IdleTimeout    time.Duration    // without a byte in either direction the connection is closed; 120 s
	SlowTimeout    time.Duration    // likewise if the server reads none of the queued bytes; 30 s
	MaxFrameBytes  int              // 16 MiB, which is also the most
	MaxUnsentBytes int64            // per connection, then calls fail with ErrBusy; 16 MiB
	Tick           time.Duration    // the precision of the timeouts of calls; 50 ms
	Credentials    auth.Credentials // requests are signed with them; none without an access key
	Logger         *slog.Logger

	TLS *tls.Config // of the connections that the client dials; nil: they are plain

	Dialer Dialer // nil: TCP
}

// Dialer makes connections, as [net.Dialer] does.
type Dialer interface {
	DialContext(ctx context.Context, network, addr string) (net.Conn, error)
}

// EnsureDefaults fills what is zero.
func (o *ClientOptions) EnsureDefaults() {
	o.Name = cmp.Or(o.Name, "client")
	o.Handler = cmp.Or[Handler](o.Handler, refuser{})
	o.MaxFrameBytes = cmp.Or(o.MaxFrameBytes, codec.MaxFrameBytes)
	o.DialTimeout = cmp.Or(o.DialTimeout, 3*time.Second)
	o.CallTimeout = cmp.Or(o.CallTimeout, 3*time.Second)
	o.IdleTimeout = cmp.Or(o.IdleTimeout, 120*time.Second)
	o.SlowTimeout = cmp.Or(o.SlowTimeout, 30*time.Second)
	o.MaxUnsentBytes = cmp.Or(o.MaxUnsentBytes, 16<<20)
	o.Tick = cmp.Or(o.Tick, 50*time.Millisecond)
	o.Dialer = cmp.Or[Dialer](o.Dialer, &net.Dialer{KeepAlive: -1})
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
}

// Validate returns every complaint.
func (o *ClientOptions) Validate() error {
	return errors.Join(
		checkFrame(o.MaxFrameBytes),
		positive("DialTimeout", o.DialTimeout),
		positive("MaxUnsentBytes", o.MaxUnsentBytes),
		positive("IdleTimeout", o.IdleTimeout),
		positive("SlowTimeout", o.SlowTimeout),
		positive("CallTimeout", o.CallTimeout),
		positive("Tick", o.Tick),
	)
}

// Client holds one connection per address, dialled when first needed and again after it was lost
// (org.apache.rocketmq.remoting.netty.NettyRemotingClient). Safe for concurrent use.
type Client struct {
	ep          endpoint
	dialTimeout time.Duration
	dialer      Dialer
	tls         *tls.Config

	mu     sync.Mutex
	peers  map[string]*peer
	closed bool
}

// peer is the connection to an address, or the attempt to get one.
type peer struct {
	ready chan struct{} // closed when conn or err is set
	conn  *Conn
	err   error
}

// NewClient returns a client without connections. It outlives ctx: Close ends it.
func NewClient(ctx context.Context, o ClientOptions) (*Client, error) {
	o.EnsureDefaults()
	if err := o.Validate(); err != nil {
		return nil, err
	}

	cl := &Client{
		dialTimeout: o.DialTimeout,
		dialer:      o.Dialer,
		tls:         o.TLS,
		peers:       map[string]*peer{},
		ep: endpoint{
			handler: o.Handler,
			log:     o.Logger,
			limits: limits{
				maxFrame:    o.MaxFrameBytes,
				maxUnsent:   o.MaxUnsentBytes,
				idleTimeout: o.IdleTimeout,
				slowTimeout: o.SlowTimeout,
				callTimeout: o.CallTimeout,
				tick:        o.Tick,
			},
			credentials: o.Credentials,
		},
	}
	cl.ep.start(ctx, o.Name)
	return cl, nil
}

// Conn returns the connection to addr ("host:port"; the name is resolved at each dial), made if there is none.
// Concurrent calls share one attempt, which DialTimeout bounds.
func (cl *Client) Conn(ctx context.Context, addr string) (*Conn, error) {
	cl.mu.Lock()
	if cl.closed {
		cl.mu.Unlock()
		return nil, ErrClosed
	}
	p := cl.peers[addr]
	if p == nil || p.lost() {
		p = &peer{ready: make(chan struct{})}
		cl.peers[addr] = p
		// The attempt is shared, so it runs under the client's context and outlives a caller that gives up.
		cl.ep.group.Go("dial", func(ctx context.Context) error {
			p.conn, p.err = cl.Dial(ctx, addr)
			close(p.ready)
			return nil
		})
	}
	cl.mu.Unlock()

	select {
	case <-p.ready:
		return p.conn, p.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// lost reports whether p is unusable: its dial has failed, or its connection is closed or about to be.
func (p *peer) lost() bool {
	select {
	case <-p.ready:
	default:
		return false
	}
	if p.err != nil {
		return true
	}
	p.conn.mu.Lock()
	defer p.conn.mu.Unlock()
	return p.conn.closed || p.conn.leaving
}

// Dial makes a connection of the caller's own, beside the shared one.
func (cl *Client) Dial(ctx context.Context, addr string) (*Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, cl.dialTimeout) // for the handshake of TLS too
	defer cancel()
	nc, err := cl.dialer.DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("connect to %s: %w", addr, err)
	}
	if cl.tls == nil {
		return cl.Attach(nc)
	}

	c, err := newConn(&cl.ep, nc, "")
	if err == nil {
		start := func(nc net.Conn) *tls.Conn {
			return tls.Client(nc, certs.ForServer(cl.tls, addr))
		}
		err = c.secure(ctx, nil, cl.dialTimeout, start)
	}
	if err != nil {
		_ = nc.Close() // the handshake may have closed it
		return nil, fmt.Errorf("connect to %s with TLS: %w", addr, certs.Explain(err))
	}
	return cl.start(c, nc)
}

// Attach makes a connection of nc, which the caller dialled. nc is closed after an error. [ClientOptions].TLS does not
// apply.
func (cl *Client) Attach(nc net.Conn) (*Conn, error) {
	c, err := newConn(&cl.ep, nc, "")
	if err != nil {
		return nil, errors.Join(err, nc.Close())
	}
	return cl.start(c, nc)
}

func (cl *Client) start(c *Conn, nc net.Conn) (*Conn, error) {
	if err := cl.run(c); err != nil {
		return nil, errors.Join(err, nc.Close())
	}
	return c, nil
}

// run starts c, and returns when its handler has been notified of it.
func (cl *Client) run(c *Conn) error {
	opened := make(chan struct{})
	// Close takes this lock before it waits for the group, so Go cannot come too late.
	cl.mu.Lock()
	if cl.closed || cl.ep.add(c) != nil {
		cl.mu.Unlock()
		return ErrClosed
	}
	cl.ep.group.Go("conn", func(context.Context) error {
		cl.ep.handler.Opened(c)
		close(opened)
		c.run()
		return nil
	})
	cl.mu.Unlock()
	<-opened
	return nil
}

// Call is [Conn.Call] on the shared connection to addr. A connection that turned out closed before anything was sent
// is replaced once.
func (cl *Client) Call(ctx context.Context, addr string, req *codec.Command) (*codec.Command, error) {
	for again := true; ; again = false {
		c, err := cl.Conn(ctx, addr)
		if err != nil {
			return nil, unsent(ctx, err)
		}
		resp, sent, err := c.call(ctx, req)
		if err == nil || sent {
			return resp, err
		}
		if !again || !errors.Is(err, ErrClosed) {
			return nil, unsent(ctx, err)
		}
	}
}

// Oneway is [Conn.Oneway] on the shared connection to addr.
func (cl *Client) Oneway(ctx context.Context, addr string, req *codec.Command) error {
	for again := true; ; again = false {
		c, err := cl.Conn(ctx, addr)
		if err != nil {
			return err
		}
		err = c.Oneway(req)
		if err != nil && again && errors.Is(err, ErrClosed) {
			continue
		}
		return err
	}
}

// Stats sums up what the client did.
func (cl *Client) Stats() Stats { return cl.ep.statistics() }

// Close closes all connections and waits for the client's goroutines; outstanding calls end with [ErrClosed]. It may
// be called more than once, but not from Done or a Handler.
func (cl *Client) Close() error {
	cl.mu.Lock()
	cl.closed = true
	cl.mu.Unlock()
	return cl.ep.close()
}
