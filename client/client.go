package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
)

// Client is one participant of a cluster; see the package comment. Safe for concurrent use.
//
// Goroutines: "routes" refreshes the routes of topics in use, and "heartbeat" sends heartbeats to the brokers.
// "leaders" checks brokers that owe answers, "held" those that hold pulls, "pulls" late pulls, and "probe" a silent broker.
// A broker's request that may take long runs in a goroutine of its own.
type Client struct {
	opt     Options
	id      string
	keys    *uniqueIDs
	rpc     *remoting.Client
	servers *nameServers
	routes  routeTable
	leaders leaderWatch
	held    pullWatch
	room    sendRoom
	intake  intake
	links   sync.Map     // address → *link
	probes  atomic.Int32 // links that may be silent
	waiting sync.Map     // correlation id → chan *MessageExt, of requests that wait for a reply
	group   *run.Group
	crews   crews
	served  *crew // serves the requests of brokers
	started time.Time

	lost atomic.Int64 // when a connection last ended, in Unix nanoseconds

	beat chan struct{} // triggers a heartbeat

	mu        sync.Mutex
	producers map[string]*Producer // by group
	consumers map[string]consumer  // by group
	closed    bool

	tracing sync.Mutex // guards trace, which is made on first use
	trace   *tracer
}

// consumer is the part of a consumer that the client uses.
type consumer interface {
	// topics returns the topics whose routes the consumer needs.
	topics() []string
	// heartbeat returns the consumer's part of a heartbeat.
	heartbeat() codec.ConsumerData
	// rebalanceSoon makes the consumer compute its share of the queues again.
	rebalanceSoon()
	// reset, offsets, runningInfo and consumeDirectly serve the requests that brokers relay from operators.
	reset(ctx context.Context, topic string, offsets map[MessageQueue]int64)
	offsets(topic string) map[MessageQueue]int64
	runningInfo() *codec.ConsumerRunningInfo
	consumeDirectly(ctx context.Context, m *MessageExt) *codec.ConsumeMessageDirectlyResult
	// stop is the first half of Close: it waits for the application's code. leave does the rest, on any goroutine.
	stop(ctx context.Context) (leave func() error)
}

// instances numbers the clients of this process that have no Options.Instance.
var instances atomic.Int64

// New makes a client. It opens no connection before the first request. The error lists every problem with o.
func New(o Options) (*Client, error) {
	o.EnsureDefaults()
	if err := o.Validate(); err != nil {
		return nil, fmt.Errorf("client options: %w", err)
	}

	servers := splitServers(o.NameServers)
	if !o.IP.IsValid() {
		o.IP = localIP(servers)
	}
	c := &Client{
		opt:       o,
		id:        clientID(o),
		keys:      newUniqueIDs(o.IP),
		servers:   newNameServers(servers),
		started:   time.Now(),
		beat:      make(chan struct{}, 1),
		producers: map[string]*Producer{},
		consumers: map[string]consumer{},
	}
	c.crews.init()
	c.served = c.crews.newCrew("client")
	c.routes.init()
	c.leaders.wake = make(chan struct{}, 1)
	c.held.init()
	c.routes.moved = c.held.moved

	var err error
	c.rpc, err = remoting.NewClient(context.Background(), remoting.ClientOptions{
		Name:        "client",
		Handler:     (*incoming)(c),
		CallTimeout: o.Timeout,
		TLS:         o.TLS,
		Credentials: o.Credentials,
		Dialer:      o.Dialer,
		Logger:      o.Logger,
	})
	if err != nil {
		return nil, err
	}

	c.group = run.New(context.Background(), "client")
	c.group.Go("routes", c.pollRoutes)
	c.group.Go("heartbeat", c.heartbeats)
	c.group.Go("leaders", c.watchLeaders)
	c.group.Go("held", c.watchHeld)
	return c, nil
}

// clientID returns the id in Java's format, ip@instance[@unit].
func clientID(o Options) string {
	instance := o.Instance
	if instance == "" {
		pid := strconv.Itoa(os.Getpid())
		serial := strconv.FormatInt(instances.Add(1), 10)
		nanos := strconv.FormatInt(time.Now().UnixNano()%1e9, 36)
		instance = pid + "#" + serial + nanos
	}
	id := o.IP.String() + "@" + instance
	if o.Unit != "" {
		id += "@" + o.Unit
	}
	return id
}

// ID is the name of the client in the cluster, like 10.0.0.1@4711#1.
func (c *Client) ID() string { return c.id }

// Close closes every producer and consumer of the client, waits for its goroutines and drops the
// connections. When ctx ends, the contexts of running handlers end too, and Close still waits until
// these return. Closing twice does nothing.
func (c *Client) Close(ctx context.Context) error {
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return nil
	}
	c.closed = true
	producers := slices.Collect(maps.Values(c.producers))
	consumers := slices.Collect(maps.Values(c.consumers))
	c.mu.Unlock()

	// Stop all consumers first, so that a silent broker delays Close only once.
	var leaving []func() error
	for _, m := range consumers {
		leaving = append(leaving, m.stop(ctx))
	}
	errs := []error{inParallel(leaving, func(leave func() error) error { return leave() })}

	// The tracer's own producer closes last: the others flush their traces through it.
	c.tracing.Lock()
	t := c.trace
	c.tracing.Unlock()
	for _, p := range producers {
		if t == nil || p != t.producer {
			errs = append(errs, p.Close(ctx))
		}
	}
	if t != nil {
		errs = append(errs, t.close(ctx))
	}

	c.group.Cancel()
	c.served.Cancel()
	errs = append(errs, c.served.Wait(), c.group.Wait(), c.rpc.Close())
	return errors.Join(errs...)
}

func (c *Client) addConsumer(group string, m consumer) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return ErrClosed
	}
	if _, ok := c.consumers[group]; ok {
		return fmt.Errorf("consumer group %s: %w", group, ErrGroupInUse)
	}
	c.consumers[group] = m
	return nil
}

func (c *Client) removeConsumer(group string) {
	c.mu.Lock()
	delete(c.consumers, group)
	c.mu.Unlock()
}

// consumerOf returns the client's consumer of a group, or nil.
func (c *Client) consumerOf(group string) consumer {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.consumers[group]
}

// members returns a snapshot of the producers and consumers.
func (c *Client) members() ([]*Producer, []consumer) {
	c.mu.Lock()
	defer c.mu.Unlock()
	producers := slices.Collect(maps.Values(c.producers))
	consumers := slices.Collect(maps.Values(c.consumers))
	return producers, consumers
}

// pollRoutes keeps the routes of topics in use fresh (updateTopicRouteInfoFromNameServer).
func (c *Client) pollRoutes(ctx context.Context) error {
	return periodically(ctx, c.opt.RouteInterval, c.routes.stale, func() {
		c.refreshRoutes(ctx)
	})
}

// refreshRoutes fetches the route of every topic that a producer or consumer uses.
func (c *Client) refreshRoutes(ctx context.Context) {
	producers, consumers := c.members()
	topics := map[string]bool{}
	for _, p := range producers {
		for _, t := range p.topics() {
			topics[t] = true
		}
	}
	for _, m := range consumers {
		for _, t := range m.topics() {
			topics[t] = true
		}
	}
	_ = inParallel(slices.Collect(maps.Keys(topics)), func(topic string) error { // none fails
		c.renewRoute(ctx, topic)
		return nil
	})
}

// renewRoute fetches the route of a topic again.
func (c *Client) renewRoute(ctx context.Context, topic string) {
	changed, err := c.refreshRoute(ctx, topic)
	if err != nil && ctx.Err() == nil && !errors.Is(err, ErrNoRoute) {
		c.opt.Logger.Warn("route not refreshed", "topic", topic, "err", err)
	}
	if changed {
		c.routeChanged(topic)
	}
}

// routeChanged follows a new route, which may have other queues to share out, and brokers without a heartbeat.
func (c *Client) routeChanged(topic string) {
	_, consumers := c.members()
	for _, m := range consumers {
		if slices.Contains(m.topics(), topic) {
			m.rebalanceSoon()
		}
	}
	c.heartbeatSoon()
}

// leaveGroup ends a consumer's membership: it commits, unlocks queues and unregisters, within Options.Timeout even if ctx
// has ended. Each step leaves time for the next, so that a silent broker does not keep the others from their turn.
func (c *Client) leaveGroup(ctx context.Context, group string, store offsetStore, commit, unlock []MessageQueue) (err error) {
	began := time.Now()
	until := func(sixths time.Duration, step func(context.Context)) {
		ctx, cancel := context.WithDeadline(context.WithoutCancel(ctx), began.Add(c.opt.Timeout/6*sixths))
		defer cancel()
		step(ctx)
	}
	until(4, func(ctx context.Context) { err = store.persist(ctx, true, commit...) })
	until(5, func(ctx context.Context) { c.unlock(ctx, group, unlock) })
	c.removeConsumer(group)
	until(6, func(ctx context.Context) { c.unregister(ctx, "", group) })
	return err
}
