package broker

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/broker/core/names"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// beatFrom is a heartbeat of a group that begins somewhere, and consumes in some model.
func (p *peer) beatFrom(group, from, model string) {
	p.tb.Helper()
	p.ask(withBody(request(codec.RequestHeartBeat), codec.HeartbeatData{ClientID: "member-of-" + group, ConsumerDataSet: []codec.ConsumerData{{
		GroupName: group, ConsumeType: codec.ConsumePassively, MessageModel: model, ConsumeFromWhere: from,
		SubscriptionDataSet: []protocol.SubscriptionData{{Topic: "T", SubString: "*", ExpressionType: protocol.ExpressionTag}},
	}}}), nil)
}

// Proves that a group is behind from where it begins, before it has committed anything: a consumer that hangs at its first
// message must not look idle. consumerProgress, the statistics of the broker and the metrics say the same, and a member that asks
// for its offset still learns that there is none.
func TestProgressBeforeFirstCommit(t *testing.T) {
	for _, c := range []struct {
		name        string
		from, model string
		old         bool  // the first messages have left the memory, so that members begin where they are set to
		pulled      int64 // where the member begins to pull, -1: it has not pulled
		gone        bool  // the member has gone again
		lag         int
	}{
		{"a new queue is read from its first message", codec.ConsumeFromLastOffset, codec.Clustering, false, 0, false, 10},
		{"also before the first pull", codec.ConsumeFromLastOffset, codec.Clustering, false, -1, false, 10},
		{"from the first message of an old queue", codec.ConsumeFromFirstOffset, codec.Clustering, true, -1, false, 10},
		{"from the end of an old queue", codec.ConsumeFromLastOffset, codec.Clustering, true, -1, false, 0},
		{"from where it was when the member began", codec.ConsumeFromLastOffset, codec.Clustering, true, 7, false, 3},
		{"half an hour ago there was none", codec.ConsumeFromTimestamp, codec.Clustering, true, -1, false, 10},
		{"the member hangs and is ended", codec.ConsumeFromLastOffset, codec.Clustering, true, 7, true, 3},
		{"members that keep their offsets themselves", codec.ConsumeFromFirstOffset, codec.Broadcasting, false, 0, false, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			var keys []string
			if c.old {
				keys = append(keys, "accessMessageInMemoryMaxRatio=0")
			}
			b, p := startSmall(t, keys...)
			p.ask(topicRequest("T", "readQueueNums", "1", "writeQueueNums", "1"), nil)
			for i := range 10 {
				p.send("T", 0, fmt.Sprint(i))
			}
			p.dispatched()
			p.beatFrom("G", c.from, c.model)
			if c.pulled >= 0 {
				require.NotEmpty(t, parsePulled(t, p.call(ownPull("G", "T", c.pulled))).records)
			}
			if c.gone {
				p.ask(request(codec.RequestUnregisterClient, "clientID", "member-of-G", "consumerGroup", "G"), nil)
				require.Nil(t, b.clients.Consumers.Find("G"))
			}

			var stats protocol.ConsumeStats
			p.ask(request(codec.RequestGetConsumeStats, "consumerGroup", "G"), &stats)
			behind := 0
			for _, w := range stats.OffsetTable {
				behind += int(w.BrokerOffset - w.ConsumerOffset)
			}
			require.Equal(t, c.lag, behind, "consumerProgress")
			var all codec.ConsumeStatsList
			p.ask(request(codec.RequestGetBrokerConsumeStats, "isOrder", "false"), &all)
			require.EqualValues(t, c.lag, all.TotalDiff, "brokerConsumeStats")
			if c.model == codec.Broadcasting {
				require.NotContains(t, scraped(b), `rocketmq_consumer_lag_messages{cluster="DefaultCluster",consumer_group="G"`)
				return
			}
			require.Regexp(t, fmt.Sprintf(`(?m)^rocketmq_consumer_lag_messages\{.*consumer_group="G".*topic="T"\} %d$`, c.lag), scraped(b))
			if c.lag > 0 {
				require.Regexp(t, `(?m)^rocketmq_consumer_lag_latency\{.*consumer_group="G".*topic="T"\} [1-9]`, scraped(b))
			}
			p.refused(request(codec.RequestQueryConsumerOffset, "consumerGroup", "G", "topic", "T", "queueId", "0", "setZeroIfNotFound", "false"),
				protocol.ResponseQueryNotFound)
		})
	}
}

// Proves that tools which look at a queue begin nothing, and that queues count once a group has committed an offset of another one.
func TestProgressOfSomeQueues(t *testing.T) {
	b, p := startSmall(t)
	p.ask(topicRequest("T", "readQueueNums", "2", "writeQueueNums", "2"), nil)
	for i := range 10 {
		p.send("T", i%2, fmt.Sprint(i))
	}
	p.dispatched()
	p.pull("tool", "T", 0, 0, "*", 0)
	p.pull(names.ToolsGroup, "T", 0, 0, "*", 0)
	require.EqualValues(t, 5, b.env.Stats.Transferred.Load(), "who looks with mqadmin consumes nothing")
	require.NotRegexp(t, `rocketmq_consumer_lag_messages\{.*consumer_group="tool"`, scraped(b))
	p.beatFrom("G", codec.ConsumeFromLastOffset, codec.Clustering)
	p.ask(request(codec.RequestUpdateConsumerOffset, "consumerGroup", "G", "topic", "T", "queueId", "1", "commitOffset", "4"), nil)
	require.Regexp(t, `(?m)^rocketmq_consumer_lag_messages\{.*consumer_group="G".*topic="T"\} 6$`, scraped(b))

	long := p.pull(strings.Repeat("g", 121), "T", 0, 0, "*", 0)
	require.Equal(t, protocol.ResponseSubscriptionGroupNotExist, long.code)
	require.Contains(t, long.remark, "longer than group max length: 121 of at most 120")
}

// Proves that the counter of dead letters is there before the first one: Prometheus sees no increase in a series that begins at 1.
// After a restart it begins at 0 again, for groups without members too.
func TestDeadLettersAreCountedFromZero(t *testing.T) {
	dir := t.TempDir()
	b := startBroker(t, Options{Settings: settings(t, dir)})
	p := connect(t, b)
	zero := `(?m)^rocketmq_send_to_dlq_messages_total\{.*consumer_group="G".*topic="T"\} 0$`
	p.ask(topicRequest("T"), nil)
	p.beat("c", "G", "T")
	require.Regexp(t, zero, scraped(b))
	p.ask(request(codec.RequestUpdateConsumerOffset, "consumerGroup", "G", "topic", "T", "queueId", "0", "commitOffset", "0"), nil)
	p.send("T", 0, "bad")
	p.dispatched()
	r := p.pull("G", "T", 0, 0, "*", 0).records[0]
	p.ask(request(codec.RequestConsumerSendMsgBack, "offset", fmt.Sprint(r.PhysicalOffset), "group", "G", "delayLevel", "-1"), nil)
	require.Regexp(t, strings.Replace(zero, "} 0", "} 1", 1), scraped(b))
	require.NoError(t, stopBroker(b))
	require.NoError(t, os.Remove(filepath.Join(dir, "config", "consumersOnline.json"))) // the member does not come back
	require.Regexp(t, zero, scraped(startBroker(t, Options{Settings: settings(t, dir)})))
}
