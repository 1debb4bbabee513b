package namesrv

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"rmq/internal/base/host"
	"rmq/internal/base/run"
	"rmq/internal/base/vfs"
	"rmq/internal/server/certs"
	"rmq/internal/server/health"
	"rmq/internal/server/reach"
	"rmq/internal/server/witness"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// maxBatch bounds the number of changes that share one write to the disk.
const maxBatch = 1024

// Options configure a [NameServer].
type Options struct {
	Settings *Settings
	// ConfigFile receives the changes made at run time; "": Config.ConfigStorePath.
	ConfigFile string
	// Changed is called with the configuration after a change at run time. It may be nil and must not block.
	Changed func(c *Config)
	// Missing is called when a client asks for a topic without a route, which is then looked up again. It may be nil. It
	// delays the other requests of that client.
	Missing func(topic string)
	// Audience returns further addresses that are served without a user or the node secret. It may be nil.
	Audience func() *reach.Policy
	// Guarded reports whether brokers require users. Other hosts then register only with the node secret, or from
	// anonymousAdminFrom. It may be nil.
	Guarded func() bool
	FS      vfs.FS       // nil: the real one
	Logger  *slog.Logger // nil: none
	// Listen opens the ports; nil: TCP. For tests.
	Listen func(ctx context.Context, addr string) (net.Listener, error)
}

// NameServer answers the requests of brokers, clients and tools (org.apache.rocketmq.namesrv.NamesrvController).
//
// A request is answered on the goroutine that reads its connection, unless it changes a file. Goroutines:
// namesrv/scan, which removes silent brokers, namesrv/writer, which changes files, and those of the
// [remoting.Server].
type NameServer struct {
	log        *slog.Logger
	fs         vfs.FS
	configFile string
	changed    func(*Config)
	missing    func(topic string)
	audience   func() *reach.Policy
	guarded    func() bool

	settings    atomic.Pointer[Settings]
	configuring sync.Mutex // one change of settings at a time
	routes      *RouteInfoManager
	kv          *KVConfigManager
	users       *users
	witness     *witness.Witness
	denials     run.Seldom // limits how often a denial is logged
	metrics     *metrics
	tls         certs.Port
	list        health.List
	probed      atomic.Pointer[[]health.Condition]

	group   *run.Group
	server  *remoting.Server
	addr    netip.AddrPort
	jobs    chan job
	ready   time.Time // route requests are refused before this time
	stopped atomic.Bool
	seed    [16]byte // of the nonces
}

// job is a request that waits for the disk.
type job struct {
	conn  *remoting.Conn
	req   *codec.Command
	audit func(resp *codec.Command) // nil: it is not logged
}

// Start makes a name server that listens. It runs until [NameServer.Shutdown]. Errors: the address is
// in use, the file of key-value pairs is damaged beyond its .bak.
func Start(ctx context.Context, o Options) (*NameServer, error) {
	n, err := build(ctx, o)
	if err != nil {
		return nil, err
	}

	c := o.Settings.Get()
	n.addr, err = n.listen(ctx, o, listenerMain, "listenPort", c.ListenPort)
	if err == nil && c.ExternalListenPort != 0 {
		_, err = n.listen(ctx, o, listenerExternal, "externalListenPort", c.ExternalListenPort)
	}
	if err != nil {
		return nil, errors.Join(err, n.Shutdown(ctx))
	}
	return n, nil
}

// Names of the listeners.
const (
	listenerMain     = "namesrv"
	listenerExternal = "external"
)

// listen accepts connections on the port that key sets, and returns the bound address.
func (n *NameServer) listen(ctx context.Context, o Options, name, key string, port int) (bound netip.AddrPort, err error) {
	addr := net.JoinHostPort(o.Settings.Get().BindAddress, strconv.Itoa(port))
	err = run.AfterKill(ctx, host.IsAddrInUse, func() (err error) {
		if o.Listen == nil {
			bound, err = n.server.Listen(name, addr)
			return err
		}
		l, err := o.Listen(ctx, addr)
		if err == nil {
			bound, err = n.server.Accept(name, l)
		}
		return err
	})
	if err != nil {
		return bound, &run.ListenError{Err: err, Host: "bindAddress", Port: key}
	}
	n.log.Info("listening", "addr", bound, "listener", name)
	return bound, nil
}

// build makes a name server that does not listen yet.
func build(ctx context.Context, o Options) (*NameServer, error) {
	o.FS = cmp.Or(o.FS, vfs.OS)
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	for code, r := range processors {
		if !r.right.Valid() {
			panic(fmt.Sprintf("BUG: nothing says who may send request %s", code))
		}
	}

	c := o.Settings.Get()
	kv, err := LoadKVConfig(o.FS, c.KVConfigPath, o.Logger)
	if err != nil {
		return nil, fmt.Errorf("load kvConfigPath: %w", err)
	}
	n := &NameServer{
		log:        o.Logger,
		fs:         o.FS,
		configFile: o.ConfigFile,
		changed:    o.Changed,
		missing:    o.Missing,
		audience:   o.Audience,
		guarded:    o.Guarded,
		routes:     NewRouteInfoManager(o.Logger, time.Now),
		kv:         kv,
		witness:    witness.New(),
		metrics:    newMetrics(),
		group:      run.New(context.WithoutCancel(ctx), "namesrv"),
		jobs:       make(chan job, c.DefaultQueue),
		ready:      time.Now(),
	}
	n.routes.servesExternal = c.ExternalListenPort != 0
	n.settings.Store(o.Settings)
	current := func() *Config {
		return n.settings.Load().Get()
	}
	if n.users, err = loadUsers(o.FS, current, o.Logger); err != nil {
		return nil, err
	}
	_, _ = rand.Read(n.seed[:]) // never fails
	n.configFile = cmp.Or(n.configFile, c.ConfigStorePath)

	// Right after a start, routes would lack the brokers that have not registered again yet.
	if c.NeedWait {
		n.ready = n.ready.Add(c.WaitFor)
	}

	if n.tls, err = c.ServerTLS(o.Logger); err != nil {
		return nil, err
	}
	n.server, err = remoting.NewServer(n.group.Context(), remoting.ServerOptions{
		Name:          "namesrv",
		Handler:       (*handler)(n),
		IdleTimeout:   c.ConnectionMaxIdle,
		Logger:        o.Logger,
		MaxFrameBytes: int(c.MaxFrameBytes),
		TLS:           n.tls.Config,
		RequireTLS:    n.tls.Required,
	})
	if err != nil {
		return nil, err
	}
	n.server.Limit(remoting.ClientLimits{Conns: c.MaxConns, Requests: c.MaxRequests})

	n.group.Go("scan", n.scan)
	n.group.Go("health", n.probe)
	n.group.Go("writer", n.write)
	return n, nil
}

// Users returns the users who may send requests when authentication is on.
func (n *NameServer) Users() *acl.Table {
	return n.users.Table()
}

// Addr returns the address on which the name server listens.
func (n *NameServer) Addr() netip.AddrPort { return n.addr }

// Shutdown stops taking requests, answers those it has, and closes all connections. When ctx ends, it gives up the
// requests that still wait for the disk.
func (n *NameServer) Shutdown(ctx context.Context) error {
	if n.stopped.Swap(true) {
		return n.group.Wait()
	}
	n.server.Stop()

	// Keep the connections open until the writer has answered the queued requests.
	t := time.NewTicker(5 * time.Millisecond)
	defer t.Stop()
	var late error
	for late == nil && n.metrics.waiting.Load() > 0 {
		select {
		case <-t.C:
		case <-ctx.Done():
			late = fmt.Errorf("%d requests got no response: %w", n.metrics.waiting.Load(), ctx.Err())
		}
	}

	err := n.server.Shutdown(ctx)
	n.group.Cancel()
	return errors.Join(late, err, n.group.Wait())
}

// scan removes silent brokers and closes the connections that they last used.
func (n *NameServer) scan(ctx context.Context) error {
	interval := n.settings.Load().Get().ScanInterval
	for range run.Ticks(ctx, interval) {
		for _, g := range n.routes.Expire() {
			if c, ok := g.Owner.(*remoting.Conn); ok {
				_ = c.Close() // it may be closed already
			}
		}
	}
	return nil
}

// write serves the queued jobs in order. Consecutive changes of key-value pairs share one write to the disk.
func (n *NameServer) write(ctx context.Context) error {
	var batch []job
	for {
		select {
		case <-ctx.Done():
			return nil
		case j := <-n.jobs:
			batch = append(batch[:0], j)
		}
		for more := true; more && len(batch) < maxBatch; {
			select {
			case j := <-n.jobs:
				batch = append(batch, j)
			default:
				more = false
			}
		}
		n.writeBatch(batch)
		clear(batch)
	}
}

// writeBatch serves jobs in order and answers each of them. Only the writer calls it.
func (n *NameServer) writeBatch(batch []job) {
	var pairs []job
	var changes []KVChange
	flush := func() {
		err := n.kv.Apply(changes)
		for i, j := range pairs {
			if err == nil {
				c := changes[i]
				n.log.Info("key-value pair changed",
					"namespace", c.Namespace, "key", c.Key, "value", c.Value, "deleted", c.Delete,
					"by", j.conn.RemoteAddr())
			}
			n.answerLate(j, n.done(j.req, err))
		}
		pairs = pairs[:0]
		changes = changes[:0]
	}

	for _, j := range batch {
		code := codec.RequestCode(j.req.Code)
		if code == codec.RequestUpdateNameServerConfig {
			// Requests take effect in the order of their arrival, so write the earlier pairs first.
			flush()
			n.configure(j)
			continue
		}
		if code == codec.RequestWipeWritePermOfBroker || code == codec.RequestAddWritePermOfBroker {
			n.passOn(j)
			continue
		}
		if code >= codec.RequestAuthCreateUser {
			flush()
			n.answerLate(j, n.answerUsers(j.conn, j.req))
			continue
		}
		change, err := kvChange(j.req)
		if err != nil {
			n.answerLate(j, refuse(j.req, err))
			continue
		}
		pairs = append(pairs, j)
		changes = append(changes, change)
	}
	flush()
}

// configure serves a change of the configuration. A panic costs that request.
func (n *NameServer) configure(j job) {
	defer func() {
		if p := recover(); p != nil {
			j.conn.Panicked(j.req, p)
			n.metrics.waiting.Add(-1)
		}
	}()
	n.answerLate(j, n.updateConfig(j))
}

// done returns the answer to a request that ended with err, which may be nil.
func (n *NameServer) done(req *codec.Command, err error) *codec.Command {
	if err != nil {
		n.log.Error("a request failed", "request", codec.RequestCode(req.Code), "err", err)
		return refuse(req, err)
	}
	return codec.NewResponse(req, protocol.ResponseSuccess, "")
}

// answerLate sends the answer to a job from the writer's goroutine.
func (n *NameServer) answerLate(j job, resp *codec.Command) {
	if j.audit != nil {
		j.audit(resp)
	}
	n.metrics.served(j.req, resp)
	j.conn.Reply(j.req, resp)
	j.conn.Flush()
	n.metrics.waiting.Add(-1)
}

// later queues a request for the writer, or refuses it if the queue is full.
func (n *NameServer) later(c *remoting.Conn, req *codec.Command) *codec.Command {
	n.metrics.waiting.Add(1)
	j := job{
		conn:  c,
		req:   req.Clone(),
		audit: c.State().(*session).audit,
	}
	select {
	case n.jobs <- j:
		return nil
	default:
		n.metrics.waiting.Add(-1)
		remark := fmt.Sprintf(
			"[REJECTREQUEST]%d changes wait for the disk, the most is defaultThreadPoolQueueCapacity: try again",
			cap(n.jobs))
		return codec.NewResponse(req, protocol.ResponseSystemBusy, remark)
	}
}

// handler is the NameServer as connections see it. It implements [remoting.Handler].
type handler NameServer

func (h *handler) Opened(c *remoting.Conn) {
	user := acl.Session{From: c.RemoteAddr().Addr()}
	if isExternal(c) {
		user.From = acl.Hidden
	}
	c.SetState(&session{user: user})
}

func (h *handler) Serve(c *remoting.Conn, req *codec.Command) {
	n := (*NameServer)(h)
	r, ok := processors[codec.RequestCode(req.Code)]
	if !ok {
		r.process = (*NameServer).unsupported
	}
	if ok {
		if no := n.denies(c, &r.right, req); no != nil {
			n.deny(c, req, no)
			return
		}
	}

	// Route requests are by far the most frequent, and are not audited.
	s := c.State().(*session)
	s.audit = nil
	if codec.RequestCode(req.Code) != codec.RequestGetRouteInfoByTopic {
		s.audit = s.user.Audit(n.log, &r.right, c.RemoteAddr(), req)
	}

	if resp := r.process(n, c, req); resp != nil {
		if s.audit != nil {
			s.audit(resp)
		}
		n.metrics.served(req, resp)
		c.Reply(req, resp)
	}
}

// deny refuses a request whose sender may not send it.
func (n *NameServer) deny(c *remoting.Conn, req *codec.Command, no *acl.Refusal) {
	denial := c.RemoteAddr().Addr().String() + no.Remark
	if n.denials.Due(denial) {
		n.log.Warn("access denied",
			"request", codec.RequestCode(req.Code), "peer", c.RemoteAddr(),
			"broker", req.GetString("brokerName"), "why", no.Why)
	}
	resp := codec.NewResponse(req, protocol.ResponseNoPermission, no.Remark)
	n.metrics.served(req, resp)
	c.Reply(req, resp)
}

func (h *handler) Drained(*remoting.Conn) {}

// Closed implements [remoting.Handler]. It removes the brokers that last used the connection.
func (h *handler) Closed(c *remoting.Conn, _ error) {
	n := (*NameServer)(h)
	if *peerOf(c) == aBroker && !n.stopped.Load() {
		n.routes.OwnerClosed(c)
	}
}
