package namesrv

import (
	"maps"
	"slices"
	"strings"

	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// Bits of a topic's system flag.
const (
	flagUnit    = 1
	flagUnitSub = 2
)

// Route returns the brokers that have a topic, sorted by name. ok is false if there is none.
func (m *RouteInfoManager) Route(topic string) (r protocol.TopicRouteData, ok bool) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	queues := m.topics[topic]
	if len(queues) == 0 {
		return r, false
	}
	r = protocol.TopicRouteData{
		QueueDatas:        slices.Clone(queues),
		BrokerDatas:       make([]protocol.BrokerData, 0, len(queues)),
		FilterServerTable: map[string][]string{},
	}
	for _, q := range queues {
		r.BrokerDatas = append(r.BrokerDatas, *m.brokers[q.BrokerName])
	}
	return r, true
}

// keepZone removes the brokers of other zones from a result of Route (org.apache.rocketmq.namesrv.route.ZoneRouteRPCHook).
//
// It differs from Apache's in two ways. A broker without a zone stays, because earlier releases register none. A broker
// without a master stays in its zone: consumers that divide different lists of queues leave some without a consumer.
func keepZone(r *protocol.TopicRouteData, zone string) {
	kept := 0
	for i, b := range r.BrokerDatas {
		if b.ZoneName == "" || strings.EqualFold(b.ZoneName, zone) {
			r.BrokerDatas[kept] = b
			r.QueueDatas[kept] = r.QueueDatas[i]
			kept++
		}
	}
	r.BrokerDatas = r.BrokerDatas[:kept]
	r.QueueDatas = r.QueueDatas[:kept]
}

// ClusterInfo lists all brokers.
func (m *RouteInfoManager) ClusterInfo() *protocol.ClusterInfo {
	m.mu.RLock()
	defer m.mu.RUnlock()
	c := &protocol.ClusterInfo{
		BrokerAddrTable:  map[string]protocol.BrokerData{},
		ClusterAddrTable: map[string][]string{},
	}
	for name, b := range m.brokers {
		c.BrokerAddrTable[name] = *b
	}
	for cluster, names := range m.clusters {
		c.ClusterAddrTable[cluster] = slices.Sorted(maps.Keys(names))
	}
	return c
}

// MemberGroup lists the addresses under one broker name. The list is empty if the cluster has no such name.
func (m *RouteInfoManager) MemberGroup(cluster, name string) *codec.BrokerMemberGroup {
	m.mu.RLock()
	defer m.mu.RUnlock()
	g := &codec.BrokerMemberGroup{
		Cluster:     cluster,
		BrokerName:  name,
		BrokerAddrs: map[int64]string{},
	}
	if b := m.brokers[name]; b != nil && b.Cluster == cluster {
		g.BrokerAddrs = b.BrokerAddrs // immutable, so it can be shared
	}
	return g
}

// Topics lists all topics.
func (m *RouteInfoManager) Topics() []string {
	return m.topicsWhere(func(queueList) bool { return true })
}

// TopicsOfCluster lists the topics that a broker of the cluster has.
func (m *RouteInfoManager) TopicsOfCluster(cluster string) []string {
	return m.topicsWhere(func(queues queueList) bool {
		return slices.ContainsFunc(queues, func(q protocol.QueueData) bool {
			_, ok := m.clusters[cluster][q.BrokerName]
			return ok
		})
	})
}

// UnitTopics lists the topics of units.
func (m *RouteInfoManager) UnitTopics() []string {
	return m.topicsFlagged(func(flag int32) bool {
		return flag&flagUnit != 0
	})
}

// UnitSubTopics lists the topics with subscriptions of units. ordinaryOnly leaves out those that belong to a unit
// themselves.
func (m *RouteInfoManager) UnitSubTopics(ordinaryOnly bool) []string {
	return m.topicsFlagged(func(flag int32) bool {
		if ordinaryOnly && flag&flagUnit != 0 {
			return false
		}
		return flag&flagUnitSub != 0
	})
}

// topicsFlagged selects topics by the flag at their first broker. All brokers should have the same flag.
func (m *RouteInfoManager) topicsFlagged(is func(flag int32) bool) []string {
	return m.topicsWhere(func(queues queueList) bool {
		return is(queues[0].TopicSysFlag)
	})
}

// topicsWhere returns the sorted topics for whose queues is returns true. is runs under the read lock.
func (m *RouteInfoManager) topicsWhere(is func(queueList) bool) []string {
	m.mu.RLock()
	list := []string{}
	for topic, queues := range m.topics {
		if is(queues) {
			list = append(list, topic)
		}
	}
	// Sort without the lock: a registration that waits for it would block all route requests.
	m.mu.RUnlock()
	slices.Sort(list)
	return list
}

// systemTopics lists the names of clusters and brokers, which are topics too. brokerAddr is the address of a broker
// that can list the other system topics, or "" if there is none.
// With external, brokerAddr is the broker's external address.
func (m *RouteInfoManager) systemTopics(external bool) (names []string, brokerAddr string) {
	m.mu.RLock()
	defer m.mu.RUnlock()

	// The clusters come first, then the brokers. Each part is sorted.
	names = slices.Sorted(maps.Keys(m.clusters))
	names = slices.AppendSeq(names, maps.Keys(m.brokers))
	brokers := names[len(m.clusters):]
	slices.Sort(brokers)
	if len(m.brokers) > 0 {
		addrs := m.brokers[brokers[0]].BrokerAddrs
		brokerAddr = addrs[lowest(addrs)]
		if external {
			brokerAddr = m.externalAddr(brokers[0], brokerAddr)
		}
	}
	return names, brokerAddr
}

// Sizes returns the numbers of clusters, live brokers and topics, for metrics.
func (m *RouteInfoManager) Sizes() (clusters, brokers, topics int) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return len(m.clusters), len(m.live), len(m.topics)
}
