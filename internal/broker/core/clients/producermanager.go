package clients

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"rmq/internal/broker/core/conf"
	"rmq/internal/broker/core/metadata"
)

// ProducerManager has the producers that are online (org.apache.rocketmq.broker.client.ProducerManager).
// Members leave as those of a ConsumerManager do. Safe for concurrent use.
type ProducerManager struct {
	conf  func() *conf.Config
	clock func() time.Time
	log   *slog.Logger

	mu     sync.Mutex
	groups map[string]map[clientConn]*ClientChannel // the members of each group
	byConn map[clientConn]map[string]struct{}       // the groups of each connection
	byID   map[string]*ClientChannel                // the newest channel of each client
	turn   int                                      // counts the calls of pick, which takes the members in turn
}

func newProducerManager(o *metadata.ManagerOptions) *ProducerManager {
	return &ProducerManager{
		conf:   o.Conf,
		clock:  o.Clock,
		log:    o.Logger,
		groups: map[string]map[clientConn]*ClientChannel{},
		byConn: map[clientConn]map[string]struct{}{},
		byID:   map[string]*ClientChannel{},
	}
}

// Register notes a heartbeat of a member.
func (m *ProducerManager) Register(ch ClientChannel, group string) {
	m.mu.Lock()
	defer m.mu.Unlock()

	ch.Seen = m.clock()
	g := m.groups[group]
	if g == nil {
		g = map[clientConn]*ClientChannel{}
		m.groups[group] = g
	}
	if g[ch.Conn] == nil {
		m.log.Log(context.Background(), comings(group), "producer connected",
			"group", group, "client", ch.ClientID, "addr", ch.Conn.RemoteAddr())
		if m.byConn[ch.Conn] == nil {
			m.byConn[ch.Conn] = map[string]struct{}{}
		}
		m.byConn[ch.Conn][group] = struct{}{}
	}
	g[ch.Conn] = &ch

	// Replies must not go to a user who claims the id of another user's client.
	old := m.byID[ch.ClientID]
	if old != nil && old.Conn != ch.Conn {
		otherUser := old.User != "" && old.User != ch.User
		if otherUser {
			return
		}
	}
	m.byID[ch.ClientID] = &ch
}

// Unregister takes one member out of a group.
func (m *ProducerManager) Unregister(conn clientConn, group string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.leave(conn, group)
}

// comings returns the log level for members that join or leave a group. Those of mqadmin live for one command, and
// probes run one every few seconds.
func comings(group string) slog.Level {
	if strings.HasPrefix(group, "mqadmin_") {
		return slog.LevelDebug
	}
	return slog.LevelInfo
}

// leave takes one member out of a group. Called with mu held.
func (m *ProducerManager) leave(conn clientConn, group string) {
	g := m.groups[group]
	if g[conn] == nil {
		return
	}
	id := g[conn].ClientID
	m.log.Log(context.Background(), comings(group), "producer left",
		"group", group, "client", id, "addr", conn.RemoteAddr())

	delete(g, conn)
	if len(g) == 0 {
		delete(m.groups, group)
	}
	delete(m.byConn[conn], group)
	if len(m.byConn[conn]) == 0 {
		delete(m.byConn, conn)
		ch := m.byID[id]
		if ch != nil && ch.Conn == conn {
			delete(m.byID, id)
		}
	}
}

// Closed takes the client of a connection out of all its groups.
func (m *ProducerManager) Closed(conn clientConn) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for group := range m.byConn[conn] {
		m.leave(conn, group)
	}
}

// expire closes the connections of members whose last sign of life is older than channelExpiredTimeout.
func (m *ProducerManager) expire() {
	oldest := m.clock().Add(-m.conf().ClientExpiry)
	var silent []clientConn
	m.mu.Lock()
	for group, g := range m.groups {
		for conn, ch := range g {
			if ch.Seen.Before(oldest) {
				m.log.Warn("no heartbeats from a producer: its connection is closed",
					"group", group, "client", ch.ClientID, "last", ch.Seen)
				silent = append(silent, conn)
				m.leave(conn, group)
			}
		}
	}
	m.mu.Unlock()

	for _, conn := range silent {
		_ = conn.Close() // the member has been removed either way
	}
}

// Members returns the channels of a group, sorted by client id.
func (m *ProducerManager) Members(group string) []*ClientChannel {
	m.mu.Lock()
	defer m.mu.Unlock()
	return sortedChannels(m.groups[group])
}

// Client returns a channel of the client with this id, nil if it is not online.
func (m *ProducerManager) Client(id string) *ClientChannel {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.byID[id]
}

// Groups lists the groups with members online.
func (m *ProducerManager) Groups() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Sorted(maps.Keys(m.groups))
}

// PickIf returns in turn the members of a group for which may returns true, nil if there is none. It is for requests that any
// producer of the group can answer, such as the check of a transaction.
func (m *ProducerManager) PickIf(group string, may func(ch *ClientChannel) bool) *ClientChannel {
	all := slices.DeleteFunc(m.Members(group), func(ch *ClientChannel) bool {
		return !may(ch)
	})
	if len(all) == 0 {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.turn++
	return all[m.turn%len(all)]
}

// compareChannels orders channels by client id, then by address.
func compareChannels(a, b *ClientChannel) int {
	return cmp.Or(
		strings.Compare(a.ClientID, b.ClientID),
		a.Conn.RemoteAddr().Compare(b.Conn.RemoteAddr()),
	)
}
