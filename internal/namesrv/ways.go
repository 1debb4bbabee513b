package namesrv

import (
	"strconv"
	"strings"
	"time"

	"rmq/message"
	"rmq/remoting/protocol"
)

// ways is the number of extra broker names under which producers find a group that elects its leader. Each such name,
// a way, leads to a follower. See addWays.
const ways = 2

// waySilence is the time after which a silent follower no longer serves as a way, because its host may be gone.
// Followers that forward send a heartbeat every second.
const waySilence = 5 * time.Second

// wayName returns the name of a broker's n-th way. It sorts after the names of brokers, and all first ways sort
// before all second ones.
func wayName(n int, broker string) string {
	return "~" + strconv.Itoa(n) + "~" + broker
}

// brokerOfWay returns the broker name in the name of a way, and any other name as it is.
func brokerOfWay(name string) string {
	for n := range ways {
		if broker, ok := strings.CutPrefix(name, wayName(n+1, "")); ok {
			return broker
		}
	}
	return name
}

// addWays gives Apache's producers ways into a group that do not end at its leader, which may die. These producers
// fetch the route only every 30 seconds, but retry at once at another broker name. So r lists each group under two
// more names, which are writable but not readable. Their addresses belong to followers, which forward sends.
//
//	broker-a     → leader
//	~1~broker-a  → follower with the lowest id
//	~2~broker-a  → next follower
//
// The order configuration of r sends producers to the ways and nowhere else, while tools and consumers see the broker
// as it is. So no producer waits for an answer from the leader itself, which takes 3 seconds if its host is lost.
//
// Each way has as many queues as the broker. A client that picks a queue by key, modulo the number of queues,
// therefore picks the same one as without ways, whichever nodes are up. That needs all brokers of a topic to have
// ways, or none. The ways of a broker that does not forward lead to its master.
func (m *RouteInfoManager) addWays(topic string, r *protocol.TopicRouteData) {
	// Retry and dead letter topics get no ways: consumers find the members of their group through the retry topic.
	if strings.HasPrefix(topic, message.RetryPrefix) || strings.HasPrefix(topic, message.DLQPrefix) {
		return
	}

	m.mu.RLock()
	defer m.mu.RUnlock()
	addrs := make([][ways]string, len(r.BrokerDatas))
	some := false
	for i := range r.BrokerDatas {
		var forwards bool
		addrs[i], forwards = m.waysTo(&r.BrokerDatas[i])
		some = some || forwards
		if strings.ContainsAny(r.BrokerDatas[i].BrokerName, ":;") {
			return // an order configuration cannot contain such a name
		}
	}
	if !some {
		return
	}

	var order []string
	for n := range ways {
		for i, q := range r.QueueDatas[:len(addrs)] {
			addr := addrs[i][n]
			if q.Perm&protocol.PermWrite == 0 || addr == "" {
				continue
			}
			b := r.BrokerDatas[i]
			q.BrokerName = wayName(n+1, q.BrokerName)
			q.Perm = protocol.PermWrite
			r.QueueDatas = append(r.QueueDatas, q)
			r.BrokerDatas = append(r.BrokerDatas, protocol.BrokerData{
				Cluster:     b.Cluster,
				BrokerName:  q.BrokerName,
				BrokerAddrs: map[int64]string{0: addr},
				ZoneName:    b.ZoneName,
			})
			order = append(order, q.BrokerName+":"+strconv.Itoa(int(q.WriteQueueNums)))
		}
	}
	r.OrderTopicConf = strings.Join(order, ";")

	// TBW102 is the template for new topics, which have fewer queues. Producers reduce the queues of the route to that
	// number, but not those of the order configuration.
	if topic == "TBW102" {
		onlyWays(r)
		r.OrderTopicConf = ""
	}
}

// onlyWays removes the write permission from the brokers of r that have ways. It serves clients that do not read the
// order configuration.
func onlyWays(r *protocol.TopicRouteData) {
	for i := range r.QueueDatas {
		firstWay := wayName(1, r.QueueDatas[i].BrokerName)
		if strings.Contains(r.OrderTopicConf, firstWay+":") {
			r.QueueDatas[i].Perm &^= protocol.PermWrite
		}
	}
}

// waysTo returns the addresses of the followers of b with the lowest ids that forward and are not silent. If there
// are too few, the master's address fills the rest. forwards reports whether any node of b forwards.
func (m *RouteInfoManager) waysTo(b *protocol.BrokerData) (addrs [ways]string, forwards bool) {
	var ids [ways]int64 // 0: the master
	now := m.now()
	for id, a := range b.BrokerAddrs {
		live := m.live[brokerKey{b.BrokerName, a}]
		if live == nil || !live.forward {
			continue
		}
		forwards = true
		if now.Sub(live.seen) > waySilence {
			continue
		}
		// Insert id into ids, which stays sorted. Each id that it displaces moves on to the next place.
		for i := range ids {
			fits := ids[i] == 0 || id < ids[i]
			if id != 0 && fits {
				id, ids[i] = ids[i], id
			}
		}
	}

	for i, id := range ids {
		addrs[i] = b.BrokerAddrs[id]
		if addrs[i] == "" { // there is no master
			addrs[i] = addrs[0]
		}
	}
	return addrs, forwards
}
