package goclient

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/internal/front/diagnose"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// Proves that the answers of brokers and name servers fit every administrative call.
func (c *Cluster) tools() {
	const topic, group = "Tools", "tooled"
	t, ctx := c.T, c.T.Context()
	c.Topic(topic, 2)
	p := c.Producer()
	var results []*client.SendResult
	for i := range 8 {
		res, err := p.Send(ctx, &client.Message{Topic: topic, Body: fmt.Appendf(nil, "m%d", i), Keys: []string{"Aa", fmt.Sprint("key", i)}})
		require.NoError(t, err)
		results = append(results, res)
	}
	_, err := p.Send(ctx, &client.Message{Topic: topic, Body: []byte("other"), Keys: []string{"BB"}}) // has the hash of Aa
	require.NoError(t, err)
	in, owner := &Inbox{}, c.Client()
	cons := c.subscribe(owner, topic, client.Expression{}, in.Handle, func(o *client.PushConsumerOptions) { o.Group = group })
	c.Eventually("messages", func() bool { return len(in.Messages()) == len(results)+1 })

	a := c.Client().Admin()
	c.ask(a, topic, group, owner.ID())
	c.find(a, topic, results)
	require.NoError(t, cons.Close(ctx))
	require.NoError(t, a.DeleteTopic(ctx, "DefaultCluster", topic))
	_, err = a.Route(ctx, topic)
	require.ErrorIs(t, err, client.ErrNoRoute)
}

// ask makes the calls that tell of a cluster and change its tables.
func (c *Cluster) ask(a *client.Admin, topic, group, member string) {
	ctx, nodes, addr := c.T.Context(), len(c.Brokers), c.Brokers[0]
	has := func(want string) func([]string) bool {
		return func(list []string) bool { return slices.Contains(list, want) }
	}
	says(c, "Cluster", func(i *protocol.ClusterInfo) bool { return len(i.BrokerAddrTable) == nodes })(a.Cluster(ctx))
	says(c, "Masters", func(l []string) bool { return len(l) == nodes })(a.Masters(ctx, "DefaultCluster"))
	says(c, "Topics", has(topic))(a.Topics(ctx))
	says(c, "TopicsByCluster", has(topic))(a.TopicsByCluster(ctx, "DefaultCluster"))
	says(c, "SystemTopics", has("TBW102"))(a.SystemTopics(ctx))
	says(c, "RuntimeInfo", func(i map[string]string) bool { return i["putTps"] != "" })(a.RuntimeInfo(ctx, addr))
	says(c, "BrokerConfig", func(i map[string]string) bool { return i["brokerName"] == "broker-a" })(a.BrokerConfig(ctx, addr))
	says(c, "NameServerConfigs", func(i map[string]map[string]string) bool { return len(i) == 1 })(a.NameServerConfigs(ctx))
	says(c, "Topic", func(i *protocol.TopicConfig) bool { return i.ReadQueueNums == 2 })(a.Topic(ctx, addr, topic))
	says(c, "TopicConfigs", func(i *protocol.TopicConfigWrapper) bool { return i.TopicConfigTable[topic] != nil })(a.TopicConfigs(ctx, addr))
	says(c, "TopicStats", func(i *protocol.TopicStatsTable) bool { return len(i.OffsetTable) == 2*nodes })(a.TopicStats(ctx, topic))
	says(c, "GroupsOf", has(group))(a.GroupsOf(ctx, topic))
	says(c, "TimeSpans", func([]codec.QueueTimeSpan) bool { return true })(diagnose.TimeSpans(ctx, a, topic, group))
	says(c, "ConsumeQueue", func(i *codec.QueryConsumeQueueBody) bool { return len(i.QueueData) >= 4/nodes })(diagnose.ConsumeQueue(ctx, a, addr, topic, 0, 0, 10, group))
	says(c, "ConsumerConnection", func(i *protocol.ConsumerConnection) bool { return i.ConnectionSet[0].ClientID == member })(a.ConsumerConnection(ctx, group))
	says(c, "ProducerConnection", func(*protocol.ProducerConnection) bool { return true })(a.ProducerConnection(ctx, "producers", topic))
	says(c, "Producers", func(i *codec.ProducerTableInfo) bool { return len(i.Data["producers"]) > 0 })(diagnose.Producers(ctx, a, addr))
	says(c, "Groups", func(i *protocol.SubscriptionGroupWrapper) bool { return i.SubscriptionGroupTable[group] != nil })(a.Groups(ctx, addr))
	require.NoError(c.T, a.CreateGroup(ctx, addr, protocol.NewSubscriptionGroupConfig("made")))
	says(c, "Group", func(i *protocol.SubscriptionGroupConfig) bool { return i.RetryMaxTimes == 16 })(a.Group(ctx, addr, "made"))
	require.NoError(c.T, a.DeleteGroup(ctx, addr, "made", true))
	says(c, "BrokerConsumeStats", func(*codec.ConsumeStatsList) bool { return true })(diagnose.BrokerConsumeStats(ctx, a, addr, false))
	says(c, "Stats", func(i *codec.BrokerStatsData) bool { return i != nil })(diagnose.Stats(ctx, a, addr, "TOPIC_PUT_NUMS", topic))
	if !c.Apache49 {
		says(c, "HAStatus", func(*codec.HARuntimeInfo) bool { return true })(diagnose.HAStatus(ctx, a, addr))
		says(c, "Subscription", func(i *protocol.SubscriptionData) bool { return i.Topic == topic })(a.Subscription(ctx, addr, group, topic))
		says(c, "TopicsOf", func([]string) bool { return true })(a.TopicsOf(ctx, addr, group))
	}
	require.NoError(c.T, a.CleanExpiredConsumeQueues(ctx, addr))
	require.NoError(c.T, a.CleanUnusedTopics(ctx, addr))
	require.NoError(c.T, a.DeleteExpiredCommitLog(ctx, addr))
	require.NoError(c.T, a.SetOrder(ctx, topic, map[string]int{"broker-b": 1, "broker-a": 2}))
	says(c, "SetOrder", func(v string) bool { return v == "broker-a:2;broker-b:1" })(a.KV(ctx, client.OrderNamespace, topic))
	require.NoError(c.T, a.SetOrder(ctx, topic, nil))
	require.NoError(c.T, a.PutKV(ctx, "ns", "k", "v"))
	says(c, "KV", func(v string) bool { return v == "v" })(a.KV(ctx, "ns", "k"))
	says(c, "KVs", func(i map[string]string) bool { return len(i) == 1 && i["k"] == "v" })(a.KVs(ctx, "ns"))
	require.NoError(c.T, a.DeleteKV(ctx, "ns", "k"))
	says(c, "WipeWritePerm", func(i map[string]int) bool { return i[c.NameServer] > 0 })(a.WipeWritePerm(ctx, "broker-a"))
	says(c, "AddWritePerm", func(i map[string]int) bool { return i[c.NameServer] > 0 })(a.AddWritePerm(ctx, "broker-a"))
	_, err := a.Masters(ctx, "Other")
	require.ErrorIs(c.T, err, client.ErrNotFound)
	require.ErrorContains(c.T, err, "there are [DefaultCluster]")
	_, err = a.Topic(ctx, addr, "None")
	require.ErrorIs(c.T, err, client.ErrNotFound)
	_, err = diagnose.Stats(ctx, a, addr, "TOPIC_PUT_NUMS", "None")
	require.ErrorIs(c.T, err, client.ErrNotFound)
	_, err = a.KV(ctx, "ns", "k")
	require.ErrorIs(c.T, err, client.ErrNotFound)
	c.Eventually("running info with a retry queue at every broker", func() bool {
		running, err := diagnose.RunningInfo(ctx, a, group, member, true)
		return err == nil && len(running.MQTable) == 3*nodes
	})
}

// says returns a function that takes what a call has returned, and checks it.
func says[T any](c *Cluster, call string, ok func(T) bool) func(T, error) {
	return func(v T, err error) {
		c.T.Helper()
		if assert.NoError(c.T, err, call) {
			assert.True(c.T, ok(v), "%s: %+v", call, v)
		}
	}
}

// find looks for messages in every way.
func (c *Cluster) find(a *client.Admin, topic string, results []*client.SendResult) {
	t, ctx := c.T, c.T.Context()
	for i, res := range results {
		for _, find := range []func() (*client.MessageExt, error){
			func() (*client.MessageExt, error) { return a.MessageByOffsetID(ctx, res.OffsetID) },
			func() (*client.MessageExt, error) { return a.Message(ctx, topic, res.OffsetID) },
			func() (*client.MessageExt, error) { return a.Message(ctx, topic, res.ID) },
			func() (*client.MessageExt, error) { return a.MessageByUniqueKey(ctx, topic, res.ID) },
			func() (*client.MessageExt, error) { return a.MessageAt(ctx, res.Queue, res.QueueOffset) },
		} {
			m, err := find()
			require.NoError(t, err)
			require.Equal(t, fmt.Sprintf("m%d", i), string(m.Body))
		}
	}
	found, err := a.MessagesByKey(ctx, topic, "Aa", 32, time.Time{}, time.Time{})
	require.NoError(t, err)
	require.Len(t, found, len(results))
	_, err = a.MessagesByKey(ctx, topic, "none", 10, time.Time{}, time.Now())
	require.ErrorIs(t, err, client.ErrNotFound)
	_, err = a.MessageAt(ctx, results[0].Queue, 99)
	require.ErrorIs(t, err, client.ErrNotFound)
	_, err = a.MessageByOffsetID(ctx, "xyz")
	require.ErrorIs(t, err, message.ErrID)
	_, err = a.MessageByOffsetID(ctx, message.ID{Host: netip.MustParseAddrPort(c.Brokers[0]), Pos: 1 << 40}.String())
	require.ErrorIs(t, err, client.ErrNotFound)
}

// Proves what operators see of a running consumer, that they can hand it a message, and that they can reset its offsets
// while it runs and while it does not.
func (c *Cluster) members() {
	const topic, group = "Watched", "watched"
	t, ctx, q := c.T, c.T.Context(), client.MessageQueue{Topic: topic, BrokerName: "broker-a"}
	c.Topic(topic, 1)
	a, p := c.Client().Admin(), c.Producer()
	_, err := a.ConsumerConnection(ctx, group)
	require.ErrorIs(t, err, client.ErrNoRoute)
	Produce(t, p, topic, 0, 5, client.ToQueue(q))
	in, owner := &Inbox{}, c.Client()
	cons := c.subscribe(owner, topic, client.Expression{}, in.Handle, func(o *client.PushConsumerOptions) { o.Group = group })
	committed := func(group string, want int64) {
		t.Helper()
		c.Eventually(fmt.Sprintf("%s has committed %d", group, want), func() bool {
			o, err := a.Client().CommittedOffset(ctx, group, q)
			return err == nil && o == want
		})
	}
	committed(group, 5)

	cc, err := a.ConsumerConnection(ctx, group)
	require.NoError(t, err)
	require.Equal(t, codec.ConsumePassively, cc.ConsumeType)
	require.Equal(t, "*", cc.SubscriptionTable[topic].SubString)
	stats, err := a.ConsumeStats(ctx, group, "")
	require.NoError(t, err)
	require.EqualValues(t, 5, stats.OffsetTable[q].ConsumerOffset)
	info, err := diagnose.RunningInfo(ctx, a, group, owner.ID(), true)
	require.NoError(t, err)
	require.Equal(t, codec.ConsumePassively, info.Properties[codec.PropConsumeType])
	require.EqualValues(t, 5, info.MQTable[q].CommitOffset)
	require.Positive(t, info.StatusTable[topic].ConsumeOKTPS)
	require.Contains(t, info.Jstack, "goroutine")
	status, err := a.ConsumerStatus(ctx, topic, group, "")
	require.NoError(t, err)
	require.EqualValues(t, 5, status[owner.ID()][q])

	m, err := a.MessageAt(ctx, q, 2)
	require.NoError(t, err)
	res, err := diagnose.ConsumeDirectly(ctx, a, group, owner.ID(), topic, m.OffsetID())
	require.NoError(t, err)
	require.Equal(t, codec.CMSuccess, res.ConsumeResult)
	require.Equal(t, m.Body, in.Messages()[5].Body)
	tracks, err := diagnose.Tracks(ctx, a, m)
	require.NoError(t, err)
	require.Equal(t, []diagnose.Track{{Group: group, Status: diagnose.TrackConsumed}}, tracks)

	moved, err := a.ResetOffsets(ctx, topic, group, m.StoreTime, true)
	require.NoError(t, err)
	from := moved[q]
	require.LessOrEqual(t, from, int64(2))
	Produce(t, p, topic, 5, 6, client.ToQueue(q)) // a pull that is held learns of it when something arrives
	c.Eventually("messages again", func() bool { return len(in.Messages()) == 6+6-int(from) })
	require.NoError(t, cons.Close(ctx))
	_, err = a.ConsumerConnection(ctx, group)
	require.ErrorIs(t, err, client.ErrNotOnline)
	moved, err = a.ResetOffsets(ctx, topic, group, m.StoreTime, true)
	require.NoError(t, err)
	require.Equal(t, from, moved[q])
	committed(group, from)
	require.NoError(t, a.ResetQueue(ctx, group, q, 4))
	committed(group, 4)
	for _, addr := range c.Brokers {
		require.NoError(t, a.CreateGroup(ctx, addr, protocol.NewSubscriptionGroupConfig("others")))
	}
	require.NoError(t, a.CloneOffsets(ctx, group, "others", topic))
	committed("others", 4)
}
