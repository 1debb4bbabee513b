package clients

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/broker/brokertest"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// heartbeatOf is one consumer group of a heartbeat; topics are written T, or T:7 for subscription version 7.
func heartbeatOf(group string, topics ...string) *ConsumerHeartbeat {
	h := &ConsumerHeartbeat{
		Group: group, notify: true, Subscriptions: []*protocol.SubscriptionData{},
		Traits: ConsumerTraits{ConsumeType: codec.ConsumePassively, MessageModel: codec.Clustering, ConsumeFromWhere: codec.ConsumeFromLastOffset},
	}
	for _, topic := range topics {
		s := &protocol.SubscriptionData{Topic: topic, SubString: "*", ExpressionType: protocol.ExpressionTag}
		if _, err := fmt.Sscanf(topic, "T:%d", &s.SubVersion); err == nil {
			s.Topic = "T"
		}
		h.Subscriptions = append(h.Subscriptions, s)
	}
	return h
}

// notices are the groups that a connection was told of.
func notices(t *testing.T, c *brokertest.Conn) []string {
	t.Helper()
	out := []string{}
	for _, req := range c.TakeSent() {
		require.EqualValues(t, codec.RequestNotifyConsumerIDsChanged, req.Code)
		require.True(t, req.IsOneway(), "clients must not answer")
		out = append(out, req.GetString("consumerGroup"))
	}
	return out
}

// Proves who hears of which change, and that members leave when they say so or their connection closes.
func TestConsumersComeAndGo(t *testing.T) {
	m, _ := testManagers(t, vfstest.NewHeap(), "")
	a, b := brokertest.NewConn(1), brokertest.NewConn(2)
	ca, cb := ClientChannel{Conn: a, ClientID: "a"}, ClientChannel{Conn: b, ClientID: "b"}
	told := func(wantA, wantB []string) {
		t.Helper()
		require.Equal(t, wantA, notices(t, a))
		require.Equal(t, wantB, notices(t, b))
	}
	g, no := []string{"g"}, []string{}
	require.True(t, m.Consumers.Register(ca, heartbeatOf("g", "T")))
	told(g, no) // the newcomer too, so that it shares the queues out at once
	require.False(t, m.Consumers.Register(ca, heartbeatOf("g", "T")))
	told(no, no)
	require.True(t, m.Consumers.Register(cb, heartbeatOf("g", "T")))
	told(g, g)
	require.Equal(t, []string{"a", "b"}, m.Consumers.ClientIDs("g"))
	require.True(t, m.Consumers.Register(cb, heartbeatOf("g", "T", "U")), "a topic more")
	told(g, g)
	require.NotNil(t, m.Consumers.Subscription("g", "U"))
	require.True(t, m.Consumers.Register(ca, heartbeatOf("g", "T")), "the last one wins")
	told(g, g)
	require.Nil(t, m.Consumers.Subscription("g", "U"))
	require.Equal(t, []string{"g"}, m.Consumers.GroupsOn("T"))
	require.Empty(t, m.Consumers.GroupsOn("U"))

	m.Consumers.Unregister(a, "g", true)
	told(no, g)
	m.Consumers.Register(ca, heartbeatOf("g", "T"))
	m.Consumers.Register(ca, heartbeatOf("h", "T"))
	a.TakeSent()
	b.TakeSent()
	m.closed(a)
	told(no, g)
	require.Nil(t, m.Consumers.Find("h"))
	m.closed(b)
	require.Nil(t, m.Consumers.FindBytes([]byte("g")))
	require.Empty(t, m.Consumers.byConn)
	m.closed(b) // twice is fine
}

// Proves that a newer subscription replaces an older one, quietly, and an older one changes nothing.
func TestSubscriptionVersions(t *testing.T) {
	m, _ := testManagers(t, vfstest.NewHeap(), "")
	c := ClientChannel{Conn: brokertest.NewConn(1), ClientID: "a"}
	m.Consumers.Register(c, heartbeatOf("g", "T:5"))
	for _, step := range []struct {
		send string
		want int64
	}{{"T:4", 5}, {"T:7", 7}, {"T:6", 7}} {
		require.False(t, m.Consumers.Register(c, heartbeatOf("g", step.send)))
		require.Equal(t, step.want, m.Consumers.Subscription("g", "T").SubVersion)
	}
	h := heartbeatOf("g")
	h.Subscriptions = nil
	require.False(t, m.Consumers.Register(c, h), "a heartbeat without subscriptions keeps them")
	require.NotNil(t, m.Consumers.Find("g").SubscriptionBytes([]byte("T")))
}

// Proves the cases in which no member is told of a change.
func TestNoNotices(t *testing.T) {
	for name, tc := range map[string]struct {
		conf   string
		change func(h *ConsumerHeartbeat)
	}{
		"broadcast":     {"", func(h *ConsumerHeartbeat) { h.Traits.MessageModel = codec.Broadcasting }},
		"turned off":    {"", func(h *ConsumerHeartbeat) { h.notify = false }},
		"pull rejected": {"rejectPullConsumerEnable=true\n", func(h *ConsumerHeartbeat) { h.Traits.ConsumeType = codec.ConsumeActively }},
	} {
		t.Run(name, func(t *testing.T) {
			m, _ := testManagers(t, vfstest.NewHeap(), tc.conf)
			a := brokertest.NewConn(1)
			h := heartbeatOf("g", "T")
			tc.change(h)
			require.Equal(t, name != "pull rejected", m.Consumers.Register(ClientChannel{Conn: a, ClientID: "a"}, h))
			require.Equal(t, name != "pull rejected", m.Consumers.Find("g") != nil)
			require.Empty(t, notices(t, a))
		})
	}
}

// Proves that changes are gathered where they are not to be told at once.
func TestNoticesGathered(t *testing.T) {
	m, _ := testManagers(t, vfstest.NewHeap(), "realTimeNotifyConsumerChange=false\n")
	a, b := brokertest.NewConn(1), brokertest.NewConn(2)
	m.Consumers.Register(ClientChannel{Conn: a, ClientID: "a"}, heartbeatOf("g", "T"))
	m.Consumers.Register(ClientChannel{Conn: b, ClientID: "b"}, heartbeatOf("g", "T"))
	require.Empty(t, notices(t, a))
	m.Consumers.flushNotices()
	require.Equal(t, []string{"g"}, notices(t, a))
	require.Equal(t, []string{"g"}, notices(t, b))
	m.Consumers.flushNotices()
	require.Empty(t, notices(t, a))
}

// Proves that silent clients are dropped after 120 s, not before, their connections closed and the others told.
func TestClientExpiry(t *testing.T) {
	m, clock := testManagers(t, vfstest.NewHeap(), "")
	a, b := brokertest.NewConn(1), brokertest.NewConn(2)
	beat := func(conn *brokertest.Conn) {
		ch := ClientChannel{Conn: conn, ClientID: fmt.Sprint(conn.Addr.Port())}
		m.Consumers.Register(ch, heartbeatOf("g", "T"))
		m.Producers.Register(ch, "p")
	}
	beat(a)
	beat(b)
	clock.Advance(119 * time.Second)
	beat(b)
	m.expire()
	require.Len(t, m.Consumers.Members("g"), 2)
	require.Len(t, m.Producers.Members("p"), 2)
	b.TakeSent()
	clock.Advance(2 * time.Second)
	m.expire()
	require.Equal(t, []string{"2"}, m.Consumers.ClientIDs("g"))
	require.Len(t, m.Producers.Members("p"), 1)
	require.Equal(t, []string{"g"}, notices(t, b))
	select {
	case <-a.Done():
	default:
		t.Fatal("the connection of a silent client is still open")
	}
	clock.Advance(time.Hour)
	m.expire()
	require.Nil(t, m.Consumers.Find("g"))
	require.Empty(t, m.Producers.Groups())
}

// Proves that each producer of a group is picked in turn, and none of an empty one.
func TestProducers(t *testing.T) {
	m, _ := testManagers(t, vfstest.NewHeap(), "")
	anyone := func(*ClientChannel) bool { return true }
	require.Nil(t, m.Producers.PickIf("p", anyone))
	conns := map[string]*brokertest.Conn{}
	for i := range uint16(3) {
		conns[fmt.Sprint(i)] = brokertest.NewConn(i)
		m.Producers.Register(ClientChannel{Conn: conns[fmt.Sprint(i)], ClientID: fmt.Sprint(i)}, "p")
	}
	picked := map[string]int{}
	for range 6 {
		picked[m.Producers.PickIf("p", anyone).ClientID]++
	}
	require.Equal(t, map[string]int{"0": 2, "1": 2, "2": 2}, picked)
	m.Producers.Unregister(conns["0"], "p")
	m.closed(conns["1"])
	require.Len(t, m.Producers.Members("p"), 1)
	require.Equal(t, []string{"p"}, m.Producers.Groups())
	m.closed(conns["2"])
	require.Empty(t, m.Producers.Groups())
	require.Empty(t, m.Producers.byConn)
}

// Proves that replies go to the newest connection of a client, and not to a user who gives himself the id of another's client.
func TestTakenClientID(t *testing.T) {
	m, _ := testManagers(t, vfstest.NewHeap(), "")
	for i, user := range []string{"shop", "eve", "shop"} {
		conn := brokertest.NewConn(uint16(i))
		m.Producers.Register(ClientChannel{Conn: conn, ClientID: "c", User: user}, "p")
		require.Equal(t, user == "shop", m.Producers.Client("c").Conn == conn, i)
	}
}

// Proves that heartbeats, closings, expiry and reads of one group at the same time leave a consistent table.
func TestConsumersTogether(t *testing.T) {
	m, clock := testManagers(t, vfstest.NewHeap(), "")
	t.Run("all", func(t *testing.T) {
		for i := range uint16(4) {
			brokertest.Spawn(t, func() {
				for n := range 200 {
					conn := brokertest.NewConn(i)
					m.Consumers.Register(ClientChannel{Conn: conn, ClientID: fmt.Sprint(i)}, heartbeatOf("g", fmt.Sprint("T", n%3)))
					m.Producers.Register(ClientChannel{Conn: conn, ClientID: fmt.Sprint(i)}, "p")
					m.closed(conn)
				}
			})
		}
		brokertest.Spawn(t, func() {
			for range 200 {
				if g := m.Consumers.FindBytes([]byte("g")); g != nil {
					g.SubscriptionBytes([]byte("T1"))
					g.Broadcast()
				}
				m.Consumers.ClientIDs("g")
				clock.Advance(time.Second)
				m.expire()
			}
		})
	})
	require.Nil(t, m.Consumers.Find("g"))
	require.Empty(t, m.Consumers.byConn)
	require.Empty(t, m.Producers.byConn)
}

// Proves when members from before a restart, here a kill, are given up, and that their return is no change for the others.
func TestAbsentMembers(t *testing.T) {
	fs := vfstest.NewHeap()
	m, _ := testManagers(t, fs, "")
	old, prompt := ClientChannel{Conn: brokertest.NewConn(1), ClientID: "old", Version: 401}, ClientChannel{Conn: brokertest.NewConn(2), ClientID: "prompt", Version: codec.Version}
	stays := ClientChannel{Conn: brokertest.NewConn(3), ClientID: "stays", Version: 401}
	for _, ch := range []ClientChannel{old, prompt, stays} {
		m.Consumers.Register(ch, heartbeatOf("G", "T"))
	}
	require.NoError(t, m.flush())

	m, clock := testManagers(t, fs, "")
	conn := brokertest.NewConn(3)
	stays.Conn = conn
	require.False(t, m.Consumers.Register(stays, heartbeatOf("G", "T")))
	require.Empty(t, notices(t, conn))
	for _, step := range []struct {
		after time.Duration
		ids   []string
		told  int
	}{{9 * time.Second, []string{"old", "prompt", "stays"}, 0}, {time.Second, []string{"old", "stays"}, 1}, {25 * time.Second, []string{"stays"}, 1}} {
		clock.Advance(step.after)
		m.Consumers.ExpireAbsent()
		require.Equal(t, step.ids, m.Consumers.ClientIDs("G"))
		require.Len(t, notices(t, conn), step.told)
	}
}
