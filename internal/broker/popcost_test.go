package broker

import (
	"math"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/broker/addon/receive/pop"
	"rmq/internal/broker/brokertest"
	"rmq/remoting/protocol"
)

// heldPop starts a long poll of group g on topic t, and returns once it waits.
func (p *peer) heldPop(t *testing.T, more ...string) <-chan []popped {
	t.Helper()
	before := p.heldPops()
	got := make(chan []popped, 1)
	brokertest.Spawn(t, func() { got <- p.pop(popRequest("g", "t", time.Hour, eventually, more...)) })
	until(t, "the pop waits", func() bool { return p.heldPops() > before })
	return got
}

func (p *peer) heldPops() int32 { return p.b.receive.PopHolds.Waiting("t", "g", -1) }

// Proves that the request which makes a queue deliverable wakes a waiting pop itself, and does not leave that to the sweep.
func TestPopIsWoken(t *testing.T) {
	t.Parallel()
	_, p := startSmall(t)
	for _, body := range []string{"0", "1", "2"} {
		p.send("t", 0, body)
	}
	first := p.pop(popRequest("g", "t", time.Hour, 0, "order=true", "maxMsgNums=2"))
	require.Len(t, first, 2)

	next := p.heldPop(t, "order=true")
	require.Equal(t, protocol.ResponseSuccess, p.ack("g", "t", first[0]))
	require.Empty(t, next, "the batch is not finished")
	require.Equal(t, protocol.ResponseSuccess, p.ack("g", "t", first[1]))
	require.Zero(t, p.heldPops())
	last := (<-next)[0]
	require.Equal(t, "2", last.body)

	next = p.heldPop(t)
	require.Equal(t, protocol.ResponseSuccess, p.hide("g", "t", last, 0))
	require.Zero(t, p.heldPops())
	require.Equal(t, "2", (<-next)[0].body)
}

// Proves that a pop which leaves messages behind wakes the next one. A sweep wakes only the first.
func TestPopWakesNext(t *testing.T) {
	t.Parallel()
	var ahead atomic.Int64
	p := connect(t, startBroker(t, Options{Settings: settings(t, t.TempDir()), Clock: func() time.Time {
		return time.Now().Add(time.Duration(ahead.Load()))
	}}))
	p.send("t", 0, "0")
	p.send("t", 0, "1")
	p.dispatched()
	require.Len(t, p.pop(popRequest("g", "t", time.Hour, 0)), 2)

	first := p.heldPop(t, "maxMsgNums=1")
	second := p.heldPop(t, "maxMsgNums=1")
	ahead.Store(int64(2 * time.Hour))
	require.Len(t, <-first, 1)
	require.Zero(t, p.heldPops())
	require.Len(t, <-second, 1)
}

// Proves that more pops and acknowledgements than there are workers share a write, and that none is answered before it.
func TestPopsShareWrites(t *testing.T) {
	t.Parallel()
	const n = 50
	b, p := startSmall(t, "pullMessageThreadPoolNums=2", "brokerFastFailureEnable=false")
	for range n + 1 {
		p.send("t", 0, "x")
	}
	take := func() popped { return p.pop(popRequest("g", "t", time.Hour, 0, "maxMsgNums=1"))[0] }
	require.Equal(t, protocol.ResponseSuccess, p.ack("g", "t", take()))
	q := b.receive.Pops.Table.Find(pop.Key{Group: "g", Topic: "t"})

	var writes, answered atomic.Int32
	saver := &b.receive.Pops.Saver
	saver.Mu.Lock()
	saver.Log = hookedLog{saver.Log, func() { writes.Add(1) }}
	saver.Mu.Unlock()
	atOnce := func(open int, call func(i int)) {
		var wg sync.WaitGroup
		defer wg.Wait()
		saver.Mu.Lock() // as during a slow sync
		defer saver.Mu.Unlock()
		answered.Store(0)
		for i := range n {
			wg.Go(func() {
				call(i)
				answered.Add(1)
			})
		}
		until(t, "all requests wait for the log", func() bool { return q.Open() == open })
		require.Zero(t, answered.Load())
	}

	var got [n]popped
	var codes [n]protocol.ResponseCode
	atOnce(n, func(i int) { got[i] = take() })
	atOnce(0, func(i int) { codes[i] = p.ack("g", "t", got[i]) })
	require.Zero(t, codes)
	require.EqualValues(t, 2, writes.Load())
}

// Proves that a long poll finds the messages of any queue without a visit to the others. Each visit reads the clock.
func TestPopSkipsFinishedQueues(t *testing.T) {
	t.Parallel()
	const queues = 200
	var reads atomic.Int64
	b := startBroker(t, Options{Settings: settings(t, t.TempDir()), Clock: func() time.Time {
		reads.Add(1)
		return time.Now()
	}})
	require.NoError(t, b.meta.Topics.Put(t.Context(), protocol.NewTopicConfig("t", queues)))
	p := connect(t, b)

	fewest := int64(math.MaxInt64) // a sweep visits all
	for id := queues - 1; id >= 0; id -= 9 {
		before := reads.Load()
		next := p.heldPop(t)
		p.send("t", id, "x")
		got := <-next
		require.Len(t, got, 1)
		require.EqualValues(t, id, got[0].queue)
		fewest = min(fewest, reads.Load()-before)
		require.Equal(t, protocol.ResponseSuccess, p.ack("g", "t", got[0]))
	}
	require.Less(t, fewest, int64(queues/2))
}
