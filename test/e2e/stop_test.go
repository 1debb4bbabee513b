package e2e

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/internal/lab/labtest"
	"rmq/replication/modes"
)

// Proves that a master which stops while producers send leaves none of them in doubt: what it does not store it refuses, and a producer gives up
// at once where only a slave is left. All that was acknowledged is there when the master is back, and nothing else.
func TestStopUnderLoad(t *testing.T) {
	labtest.NoRace(t, "it needs clients at full speed")
	c := startCluster(t)
	c.add("broker-a", modes.Async)
	master := c.brokers["broker-a"]
	c.Topic("T", 4)
	c.Eventually("route with the slave", func() bool {
		r, err := c.Client().Admin().Route(t.Context(), "T")
		return err == nil && len(r.BrokerDatas) == 1 && len(r.BrokerDatas[0].BrokerAddrs) == 2
	})

	var acked atomic.Int64
	var all sync.WaitGroup
	fail := make(chan error, 80)
	var producers []*client.Producer
	for i := range 4 { // several connections, many sends on each
		p, err := c.Client(func(o *client.Options) { o.RouteInterval = time.Hour }).NewProducer(client.ProducerOptions{
			Group: fmt.Sprint("G", i), Retries: -1, Timeout: time.Hour,
		})
		require.NoError(t, err)
		producers = append(producers, p)
		for range 16 {
			all.Go(func() {
				for {
					if _, err := p.Send(t.Context(), &client.Message{Topic: "T", Body: []byte("x")}); err != nil {
						fail <- err
						return
					}
					acked.Add(1)
				}
			})
		}
		all.Go(func() {
			for done := make(chan error, 1); ; {
				err := p.SendAsync(t.Context(), &client.Message{Topic: "T", Body: []byte("x")}, func(_ *client.SendResult, err error) { done <- err })
				if err == nil {
					err = <-done
				}
				if err != nil {
					fail <- err
					return
				}
				acked.Add(1)
			}
		})
	}
	c.Eventually("messages", func() bool { return acked.Load() > 1000 })
	require.NoError(t, master.Stop())
	all.Wait()
	close(fail)
	for err := range fail {
		require.NotErrorAs(t, err, new(*client.UnknownOutcomeError))
	}
	for _, p := range producers {
		_, err := p.Send(t.Context(), &client.Message{Topic: "T", Body: []byte("x")})
		require.ErrorContains(t, err, "connection refused")
	}

	require.NoError(t, c.brokers["broker-a"].Launch(t.Context()))
	c.Eventually("what was acknowledged", func() bool {
		s, err := c.Client().Admin().TopicStats(t.Context(), "T")
		if err != nil {
			return false
		}
		stored := int64(0)
		for _, q := range s.OffsetTable {
			stored += q.MaxOffset
		}
		return stored == acked.Load()
	})
}
