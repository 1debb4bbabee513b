package namesrv

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// registerNode registers a broker with a topic T of some queues.
func registerNode(t *testing.T, m *RouteInfoManager, name string, id int64, queues int32, forwards bool) {
	t.Helper()
	perm := protocol.NewTopicConfig("T", queues)
	_, err := m.Register(&Registration{
		Cluster: "c", Name: name, ID: id, Addr: fmt.Sprintf("%s-%d", name, id), Forwards: forwards, ActingMaster: new(bool), Owner: name,
		Topics: &protocol.TopicConfigWrapper{TopicConfigTable: map[string]*protocol.TopicConfig{"T": perm, "TBW102": perm, "%RETRY%g": protocol.NewTopicConfig("%RETRY%g", 1)}},
	})
	require.NoError(t, err)
}

// publishing are the queues that a Java producer sends to by a route, in its order: broker name, queue and address.
func publishing(r protocol.TopicRouteData) (queues [][3]string) {
	add := func(name string, n int) {
		i := slices.IndexFunc(r.BrokerDatas, func(b protocol.BrokerData) bool { return b.BrokerName == name })
		for id := range n {
			queues = append(queues, [3]string{name, strconv.Itoa(id), r.BrokerDatas[i].BrokerAddrs[0]})
		}
	}
	if r.OrderTopicConf != "" {
		for part := range strings.SplitSeq(r.OrderTopicConf, ";") {
			name, count, _ := strings.Cut(part, ":")
			n, _ := strconv.Atoi(count)
			add(name, n)
		}
		return queues
	}
	for _, q := range r.QueueDatas {
		if q.Perm&protocol.PermWrite != 0 {
			add(q.BrokerName, int(q.WriteQueueNums))
		}
	}
	return slices.DeleteFunc(queues, func(q [3]string) bool { return q[2] == "" })
}

func (m *RouteInfoManager) stockRoute(t *testing.T, topic string) (protocol.TopicRouteData, protocol.TopicRouteData) {
	t.Helper()
	plain, ok := m.Route(topic)
	require.True(t, ok)
	r, _ := m.Route(topic)
	m.addWays(topic, &r)
	return plain, r
}

// Proves that a group whose followers forward is written to by way of two of them, and looks the same to all others; and that without a
// leader producers still have those ways.
func TestWays(t *testing.T) {
	m := newScript().m
	for id := range int64(4) {
		registerNode(t, m, "a", id, 2, true)
	}
	plain, r := m.stockRoute(t, "T")
	require.Equal(t, append(plain.QueueDatas,
		protocol.QueueData{BrokerName: "~1~a", ReadQueueNums: 2, WriteQueueNums: 2, Perm: protocol.PermWrite},
		protocol.QueueData{BrokerName: "~2~a", ReadQueueNums: 2, WriteQueueNums: 2, Perm: protocol.PermWrite}), r.QueueDatas)
	require.Equal(t, "~1~a:2;~2~a:2", r.OrderTopicConf)
	require.Equal(t, append(plain.BrokerDatas,
		protocol.BrokerData{Cluster: "c", BrokerName: "~1~a", BrokerAddrs: map[int64]string{0: "a-1"}},
		protocol.BrokerData{Cluster: "c", BrokerName: "~2~a", BrokerAddrs: map[int64]string{0: "a-2"}}), r.BrokerDatas)

	_, r = m.stockRoute(t, "TBW102")
	require.Empty(t, r.OrderTopicConf)
	require.Equal(t, []int32{protocol.PermRead, protocol.PermWrite, protocol.PermWrite}, []int32{r.QueueDatas[0].Perm, r.QueueDatas[1].Perm, r.QueueDatas[2].Perm})

	retry, r := m.stockRoute(t, "%RETRY%g")
	require.Equal(t, retry, r)
	require.Len(t, m.ClusterInfo().BrokerAddrTable, 1)

	addrs := func() (out []string) {
		_, r := m.stockRoute(t, "T")
		for _, q := range publishing(r) {
			out = append(out, q[2])
		}
		return out
	}
	m.unregister(brokerKey{"a", "a-1"}, false)
	require.Equal(t, []string{"a-2", "a-2", "a-3", "a-3"}, addrs())
	m.unregister(brokerKey{"a", "a-0"}, false)
	require.Equal(t, []string{"a-2", "a-2", "a-3", "a-3"}, addrs())
	m.unregister(brokerKey{"a", "a-3"}, false)
	require.Equal(t, []string{"a-2", "a-2", "a-2", "a-2"}, addrs())
	registerNode(t, m, "a", 0, 2, true)
	require.Equal(t, []string{"a-2", "a-2", "a-0", "a-0"}, addrs())
	m.unregister(brokerKey{"a", "a-2"}, false)
	require.Equal(t, []string{"a-0", "a-0", "a-0", "a-0"}, addrs())

	m.WipeWritePerm("a")
	plain, r = m.stockRoute(t, "T")
	require.Equal(t, plain, r)

	registerNode(t, m, "a", 0, 2, false)
	plain, r = m.stockRoute(t, "T")
	require.Equal(t, plain, r)
}

// Proves that producers are sent to a follower whose host is gone without a word for a few seconds only, that the master takes its
// place where no other follower is left, and that it is a way again once it is heard.
func TestWaysLeaveSilentHost(t *testing.T) {
	s := newScript()
	for id := range int64(4) {
		registerNode(t, s.m, "a", id, 1, true)
	}
	after := func(silence time.Duration, heard ...string) (addrs []string) {
		s.now = s.now.Add(silence)
		for _, addr := range heard {
			s.m.Heartbeat("a", addr, "a")
		}
		_, r := s.m.stockRoute(t, "T")
		for _, q := range publishing(r) {
			addrs = append(addrs, q[2])
		}
		return addrs
	}
	require.Equal(t, []string{"a-1", "a-2"}, after(waySilence, "a-0", "a-2", "a-3"))
	require.Equal(t, []string{"a-2", "a-3"}, after(time.Second, "a-0", "a-2"))
	require.Equal(t, []string{"a-2", "a-0"}, after(waySilence, "a-0", "a-2"))
	require.Equal(t, []string{"a-0", "a-0"}, after(2*waySilence))
	require.Equal(t, []string{"a-1", "a-0"}, after(0, "a-1"))
}

// Proves that a connection which has asked for the cluster, as consoles do, hears of no names that are not in it, and that the Go
// client of Apache, which reads no order configuration, finds only followers to write to.
func TestWaysByPeer(t *testing.T) {
	f := newFixture(t, "", nil)
	call(t, f.dial(), register("a", "a-0", "writeForwarding", "true"))
	tool, producer := f.dial(), f.dial()
	call(t, tool, request(codec.RequestGetBrokerClusterInfo, ""))
	ask := request(codec.RequestGetRouteInfoByTopic, "", "topic", "A")
	require.NotContains(t, string(call(t, tool, ask.Clone()).Body), "~1~a")
	writable := func(by codec.Language) (names []string) {
		req := ask.Clone()
		req.Language = by
		var r protocol.TopicRouteData
		require.NoError(t, codec.DecodeBody(call(t, producer, req).Body, &r))
		for _, q := range r.QueueDatas {
			if q.Perm&protocol.PermWrite != 0 {
				names = append(names, q.BrokerName)
			}
		}
		return names
	}
	require.Equal(t, []string{"a", "~1~a", "~2~a"}, writable(codec.Java))
	require.Equal(t, []string{"~1~a", "~2~a"}, writable(codec.Go))
}

// Proves that a producer which takes a queue by a key takes the same one with ways and without, whatever brokers there
// are, whichever of them forwards or is away: messages of a key stay in order.
func TestWaysKeepKeys(t *testing.T) {
	const seed = 20261221
	t.Logf("seed %d", seed)
	rnd := rand.New(rand.NewPCG(seed, 0))
	for range 200 {
		m := newScript().m
		some := false
		for i := range 1 + rnd.IntN(4) {
			name, queues, forwards := fmt.Sprintf("broker-%c", 'a'+i), int32(1+rnd.IntN(8)), rnd.IntN(2) == 0
			registerNode(t, m, name, 0, queues, forwards)
			some = some || forwards
			for id := range rnd.Int64N(4) {
				registerNode(t, m, name, id+1, queues, forwards)
			}
		}
		plain, r := m.stockRoute(t, "T")
		without, with := publishing(plain), publishing(r)
		if !some {
			require.Equal(t, without, with)
			continue
		}
		require.Len(t, with, ways*len(without))
		for range 50 {
			key := rnd.IntN(1 << 30)
			want, got := without[key%len(without)], with[key%len(with)]
			require.Equal(t, want[0], got[0][len("~1~"):])
			require.Equal(t, want[1], got[1])
		}
	}
}
