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

	"rmq/internal/run"
	"rmq/remoting"
	"rmq/remoting/protocol"
)

// Client is one participant of a cluster; see the package comment. Safe for concurrent use.
//
// Goroutines: "routes" refreshes the routes of topics in use, and "heartbeat" sends heartbeats to the brokers.
// "leaders" checks brokers that owe answers, and "held" those that hold pulls. A broker's request that may take long
// runs in a goroutine of its own.
type Client struct {
	opt     Options
	id      string
	keys    *uniqueIDs
	rpc     *remoting.Client
	servers *nameServers
	routes  routeTable
	leaders leaderWatch
	held    pullWatch
	warm    sync.Map // address → *remoting.Conn that was open at the last check
	waiting sync.Map // correlation id → chan *MessageExt, of requests that wait for a reply
	group   *run.Group
	crews   crews
	served  *crew // serves the requests of brokers
	started time.Time

	lost atomic.Int64 // when a connection last ended, in Unix nanoseconds

	beat    chan struct{} // triggers a heartbeat
	beating sync.Mutex    // allows one round of heartbeats at a time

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
	heartbeat() protocol.ConsumerData
	// rebalanceSoon makes the consumer compute its share of the queues again.
	rebalanceSoon()
	// reset, offsets, runningInfo and consumeDirectly serve the requests that brokers relay from operators.
	reset(ctx context.Context, topic string, offsets map[MessageQueue]int64)
	offsets(topic string) map[MessageQueue]int64
	runningInfo() *protocol.ConsumerRunningInfo
	consumeDirectly(ctx context.Context, m *MessageExt) *protocol.ConsumeMessageDirectlyResult
	Close(ctx context.Context) error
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

	var errs []error
	for _, m := range consumers {
		errs = append(errs, m.Close(ctx))
	}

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

// heartbeatSoon triggers a heartbeat and does not wait for it.
func (c *Client) heartbeatSoon() {
	run.Wake(c.beat)
}

// heartbeats sends a heartbeat every HeartbeatInterval, and after heartbeatSoon, until ctx ends.
func (c *Client) heartbeats(ctx context.Context) error {
	// A heartbeat may open a connection, which asks for the next one. A broker that stops would get thousands a second.
	const afterFailure = 100 * time.Millisecond
	return periodically(ctx, c.opt.HeartbeatInterval, c.beat, func() {
		if !c.heartbeat(ctx) {
			run.Sleep(ctx, afterFailure, nil)
		}
	})
}

// heartbeat sends the groups of this client to every broker in the routes, to slaves only if there are consumers
// (MQClientInstance.sendHeartbeatToAllBroker). It waits for all, and reports whether none has failed.
func (c *Client) heartbeat(ctx context.Context) (ok bool) {
	c.beating.Lock()
	defer c.beating.Unlock()

	producers, consumers := c.members()
	data := protocol.HeartbeatData{
		ClientID:        c.id,
		ProducerDataSet: []protocol.ProducerData{},
		ConsumerDataSet: []protocol.ConsumerData{},
	}
	for _, p := range producers {
		group := protocol.ProducerData{GroupName: p.opt.Group}
		data.ProducerDataSet = append(data.ProducerDataSet, group)
	}
	for _, m := range consumers {
		data.ConsumerDataSet = append(data.ConsumerDataSet, m.heartbeat())
	}
	if len(producers)+len(consumers) == 0 {
		return true
	}

	body := protocol.EncodeBody(data)
	// Call the brokers at once, so that one that hangs does not delay the others.
	round := run.New(ctx, "heartbeat")
	var failed atomic.Bool
	for _, addr := range c.routes.addrs(len(consumers) > 0) {
		round.Go(addr, func(ctx context.Context) error {
			_, err := c.call(ctx, addr, protocol.RequestHeartBeat, nil, body)
			if err != nil && ctx.Err() == nil {
				failed.Store(true)
				c.opt.Logger.Warn("heartbeat failed", "broker", addr, "err", err)
			}
			return nil
		})
	}
	_ = round.Wait() // its goroutines report to the log
	return !failed.Load()
}

// unregister removes a group of this client at every broker. The caller must have taken the group out of the client.
func (c *Client) unregister(ctx context.Context, producerGroup, consumerGroup string) {
	// Wait for a heartbeat that may still name the group. It could arrive later and register the group again.
	c.beating.Lock()
	defer c.beating.Unlock()

	h := &protocol.UnregisterClientHeader{
		ClientID:      c.id,
		ProducerGroup: producerGroup,
		ConsumerGroup: consumerGroup,
	}
	round := run.New(ctx, "unregister")
	for _, addr := range c.routes.addrs(consumerGroup != "") {
		round.Go(addr, func(ctx context.Context) error {
			if _, err := c.call(ctx, addr, protocol.RequestUnregisterClient, h, nil); err != nil {
				c.opt.Logger.Debug("unregister failed", "broker", addr, "err", err)
			}
			return nil
		})
	}
	_ = round.Wait() // its goroutines report to the log
}

// pollRoutes keeps the routes of topics in use fresh (updateTopicRouteInfoFromNameServer).
func (c *Client) pollRoutes(ctx context.Context) error {
	return periodically(ctx, c.opt.RouteInterval, nil, func() {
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
	wanted := map[string][]consumer{}
	for _, m := range consumers {
		for _, t := range m.topics() {
			topics[t] = true
			wanted[t] = append(wanted[t], m)
		}
	}

	for topic := range topics {
		changed, err := c.refreshRoute(ctx, topic)
		switch {
		case ctx.Err() != nil:
			return
		case err != nil && !errors.Is(err, ErrNoRoute):
			c.opt.Logger.Warn("route not refreshed", "topic", topic, "err", err)
		case changed:
			// The route may have other queues to share out, and brokers that have had no heartbeat yet.
			for _, m := range wanted[topic] {
				m.rebalanceSoon()
			}
			c.heartbeatSoon()
		}
	}
}
