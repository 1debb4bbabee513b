package broker

import (
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/server/health"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// crowdedDisk is a disk of which another program takes a chosen share. Deletions show, and never make enough room.
type crowdedDisk struct {
	*vfstest.Heap
	percent atomic.Int64
}

func newCrowdedDisk() *crowdedDisk {
	d := &crowdedDisk{Heap: vfstest.NewHeap()}
	d.SetCapacity(1 << 30)
	return d
}

func (d *crowdedDisk) Usage(dir string) (vfs.Usage, error) {
	const hundredth = 1 << 30
	own, err := d.Heap.Usage(dir)
	free := (100-d.percent.Load())*hundredth - (own.Total - own.Free)
	return vfs.Usage{Total: 100 * hundredth, Free: free, Avail: free}, err
}

// crowded is a broker with small segments on such a disk.
type crowded struct {
	*peer
	disk *crowdedDisk
}

func startCrowded(t *testing.T, keys ...string) crowded {
	disk := newCrowdedDisk()
	keys = append(keys, "mappedFileSizeCommitLog=65536", "maxMessageSize=16384", "cleanResourceInterval=10",
		"deleteCommitLogFilesInterval=1", "flushConsumerOffsetInterval=20", "messageDelayLevel=1h 1h 1h 1h")
	return crowded{connect(t, startBroker(t, Options{FS: disk, Settings: settings(t, "/store", keys...)})), disk}
}

// bury puts a few segments of messages that nobody reads after the present ones, and returns the end of those.
func (c crowded) bury() (end int64) {
	end = c.b.store.Max()
	for range 20 {
		c.send("Other", 0, strings.Repeat(".", 16000))
	}
	require.NoError(c.tb, c.b.saveTables())
	return end
}

func (c crowded) awaitHolder(name string) {
	c.tb.Helper()
	require.Eventually(c.tb, func() bool { return strings.Contains(c.b.store.Stats().HeldBy, name) }, eventually, tick)
}

func (c crowded) awaitDeleted(pos int64) {
	c.tb.Helper()
	require.Eventually(c.tb, func() bool { return c.b.store.Min() >= pos }, eventually, tick)
}

// Proves that a full disk keeps each kind of pending message, that the rejection names its reader, and that the segment goes once
// the reader is done.
func TestFullDiskKeepsPending(t *testing.T) {
	for name, c := range map[string]struct {
		holder string
		leave  func(p *peer) (finish func())
	}{
		"unread": {"consumer group G (queue 0 of T)", func(p *peer) func() {
			p.send("T", 0, "x")
			p.beat("client", "G", "T")
			p.commitTo("G", "T", 0)
			p.ask(request(codec.RequestUnregisterClient, "clientID", "client", "consumerGroup", "G"), nil)
			return func() { p.commitTo("G", "T", 1) }
		}},
		"not pulled yet": {"consumer group G (queue 0 of T)", func(p *peer) func() {
			p.send("T", 0, "x")
			p.beat("client", "G", "T")
			return func() { p.ask(request(codec.RequestDeleteSubscriptionGroup, "groupName", "G"), nil) }
		}},
		"unacknowledged": {"consumer group g (queue 0 of t)", func(p *peer) func() {
			p.send("t", 0, "first")
			p.send("t", 0, "second")
			p.dispatched()
			got := p.pop(popRequest("g", "t", time.Hour, time.Minute))
			require.Equal(p.tb, protocol.ResponseSuccess, p.ack("g", "t", got[1]))
			return func() { require.Equal(p.tb, protocol.ResponseSuccess, p.ack("g", "t", got[0])) }
		}},
		"lite topic": {"consumer group g (queue 0 of " + chats, func(p *peer) func() {
			p.makeChats()
			m := member{p, "g", "c1"}
			m.require(m.setGroup("g", "+lite.bind.topic", chats), protocol.ResponseSuccess)
			m.subscribe("a")
			m.say("a", "a0")
			m.say("unsubscribed", "b0")
			return func() { m.ackAll(m.await()) }
		}},
		"retry": {"consumer group G (queue 0 of %RETRY%G)", func(p *peer) func() {
			p.beat("client", "G")
			p.send("%RETRY%G", 0, "x")
			return func() { p.commitTo("G", "%RETRY%G", 1) }
		}},
		"dead letter": {"dead letters (queue 0 of %DLQ%G)", func(p *peer) func() {
			id, err := message.ParseID(p.send("T", 0, "x").GetString("msgId"))
			require.NoError(p.tb, err)
			p.beat("client", "G")
			p.ask(request(codec.RequestConsumerSendMsgBack, "group", "G", "offset", strconv.FormatInt(id.Pos, 10), "delayLevel", "-1"), nil)
			return func() { p.deleteTopic("%DLQ%G") }
		}},
		"delayed": {"delayed messages", func(p *peer) func() {
			p.send("T", 0, "x", "DELAY", "2")
			return nil
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := startCrowded(t)
			finish := c.leave(b.peer)
			end := b.bury()
			b.disk.percent.Store(95)
			b.awaitHolder(c.holder)
			until(t, "it is full", func() bool { return has(b.b, health.DiskFull) })
			require.Eventually(t, func() bool {
				return strings.Contains(b.refused(sendRequest("Other", 0, "x"), protocol.ResponseServiceNotAvailable), c.holder)
			}, eventually, tick)
			require.Zero(t, b.b.store.Min())
			if finish != nil {
				b.disk.percent.Store(87)
				until(t, "it takes writes", func() bool { return !has(b.b, health.DiskFull) })
				finish()
				b.awaitDeleted(end)
			}
		})
	}
}

// Proves that a full disk still deletes what nobody waits for, and everything where a key allows it.
func TestFullDiskDeletes(t *testing.T) {
	behind := func(p *peer) {
		p.beat("client", "G", "T")
		p.commitTo("G", "T", 0)
	}
	for name, c := range map[string]struct {
		key  string
		read func(p *peer)
	}{
		"no group": {"brokerId=0", func(*peer) {}},
		"broadcasting": {"brokerId=0", func(p *peer) {
			p.beatFrom("G", codec.ConsumeFromFirstOffset, codec.Broadcasting)
			p.pull("G", "T", 0, 0, "*", 0)
		}},
		"a tool has looked": {"brokerId=0", func(p *peer) { p.pull("TOOLS_CONSUMER", "T", 0, 0, "*", 0) }},
		"asked for":         {"cleanUnconsumedEnable=true", behind},
		"Apache's switch":   {"cleanFileForciblyEnable=true", behind},
		"Apache's ratio":    {"diskSpaceCleanForciblyRatio=80", behind},
		"size":              {"fileReservedSize=64K", behind},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := startCrowded(t, c.key)
			b.send("T", 0, "x")
			c.read(b.peer)
			end := b.bury()
			b.disk.percent.Store(87)
			b.awaitDeleted(end)
		})
	}
}

// Proves that a timed message and an open transaction move out of the oldest segment of a full disk, and are kept.
func TestFullDiskMovesWaiting(t *testing.T) {
	t.Parallel()
	b := startCrowded(t, "transactionCheckInterval=20", "transactionTimeOut=3600000")
	b.send("T", 0, "x")
	b.send("T", 0, "timed", "TIMER_DELAY_SEC", "3600")
	b.require(b.call(half("T", "open")), protocol.ResponseSuccess)
	end := b.bury()
	b.disk.percent.Store(87)
	b.awaitDeleted(end)
	b.dispatched() // the copies are in the log, but their queues may not show them yet
	for _, topic := range []string{message.TopicTimer, "RMQ_SYS_TRANS_HALF_TOPIC"} {
		low, high, _ := b.b.store.QueueRange(topic, 0)
		require.Less(t, low, high, topic)
	}
}

// Proves that a slave keeps what a group of its master waits for, and that a start on a full disk deletes nothing before the
// groups are known.
func TestFullDiskOfSlave(t *testing.T) {
	t.Parallel()
	master := startCrowded(t)
	slave := startCrowded(t, "brokerRole=SLAVE", "brokerId=1",
		"haMasterAddress="+master.b.env.Conf().Address("127.0.0.1", master.b.env.Conf().HAListenPort))
	master.send("T", 0, "x")
	master.beat("client", "G", "T")
	master.commitTo("G", "T", 0)
	end := master.bury()
	until(t, "the slave has the offset", func() bool { return slave.b.clients.Offsets.Offsets("G", "T") != nil })
	slave.disk.percent.Store(87)
	slave.awaitHolder("consumer group G")

	require.NoError(t, stopBroker(slave.b))
	slave.peer = connect(t, startBroker(t, Options{FS: slave.disk, Settings: slave.b.o.Settings}))
	slave.awaitHolder("consumer group G")
	require.Zero(t, slave.b.store.Min())

	master.commitTo("G", "T", 1)
	slave.awaitDeleted(end)
}
