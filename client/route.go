package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"sort"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// defaultTopic is the template from which brokers create a topic at the first send.
const defaultTopic = "TBW102"

// topicRoute is a topic's route as a name server returned it. It is immutable once stored.
type topicRoute struct {
	data     *protocol.TopicRouteData
	publish  []MessageQueue // where messages may be sent
	consume  []MessageQueue // where messages may be read
	template bool           // made from the default topic: the topic does not exist yet
	turn     *atomic.Uint32 // round-robin counter; the topic's next route inherits it
	replaced atomic.Bool    // the table has a newer one

	doubted atomic.Pointer[time.Time] // see doubt
}

// routeTable caches routes and the broker addresses in them. Safe for concurrent use.
type routeTable struct {
	mu      sync.RWMutex
	topics  map[string]*topicRoute
	brokers map[string]map[int64]string     // name → id → address
	inside  map[string]map[int64]string     // name → id → internal address, if the route has external ones
	leaders map[string]string               // name → address that a broker pointed to
	asking  map[string]gate                 // see lock
	asked   map[string]time.Time            // look-up of a leader or a route → when it was last made; see mayAsk
	moved   func(brokerName, leader string) // called with the new leader; set once
	stale   chan struct{}                   // makes pollRoutes refresh now

	refreshed time.Time // see masterOf, whose gate guards it

	lookUps  atomic.Int64 // that routeIf has begun
	lookedUp sync.Map     // topic → its last lookUp
}

// lookUp is a name server's response about a topic.
type lookUp struct {
	serial int64 // value of routeTable.lookUps
	err    error // nil or ErrNoRoute
}

func (t *routeTable) init() {
	t.topics = map[string]*topicRoute{}
	t.brokers = map[string]map[int64]string{}
	t.inside = map[string]map[int64]string{}
	t.leaders = map[string]string{}
	t.asking = map[string]gate{}
	t.asked = map[string]time.Time{}
	t.stale = make(chan struct{}, 1)
}

// get returns the cached route of topic, or nil.
func (t *routeTable) get(topic string) *topicRoute {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.topics[topic]
}

// put stores a route and reports whether it differs from the previous one.
func (t *routeTable) put(topic string, r *topicRoute) bool {
	changed, moved := t.store(topic, r)
	for name, leader := range moved {
		t.moved(name, leader)
	}
	return changed
}

// store does the work of put. moved has the new leader of each broker whose addresses changed.
func (t *routeTable) store(topic string, r *topicRoute) (changed bool, moved map[string]string) {
	t.mu.Lock()
	defer t.mu.Unlock()

	// New addresses from a name server replace a leader hint. Unchanged ones may be older than the hint.
	for _, b := range r.data.BrokerDatas {
		t.inside[b.BrokerName] = b.InternalAddrs
		if !maps.Equal(t.brokers[b.BrokerName], b.BrokerAddrs) {
			t.brokers[b.BrokerName] = maps.Clone(b.BrokerAddrs)
			delete(t.leaders, b.BrokerName)
			if leader := b.BrokerAddrs[protocol.MasterID]; leader != "" {
				if moved == nil {
					moved = map[string]string{}
				}
				moved[b.BrokerName] = leader
			}
		}
	}

	old := t.topics[topic]
	if old != nil {
		r.turn = old.turn
		if len(r.publish) == 0 {
			r.publish = electing(r, old)
		}
		if old.template == r.template && reflect.DeepEqual(old.data, r.data) {
			return false, moved
		}
	}

	t.topics[topic] = r
	if old != nil {
		old.replaced.Store(true)
	}
	// forgetBrokers reads all routes, so call it only when a broker has left this one.
	if old != nil && r.lacksBrokerOf(old) {
		t.forgetBrokers()
	}
	return true, moved
}

// lacksBrokerOf reports whether old names a broker that r does not.
func (r *topicRoute) lacksBrokerOf(old *topicRoute) bool {
	return slices.ContainsFunc(old.data.BrokerDatas, func(was protocol.BrokerData) bool {
		return !slices.ContainsFunc(r.data.BrokerDatas, func(b protocol.BrokerData) bool {
			return b.BrokerName == was.BrokerName
		})
	})
}

// electing returns the queues of old whose group is writable in r and has several members, but no leader. Such a
// group will have a leader in a moment, and senders wait for it.
func electing(r, old *topicRoute) (queues []MessageQueue) {
	waits := map[string]bool{}
	for _, q := range r.data.QueueDatas {
		waits[q.BrokerName] = q.Perm&protocol.PermWrite != 0
	}
	for _, b := range r.data.BrokerDatas {
		leaderless := len(b.BrokerAddrs) > 1 && b.BrokerAddrs[protocol.MasterID] == ""
		waits[b.BrokerName] = waits[b.BrokerName] && leaderless
	}
	for _, q := range old.publish {
		if waits[q.BrokerName] {
			queues = append(queues, q)
		}
	}
	return queues
}

// forgetBrokers drops brokers that no route names any more. The caller holds mu.
func (t *routeTable) forgetBrokers() {
	named := map[string]bool{}
	for _, r := range t.topics {
		for _, b := range r.data.BrokerDatas {
			named[b.BrokerName] = true
		}
	}
	maps.DeleteFunc(t.brokers, func(name string, _ map[int64]string) bool {
		return !named[name]
	})
	maps.DeleteFunc(t.inside, func(name string, _ map[int64]string) bool {
		return !named[name]
	})
	maps.DeleteFunc(t.leaders, func(name, _ string) bool {
		return !named[name]
	})
}

// setLeader records a hint that addr leads the broker name, and cancels the pulls that a former leader holds.
func (t *routeTable) setLeader(brokerName, addr string) {
	t.mu.Lock()
	t.leaders[brokerName] = addr
	t.mu.Unlock()
	t.moved(brokerName, addr)
}

// master returns the address that takes writes for a broker name, "" if there is none.
func (t *routeTable) master(brokerName string) string {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if a := t.leaders[brokerName]; a != "" {
		return a
	}
	return t.brokers[brokerName][protocol.MasterID]
}

// replica returns the address and id of the broker with the given id, or of the lowest id if that one is unknown.
func (t *routeTable) replica(brokerName string, id int64) (addr string, actual int64) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if a := t.leaders[brokerName]; a != "" && id == protocol.MasterID {
		return a, protocol.MasterID
	}
	addrs := t.brokers[brokerName]
	if a := addrs[id]; a != "" {
		return a, id
	}
	for _, other := range slices.Sorted(maps.Keys(addrs)) {
		return addrs[other], other
	}
	return "", 0
}

// addrs returns the addresses of all brokers, or of the masters only.
func (t *routeTable) addrs(slaves bool) []string {
	t.mu.RLock()
	defer t.mu.RUnlock()
	set := map[string]bool{}
	for name, addrs := range t.brokers {
		for id, a := range addrs {
			if slaves || id == protocol.MasterID {
				set[a] = true
			}
		}
		if a := t.leaders[name]; a != "" {
			set[a] = true
		}
	}
	return slices.Sorted(maps.Keys(set))
}

// userOf returns the broker name of the node at addr and one of its topics, or empty strings.
func (t *routeTable) userOf(addr string) (topic, brokerName string) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for topic, r := range t.topics {
		for _, b := range r.data.BrokerDatas {
			if t.leaders[b.BrokerName] == addr || slices.Contains(slices.Collect(maps.Values(b.BrokerAddrs)), addr) {
				return topic, b.BrokerName
			}
		}
	}
	return "", ""
}

// lock returns the gate that serializes look-ups of the same topic or leader.
func (t *routeTable) lock(topic string) gate {
	t.mu.Lock()
	defer t.mu.Unlock()
	m := t.asking[topic]
	if m == nil {
		m = newGate()
		t.asking[topic] = m
	}
	return m
}

// fetchRoute gets a route from a name server. It returns [ErrNoRoute] if there is none.
func (c *Client) fetchRoute(ctx context.Context, topic string) (*protocol.TopicRouteData, error) {
	h := &codec.GetRouteInfoHeader{
		Topic:                  topic,
		AcceptStandardJSONOnly: new(true),
		FollowsLeader:          new(true),
		InternalAddrs:          new(true),
	}
	if c.opt.Zone != "" {
		h.ZoneName = c.opt.Zone
		h.ZoneMode = new(true)
	}
	resp, err := c.callNameServer(ctx, codec.RequestGetRouteInfoByTopic, h, nil)
	if hasCode(err, protocol.ResponseTopicNotExist) {
		return nil, fmt.Errorf("topic %s: %w", topic, ErrNoRoute)
	}
	data, err := decode[protocol.TopicRouteData](resp, err)
	if err == nil && c.opt.Zone != "" && len(data.BrokerDatas) == 0 {
		return nil, fmt.Errorf("topic %s in zone %s: %w", topic, c.opt.Zone, ErrNoRoute)
	}
	return data, err
}

// refreshRoute fetches the route of topic again and reports whether it has changed.
func (c *Client) refreshRoute(ctx context.Context, topic string) (changed bool, err error) {
	data, err := c.fetchRoute(ctx, topic)
	if err != nil {
		return false, err
	}
	return c.routes.put(topic, newTopicRoute(topic, data)), nil
}

// route returns the cached route of topic, or fetches it.
func (c *Client) route(ctx context.Context, topic string) (*topicRoute, error) {
	return c.routeIf(ctx, topic, func(r *topicRoute) bool {
		return !r.template
	})
}

// routeIf returns the cached route of topic if accept reports true for it. Otherwise it fetches the route.
func (c *Client) routeIf(ctx context.Context, topic string, accept func(*topicRoute) bool) (*topicRoute, error) {
	if r := c.routes.get(topic); r != nil && accept(r) {
		return r, nil
	}

	ctx, cancel := c.bounded(ctx)
	defer cancel()
	earlier := c.routes.lookUps.Load()
	m := c.routes.lock(topic)
	if err := m.enter(ctx); err != nil {
		return nil, fmt.Errorf("route of topic %s: %w", topic, err)
	}
	defer m.leave()
	// Another goroutine may have fetched the route while this one waited for the lock.
	if r := c.routes.get(topic); r != nil && accept(r) {
		return r, nil
	}
	if err := c.lookUpAfter(ctx, topic, earlier); err != nil {
		return nil, err
	}
	return c.routes.get(topic), nil
}

// lookUpAfter fetches the route of topic, unless a look-up with a serial above earlier has done so. Otherwise each send to a
// missing or read-only topic would wait a round trip for each one before it, and keep its room from other topics meanwhile.
// The caller holds the gate of the topic.
func (c *Client) lookUpAfter(ctx context.Context, topic string, earlier int64) error {
	if v, ok := c.routes.lookedUp.Load(topic); ok {
		if last := v.(lookUp); last.serial > earlier {
			return last.err
		}
	}
	serial := c.routes.lookUps.Add(1)
	_, err := c.refreshRoute(ctx, topic)
	if err == nil || errors.Is(err, ErrNoRoute) {
		c.routes.lookedUp.Store(topic, lookUp{serial, err})
	}
	return err
}

// publishRoute returns the route for sends to topic. A topic that does not exist borrows the queues of the default
// topic, up to the given number for each broker. The first message then creates the topic.
func (c *Client) publishRoute(ctx context.Context, topic string, queues int) (*topicRoute, error) {
	r, err := c.writableRoute(ctx, topic)
	switch {
	case err == nil && r.writable():
		return r, nil
	case err == nil:
		return nil, notWritable(topic, r.data)
	case !errors.Is(err, ErrNoRoute):
		return nil, err
	}

	// The topic does not exist. The default topic has a route only on brokers that create topics on demand.
	data, terr := c.fetchRoute(ctx, defaultTopic)
	if terr != nil && !errors.Is(terr, ErrNoRoute) {
		return nil, terr
	}
	if terr != nil {
		data = &protocol.TopicRouteData{}
	}
	for i := range data.QueueDatas {
		q := &data.QueueDatas[i]
		q.WriteQueueNums = min(q.WriteQueueNums, int32(queues))
		q.ReadQueueNums = q.WriteQueueNums
	}

	r = newTopicRoute(topic, data)
	r.template = true
	if len(r.publish) == 0 {
		return nil, fmt.Errorf("%w; and no broker creates topics by itself now: create it with mqadmin updateTopic", err)
	}
	c.routes.put(topic, r)
	c.heartbeatSoon()
	// Another goroutine may have stored a newer route meanwhile, perhaps that of the topic itself.
	return c.routes.get(topic), nil
}

const (
	masterWait = 2 * time.Second        // how long a send waits for a master that its route lacks
	masterPoll = 100 * time.Millisecond // between requests to a name server during that wait
)

// writableRoute returns the cached route of topic, or fetches it again if no broker in it takes messages. While the
// route has slaves without their master, it keeps fetching until the master is back: after a restart of the name
// server a slave may register first.
func (c *Client) writableRoute(ctx context.Context, topic string) (*topicRoute, error) {
	r, err := c.routeIf(ctx, topic, func(r *topicRoute) bool {
		return r.writable() || r.lacksMaster()
	})
	for end := time.Now().Add(masterWait); ; {
		if known := c.routes.get(topic); known != nil {
			r = known // a name server that has just started may not have the topic yet
		}
		if r != nil && r.writable() {
			return r, nil
		}
		if r == nil || !r.lacksMaster() || time.Now().After(end) {
			return r, err
		}

		// One sender fetches the route, and the others use the result.
		if c.routes.mayAsk("route of "+topic, masterPoll) {
			if _, err = c.refreshRoute(ctx, topic); ctx.Err() != nil {
				err = nil // the caller finds the reason in the route
			}
		} else if !sleep(ctx, electionPoll) {
			return r, err
		}
	}
}

// writable reports whether a message can be sent by this route.
func (r *topicRoute) writable() bool {
	return len(r.publish) > 0
}

// takes reports whether q is one of the queues that take messages.
func (r *topicRoute) takes(q MessageQueue) bool {
	_, ok := slices.BinarySearchFunc(r.publish, q, MessageQueue.Compare)
	return ok
}

// queuesAt returns the queues of one broker that take messages.
func (r *topicRoute) queuesAt(brokerName string) []MessageQueue {
	from := sort.Search(len(r.publish), func(i int) bool { return r.publish[i].BrokerName >= brokerName })
	to := sort.Search(len(r.publish), func(i int) bool { return r.publish[i].BrokerName > brokerName })
	return r.publish[from:to]
}

// lacksMaster reports whether a broker would take messages if its master were in the route.
func (r *topicRoute) lacksMaster() bool {
	return slices.ContainsFunc(r.data.QueueDatas, func(q protocol.QueueData) bool {
		masterless := func(b protocol.BrokerData) bool {
			return b.BrokerName == q.BrokerName && b.BrokerAddrs[protocol.MasterID] == ""
		}
		return q.Perm&protocol.PermWrite != 0 && slices.ContainsFunc(r.data.BrokerDatas, masterless)
	})
}

// notWritable returns an error with the reason why each broker of a topic takes no messages.
func notWritable(topic string, data *protocol.TopicRouteData) error {
	e := &NotWritableError{Topic: topic}
	for _, q := range data.QueueDatas {
		why := q.BrokerName + " has no master"
		if q.Perm&protocol.PermWrite == 0 {
			why = q.BrokerName + " is read-only"
		}
		e.Why = append(e.Why, why)
	}
	return e
}

// newTopicRoute works out the queues of a topic, in Java's order: by broker name, then number.
func newTopicRoute(topic string, data *protocol.TopicRouteData) *topicRoute {
	r := &topicRoute{data: data, turn: new(atomic.Uint32)}
	// Start at random, or every short-lived producer would begin with the first queue.
	r.turn.Store(rand.Uint32())

	masters := map[string]bool{}
	for _, b := range data.BrokerDatas {
		masters[b.BrokerName] = b.BrokerAddrs[protocol.MasterID] != ""
	}
	for _, q := range data.QueueDatas {
		if q.Perm&protocol.PermRead != 0 {
			r.consume = appendQueues(r.consume, topic, q.BrokerName, int(q.ReadQueueNums))
		}
		if q.Perm&protocol.PermWrite != 0 && masters[q.BrokerName] {
			r.publish = appendQueues(r.publish, topic, q.BrokerName, int(q.WriteQueueNums))
		}
	}
	if ordered := orderedQueues(topic, data.OrderTopicConf); len(ordered) > 0 {
		r.publish = ordered
	}

	slices.SortFunc(r.consume, MessageQueue.Compare)
	slices.SortFunc(r.publish, MessageQueue.Compare)
	return r
}

// appendQueues appends the queues 0 to n-1 of a topic at one broker.
func appendQueues(dst []MessageQueue, topic, broker string, n int) []MessageQueue {
	for i := range n {
		dst = append(dst, MessageQueue{
			Topic:      topic,
			BrokerName: broker,
			QueueID:    int32(i),
		})
	}
	return dst
}

// orderedQueues reads broker:queues;broker:queues, which fixes the queues of an ordered topic.
func orderedQueues(topic, conf string) (out []MessageQueue) {
	for part := range strings.SplitSeq(conf, ";") {
		broker, count, _ := strings.Cut(part, ":")
		n, err := strconv.Atoi(strings.TrimSpace(count))
		if broker != "" && err == nil {
			out = appendQueues(out, topic, broker, n)
		}
	}
	return out
}

// masterOf returns the address of a broker name's master. If none is cached, it first refreshes all routes in use.
func (c *Client) masterOf(ctx context.Context, brokerName string) (string, error) {
	if a := c.routes.master(brokerName); a != "" {
		return a, nil
	}

	// One caller refreshes, and those that have waited for it use the result.
	began := time.Now()
	if m := c.routes.lock("all routes"); m.enter(ctx) == nil {
		if !c.routes.refreshed.After(began) {
			c.refreshRoutes(ctx)
			c.routes.refreshed = time.Now()
		}
		m.leave()
	}
	if a := c.routes.master(brokerName); a != "" {
		return a, nil
	}
	return "", fmt.Errorf("broker %s: %w: it is down, or has no master now", brokerName, ErrNoBroker)
}

// Pauses while a group elects a leader. The first is short, since a process that has died is replaced within a few
// milliseconds. Each further pause doubles, up to electionPoll.
const (
	firstElectionPoll = 3 * time.Millisecond
	electionPoll      = 25 * time.Millisecond
	electionAsk       = 100 * time.Millisecond // time limit for the answers of the other nodes
)

// awaitLeader waits for the next leader of a broker that takes no messages, and reports whether to try again.
//
// tried is the address that refused ("" if there was none), dead means that nothing answers there, and round counts
// the calls of one send. There is no further try if ctx has ended, or if
// only slaves are left, because those wait for an operator. Otherwise awaitLeader sleeps a moment, then queries the
// other nodes and a name server for the leader. Without other nodes it queries a name server once, because a node may
// have joined since.
func (c *Client) awaitLeader(
	ctx context.Context,
	topic, brokerName, tried string,
	dead bool,
	round int,
) bool {
	if !c.routes.replicated(brokerName) {
		return dead && round == 0 && c.hasSuccessor(ctx, topic, brokerName, tried)
	}
	if round == 0 && c.routes.master(brokerName) != tried {
		return true // another sender has found the leader
	}

	pause := min(electionPoll, firstElectionPoll<<min(round, 8))
	if !sleep(ctx, pause) {
		return false
	}

	// One sender looks for the leader, and the others use the result.
	m := c.routes.lock("leader of " + brokerName)
	if m.enter(ctx) != nil {
		return false
	}
	defer m.leave()
	if c.routes.master(brokerName) != tried || !c.routes.mayAsk(brokerName, firstElectionPoll) {
		return ctx.Err() == nil
	}

	but := ""
	if dead {
		but = tried
	}
	if c.opt.LeaderProbe > 0 {
		nodes := c.routes.nodes(brokerName, but)
		leader, elect := c.whoLeads(ctx, brokerName, nodes, but, electionAsk)
		if leader != "" {
			c.routes.setLeader(brokerName, leader)
			return ctx.Err() == nil
		}
		if !elect {
			// No election will come. Try again only if the name server already has another master.
			c.findMaster(ctx, topic, brokerName)
			return c.routes.master(brokerName) != tried && ctx.Err() == nil
		}
	}

	// A hint to the address that refused would hide the master in the route.
	c.routes.dropLeader(brokerName, tried)
	c.findMaster(ctx, topic, brokerName)
	return ctx.Err() == nil
}

// seekLeader is awaitLeader in the background, for later sends.
func (c *Client) seekLeader(topic, brokerName, tried string, dead bool) {
	if c.routes.mayAsk("search for "+brokerName, time.Second) {
		c.group.TryGo("leader", func(ctx context.Context) error {
			ctx, cancel := c.bounded(ctx)
			defer cancel()
			c.awaitLeader(ctx, topic, brokerName, tried, dead, 0)
			return nil
		})
	}
}

// hasSuccessor reports whether a dead broker without other nodes has been replaced by now. It queries a name server.
func (c *Client) hasSuccessor(ctx context.Context, topic, brokerName, dead string) bool {
	if dead == "" { // the route has lost its master since the queue was chosen
		_, _ = c.writableRoute(ctx, topic) // the next line looks for the master in it
		return c.routes.master(brokerName) != ""
	}

	// One sender looks for the master, and the others use the result.
	m := c.routes.lock("leader of " + brokerName)
	if m.enter(ctx) != nil {
		return false
	}
	defer m.leave()
	if c.routes.master(brokerName) == dead && c.routes.mayAsk(brokerName, firstElectionPoll) {
		c.findMaster(ctx, topic, brokerName)
	}
	return c.routes.master(brokerName) != dead || c.routes.replicated(brokerName)
}

// leaderElsewhere reports whether a queue can be read from another node after its master became unreachable: from the
// next master, or else from a slave. It queries the other nodes first, then a name server.
func (c *Client) leaderElsewhere(ctx context.Context, q MessageQueue, dead string) bool {
	if dead == "" || !c.routes.replicated(q.BrokerName) {
		return false
	}

	// The pull of one queue looks for the leader, and the others use the result.
	m := c.routes.lock("leader of " + q.BrokerName)
	if m.enter(ctx) != nil {
		return false
	}
	defer m.leave()
	if c.routes.master(q.BrokerName) == dead && c.routes.mayAsk(q.BrokerName, firstElectionPoll) {
		leader := ""
		if c.opt.LeaderProbe > 0 {
			nodes := c.routes.nodes(q.BrokerName, dead)
			leader, _ = c.whoLeads(ctx, q.BrokerName, nodes, dead, electionAsk)
		}
		if leader != "" {
			c.routes.setLeader(q.BrokerName, leader)
		} else {
			c.routes.dropLeader(q.BrokerName, dead)
			_, _ = c.refreshRoute(ctx, q.Topic) // on failure the cached route stays
		}
	}

	now, _ := c.routes.replica(q.BrokerName, protocol.MasterID)
	return now != "" && now != dead
}

// findMaster fetches the route of topic again, and keeps it if the broker has a master in it. Otherwise it keeps
// only the nodes: one that has returned since the last route may be about to take over.
func (c *Client) findMaster(ctx context.Context, topic, brokerName string) {
	hasMaster := func(b protocol.BrokerData) bool {
		return b.BrokerName == brokerName && b.BrokerAddrs[protocol.MasterID] != ""
	}
	data, err := c.fetchRoute(ctx, topic)
	switch {
	case err != nil:
	case slices.ContainsFunc(data.BrokerDatas, hasMaster):
		c.routes.put(topic, newTopicRoute(topic, data))
	default:
		c.routes.addNodes(brokerName, data)
	}
}

// addNodes adds the addresses in a route to those of a known broker name.
func (t *routeTable) addNodes(brokerName string, data *protocol.TopicRouteData) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, b := range data.BrokerDatas {
		if known := t.brokers[brokerName]; b.BrokerName == brokerName && known != nil {
			maps.Copy(known, b.BrokerAddrs)
		}
	}
}

// mayAsk limits the rate of a look-up. It reports whether the last one is at least pause old, and if so records now.
func (t *routeTable) mayAsk(question string, pause time.Duration) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	if now.Sub(t.asked[question]) < pause {
		return false
	}
	t.asked[question] = now
	return true
}

// dropLeader removes the leader hint of a broker name if it points to addr.
func (t *routeTable) dropLeader(brokerName, addr string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.leaders[brokerName] == addr {
		delete(t.leaders, brokerName)
	}
}

// replicated reports whether the route has several brokers of the name.
func (t *routeTable) replicated(brokerName string) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return len(t.brokers[brokerName]) > 1
}
