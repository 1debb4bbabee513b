package client

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// Proves that the messages of a key keep their order from a cold start, among plain and compressed bodies, among synchronous and
// asynchronous sends, and when their queue is removed under them.
func TestKeysKeepOrder(t *testing.T) {
	for _, batching := range []bool{false, true} {
		c := newFakeCluster(t, 1, "broker-a").createTopic("T", 8)
		p := newProducer(t, c.client(func(o *Options) { o.RouteInterval = time.Hour }), func(o *ProducerOptions) { o.AutoBatch = batching })
		const n = 600
		for i := range n {
			m := &Message{Topic: "T", Flag: int32(i), ShardingKey: fmt.Sprint(i % 11), Body: make([]byte, 1+i%7*1000)}
			if i == n/2 {
				c.createTopic("T", 3)
			}
			var err error
			if i%50 == 49 {
				_, err = p.Send(t.Context(), m, ByShardingKey())
			} else {
				err = p.SendAsync(t.Context(), m, func(_ *SendResult, err error) { assert.NoError(t, err) }, ByShardingKey())
			}
			require.NoError(t, err)
		}
		require.NoError(t, p.Close(t.Context()))
		require.Zero(t, p.c.room.bytes.Load())

		stored := c.broker("broker-a").all("T")
		require.Len(t, stored, n)
		last := map[string]int32{}
		for _, m := range stored {
			require.Len(t, m.Body, 1+int(m.Flag)%7*1000)
			key := fmt.Sprint(m.Queue, m.Property(propShardingKey))
			require.GreaterOrEqual(t, m.Flag, last[key], key)
			last[key] = m.Flag
		}
	}
}

// Proves that a callback can send although other callers have taken all room.
func TestCallbackSendsWithoutRoom(t *testing.T) {
	c := newFakeCluster(t, 1, "broker-a").createTopic("T", 1)
	p := newProducer(t, c.client(), func(o *ProducerOptions) { o.MaxInFlight = 1 })
	taken, inner := make(chan struct{}), make(chan error, 3)
	require.NoError(t, p.SendAsync(t.Context(), text("T", "outer"), func(*SendResult, error) {
		<-taken
		for range cap(inner) {
			assert.NoError(t, p.SendAsync(t.Context(), text("T", "inner"), func(_ *SendResult, err error) { inner <- err }))
		}
	}))
	require.NoError(t, p.SendAsync(t.Context(), text("T", "takes the room"), nil))
	close(taken)
	for range cap(inner) {
		require.NoError(t, receive(t, inner))
	}
}

// Proves that batches stay large with bodies of mixed sizes, and under a limit that the broker does not state.
func TestAutoBatchLearnsLimit(t *testing.T) {
	for _, opts := range [][]SendOption{nil, {ToQueue(theQueue)}} {
		c := newFakeCluster(t, 1, "broker-a").createTopic("T", 4)
		b := c.broker("broker-a")
		p := newProducer(t, c.client(), autoBatch)
		sendAll(t, p, "T", 0, 2)
		queued := make(chan struct{})
		var rejected atomic.Int32
		b.setIntercept(func(req *codec.Command) *codec.Command {
			<-queued
			if len(req.Body) <= 64<<10 {
				return nil
			}
			rejected.Add(1)
			return refuse(req, protocol.ResponseMessageIllegal, "too long")
		})
		all := bodies(1000)
		for i := range all {
			all[i] += strings.Repeat(".", 1000+i%5/4*5000)
		}
		outcomes := sendEach(t, p, all, opts...)
		close(queued)
		for range all {
			require.NoError(t, receive(t, outcomes).err)
		}
		require.Len(t, b.all("T"), 2+len(all))
		require.Positive(t, rejected.Load())
		require.Less(t, b.count(codec.RequestSendMessageV2)+b.count(codec.RequestSendBatchMessage), 100)
	}
}
