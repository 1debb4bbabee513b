package register

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/broker/core/conf"
	"rmq/internal/broker/core/env"
	"rmq/internal/broker/core/lead"
	"rmq/internal/broker/core/metadata"
	"rmq/internal/server/health"
	"rmq/internal/server/reach"
	"rmq/internal/server/witness"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/internal/wire/retire"
	"rmq/remoting/protocol"
)

// Times of the registrar.
const (
	registerRetry   = 250 * time.Millisecond // after a name server could not be reached
	beatPeriod      = time.Second            // of heartbeats to name servers, in a mode with failover
	resolvePeriod   = 120 * time.Second
	resolveRetry    = time.Second
	unregisterLimit = 3 * time.Second
)

// plainRegisterBytes is the largest registration that is sent uncompressed.
const plainRegisterBytes = codec.MaxFrameBytes / 2

// leastTopicBytes is less than any topic takes in a plain registration.
const leastTopicBytes = 100

// Registrar registers the broker at all name servers (org.apache.rocketmq.broker.out.BrokerOuterAPI). Each has a
// goroutine of its own, which registers the broker after it has connected, every registerPeriod, and whenever a topic
// changes. It replaces a broken connection at once, so that a name server that comes back empty has the broker within
// a second. Host names are resolved again every two minutes and whenever a name server is lost. A name with several
// addresses counts as several name servers.
type Registrar struct {
	Conf func() *conf.Config
	// Identity returns the current broker id, and the epoch that data versions carry.
	Identity func() (id, epoch int64)
	Topics   *metadata.TopicConfigManager
	// orders is called with the order configuration.
	orders func(table map[string]string)
	// Answered is called with each answer of a name server. It may be nil.
	Answered func(resp *codec.Command)
	// Way reports whether producers may send to the leader by way of this node. It may be nil.
	Way func() bool
	// Yielded reports whether this node has just handed the lead over. It may be nil.
	Yielded func() bool
	// Foreign reports whether this node has the messages of another raft group, and must not be in routes. It may be nil.
	Foreign func() bool
	// status returns the present state of the log. It may be nil.
	status func() lead.Role
	meta   *metadata.Service // may be nil

	rival  atomic.Pointer[rival] // nil while the name is this node's
	absent atomic.Pointer[rival] // the holder of the name that did not respond when this node took it
	file   rivalFile
	logged run.Seldom

	tls    *tls.Config     // nil: plain text
	dialer remoting.Dialer // nil: TCP
	Log    *slog.Logger
	Lookup func(ctx context.Context, host string) ([]string, error)

	handler remoting.Handler // of requests from name servers

	client *remoting.Client
	group  *run.Group
	Lost   chan struct{} // a name server does not answer: resolve again

	mu      sync.Mutex
	targets map[string]*nameServer // by ip:port
	started time.Time              // when start was called
	listed  bool                   // the names have been resolved once, so targets is complete
	unknown error                  // of the last look-up that has failed
	change  int64                  // number of the last change
	told    chan struct{}          // closed and replaced when a registration has succeeded or failed
}

// nameServer is the state of the registration at one name server.
type nameServer struct {
	addr   string
	cancel context.CancelFunc
	kick   chan struct{} // wakes the session when there are changes to register
	beats  bool          // it takes part in failovers, and needs heartbeats to notice soon when this host is gone
	// ignores is true if the last response lacked the external address. Only the session uses it.
	ignores bool

	// Under Registrar.mu.
	asked      time.Time                        // first registration on the present connection; zero: none yet
	registered bool                             // a registration on that connection has succeeded
	failure    error                            // why the last session ended
	told       int64                            // number of the last change that it has
	changed    map[string]*protocol.TopicConfig // topics that are yet to be sent
	all        bool                             // it needs a full registration
}

// Start registers with all name servers in parallel and goes on doing so until ctx of the group ends.
func (r *Registrar) Start(ctx context.Context) error {
	client, err := remoting.NewClient(context.WithoutCancel(ctx), remoting.ClientOptions{
		Name:        "broker-outer",
		Handler:     r.handler,
		Dialer:      r.dialer,
		TLS:         r.tls,
		Credentials: r.Conf().Node(),
		Logger:      r.Log,
	})
	if err != nil {
		return err
	}
	r.client = client

	// Topics may change already, and Changed reads these fields.
	r.mu.Lock()
	r.targets = map[string]*nameServer{}
	r.started = time.Now()
	r.told = make(chan struct{})
	r.Lost = make(chan struct{}, 1)
	r.mu.Unlock()

	if r.Lookup == nil {
		r.Lookup = net.DefaultResolver.LookupHost
	}
	r.group = run.New(context.WithoutCancel(ctx), "register")
	r.group.Go("resolve", r.resolveAlways)
	return nil
}

// Stop unregisters the broker at all name servers, in parallel and for a few seconds at most.
func (r *Registrar) Stop(ctx context.Context) error {
	r.group.Cancel()
	err := r.group.Wait()

	ctx, cancel := context.WithTimeout(ctx, unregisterLimit)
	defer cancel()
	g := run.New(ctx, "unregister")
	r.mu.Lock()
	for _, t := range r.targets {
		if !t.asked.IsZero() {
			g.Go(t.addr, func(ctx context.Context) error {
				return r.unregister(ctx, t.addr)
			})
		}
	}
	r.mu.Unlock()
	return errors.Join(err, g.Wait(), r.client.Close())
}

// resolveAlways calls resolve periodically, and whenever a name server is lost.
func (r *Registrar) resolveAlways(ctx context.Context) error {
	for {
		next := resolvePeriod
		if !r.resolve(ctx) {
			next = resolveRetry
		}
		if !run.Sleep(ctx, next, r.Lost) {
			return nil
		}
	}
}

// resolve resolves the names and starts and stops targets to match. It returns false if a name could
// not be resolved.
func (r *Registrar) resolve(ctx context.Context) bool {
	want := map[string]bool{}
	all := true
	for _, addr := range r.Conf().NamesrvAddr {
		addrs, ok := r.resolveOne(ctx, addr)
		all = all && ok
		for _, a := range addrs {
			want[a] = true
		}
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	if ctx.Err() != nil {
		return true
	}
	// After a failed look-up, want has all present targets. So an outage of DNS drops no name server.
	for addr, t := range r.targets {
		if want[addr] {
			continue
		}
		r.Log.Info("name server no longer in use", "addr", addr)
		t.cancel()
		delete(r.targets, addr)
		if t.asked.IsZero() {
			continue
		}
		r.group.Go("unregister", func(ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, unregisterLimit)
			defer cancel()
			if err := r.unregister(ctx, addr); err != nil {
				r.Log.Warn("a name server that is no longer in use knows this broker until it forgets it",
					"addr", addr, "err", err)
			}
			return nil
		})
	}

	for addr := range want {
		if r.targets[addr] == nil {
			ctx, cancel := context.WithCancel(ctx)
			t := &nameServer{
				addr:    addr,
				cancel:  cancel,
				kick:    make(chan struct{}, 1),
				changed: map[string]*protocol.TopicConfig{},
			}
			r.targets[addr] = t
			r.group.Go(addr, func(context.Context) error {
				return r.keep(ctx, t)
			})
		}
	}
	r.listed = true
	r.announce()
	return all
}

// resolveOne returns the addresses of one host:port; after a failed look-up, all that are in use.
func (r *Registrar) resolveOne(ctx context.Context, addr string) (addrs []string, ok bool) {
	host, port, err := net.SplitHostPort(addr)
	if err == nil && net.ParseIP(host) != nil {
		return []string{addr}, true
	}
	if err == nil {
		var ips []string
		if ips, err = r.Lookup(ctx, host); err == nil {
			for _, ip := range ips {
				addrs = append(addrs, net.JoinHostPort(ip, port))
			}
			return addrs, true
		}
	}

	if ctx.Err() == nil {
		r.Log.Warn("the name of a name server cannot be resolved", "addr", addr, "err", err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.unknown = fmt.Errorf("%s: %w", addr, err)
	return slices.Collect(maps.Keys(r.targets)), false
}

// keep keeps the broker registered at one name server, and reconnects after a failure.
func (r *Registrar) keep(ctx context.Context, t *nameServer) error {
	reported := false // the present outage has been logged
	for {
		err := r.session(ctx, t, func() {
			reported = false
		})
		select {
		case <-ctx.Done():
			return nil
		default:
		}

		// The next session begins with a full registration, so single changes need not be kept.
		r.mu.Lock()
		t.asked = time.Time{}
		t.registered = false
		t.failure = err
		clear(t.changed)
		r.announce()
		r.mu.Unlock()

		if !reported && !errors.Is(err, errForeign) && !errors.Is(err, errNameTaken) {
			r.Log.Warn("no connection to a name server, trying again", "addr", t.addr, "err", err)
			reported = true
		}
		pause := registerRetry
		if errors.Is(err, codec.ErrTooLarge) {
			// The table takes long to encode, and does not get smaller by itself.
			pause = r.Conf().RegisterPeriod
		}
		run.Wake(r.Lost)
		if !run.Sleep(ctx, pause, nil) {
			return nil
		}
	}
}

// session registers over one connection until that breaks. It calls ok after the first registration.
func (r *Registrar) session(ctx context.Context, t *nameServer, ok func()) error {
	if r.foreign() {
		return errForeign
	}
	conn, err := r.client.Conn(ctx, t.addr)
	if err != nil {
		return err
	}
	if err := r.bind(ctx, conn); err != nil {
		return err
	}
	if err := r.awaitName(ctx, conn, t); err != nil {
		return err
	}
	if err := r.registerAll(ctx, t, conn); err != nil {
		return err
	}
	ok()
	r.Log.Info("registered", "nameServer", t.addr)

	var watcher sync.WaitGroup
	defer watcher.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	watcher.Go(func() { r.watchName(ctx, conn) })

	period := r.Conf().RegisterPeriod
	tick := time.NewTicker(period)
	defer tick.Stop()
	beat := time.NewTicker(beatPeriod)
	defer beat.Stop()
	for {
		err = nil // forget a refusal from the last round

		// The period can change at run time.
		if now := r.Conf().RegisterPeriod; now != period {
			period = now
			tick.Reset(period)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-conn.Done():
			return remoting.ErrClosed
		case <-tick.C:
			if r.Conf().ForceRegister || r.Outdated(ctx, conn) {
				err = r.registerAll(ctx, t, conn)
			}
		case <-t.kick:
			err = r.registerChanged(ctx, t, conn)
		case <-beat.C:
			if r.foreign() {
				return r.withdraw(ctx, t.addr, errForeign)
			}
			if r.rival.Load() != nil {
				return r.withdraw(ctx, t.addr, errNameTaken)
			}
			if t.beats {
				err = r.heartbeat(conn)
			}
		}

		// A refusal leaves the connection intact, so the session goes on.
		if errors.As(err, new(*protocol.RemoteError)) {
			r.Log.Error("name server rejects the registration", "addr", t.addr, "err", err)
		} else if err != nil {
			return err
		}
	}
}

var errForeign = errors.New("this member stays out of routes while its log has another origin")

func (r *Registrar) foreign() bool {
	return r.Foreign != nil && r.Foreign()
}

// withdraw ends a session with why. Consumers would read from this node whenever the leader is away.
func (r *Registrar) withdraw(ctx context.Context, addr string, why error) error {
	ctx, cancel := context.WithTimeout(ctx, unregisterLimit)
	defer cancel()
	if err := r.unregister(ctx, addr); err != nil {
		return err
	}
	return why
}

// bind protects signed requests to a name server against replay on another connection. Apache's name servers do not
// support it.
func (r *Registrar) bind(ctx context.Context, conn *remoting.Conn) error {
	if r.Conf().Node().AccessKey == "" {
		return nil
	}
	resp, err := conn.Call(ctx, codec.NewRequest(codec.RequestGetNonce))
	if err != nil {
		return err
	}
	conn.SignFor(resp.GetString("nonce"))
	return nil
}

// request returns a request with a header that names this broker.
func (r *Registrar) request(code codec.RequestCode, id int64) *codec.Command {
	c := r.Conf()
	return codec.RequestWith(code, &codec.BrokerHeader{
		BrokerName:  c.BrokerName,
		BrokerAddr:  c.Address(c.BrokerIP1, c.ListenPort),
		ClusterName: c.BrokerClusterName,
		BrokerID:    id,
	})
}

// Outdated reports whether a name server has an old version of the topics. The request also counts as a heartbeat.
func (r *Registrar) Outdated(ctx context.Context, conn *remoting.Conn) bool {
	id, epoch := r.Identity()
	req := r.request(codec.RequestQueryDataVersion, id)
	version := r.Topics.DataVersion()
	version.StateVersion = epoch
	req.Body = codec.EncodeBody(version)

	ctx, cancel := context.WithTimeout(ctx, r.Conf().RegisterTimeout)
	defer cancel()
	resp, err := conn.Call(ctx, req)
	if err != nil || resp.Err() != nil {
		return true
	}
	return resp.GetString("changed") != "false"
}

// heartbeat renews the registration without sending the topics. It also shows a node whose name is taken to mqadmin health.
func (r *Registrar) heartbeat(conn *remoting.Conn) error {
	c := r.Conf()
	req := codec.RequestWith(codec.RequestBrokerHeartbeat, &codec.BrokerHeartbeatHeader{
		ClusterName: c.BrokerClusterName,
		BrokerAddr:  c.Address(c.BrokerIP1, c.ListenPort),
		BrokerName:  c.BrokerName,
	})
	if r.rival.Load() != nil {
		req.Add(health.ExtNameTaken, "true")
	}
	return conn.Oneway(req)
}

// registerAll sends all topics.
func (r *Registrar) registerAll(ctx context.Context, t *nameServer, conn *remoting.Conn) error {
	r.mu.Lock()
	upTo := r.change
	clear(t.changed)
	t.all = false
	if t.asked.IsZero() {
		t.asked = time.Now()
	}
	r.mu.Unlock()

	topics, version := r.Topics.Snapshot()
	return r.register(ctx, t, conn, topics, version, upTo, false)
}

// registerChanged sends the topics that the name server does not have yet. The name server adds them to
// the others.
func (r *Registrar) registerChanged(ctx context.Context, t *nameServer, conn *remoting.Conn) error {
	r.mu.Lock()
	upTo := r.change
	all := t.all
	topics := slices.Collect(maps.Values(t.changed))
	clear(t.changed)
	r.mu.Unlock()

	if !all {
		deleted := func(c *protocol.TopicConfig) bool {
			return r.Topics.Get(c.TopicName) == nil
		}
		topics = slices.DeleteFunc(topics, deleted)
		err := r.register(ctx, t, conn, topics, r.Topics.DataVersion(), upTo, true)
		if !errors.As(err, new(*protocol.RemoteError)) {
			return err
		}
		// The name server refuses the partial registration: send a full one.
	}
	return r.registerAll(ctx, t, conn)
}

// register sends topics to one name server, which then has all changes up to the number upTo. With partial, the name
// server keeps its other topics.
func (r *Registrar) register(
	ctx context.Context,
	t *nameServer,
	conn *remoting.Conn,
	topics []*protocol.TopicConfig,
	version protocol.DataVersion,
	upTo int64,
	partial bool,
) error {
	c := r.Conf()
	id, epoch := r.identityAt(ctx, conn)

	var body codec.RegisterBrokerBody
	body.FilterServerList = []string{}
	w := &body.TopicConfigSerializeWrapper
	w.DataVersion = version
	w.DataVersion.StateVersion = epoch
	w.TopicConfigTable = make(map[string]*protocol.TopicConfig, len(topics))
	mask := ^int32(0)
	if c.BrokerPermission != int(protocol.PermRead|protocol.PermWrite) {
		mask = int32(c.BrokerPermission)
	}
	if r.Topics.Retired() || r.meta != nil && r.meta.Closed() {
		mask &^= protocol.PermWrite
	}
	for _, topic := range topics {
		if topic.Perm&mask != topic.Perm {
			masked := *topic
			masked.Perm &= mask
			topic = &masked
		}
		w.TopicConfigTable[topic.TopicName] = topic
	}

	// Skip the plain form if it is certain to be too large.
	req := codec.NewRequest(codec.RequestRegisterBroker)
	var err error
	large := len(topics)*leastTopicBytes > plainRegisterBytes
	if !large {
		if req.Body, err = codec.EncodeRegisterBroker(&body, false); err != nil {
			return err
		}
	}
	// A table that fills a frame is compressed, to a tenth or so. Smaller ones are not, because the compressed form
	// lacks the system flags of topics.
	compressed := large || len(req.Body) > plainRegisterBytes
	if compressed {
		if req.Body, err = codec.EncodeRegisterBroker(&body, true); err != nil {
			return err
		}
	}

	h := codec.RegisterBrokerHeader{
		BrokerName:   c.BrokerName,
		BrokerAddr:   c.Address(c.BrokerIP1, c.ListenPort),
		ClusterName:  c.BrokerClusterName,
		HAServerAddr: c.Address(c.BrokerIP2, c.HAListenPort),
		BrokerID:     id,
		BodyCRC32:    codec.BodyCRC(req.Body),
		Compressed:   compressed,
		// False, but present: only then do name servers take topics from a slave whose master is away.
		EnableActingMaster: new(bool),
		ExternalAddress:    c.ExternalAddress,
		ZoneName:           c.ZoneName,
	}
	if partial {
		h.Partial = &partial
	}
	if r.Way != nil && c.FailsOver() {
		way := r.Way()
		h.WriteForwarding = &way
	}
	codec.EncodeExt(req, &h)
	if c.AnyID() {
		req.Add(witness.ExtAnyID, "true")
	}
	served := reach.Everyone
	if !c.Authentication {
		served = strings.Join(c.Served(), ";")
	}
	req.Add(reach.Key, served)
	req.Add(retire.ExtStored, "true")
	req.Add(retire.ExtRetired, strconv.FormatBool(r.Topics.Retired()))

	ctx, cancel := context.WithTimeout(ctx, c.RegisterTimeout)
	defer cancel()
	resp, err := conn.Call(ctx, req)
	if err == nil {
		err = resp.Err()
	}
	if err != nil {
		return fmt.Errorf("register with %s: %w", t.addr, err)
	}

	t.beats = resp.GetString("writeForwarding") != ""
	ignores := c.ExternalAddress != "" && resp.GetString("externalAddress") != c.ExternalAddress
	if ignores && !t.ignores {
		r.Log.Warn("name server ignores externalAddress: its clients get the internal address",
			"addr", t.addr, "fix", "set externalListenPort there; Apache's name servers have no such key")
	}
	t.ignores = ignores

	r.mu.Lock()
	t.registered = true
	t.told = max(t.told, upTo)
	r.announce()
	r.mu.Unlock()

	if r.Answered != nil {
		r.Answered(resp)
	}
	if len(resp.Body) > 0 && r.orders != nil {
		var kv codec.KVTable
		if err := codec.DecodeBody(resp.Body, &kv); err != nil {
			r.Log.Warn("the order configuration of a name server cannot be read", "addr", t.addr, "err", err)
		} else {
			r.orders(kv.Table)
		}
	}
	return nil
}

// unregister removes the broker from the name server at addr.
func (r *Registrar) unregister(ctx context.Context, addr string) error {
	id, _ := r.Identity()
	req := r.request(codec.RequestUnregisterBroker, id)
	if r.meta != nil && r.meta.Retiring() {
		req.Add(retire.ExtRetired, "true")
	}

	conn, err := r.client.Conn(ctx, addr)
	if err == nil {
		err = r.bind(ctx, conn) // the connection may be new
	}
	var resp *codec.Command
	if err == nil {
		r.identityAt(ctx, conn) // for its wait
		resp, err = conn.Call(ctx, req)
	}
	if err == nil {
		err = resp.Err()
	}
	if err != nil {
		return fmt.Errorf("unregister at %s, which will notice by itself: %w", addr, err)
	}
	return nil
}

// announce wakes the calls of Changed that wait for registrations. Called with mu held.
func (r *Registrar) announce() {
	close(r.told)
	r.told = make(chan struct{})
}

// Resolve triggers a new look-up of the name servers' addresses.
func (r *Registrar) Resolve() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.Lost != nil {
		run.Wake(r.Lost)
	}
}

// Reregister sends a full registration to all name servers without waiting for them. It is for a broker whose id or
// epoch has changed.
func (r *Registrar) Reregister() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.change++
	for _, t := range r.targets {
		t.all = true
		run.Wake(t.kick)
	}
}

// Changed registers added or changed topics at the name servers. An empty list means all topics, as after a deletion.
// It waits until the reachable name servers have them, or a second at most.
func (r *Registrar) Changed(ctx context.Context, topics []*protocol.TopicConfig) {
	if len(r.Conf().NamesrvAddr) == 0 {
		return
	}

	r.mu.Lock()
	r.change++
	change := r.change
	for _, t := range r.targets {
		for _, topic := range topics {
			t.changed[topic.TopicName] = topic
		}
		t.all = t.all || len(topics) == 0
		run.Wake(t.kick)
	}
	r.mu.Unlock()

	ctx, cancel := context.WithTimeout(ctx, env.RegisterWait)
	defer cancel()
	for {
		// Take told under the same lock as the state, so that any later change closes this very channel.
		r.mu.Lock()
		told := r.told
		// Clients may send before the first registration has begun.
		starting := time.Since(r.started) < env.RegisterWait
		known := r.listed || !starting
		for _, t := range r.targets {
			// Wait for a registration under way, which may lack the topic, but not for a name server that is silent.
			connecting := starting && t.failure == nil
			silent := !t.registered && !connecting && time.Since(t.asked) > env.RegisterWait
			if !silent && t.told < change {
				known = false
			}
		}
		r.mu.Unlock()
		if known {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-told:
		}
	}
}

// Failure returns why a name server does not have the broker, nil if all have it.
func (r *Registrar) Failure() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.targets) == 0 {
		return r.unknown
	}
	for _, t := range r.targets {
		if !t.registered && t.failure != nil {
			return fmt.Errorf("%s: %w", t.addr, t.failure)
		}
	}
	return nil
}

// Registered returns the number of name servers that have the broker, and the number of all.
func (r *Registrar) Registered() (known, all int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.targets) == 0 {
		// No name has been resolved yet. With 0 of 0 the broker would count as ready, although no client finds it.
		return 0, len(r.Conf().NamesrvAddr)
	}
	for _, t := range r.targets {
		if t.registered {
			known++
		}
	}
	return known, len(r.targets)
}
