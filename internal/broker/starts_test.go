package broker

import (
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// allOld makes every stored message one that a new group skips.
const allOld = "accessMessageInMemoryMaxRatio=0"

// byClient is the start of a client that is told no offset.
const byClient = -1

// startIn returns the offset that a client of G is told for a queue of T.
func (p *peer) startIn(queue int) int64 {
	p.tb.Helper()
	resp := p.call(request(codec.RequestQueryConsumerOffset, "consumerGroup", "G", "topic", "T", "queueId", strconv.Itoa(queue)))
	if resp.Code == int32(protocol.ResponseQueryNotFound) {
		return byClient
	}
	p.require(resp, protocol.ResponseSuccess)
	offset, err := strconv.ParseInt(resp.GetString("offset"), 10, 64)
	require.NoError(p.tb, err)
	return offset
}

// fillQueues gives T so many queues, and sends three messages to each from first on.
func (p *peer) fillQueues(first, queues int) {
	p.tb.Helper()
	p.ask(topicRequest("T", "readQueueNums", strconv.Itoa(queues), "writeQueueNums", strconv.Itoa(queues)), nil)
	for q := first; q < queues; q++ {
		for range 3 {
			p.send("T", q, "queue "+strconv.Itoa(q))
		}
	}
	p.dispatched()
}

// popAll returns the number of messages of T that G can pop.
func (p *peer) popAll() (n int) {
	for {
		got := p.pop(popRequest("G", "T", time.Hour, 0))
		if len(got) == 0 {
			return n
		}
		n += len(got)
	}
}

// Proves that the first request of a group fixes its start in the queues that it has not visited, as its members have chosen; that
// a queue which comes later is read from its beginning; and that a restart and a slave keep both.
func TestStarts(t *testing.T) {
	pull := func(p *peer) { p.pull("G", "T", 0, 3, "*", 0) }
	commit := func(p *peer) { p.commitTo("G", "T", 3) }
	reset := func(p *peer) {
		p.ask(request(codec.RequestUpdateConsumerOffset,
			"consumerGroup", "G", "topic", "T", "queueId", "0", "commitOffset", "3", "reset", "true"), nil)
	}
	for name, c := range map[string]struct {
		from      string
		begin     func(p *peer)
		unvisited int64
	}{
		"pull at the end":    {codec.ConsumeFromLastOffset, pull, 3},
		"commit at the end":  {codec.ConsumeFromLastOffset, commit, 3},
		"reset of one queue": {codec.ConsumeFromLastOffset, reset, 3},
		"pull at a time":     {codec.ConsumeFromTimestamp, pull, byClient},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := Options{FS: vfstest.NewHeap(), Settings: settings(t, "/store", allOld)}
			b := startBroker(t, o)
			p := connect(t, b)
			p.fillQueues(0, 2)
			p.beatFrom("G", c.from, codec.Clustering)
			require.Equal(t, []int64{byClient, byClient}, []int64{p.startIn(0), p.startIn(1)}, "the group is new")
			c.begin(p)
			p.fillQueues(0, 3)
			check := func(p *peer) {
				t.Helper()
				require.Equal(t, []int64{3, c.unvisited, 0}, []int64{p.startIn(0), p.startIn(1), p.startIn(2)})
				p.refused(request(codec.RequestQueryConsumerOffset,
					"consumerGroup", "G", "topic", "T", "queueId", "2", "setZeroIfNotFound", "false"), protocol.ResponseQueryNotFound)
			}
			check(p)

			require.NoError(t, b.saveTables())
			slave := startBroker(t, Options{FS: vfstest.NewHeap(), Settings: settings(t, "/store", allOld, "brokerRole=SLAVE", "brokerId=1",
				"haMasterAddress="+b.env.Conf().Address("127.0.0.1", b.env.Conf().HAListenPort))})
			until(t, "the slave has it all", func() bool {
				topic := slave.meta.Topics.Get("T")
				return slave.store.Dispatched() >= b.store.Max() && slave.clients.Offsets.Begun("G", "T") && topic != nil && topic.ReadQueueNums == 3
			})
			check(connect(t, slave))

			require.NoError(t, stopBroker(b))
			check(connect(t, startBroker(t, o)))
		})
	}
}

// Proves that the broker skips nothing for a client that chooses by itself, or that is set to the first message.
func TestStartsLeftToClient(t *testing.T) {
	_, p := startSmall(t, allOld)
	p.fillQueues(0, 2)
	p.ask(withBody(request(codec.RequestHeartBeat), codec.HeartbeatData{ClientID: "c", ConsumerDataSet: []codec.ConsumerData{{
		GroupName: "G", ConsumeType: codec.ConsumeActively, MessageModel: codec.Clustering, ConsumeFromWhere: codec.ConsumeFromLastOffset,
	}}}), nil)
	p.pull("G", "T", 0, 1, "*", 0)
	require.Equal(t, []int64{1, byClient}, []int64{p.startIn(0), p.startIn(1)})
	p.beatFrom("G", codec.ConsumeFromFirstOffset, codec.Clustering)
	require.EqualValues(t, byClient, p.startIn(0))
}

// Proves that a worker which pops one message keeps the rest of all queues through a kill, and gets an added queue too.
func TestStartsOfPops(t *testing.T) {
	disk := vfstest.NewHeap()
	p := connect(t, startBroker(t, Options{FS: disk, Settings: settings(t, "/store")}))
	p.fillQueues(0, 4)
	require.Len(t, p.pop(popRequest("G", "T", time.Hour, 0, "maxMsgNums=1")), 1)

	p = connect(t, startBroker(t, Options{FS: disk.KillImage(), Settings: settings(t, "/store", allOld)}))
	p.fillQueues(4, 5)
	require.Equal(t, 14, p.popAll())
	require.Empty(t, p.pop(popRequest("new", "T", time.Hour, 0)), "a new group starts at the end")
}

// Proves that a group of an earlier release, which has only offsets, reads a queue without one from its beginning.
func TestStartsWithOffsetsAlone(t *testing.T) {
	b, p := startSmall(t, allOld)
	p.fillQueues(0, 2)
	b.clients.Offsets.Commit([]byte("G"), []byte("T"), 0, 3)
	require.Zero(t, p.startIn(1))
}

// Proves that a group misses nothing at a broker that its topic has gained while the group was away, and that a new group starts
// at the end there, also after it has begun at another broker.
func TestAddedBroker(t *testing.T) {
	t.Parallel()
	keys := append(secrets("s0", ""), allOld, "namesrvAddr="+startWitness(t))
	_, a := startSmall(t, keys...)
	_, b := startSmall(t, append(keys, "brokerName=broker-b")...)
	afterLastMessage := func(p *peer) {
		last := p.b.store.Stats().LastStoreTime
		until(t, "it is older than a slow response", func() bool { return time.Now().UnixMilli() > last+500 })
	}
	a.fillQueues(0, 1)
	a.beat("c", "G", "T")
	a.commitTo("G", "T", 3)
	require.Empty(t, a.pop(popRequest("pops", "T", time.Hour, 0)))

	b.fillQueues(0, 2)
	until(t, "the topic has two brokers", func() bool {
		route, err := b.b.env.AskRoute(t.Context(), "T")
		return err == nil && len(route.BrokerDatas) == 2
	})
	b.beat("c", "G", "T")
	require.Equal(t, []int64{0, 0}, []int64{b.startIn(0), b.startIn(1)})
	require.Len(t, b.pop(popRequest("pops", "T", time.Hour, 0)), 6)

	afterLastMessage(b)
	require.Empty(t, a.pop(popRequest("new", "T", time.Hour, 0)))
	require.Empty(t, b.pop(popRequest("new", "T", time.Hour, 0)))
}
