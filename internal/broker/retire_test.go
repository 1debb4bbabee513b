package broker

import (
	"context"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/broker/core/names"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/retire"
	"rmq/message"
)

// pending counts the messages of a topic, or with "" of the broker, once the master has loaded its state.
func (p *peer) pending(topic string) (all retire.Pending) {
	p.tb.Helper()
	require.NoError(p.tb, p.b.receive.InheritPops(context.Background()))
	p.ask(request(codec.RequestGetPendingMessages, "topic", topic, "timeoutMillis", "60000"), &all)
	return all
}

func (p *peer) commitTo(group, topic string, offset int) {
	p.tb.Helper()
	p.ask(request(codec.RequestUpdateConsumerOffset,
		"consumerGroup", group, "topic", topic, "queueId", "0", "commitOffset", strconv.Itoa(offset)), nil)
}

// Proves that each kind of waiting message counts for its own topic, also after a restart, and no longer once it is
// consumed or deleted. A retired broker accepts and delivers all of them.
func TestPendingMessages(t *testing.T) {
	t.Parallel()
	var clock movedClock
	o := Options{Settings: settings(t, t.TempDir(), "messageDelayLevel=10m"), Clock: clock.now}
	b := startBroker(t, o)
	p := connect(t, b)
	require.True(t, p.pending("").Writable)
	p.ask(request(codec.RequestWipeWritePermOfBroker, "brokerName", "broker-a", retire.ExtRetired, "true"), nil)

	const retries = message.RetryPrefix + "G"
	var open *codec.Command
	for _, topic := range []string{"Other", "T"} {
		p.send(topic, 0, "plain")
		record := p.await(topic, 0, 0)
		p.send(topic, 0, "timed", "TIMER_DELAY_SEC", "600")
		p.send(topic, 0, "delayed", "DELAY", "1")
		p.ask(sendBackRequest(&record, "G", 1), nil)
		p.send(retries, 0, "due", names.PropRetryTopic, topic)
		open = p.call(half(topic, "open"))
		p.ask(ended(t, p.call(half(topic, "ended")), message.FlagRollback), nil)
	}
	require.Len(t, p.pop(popRequest("P", "T", time.Hour, 0)), 1)
	p.commitTo("G", "T", 0)
	want := []retire.Row{
		{Topic: "T", Kind: retire.Retry, Messages: 2, Group: "G"},
		{Topic: "T", Kind: retire.Delayed, Messages: 1},
		{Topic: "T", Kind: retire.Timed, Messages: 1},
		{Topic: "T", Kind: retire.Transaction, Messages: 1},
		{Topic: "T", Kind: retire.Unacked, Messages: 1, Group: "P"},
		{Topic: "T", Kind: retire.Unread, Messages: 1, Group: "G"},
	}
	require.Equal(t, want, p.pending("T").Rows)

	require.NoError(t, stopBroker(b))
	b = startBroker(t, o)
	p = connect(t, b)
	p.deleteTopic("Other")
	require.Equal(t, want, p.pending("").Rows)
	require.False(t, p.pending("").Writable)

	p.ask(ended(t, open, message.FlagCommit), nil)
	clock.move(20 * time.Minute)
	b.delay.ClockStepped()
	var last message.Record
	for offset := range int64(4) {
		last = p.await("T", 0, offset)
	}
	p.await(retries, 0, 2)
	p.commitTo("G", "T", 4)
	p.commitTo("G", retries, 3)
	p.ask(request(codec.RequestDeleteSubscriptionGroup, "groupName", "P"), nil)
	until(t, "all is consumed", func() bool {
		all := p.pending("")
		return all.Summary() == ""
	})

	p.ask(sendBackRequest(&last, "G", -1), nil)
	p.send("Unwanted", 3, "in a queue that the topic then loses")
	p.ask(with(with(topicRequest("Unwanted"), "readQueueNums", "1"), "writeQueueNums", "1"), nil)
	require.Equal(t, map[retire.Kind]int64{retire.Dead: 1, retire.Untracked: 1}, p.pending("").Totals)
}

// Proves that the next leader of a retired broker is retired too, and that a follower counts nothing as finished.
func TestRetiredOnAllMembers(t *testing.T) {
	t.Parallel()
	h := newHub()
	first, _ := startFifth(t, h, "1")
	second, _ := startFifth(t, h, "2")
	h.elect("1", "127.0.0.1:1")
	until(t, "the first leads", first.lead.Writes)
	connect(t, first).ask(request(codec.RequestWipeWritePermOfBroker, "brokerName", "broker-a", retire.ExtRetired, "true"), nil)
	require.Error(t, connect(t, second).call(request(codec.RequestGetPendingMessages)).Err())

	until(t, "the follower has the state", second.meta.Topics.Retired)
	h.elect("2", "127.0.0.1:1")
	until(t, "the second leads", second.lead.Writes)
	require.Len(t, second.meta.Conditions(), 1)

	connect(t, second).ask(request(codec.RequestAddWritePermOfBroker, "brokerName", "broker-a"), nil)
	until(t, "the former leader is open too", func() bool { return !first.meta.Closed() })
}
