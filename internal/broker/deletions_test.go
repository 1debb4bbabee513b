package broker

import (
	"os"
	"path"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/broker/core/msgstore"
	"rmq/internal/broker/core/names"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
	"rmq/replication"
)

func (p *peer) deleteTopic(topic string) {
	p.tb.Helper()
	p.ask(request(codec.RequestDeleteTopicInBroker, "topic", topic), nil)
}

// recreateT stores three messages in topic T, deletes it, and lets the message "new" create it again. It returns a deleted record.
func (p *peer) recreateT() message.Record {
	p.tb.Helper()
	for range 3 {
		p.send("T", 0, "old", "KEYS", "k")
	}
	p.dispatched()
	old := p.await("T", 0, 1)
	p.deleteTopic("T")
	p.send("T", 0, "new", "KEYS", "k")
	p.dispatched()
	return old
}

// seesOnlyNew requires that T, after recreateT, is a new topic with one message for every kind of reader.
func (p *peer) seesOnlyNew(old *message.Record, group string) {
	t := p.tb
	t.Helper()
	low, high, _ := p.b.store.QueueRange("T", 0)
	require.Equal(t, [2]int64{3, 4}, [2]int64{low, high})
	require.EqualValues(t, 3, p.offset(codec.RequestQueryConsumerOffset, "consumerGroup", group, "topic", "T", "queueId", "0"))
	require.Equal(t, []string{"new"}, p.pull(group, "T", 0, 3, "*", 0).bodies())

	fromEnd := p.pop(popRequest(group+"pop", "T", time.Minute, 0))
	require.Len(t, fromEnd, 1)
	require.Equal(t, "new", fromEnd[0].body)

	byKey := p.call(request(codec.RequestQueryMessage, "topic", "T", "key", "k", "maxNum", "10", "beginTimestamp", "0", "endTimestamp", "9999999999999"))
	require.Equal(t, []string{"new"}, pulled{records: parseRecords(t, byKey.Body)}.bodies())
	p.refused(request(codec.RequestViewMessageByID, "offset", strconv.FormatInt(old.PhysicalOffset, 10)), protocol.ResponseSystemError)
}

// Proves that deleted messages stay away after a restart, also when the queues are rebuilt from the log.
func TestDeletedTopicAfterRestart(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	o := Options{Settings: settings(t, dir)}
	b := startBroker(t, o)
	p := connect(t, b)
	old := p.recreateT()
	p.seesOnlyNew(&old, "running")

	for i, lost := range []string{"nothing", "consumequeue"} {
		require.NoError(t, stopBroker(b))
		require.NoError(t, os.RemoveAll(path.Join(dir, lost)))
		b = startBroker(t, o)
		connect(t, b).seesOnlyNew(&old, "restarted"+strconv.Itoa(i))
	}
}

// Proves that every member applies a deletion: one that runs, one that was down, and one that copies the log later.
func TestDeletedTopicOnAllMembers(t *testing.T) {
	t.Parallel()
	h := newHub()
	first, _ := startFifth(t, h, "1")
	running, _ := startFifth(t, h, "2")
	o := Options{Settings: settings(t, t.TempDir()), Open: h.open("3")}
	down := startBroker(t, o)
	h.elect("1", "127.0.0.1:1")
	require.Eventually(t, first.lead.Writes, eventually, time.Millisecond)
	require.NoError(t, stopBroker(down))
	old := connect(t, first).recreateT()

	returned := startBroker(t, o)
	added, _ := startFifth(t, h, "4")
	for i, b := range []*Broker{running, returned, added} {
		require.Eventually(t, func() bool {
			low, _, _ := b.store.QueueRange("T", 0)
			return low == 3
		}, eventually, time.Millisecond, "it applies the deletion while it follows")
		id := strconv.Itoa(i + 2)
		h.elect(id, "127.0.0.1:1")
		require.Eventually(t, b.lead.Writes, eventually, time.Millisecond)
		connect(t, b).seesOnlyNew(&old, "g"+id)
	}
}

// Proves that a leader keeps the messages while the log lacks their deletion: the next leader still has the topic.
func TestFailedDeletionKeepsMessages(t *testing.T) {
	t.Parallel()
	h := newHub()
	b, _ := startFifth(t, h, "1")
	startFifth(t, h, "2")
	h.elect("1", "127.0.0.1:1")
	require.Eventually(t, b.lead.Writes, eventually, time.Millisecond)
	p := connect(t, b)
	p.send("T", 0, "kept")
	kept := p.await("T", 0, 0)

	h.failSaves(&replication.NotLeaderError{})
	resp := p.call(request(codec.RequestDeleteTopicInBroker, "topic", "T"))
	require.Error(t, resp.Err())
	h.elect("2", "127.0.0.1:1")
	require.Eventually(t, func() bool { return b.meta.Topics.Get("T") != nil && !b.meta.Deletions.Covers(&kept) }, eventually, time.Millisecond)
	h.failSaves(nil)
	require.NoError(t, b.saveTables())
	low, high, _ := b.store.QueueRange("T", 0)
	require.Equal(t, [2]int64{0, 1}, [2]int64{low, high})
}

// Proves that messages which wait elsewhere are deleted with their topic: timed, delayed and half messages, and retries.
func TestDeletionTakesWaitingMessages(t *testing.T) {
	t.Parallel()
	var clock movedClock
	b := startBroker(t, Options{Settings: settings(t, t.TempDir(), "messageDelayLevel=1m", "transactionCheckInterval=50"), Clock: clock.now})
	p := connect(t, b)
	const retries = message.RetryPrefix + "G"
	waitAll := func(topic, body string, offset int64) (record message.Record, transaction *codec.Command) {
		p.send(topic, 0, body)
		record = p.await(topic, 0, offset)
		p.send(topic, 1, body, "TIMER_DELAY_SEC", "30")
		p.send(topic, 2, body, "DELAY", "1")
		p.ask(sendBackRequest(&record, "G", 1), nil)
		p.send(retries, 0, body, names.PropRetryTopic, topic)
		born := strconv.FormatInt(time.Now().UnixMilli(), 10)
		return record, p.call(with(half(topic, body, "CHECK_IMMUNITY_TIME_IN_SECONDS", "3600"), "g", born))
	}
	old, oldHalf := waitAll("T", "old", 0)
	p.deleteTopic("T")
	_, newHalf := waitAll("T", "new", 1)

	p.ask(sendBackRequest(&old, "G", 1), nil)
	require.ErrorContains(t, p.call(ended(t, oldHalf, message.FlagCommit)).Err(), "its topic was deleted")
	p.require(p.call(ended(t, newHalf, message.FlagCommit)), protocol.ResponseSuccess)
	require.Eventually(t, func() bool { return b.txn.Transact.Counts()["T"].RolledBack == 1 }, eventually, time.Millisecond)

	// The old messages are due before the new ones.
	clock.move(2 * time.Minute)
	b.delay.Schedule.Arrive()
	b.delay.Timer.Arrive()
	require.Equal(t, "new", string(p.await("T", 1, 0).Body))
	require.Equal(t, "new", string(p.await("T", 2, 0).Body))
	require.Equal(t, "new", string(p.await(retries, 0, 2).Body))
	require.Equal(t, []string{"new", "new"}, p.pull("G", retries, 0, 0, "*", 0).bodies())
	require.Len(t, p.pop(popRequest("P", retries, time.Minute, 0)), 2)
	require.Equal(t, []string{"new", "new"}, p.pull("G", "T", 0, 1, "*", 0).bodies())
}

// Proves that a message which reaches the log after the deletion, as a send under way does, is not in the next topic of that name.
func TestSendDuringDeletion(t *testing.T) {
	t.Parallel()
	b, p := startSmall(t)
	p.send("T", 0, "old")
	p.deleteTopic("T")
	late := msgstore.Draft{Message: message.Message{Topic: "T", Body: []byte("late"), BornHost: b.env.StoreHost, StoreHost: b.env.StoreHost}}
	require.Nil(t, b.store.StoreInternal(&late))
	p.ask(topicRequest("T"), nil)
	low, high, _ := b.store.QueueRange("T", 0)
	require.Equal(t, [2]int64{2, 2}, [2]int64{low, high})
	require.True(t, b.clients.BeginsAtZero("T", 0))
}

// Proves that a topic whose configuration was lost keeps its messages when it is created again.
func TestLostTopicKeepsMessages(t *testing.T) {
	t.Parallel()
	b, p := startSmall(t)
	p.recreateT()
	_, err := b.meta.Topics.DeleteAll(t.Context(), []string{"T"}, func() error { return nil })
	require.NoError(t, err)
	p.ask(topicRequest("T"), nil)
	require.Equal(t, []string{"new"}, p.pull("G", "T", 0, 3, "*", 0).bodies())
}

// Proves that the table forgets a topic once its messages have left the log, and that the topic still comes back as a new one.
func TestDeletionsArePruned(t *testing.T) {
	t.Parallel()
	b, p := startSmall(t)
	p.recreateT()
	p.send("U", 0, "old")
	p.deleteTopic("U")

	b.meta.Deletions.Prune(b.meta.Deletions.Get("U").Before.Pos - 1)
	require.Equal(t, 2, b.meta.Deletions.Len())
	b.meta.Deletions.Prune(b.store.Max())
	require.Nil(t, b.meta.Deletions.Get("U"))
	require.True(t, b.clients.BeginsAtZero("T", 0))
	p.send("U", 0, "new")
	p.dispatched()
	require.True(t, b.clients.BeginsAtZero("U", 0))
}
