package namesrv

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"rmq/internal/server/health"
	"rmq/internal/server/reach"
	"rmq/remoting/protocol"
)

// DefaultBrokerTimeout is the time for which a silent broker counts as alive, unless it registered another one.
const DefaultBrokerTimeout = 120 * time.Second

// ErrPartialRegistration refuses an unknown broker that registers a single topic: it must send all of its topics
// first. A broker that registers in full whenever it connects never gets this error.
var ErrPartialRegistration = errors.New(
	"register broker failed: the broker is not known here and sent one topic only, send all topics first")

// RouteInfoManager tracks the brokers and their topics (org.apache.rocketmq.namesrv.routeinfo.RouteInfoManager).
// It stores nothing on disk, because brokers register again.
//
// A broker name covers a master (id 0) and its slaves. The queues of a topic belong to the name. They come from the
// master's registration. Without a master they come from the slave with the lowest id, and are not writable.
//
// Safe for concurrent use. Results are copies, or immutable.
type RouteInfoManager struct {
	log *slog.Logger
	now func() time.Time

	servesExternal bool // the name server has an external port; set before the first registration

	mu       sync.RWMutex
	topics   map[string]queueList            // by topic
	brokers  map[string]*protocol.BrokerData // by broker name; each has an address
	clusters map[string]map[string]struct{}  // broker names by cluster; each is in brokers
	live     map[brokerKey]*liveBroker
	external map[brokerKey]string // see setExternal
	departed []departure          // oldest first
	notes    []note               // logged once mu is free, because logging may block

	contenders map[any]health.Departed // by connection
}

// queueList has the queues of one topic, sorted by broker name. A map would take five times the memory.
type queueList []protocol.QueueData

// find returns the index of a broker name, or the index at which to insert it, and whether it is there.
func (l queueList) find(name string) (int, bool) {
	return slices.BinarySearchFunc(l, name, func(q protocol.QueueData, name string) int {
		return strings.Compare(q.BrokerName, name)
	})
}

func (l queueList) has(name string) bool {
	_, ok := l.find(name)
	return ok
}

// putQueues adds or replaces the queues that one broker name has of a topic. The caller holds mu.
func (m *RouteInfoManager) putQueues(topic string, q protocol.QueueData) {
	queues := m.topics[topic]
	if i, ok := queues.find(q.BrokerName); ok {
		queues[i] = q
	} else {
		m.topics[topic] = slices.Insert(queues, i, q)
	}
}

// note is a log line that waits until mu is free.
type note struct {
	level slog.Level
	text  string
	args  []any
}

// brokerKey identifies one process. The name distinguishes two that were given the same address by mistake.
type brokerKey struct{ name, addr string }

// liveBroker is one process that registered.
type liveBroker struct {
	owner   any       // the connection that it last used
	seen    time.Time // of its last registration or heartbeat
	timeout time.Duration
	version protocol.DataVersion
	haAddr  string
	wants   int64 // the id that it has proposed, see freeID; 0: its id is fixed
	forward bool  // see Registration.Forwards
	mayLead bool  // it is a master, or a member of a raft group

	storesPerm bool // see Registration
	retired    bool
	audience   *reach.Policy
}

// Registration describes a broker as it registers (REGISTER_BROKER).
type Registration struct {
	Cluster      string
	Name         string
	ID           int64  // 0: the master
	Addr         string // ip:port for clients
	HAAddr       string // ip:port for slaves
	External     string // host:port for clients on another network; "": none
	Zone         string
	Timeout      time.Duration // 0: DefaultBrokerTimeout
	ActingMaster *bool         // nil: the broker lacks the feature, as those before 5.0 do
	Topics       *protocol.TopicConfigWrapper
	Forwards     bool // it passes sends on to the leader of its group
	Member       bool // it belongs to a raft group
	Exhaustive   bool // remove the broker's topics that Topics does not name
	Owner        any  // the connection; must be comparable. When it closes, the broker is removed

	// storesPerm is set if the broker stores its write permission. Its topics then always replace those in the routes.
	storesPerm bool
	retired    bool          // it is, or is of a release that does not say
	anyID      bool          // ID is only a proposal, see freeID
	audience   *reach.Policy // the addresses that it serves
}

// Master is the answer to a slave that registers. It is empty if there is no master.
type Master struct{ Addr, HAAddr string }

// Gone is a broker that was removed.
type Gone struct {
	Name, Addr string
	Owner      any
}

// NewRouteInfoManager makes an empty manager. now is the clock; expiry uses its monotonic time.
func NewRouteInfoManager(log *slog.Logger, now func() time.Time) *RouteInfoManager {
	return &RouteInfoManager{
		log:      log,
		now:      now,
		topics:   map[string]queueList{},
		brokers:  map[string]*protocol.BrokerData{},
		clusters: map[string]map[string]struct{}{},
		live:     map[brokerKey]*liveBroker{},
		external: map[brokerKey]string{},

		contenders: map[any]health.Departed{},
	}
}

// note queues a log line for unlock. The caller holds mu.
func (m *RouteInfoManager) note(level slog.Level, text string, args ...any) {
	m.notes = append(m.notes, note{level, text, args})
}

// unlock releases mu after a change, then logs the notes about it.
func (m *RouteInfoManager) unlock() {
	notes := m.notes
	m.notes = nil
	m.mu.Unlock()
	for _, n := range notes {
		m.log.Log(context.Background(), n.level, n.text, n.args...)
	}
}

// Register adds a broker, or updates a known one.
//
// If two live brokers have the same name and id, the one with the higher StateVersion in its data version stays.
// A newcomer with a lower one is ignored and gets no error. If both are equal, the newcomer takes the place.
// The only error is [ErrPartialRegistration].
func (m *RouteInfoManager) Register(r *Registration) (Master, error) {
	m.mu.Lock()
	defer m.unlock()

	delete(m.contenders, r.Owner)
	key := brokerKey{r.Name, r.Addr}
	b := m.brokers[r.Name]
	var proposed int64
	if r.anyID && r.ID > 0 {
		proposed = r.ID
		r.ID = freeID(b, r.Addr, proposed)
	}
	incumbent := m.incumbent(r, b)
	if incumbent != nil && incumbent.version.StateVersion > r.Topics.DataVersion.StateVersion {
		m.note(slog.LevelWarn, "broker ignored: another one with its name and id is in a later state",
			"broker", r.Name, "id", r.ID, "addr", r.Addr, "state", r.Topics.DataVersion.StateVersion,
			"other", b.BrokerAddrs[r.ID], "otherState", incumbent.version.StateVersion)
		delete(m.live, key)
		m.drop(key) // it may still be registered under another id
		return Master{}, nil
	}

	// A registration with a single topic is an update, which needs an earlier full one.
	known := b != nil && b.BrokerAddrs[r.ID] != ""
	if !known && len(r.Topics.TopicConfigTable) == 1 {
		return Master{}, ErrPartialRegistration
	}
	b = m.place(r, b)

	before := m.live[key]
	changed := r.storesPerm || !known || before == nil || before.version != r.Topics.DataVersion
	// The master defines the queues. Without a master the slave with the lowest id does, if it is 5.0 or later.
	leadingSlave := r.ID != 0 && r.ActingMaster != nil && r.ID == lowest(b.BrokerAddrs)
	if r.ID == 0 || leadingSlave {
		m.applyTopics(r, changed)
	}

	timeout := r.Timeout
	if timeout <= 0 {
		timeout = DefaultBrokerTimeout
	}
	m.live[key] = &liveBroker{
		owner:   r.Owner,
		seen:    m.now(),
		timeout: timeout,
		version: r.Topics.DataVersion,
		haAddr:  r.HAAddr,
		wants:   proposed,
		forward: r.Forwards,
		mayLead: r.ID == 0 || r.Member,

		storesPerm: r.storesPerm,
		retired:    r.retired,
		audience:   r.audience,
	}
	m.moveUp(b)
	if r.ID == protocol.MasterID {
		m.expectAgain(r.Name)
	}
	if before == nil {
		m.arrive(r)
		m.note(slog.LevelInfo, "broker registered",
			"broker", r.Name, "id", r.ID, "addr", r.Addr, "cluster", r.Cluster,
			"topics", len(r.Topics.TopicConfigTable))
	}
	m.setExternal(key, r.External, before == nil)

	if r.ID == 0 {
		return Master{}, nil
	}
	if master := m.live[brokerKey{r.Name, b.BrokerAddrs[0]}]; master != nil {
		return Master{b.BrokerAddrs[0], master.haAddr}, nil
	}
	return Master{}, nil
}

// incumbent returns the live broker that has the name and id of r at another address, or nil.
func (m *RouteInfoManager) incumbent(r *Registration, b *protocol.BrokerData) *liveBroker {
	if b == nil || b.BrokerAddrs[r.ID] == r.Addr {
		return nil
	}
	return m.live[brokerKey{r.Name, b.BrokerAddrs[r.ID]}]
}

// place puts the address of r under its name, id and cluster, and removes it from any other id. It replaces b with a
// new value, because earlier results share b's map.
func (m *RouteInfoManager) place(r *Registration, b *protocol.BrokerData) *protocol.BrokerData {
	next := &protocol.BrokerData{
		Cluster:     r.Cluster,
		BrokerName:  r.Name,
		BrokerAddrs: map[int64]string{},
		ZoneName:    r.Zone,
	}
	if r.ActingMaster != nil {
		next.EnableActingMaster = *r.ActingMaster
	}
	if b != nil {
		// The process may have had another id before, such as a slave that has become the master.
		for id, addr := range b.BrokerAddrs {
			if addr != r.Addr {
				next.BrokerAddrs[id] = addr
			}
		}
		// The last master's zone counts. Otherwise replicas in several zones would move the name with each registration.
		if r.ID != protocol.MasterID {
			next.ZoneName = b.ZoneName
		}
		if other := next.BrokerAddrs[r.ID]; other != "" {
			m.note(slog.LevelWarn, "broker takes the place of another one",
				"broker", r.Name, "id", r.ID, "addr", r.Addr, "other", other)
			delete(m.live, brokerKey{r.Name, other})
			m.depart(brokerKey{r.Name, other})
		}
		if b.Cluster != r.Cluster {
			m.leaveCluster(b.Cluster, r.Name)
		}
	}

	next.BrokerAddrs[r.ID] = r.Addr
	m.brokers[r.Name] = next
	if m.clusters[r.Cluster] == nil {
		m.clusters[r.Cluster] = map[string]struct{}{}
	}
	m.clusters[r.Cluster][r.Name] = struct{}{}
	return next
}

// leaveCluster removes a broker name from a cluster, and the cluster with its last name. The caller holds mu.
func (m *RouteInfoManager) leaveCluster(cluster, name string) {
	delete(m.clusters[cluster], name)
	if len(m.clusters[cluster]) == 0 {
		delete(m.clusters, cluster)
	}
}

// applyTopics stores the topics of r. It overwrites the broker's existing queues only if changed is true.
func (m *RouteInfoManager) applyTopics(r *Registration, changed bool) {
	table := r.Topics.TopicConfigTable
	// A single topic is an update, not the broker's whole table.
	if r.Exhaustive && len(table) != 1 {
		for topic, queues := range m.topics {
			if queues.has(r.Name) && table[topic] == nil {
				m.removeQueues(topic, r.Name)
			}
		}
	}

	for topic, t := range table {
		if t == nil {
			continue
		}
		if !changed && m.topics[topic].has(r.Name) {
			continue
		}

		// An acting master takes no writes. Other slaves need no mask: producers skip a name that has no master.
		perm := t.Perm
		acting := r.ActingMaster != nil && *r.ActingMaster
		if r.ID != 0 && acting {
			perm &^= protocol.PermWrite
		}
		m.putQueues(topic, protocol.QueueData{
			BrokerName:     r.Name,
			ReadQueueNums:  t.ReadQueueNums,
			WriteQueueNums: t.WriteQueueNums,
			Perm:           perm,
			TopicSysFlag:   t.TopicSysFlag,
		})
	}
}

// removeQueues removes a broker name from a topic, and the topic with its last name. The caller holds mu.
func (m *RouteInfoManager) removeQueues(topic, name string) {
	queues := m.topics[topic]
	i, ok := queues.find(name)
	switch {
	case !ok:
	case len(queues) == 1:
		delete(m.topics, topic)
	default:
		m.topics[topic] = slices.Delete(queues, i, i+1)
	}
}

// owners returns the addresses of the brokers that define routes, or may be elected to.
func (m *RouteInfoManager) owners() (addrs []string) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for key, b := range m.live {
		if b.mayLead {
			addrs = append(addrs, key.addr)
		}
	}
	return addrs
}

// lowest returns the lowest id in addrs, which must not be empty.
func lowest(addrs map[int64]string) int64 {
	return slices.Min(slices.Collect(maps.Keys(addrs)))
}

// unregister removes a broker that is shutting down.
func (m *RouteInfoManager) unregister(key brokerKey, retired bool) {
	m.mu.Lock()
	defer m.unlock()
	m.remove(key, "it was stopped")
	m.noteStop(key, retired)
}

// OwnerClosed removes and returns the brokers that last used the connection owner.
func (m *RouteInfoManager) OwnerClosed(owner any) []Gone {
	m.dropContender(owner)
	return m.removeWhere("its connection was lost", func(b *liveBroker) bool {
		return b.owner == owner
	})
}

// Expire removes and returns the brokers that have been silent for longer than their timeout.
func (m *RouteInfoManager) Expire() []Gone {
	m.pruneExternal()
	now := m.now()
	return m.removeWhere("it was silent for too long", func(b *liveBroker) bool {
		return now.Sub(b.seen) > b.timeout
	})
}

// removeWhere removes and returns the brokers for which is returns true. is runs under mu, and why goes to the log.
func (m *RouteInfoManager) removeWhere(why string, is func(*liveBroker) bool) []Gone {
	m.mu.Lock()
	defer m.unlock()
	var gone []Gone
	for key, b := range m.live {
		if is(b) {
			gone = append(gone, Gone{key.name, key.addr, b.owner})
		}
	}
	for _, g := range gone {
		m.remove(brokerKey{g.Name, g.Addr}, why)
	}
	return gone
}

// remove removes one process and logs why. The caller holds mu.
func (m *RouteInfoManager) remove(key brokerKey, why string) {
	delete(m.live, key)
	m.depart(key)
	if m.drop(key) {
		m.note(slog.LevelInfo, "broker gone", "broker", key.name, "addr", key.addr, "why", why)
	}
}

// drop removes an address from its broker name, and reports whether it was there. With the last address it removes
// the name and all its queues.
func (m *RouteInfoManager) drop(key brokerKey) bool {
	b := m.brokers[key.name]
	if b == nil {
		return false
	}

	// Change a copy: earlier results share b's map.
	next := *b
	next.BrokerAddrs = maps.Clone(b.BrokerAddrs)
	maps.DeleteFunc(next.BrokerAddrs, func(_ int64, addr string) bool {
		return addr == key.addr
	})
	if len(next.BrokerAddrs) == len(b.BrokerAddrs) {
		return false
	}
	if len(next.BrokerAddrs) > 0 {
		m.brokers[key.name] = &next
		return true
	}

	delete(m.brokers, key.name)
	m.leaveCluster(b.Cluster, key.name)
	for topic, queues := range m.topics {
		if queues.has(key.name) {
			m.removeQueues(topic, key.name)
		}
	}
	return true
}

// Heartbeat records that a broker is alive and uses the connection owner. It ignores an unknown broker.
func (m *RouteInfoManager) Heartbeat(name, addr string, owner any) {
	m.mu.Lock()
	defer m.unlock()
	m.touch(name, addr, owner)
}

// touch records a sign of life, and returns the broker or nil if it is unknown. The caller holds mu.
func (m *RouteInfoManager) touch(name, addr string, owner any) *liveBroker {
	b := m.live[brokerKey{name, addr}]
	if b != nil {
		b.seen = m.now()
		b.owner = owner
	}
	return b
}

// DataVersion is a [RouteInfoManager.Heartbeat] that also returns the version of the topics that the broker last
// registered. ok is false for an unknown broker.
func (m *RouteInfoManager) DataVersion(name, addr string, owner any) (v protocol.DataVersion, ok bool) {
	m.mu.Lock()
	defer m.unlock()
	if b := m.touch(name, addr, owner); b != nil {
		return b.version, true
	}
	return v, false
}

// WipeWritePerm removes the write permission from all topics of a broker name, and returns their number. This lasts
// until the broker registers changed topics.
func (m *RouteInfoManager) WipeWritePerm(name string) int {
	return m.setPerm(name, func(perm int32) int32 {
		return perm &^ protocol.PermWrite
	})
}

// AddWritePerm sets the permissions of all topics of a broker name to exactly read and write, and returns their
// number.
func (m *RouteInfoManager) AddWritePerm(name string) int {
	return m.setPerm(name, func(int32) int32 {
		return protocol.PermRead | protocol.PermWrite
	})
}

// setPerm applies perm to the permissions of every topic of a broker name, and returns the number of topics.
func (m *RouteInfoManager) setPerm(name string, perm func(int32) int32) int {
	m.mu.Lock()
	defer m.unlock()
	n := 0
	for _, queues := range m.topics {
		if i, ok := queues.find(name); ok {
			queues[i].Perm = perm(queues[i].Perm)
			n++
		}
	}
	return n
}

// RegisterTopic adds queues of a topic. It leaves out those of unknown broker names.
func (m *RouteInfoManager) RegisterTopic(topic string, queues []protocol.QueueData) {
	m.mu.Lock()
	defer m.unlock()
	for _, q := range queues {
		if m.brokers[q.BrokerName] == nil {
			m.note(slog.LevelWarn, "queues of an unknown broker left out",
				"topic", topic, "broker", q.BrokerName)
			continue
		}
		m.putQueues(topic, q)
	}
}

// DeleteTopic removes a topic from the brokers of a cluster, or from all brokers if cluster is "".
func (m *RouteInfoManager) DeleteTopic(topic, cluster string) {
	m.mu.Lock()
	defer m.unlock()
	if cluster == "" {
		delete(m.topics, topic)
		return
	}
	for name := range m.clusters[cluster] {
		m.removeQueues(topic, name)
	}
}

// deleteQueues removes a topic from one broker name.
func (m *RouteInfoManager) deleteQueues(topic, name string) {
	m.mu.Lock()
	defer m.unlock()
	m.removeQueues(topic, name)
}
