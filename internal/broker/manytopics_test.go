package broker

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/broker/core/metadata"
	"rmq/internal/broker/core/metrics"
	"rmq/internal/broker/core/names"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// Proves that lists of topics are made and deleted for good, and that a large table is not registered whole for a deletion.
func TestManyTopics(t *testing.T) {
	t.Parallel()
	ns, dir := startNamesrv(t, ""), t.TempDir()
	b, err := New(Options{Settings: settings(t, dir, "namesrvAddr="+ns.addr)})
	require.NoError(t, err)
	require.NoError(t, b.Start(t.Context()))
	ns.await(names.TopicSelfTest)
	p := connect(t, b)
	system := b.meta.Topics.Len()
	var list codec.TopicConfigList
	var created []string
	for i := range metadata.LargeTopicTable + 100 {
		created = append(created, fmt.Sprint("T", i))
		list.TopicConfigList = append(list.TopicConfigList, protocol.NewTopicConfig(created[i], 1))
	}
	list.TopicConfigList = append(list.TopicConfigList, protocol.NewTopicConfig("T7", 5)) // the later one counts
	withBody := func(code codec.RequestCode, body any) *codec.Command {
		req := request(code)
		req.Body = codec.EncodeBody(body)
		return req
	}
	p.ask(withBody(codec.RequestUpdateAndCreateTopicList, list), nil)
	ns.await("T1099")
	require.Len(t, b.meta.Topics.All(), system+len(created))
	require.EqualValues(t, 5, b.meta.Topics.Get("T7").WriteQueueNums)
	for _, topic := range []string{"T7", "T8"} {
		p.send(topic, 0, "x")
		p.dispatched()
		p.pull("G", topic, 0, 0, "*", 0)
		p.ask(request(codec.RequestUpdateConsumerOffset, "consumerGroup", "G", "topic", topic, "queueId", "0", "commitOffset", "1"), nil)
	}

	deleting := func(topics ...string) *codec.Command {
		return withBody(codec.RequestDeleteTopicList, codec.TopicList{TopicList: topics})
	}
	require.Contains(t, p.refused(deleting("T7", names.TopicSelfTest), protocol.ResponseInvalidParameter), "system topic")
	require.NotNil(t, b.meta.Topics.Get("T7"))
	fulls := func() int {
		ns.mu.Lock()
		defer ns.mu.Unlock()
		return ns.full
	}
	before := fulls()
	p.ask(deleting(created[8:]...), nil)
	require.Equal(t, before, fulls())
	require.Equal(t, []string{"T7"}, b.clients.Offsets.TopicsOf("G"))
	low, high, _ := b.store.QueueRange("T8", 0)
	require.Equal(t, [2]int64{1, 1}, [2]int64{low, high})
	require.NoError(t, b.Shutdown(t.Context()))

	b = startBroker(t, Options{Settings: settings(t, dir)})
	require.Equal(t, system+8, b.meta.Topics.Len())
	require.EqualValues(t, 5, b.meta.Topics.Get("T7").WriteQueueNums)
}

// Proves that a scrape has totals instead of more topics than a metric may have.
func TestMetricsOfManyTopics(t *testing.T) {
	t.Parallel()
	b := startBroker(t, Options{Settings: settings(t, t.TempDir(), "metricsOtelCardinalityLimit=2")})
	p := connect(t, b)
	use := func(topic string) {
		for range 3 {
			p.send(topic, 0, "x")
		}
		p.dispatched()
		p.pull("G", topic, 0, 0, "*", 0)
		p.ask(request(codec.RequestUpdateConsumerOffset, "consumerGroup", "G", "topic", topic, "queueId", "0", "commitOffset", "1"), nil)
	}
	use("T1")
	use("T2")
	before := scraped(b)
	require.NotRegexp(t, `_total{.*`+metrics.AllLabel, before)
	// After a second the broker's own group for transactions has offsets too, which passes the limit of the lag.
	require.Equal(t, strings.Contains(before, "CID_RMQ_SYS_TRANS"), strings.Contains(before, metrics.AllLabel))
	use("T3")
	text := scraped(b)
	require.Regexp(t, `\nrocketmq_messages_in_total{.*topic="%ALL%"} 9\n`, text)
	require.Regexp(t, `\nrocketmq_messages_out_total{.*topic="%ALL%"} 9\n`, text)
	require.Regexp(t, `\nrocketmq_consumer_lag_messages{.*consumer_group="G".*topic="%ALL%"} 6\n`, text)
	require.NotContains(t, text, `topic="T`)
}
