package e2e

import (
	"bytes"
	"fmt"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/remoting/protocol"
	"rmq/test/internal/goclient"
)

var batchTopics = map[string]string{"defaultTopicQueueType": "BatchCQ"}

// Proves that the Go client works the same with topics that store inner batches.
func TestGoClientOnBatchTopics(t *testing.T) { startClusterWith(t, batchTopics, "broker-a").Test() }

// Proves that each receipt names the message that a consumer gets, and that a compressed batch stays compressed in the log.
func TestReceiptsAndCompressedBatches(t *testing.T) {
	c := startCluster(t, "broker-a")
	admin := c.Client().Admin()
	const n, size = 3000, 300
	for i, x := range []struct {
		kind  string
		how   protocol.Compression
		small bool
	}{
		{protocol.SimpleQueue, 0, false},
		{protocol.SimpleQueue, protocol.CompressionZstd, false},
		{protocol.BatchQueue, 0, false},
		{protocol.BatchQueue, protocol.CompressionLZ4, true},
		{protocol.BatchQueue, protocol.CompressionZstd, true},
	} {
		topic := fmt.Sprint("T", i)
		require.NoError(t, admin.CreateTopic(t.Context(), c.Brokers[0], protocol.NewTopicConfig(topic, 2), "+queue.type="+x.kind))
		c.AwaitRoute(topic)
		p, err := c.Client().NewProducer(client.ProducerOptions{
			Group: "G", AutoBatch: true, Timeout: c.Patience, Compression: x.how, CompressBatches: x.how != 0,
		})
		require.NoError(t, err)
		_, err = p.SendBatch(t.Context(), []*client.Message{{Topic: topic, Body: []byte("the broker offers compact batches")}})
		require.NoError(t, err)
		before := c.brokers["broker-a"].Status().Written

		var mu sync.Mutex
		receipts := map[string]client.Receipt{}
		want := []string{"the broker offers compact batches"}
		for k := range n {
			body := fmt.Append(bytes.Repeat([]byte("x"), size), k)
			want = append(want, string(body))
			require.NoError(t, p.Submit(t.Context(), &client.Message{Topic: topic, Body: body}, func(r client.Receipt, _ error) {
				mu.Lock()
				defer mu.Unlock()
				receipts[string(body)] = r
			}))
		}
		require.NoError(t, p.Close(t.Context()))
		require.Equal(t, x.small, c.brokers["broker-a"].Status().Written-before < n*size, "%+v", x)

		in := &goclient.Inbox{}
		c.Consumer(topic, in.Handle, func(o *client.PushConsumerOptions) { o.Group = "of" + topic })
		c.Awaits(in, want, false)
		for _, m := range in.Messages() {
			if r, ok := receipts[string(m.Body)]; ok {
				q, offset := r.Queue()
				require.Equal(t, []any{m.ID(), m.OffsetID(), m.Queue, m.QueueOffset}, []any{r.ID(), r.OffsetID(), q, offset})
			}
		}

		// A large pull splits batches in the client, and a small one in the broker. Both begin and end inside one.
		queues, err := admin.Queues(t.Context(), topic)
		require.NoError(t, err)
		pulled := func(limit int) (all []string) {
			for _, q := range queues {
				for at := int64(3); ; {
					res, err := c.Client().Pull(t.Context(), q, at, limit, client.Tags(), 0)
					require.NoError(t, err)
					require.LessOrEqual(t, len(res.Messages), limit)
					for _, m := range res.Messages {
						all = append(all, fmt.Sprint(m.Queue, m.QueueOffset, m.ID(), m.OffsetID(), m.StoreTime, string(m.Body)))
					}
					if at = res.Next; res.Status != client.PullFound {
						break
					}
				}
			}
			return all
		}
		large := pulled(1025)
		require.Greater(t, len(large), n-6)
		require.Equal(t, pulled(100), large, "%+v", x)
	}
}
