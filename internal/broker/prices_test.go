package broker

import (
	"bytes"
	"fmt"
	"net"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// Proves that the prices cover the memory of what they are charged for, and are not several times that. It is not parallel,
// because it measures the heap.
func TestPrices(t *testing.T) {
	labtest.Long(t)
	// A save of the offsets holds 5 MiB for a moment, which would count for one step and against the next.
	b, p := startSmall(t, "memoryLimit=4G", "flushDiskType=ASYNC_FLUSH", "mappedFileSizeCommitLog=256M",
		"flushConsumerOffsetInterval=3600000")
	p.makeChats()
	// A client without memory of its own.
	call := func(times int, req *codec.Command) net.Conn {
		conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", fmt.Sprint("127.0.0.1:", b.Config().ListenPort))
		require.NoError(t, err)
		t.Cleanup(func() { _ = conn.Close() })
		_, err = conn.Write(bytes.Repeat(codec.AppendCommand(nil, req), times))
		require.NoError(t, err)
		return conn
	}
	step := func(what string, f func()) {
		measure := func() (heap, bill int64) {
			p.dispatched()
			b.receive.Pops.CountOpen()
			b.budget.Recount()
			runtime.GC()
			runtime.GC()
			var ms runtime.MemStats
			runtime.ReadMemStats(&ms)
			st := b.store.Stats()
			return int64(ms.HeapAlloc+ms.StackInuse) - st.QueueCacheBytes - st.TailCacheBytes, b.Budget().State().Sum()
		}
		heap, bill := measure()
		f()
		heapAfter, billAfter := measure()
		heap, bill = heapAfter-heap, billAfter-bill
		t.Logf("%s: %d KiB, priced at %d", what, heap>>10, bill>>10)
		const noise = 2 << 20 // buffers of the log that come and go
		assert.LessOrEqual(t, heap, bill+noise, what)
		assert.Greater(t, heap+noise, bill/4, what)
	}
	topics := func(prefix string, n int, queues int32) {
		var all []*protocol.TopicConfig
		for i := range n {
			all = append(all, protocol.NewTopicConfig(fmt.Sprint(prefix, i), queues))
		}
		require.NoError(t, b.meta.Topics.Put(t.Context(), all...))
		for _, topic := range all {
			for id := range int(queues) {
				p.send(topic.TopicName, id, "m")
			}
		}
	}
	const groups = 40
	for range 1000 { // the tail cache is full from here on
		p.send(chats, 0, strings.Repeat("x", 32<<10), message.PropLiteTopic, "warm")
	}
	p.indexed()

	step("topics", func() { topics("orders-of-a-shop-", 2000, 1) })
	step("queues", func() { topics("wide", 16, 256) })
	step("groups", func() {
		var all []*protocol.SubscriptionGroupConfig
		for i := range 4000 {
			all = append(all, protocol.NewSubscriptionGroupConfig(fmt.Sprint("billing-of-a-shop-", i)))
		}
		require.NoError(t, b.meta.Groups.Put(all...))
	})
	step("places", func() {
		for i := range 16 * groups {
			p.commitTo(fmt.Sprint("billing-of-a-shop-", i/16), fmt.Sprint("wide", i%16), 0)
		}
	})
	step("subscriptions", func() {
		for i := range 4000 {
			p.commitTo(fmt.Sprint("billing-of-a-shop-", i), "orders-of-a-shop-0", 0)
		}
	})
	step("pops", func() {
		for i := range groups {
			group := fmt.Sprint("billing-of-a-shop-", 100+i)
			for left := 256; left > 0; {
				for _, m := range p.pop(popRequest(group, "wide0", time.Hour, 0, "initMode=0", "hold=client", "attemptId="+group)) {
					require.Equal(t, protocol.ResponseSuccess, p.ack(group, "wide0", m))
					left--
				}
			}
		}
	})
	step("lite topics", func() {
		for i := range 50_000 {
			p.send(chats, 0, "m", message.PropLiteTopic, fmt.Sprint("session-", i))
		}
		p.indexed()
	})
	step("waiting pulls", func() {
		call(5000, pullRequest("billing-of-a-shop-0", "wide0", 0, 1, "*", time.Minute))
		p.held(5000)
	})
	step("connections", func() {
		for range 400 {
			_, err := call(1, sendRequest("wide1", 0, "m")).Read(make([]byte, 1))
			require.NoError(t, err)
		}
	})
}
