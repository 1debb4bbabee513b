package clients

import (
	"context"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rmq/internal/broker/core/conf"
	"rmq/internal/broker/core/metadata"
	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/shardmap"
	"rmq/internal/broker/core/tables"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// clientConn is the part of a *remoting.Conn that the managers use. Connections are compared by identity.
type clientConn interface {
	RemoteAddr() netip.AddrPort
	// Oneway sends a request that gets no answer. It does not block.
	Oneway(req *codec.Command) error
	// Call sends a request and waits for the answer.
	Call(ctx context.Context, req *codec.Command) (*codec.Command, error)
	Close() error
}

// ClientChannel is one client on one connection (org.apache.rocketmq.broker.client.ClientChannelInfo).
type ClientChannel struct {
	Conn     clientConn
	ClientID string
	User     string // the user who signed its heartbeat; "" if no signature is required
	Language codec.Language
	Version  int32
	Protocol string    // "" for remoting, see [codec.ExtProtocol]
	Seen     time.Time // last heartbeat; guarded by the manager

	admitted *admission // nil for a producer, and for a member from before a restart
}

// ConsumerTraits are the settings that members of a group report; the last one wins.
type ConsumerTraits struct {
	ConsumeType      string // CONSUME_ACTIVELY, CONSUME_PASSIVELY, CONSUME_POP
	MessageModel     string // CLUSTERING, BROADCASTING
	ConsumeFromWhere string
}

// ConsumerGroupInfo is a group with members online (org.apache.rocketmq.broker.client.ConsumerGroupInfo).
//
// All members share one table of subscriptions: a newer one replaces an older one, and topics that the
// last heartbeat did not name are dropped. Reading it takes no lock. Safe for concurrent use.
type ConsumerGroupInfo struct {
	Group  string
	traits atomic.Pointer[ConsumerTraits]
	subs   atomic.Pointer[map[string]*protocol.SubscriptionData]

	channels map[clientConn]*ClientChannel // guarded by the manager
}

// Traits returns the traits that were reported last.
func (g *ConsumerGroupInfo) Traits() ConsumerTraits {
	return *g.traits.Load()
}

// Broadcast reports whether each member consumes everything.
func (g *ConsumerGroupInfo) Broadcast() bool {
	return g.traits.Load().MessageModel == codec.Broadcasting
}

// Subscription returns the group's subscription to a topic, nil if there is none. It never changes.
func (g *ConsumerGroupInfo) Subscription(topic string) *protocol.SubscriptionData {
	return (*g.subs.Load())[topic]
}

// SubscriptionBytes is Subscription for a name in a buffer, without an allocation.
func (g *ConsumerGroupInfo) SubscriptionBytes(topic []byte) *protocol.SubscriptionData {
	return (*g.subs.Load())[string(topic)]
}

// Subscriptions returns the group's subscriptions by topic. The map never changes.
func (g *ConsumerGroupInfo) Subscriptions() map[string]*protocol.SubscriptionData {
	return *g.subs.Load()
}

// ConsumerManager tracks the consumers that are online (org.apache.rocketmq.broker.client.ConsumerManager).
// A member leaves by a request, when its connection closes, or when its heartbeats stop for
// channelExpiredTimeout. Reading takes no lock. Safe for concurrent use.
type ConsumerManager struct {
	conf   func() *conf.Config
	clock  func() time.Time
	log    *slog.Logger
	groups *metadata.SubscriptionGroupManager

	table   *shardmap.Map[ConsumerGroupInfo]
	byTopic shardmap.TopicIndex[string]
	mu      sync.Mutex                         // changes of members
	byConn  map[clientConn]map[string]struct{} // the groups of each connection
	pending map[string]struct{}                // groups that the next flushNotices notifies
	saver   tables.Saver                       // saves the list of members online
	kept    atomic.Bool                        // the broker is stopping, and the saved list must not change

	followed atomic.Bool // this node has been a follower at some time since its start
}

func newConsumerManager(o *metadata.ManagerOptions, groups *metadata.SubscriptionGroupManager) *ConsumerManager {
	m := &ConsumerManager{
		conf:    o.Conf,
		clock:   o.Clock,
		log:     o.Logger,
		groups:  groups,
		table:   shardmap.New[ConsumerGroupInfo](),
		byConn:  map[clientConn]map[string]struct{}{},
		pending: map[string]struct{}{},
	}
	m.saver = tables.Saver{
		Log:    o.Meta,
		Name:   names.OnlineName,
		Encode: m.encode,
	}
	return m
}

// group is like Find, but creates a missing group.
func (m *ConsumerManager) group(name string) *ConsumerGroupInfo {
	return m.table.GetOrMake(name, func() *ConsumerGroupInfo {
		g := &ConsumerGroupInfo{
			Group:    name,
			channels: map[clientConn]*ClientChannel{},
		}
		g.traits.Store(&ConsumerTraits{})
		g.subs.Store(&map[string]*protocol.SubscriptionData{})
		return g
	})
}

// Find returns a group with members online, or nil if there is none.
func (m *ConsumerManager) Find(group string) *ConsumerGroupInfo {
	g, _ := m.table.Get(group)
	return g
}

// FindBytes is Find for a name in a buffer, without an allocation.
func (m *ConsumerManager) FindBytes(group []byte) *ConsumerGroupInfo {
	g, _ := m.table.GetBytes(group)
	return g
}

// Subscription returns a group's subscription to a topic, nil if there is none or the group is offline.
func (m *ConsumerManager) Subscription(group, topic string) *protocol.SubscriptionData {
	if g := m.Find(group); g != nil {
		return g.Subscription(topic)
	}
	return nil
}

// ConsumerHeartbeat is one consumer group in a heartbeat.
type ConsumerHeartbeat struct {
	Group         string
	Traits        ConsumerTraits
	Subscriptions []*protocol.SubscriptionData // nil keeps the current ones
	notify        bool                         // whether to notify the members of a change
}

// Register records a heartbeat of a member. If the member is new or the topics have changed, it notifies all members
// and returns true.
func (m *ConsumerManager) Register(ch ClientChannel, h *ConsumerHeartbeat) bool {
	if h.Traits.ConsumeType == codec.ConsumeActively && m.conf().RejectPullConsumers {
		return false
	}

	m.mu.Lock()
	g := m.group(h.Group)
	if *g.traits.Load() != h.Traits {
		g.traits.Store(&h.Traits)
		m.touched()
	}
	changed := m.join(g, ch)
	if h.Subscriptions != nil && m.subscribe(g, h.Subscriptions) {
		changed = true
	}
	var members []*ClientChannel
	broadcast := h.Traits.MessageModel == codec.Broadcasting
	if changed && h.notify && !broadcast {
		members = m.toNotify(g)
	}
	m.mu.Unlock()

	notifyMembers(h.Group, members)
	return changed
}

// join records a heartbeat of a channel and reports whether the channel is new. Called with mu held.
func (m *ConsumerManager) join(g *ConsumerGroupInfo, ch ClientChannel) bool {
	ch.Seen = m.clock()
	old := g.channels[ch.Conn]
	if old != nil && old.admitted != nil && ch.admitted != nil && ch.admitted.topics == nil {
		ch.admitted.topics = old.admitted.topics // a heartbeat may leave out subscriptions that have not changed
	}
	g.channels[ch.Conn] = &ch
	if old != nil {
		if old.ClientID != ch.ClientID {
			m.log.Warn("one connection carries two client ids",
				"group", g.Group, "was", old.ClientID, "is", ch.ClientID)
		}
		return false
	}

	groups := m.byConn[ch.Conn]
	if groups == nil {
		groups = map[string]struct{}{}
		m.byConn[ch.Conn] = groups
	}
	groups[g.Group] = struct{}{}
	m.touched()
	m.log.Info("consumer connected",
		"group", g.Group, "client", ch.ClientID, "addr", ch.Conn.RemoteAddr())
	return !m.returned(g, ch.ClientID)
}

// subscribe takes over the subscriptions of a heartbeat and reports whether the set of topics has changed.
// Called with mu held.
func (m *ConsumerManager) subscribe(g *ConsumerGroupInfo, subs []*protocol.SubscriptionData) (changed bool) {
	// Readers take no lock, so build a new map. Of two subscriptions to a topic, the higher SubVersion wins.
	now := *g.subs.Load()
	next := make(map[string]*protocol.SubscriptionData, len(subs))
	replaced := false
	for _, s := range subs {
		old := now[s.Topic]
		switch {
		case old == nil:
			changed = true
		case s.SubVersion > old.SubVersion:
			replaced = true
		default:
			s = old
		}
		next[s.Topic] = s
	}
	for topic := range now {
		if next[topic] == nil {
			changed = true
		}
	}

	if changed {
		topics := slices.Sorted(maps.Keys(next))
		m.log.Info("subscription changed", "group", g.Group, "topics", topics)
	}
	if changed || replaced {
		g.subs.Store(&next)
		m.touched()
	}
	return changed
}

// Unregister removes a member from a group and notifies the others.
func (m *ConsumerManager) Unregister(conn clientConn, group string, notify bool) {
	m.mu.Lock()
	members := m.leave(conn, group, notify)
	m.mu.Unlock()
	notifyMembers(group, members)
}

// leave removes a member and returns the members to notify. Called with mu held.
func (m *ConsumerManager) leave(conn clientConn, group string, notify bool) []*ClientChannel {
	g := m.Find(group)
	if g == nil || g.channels[conn] == nil {
		return nil
	}

	m.log.Info("consumer left",
		"group", group, "client", g.channels[conn].ClientID, "addr", conn.RemoteAddr())
	m.touched()
	delete(g.channels, conn)
	if groups := m.byConn[conn]; groups != nil {
		delete(groups, group)
		if len(groups) == 0 {
			delete(m.byConn, conn)
		}
	}

	if len(g.channels) == 0 {
		m.table.Remove(group)
		delete(m.pending, group)
		return nil
	}
	if !notify || g.Broadcast() {
		return nil
	}
	return m.toNotify(g)
}

// closed implements Closed, and returns the groups in which the client has no other connection.
func (m *ConsumerManager) closed(conn clientConn) (gone []formerMember) {
	m.mu.Lock()
	notices := map[string][]*ClientChannel{}
	for group := range m.byConn[conn] {
		gone = m.appendGone(gone, conn, group)
		notices[group] = m.leave(conn, group, m.notifies(group))
	}
	m.mu.Unlock()

	for group, members := range notices {
		notifyMembers(group, members)
	}
	return gone
}

// notifies reports whether members of a group are notified of changes.
func (m *ConsumerManager) notifies(group string) bool {
	c := m.groups.Get(group)
	return c == nil || c.NotifyConsumerIDsChangedEnable
}

// toNotify returns the members of g. Unless realTimeNotifyConsumerChange is set, it returns none and leaves the group
// to flushNotices. Called with mu held.
func (m *ConsumerManager) toNotify(g *ConsumerGroupInfo) []*ClientChannel {
	if !m.conf().NotifyAtOnce {
		m.pending[g.Group] = struct{}{}
		return nil
	}
	return slices.Collect(maps.Values(g.channels))
}

// flushNotices notifies the groups that toNotify has kept. It runs every 15 s.
func (m *ConsumerManager) flushNotices() {
	m.mu.Lock()
	notices := map[string][]*ClientChannel{}
	for group := range m.pending {
		if g := m.Find(group); g != nil {
			notices[group] = slices.Collect(maps.Values(g.channels))
		}
	}
	clear(m.pending)
	m.mu.Unlock()

	for group, members := range notices {
		notifyMembers(group, members)
	}
}

// notifyMembers sends NOTIFY_CONSUMER_IDS_CHANGED.
func notifyMembers(group string, members []*ClientChannel) {
	for _, ch := range members {
		req := codec.NewRequest(codec.RequestNotifyConsumerIDsChanged)
		req.MarkOneway()
		req.Add("consumerGroup", group)
		_ = ch.Conn.Oneway(req) // an unreachable member leaves when its connection closes
	}
}

// expire closes the connections of members whose last heartbeat is older than channelExpiredTimeout.
func (m *ConsumerManager) expire() {
	oldest := m.clock().Add(-m.conf().ClientExpiry)
	var silent []clientConn
	notices := map[string][]*ClientChannel{}

	m.mu.Lock()
	m.table.Each(func(group string, g *ConsumerGroupInfo) bool {
		for conn, ch := range g.channels {
			if ch.Seen.Before(oldest) && !ch.absent() {
				m.log.Warn("no heartbeats from a consumer: its connection is closed",
					"group", group, "client", ch.ClientID, "last", ch.Seen)
				silent = append(silent, conn)
				notices[group] = m.leave(conn, group, m.notifies(group))
			}
		}
		return true
	})
	m.mu.Unlock()

	for _, conn := range silent {
		_ = conn.Close() // the member has been removed either way
	}
	for group, members := range notices {
		notifyMembers(group, members)
	}
}

// Members returns the channels of a group, sorted by client id.
func (m *ConsumerManager) Members(group string) []*ClientChannel {
	return slices.DeleteFunc(m.all(group), (*ClientChannel).absent)
}

// all is like Members, but includes the members from before a restart that may still come back.
func (m *ConsumerManager) all(group string) []*ClientChannel {
	m.mu.Lock()
	defer m.mu.Unlock()
	g := m.Find(group)
	if g == nil {
		return nil
	}
	return sortedChannels(g.channels)
}

// sortedChannels returns the channels in the order of compareChannels.
func sortedChannels(channels map[clientConn]*ClientChannel) []*ClientChannel {
	return slices.SortedFunc(maps.Values(channels), compareChannels)
}

// ClientIDs returns the ids of the members of a group, each once. Members from before a restart count until they have
// had time to come back.
func (m *ConsumerManager) ClientIDs(group string) []string {
	var ids []string
	for _, ch := range m.all(group) {
		ids = append(ids, ch.ClientID)
	}
	return slices.Compact(ids)
}

// Member returns the channel of one client of a group, or nil if the client is not online.
func (m *ConsumerManager) Member(group, clientID string) *ClientChannel {
	for _, ch := range m.Members(group) {
		if ch.ClientID == clientID {
			return ch
		}
	}
	return nil
}

// GroupsOn lists the groups online that subscribe to a topic.
func (m *ConsumerManager) GroupsOn(topic string) []string {
	// Both counters only grow, so their sum changes whenever a group or a subscription does.
	version := m.table.Changes() + m.saver.Changes.Load()
	groups := m.byTopic.Get(topic, version, func(add func(topic, group string)) {
		m.table.Each(func(group string, g *ConsumerGroupInfo) bool {
			for topic := range g.Subscriptions() {
				add(topic, group)
			}
			return true
		})
	})
	out := slices.Clone(groups)
	slices.Sort(out)
	return out
}

// Each calls f with every group online.
func (m *ConsumerManager) Each(f func(g *ConsumerGroupInfo)) {
	m.table.Each(func(_ string, g *ConsumerGroupInfo) bool {
		f(g)
		return true
	})
}

// Connection returns a channel as listings show it.
func (c *ClientChannel) Connection() protocol.Connection {
	return protocol.Connection{
		ClientID:   c.ClientID,
		ClientAddr: c.Conn.RemoteAddr().String(),
		Language:   c.Language.String(),
		Version:    c.Version,
		Protocol:   c.Protocol,
	}
}
