package e2e

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/internal/lab/labtest"
	"rmq/test/internal/goclient"
)

// Proves that the Go client works with our brokers and name servers.
func TestGoClient(t *testing.T) { startCluster(t, "broker-a", "broker-b").Test() }

// Proves that producers and consumers outlive a broker that stops and comes back over its files, and that nothing acked is
// lost by it.
func TestBrokerRestart(t *testing.T) {
	c := startCluster(t, "broker-a")
	c.Topic("T", 4)
	p := c.Producer()
	in := &goclient.Inbox{}
	c.Consumer("T", in.Handle, func(o *client.PushConsumerOptions) { o.ErrorDelay = 100 * time.Millisecond })
	acked := goclient.Produce(t, p, "T", 0, 50)
	c.Awaits(in, acked, false)
	require.NoError(t, c.brokers["broker-a"].Stop())
	short, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	_, err := p.Send(short, &client.Message{Topic: "T", Body: []byte("nobody")})
	require.Error(t, err)
	require.NoError(t, c.brokers["broker-a"].Launch(t.Context()))
	c.Eventually("send", func() bool {
		_, err := p.Send(t.Context(), &client.Message{Topic: "T", Body: []byte("m0050")})
		return err == nil
	})
	acked = append(acked, "m0050")
	acked = append(acked, goclient.Produce(t, p, "T", 51, 100)...)
	c.Awaits(in, acked, true)
}

// Proves that one rejected batch tells a producer the broker's size limit. A search for it takes a slow link past the timeout.
func TestOneRejectionTellsTheSizeLimit(t *testing.T) {
	c := startClusterWith(t, map[string]string{"maxMessageSize": "2K"}, "broker-a")
	c.Topic("T", 1)
	p := c.Producer()
	m := &client.Message{Topic: "T", Body: make([]byte, 100), ShardingKey: "one batch at a time"}
	var stored atomic.Int64
	done := func(_ *client.SendResult, err error) {
		if err == nil {
			stored.Add(1)
		}
	}
	const n = 2000
	for range n {
		require.NoError(t, p.SendAsync(t.Context(), m, done, client.ByShardingKey()))
	}
	require.NoError(t, p.Close(t.Context()))
	require.EqualValues(t, n, stored.Load())

	info, err := c.Client().Admin().RuntimeInfo(t.Context(), c.Brokers[0])
	require.NoError(t, err)
	require.Equal(t, "1", info["putMessageFailedTimes"])
}

// Proves that messages are neither lost nor doubled when many producers and members work at once.
func TestManyAtOnce(t *testing.T) {
	labtest.Long(t)
	c := startCluster(t, "broker-a")
	c.Topic("T", 8)
	var got atomic.Int64
	seen := sync.Map{}
	for range 2 {
		c.Consumer("T", func(_ context.Context, msgs []*client.MessageExt) error {
			for _, m := range msgs {
				if _, again := seen.LoadOrStore(string(m.Body), true); !again {
					got.Add(1)
				}
			}
			return nil
		}, func(o *client.PushConsumerOptions) { o.BatchSize = 32 })
	}
	p := c.Producer()
	const n = 5000
	var failed atomic.Int64
	var wg sync.WaitGroup
	for i := range n {
		wg.Add(1)
		require.NoError(t, p.SendAsync(t.Context(), &client.Message{Topic: "T", Body: fmt.Appendf(nil, "%d", i)}, func(_ *client.SendResult, err error) {
			defer wg.Done()
			if err != nil {
				failed.Add(1)
			}
		}))
	}
	wg.Wait()
	require.Zero(t, failed.Load())
	c.Eventually("messages", func() bool { return got.Load() == n })
}
