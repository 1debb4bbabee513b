package e2e

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/internal/lab/labtest"
)

// Proves that the client's transactions end as the application says, at once or when the broker asks, also where another producer of the
// group answers for one that is gone.
func TestTransactions(t *testing.T) {
	c := startCluster(t, "broker-a")
	c.Topic("Tx", 1)
	for key, value := range map[string]string{"transactionTimeOut": "100", "transactionCheckInterval": "20", "transactionCheckMax": "1000"} {
		require.NoError(t, c.Client().Admin().UpdateBrokerConfig(t.Context(), c.brokers["broker-a"].Addr, map[string]string{key: value}))
	}
	var mu sync.Mutex
	got := map[string]int{}
	c.Consumer("Tx", func(_ context.Context, msgs []*client.MessageExt) error {
		mu.Lock()
		defer mu.Unlock()
		for _, m := range msgs {
			got[string(m.Body)]++
		}
		return nil
	})
	check := func(_ context.Context, m *client.MessageExt) client.Outcome { // it is asked of the others too when this machine is busy
		if body := string(m.Body); body == "rolled back" || body == "asked in vain" {
			return client.Rollback
		}
		return client.Commit
	}
	lives, err := c.Client().NewProducer(client.ProducerOptions{Group: "tx", Timeout: patience, CheckTransaction: client.CheckFunc(check)})
	require.NoError(t, err)
	gone, err := c.Client().NewProducer(client.ProducerOptions{Group: "tx", Timeout: patience})
	require.NoError(t, err)
	send := func(p *client.Producer, body string, o client.Outcome) *client.TransactionResult {
		r, err := p.SendTransaction(t.Context(), &client.Message{Topic: "Tx", Body: []byte(body)}, func(_ context.Context, r *client.SendResult) client.Outcome {
			require.Equal(t, client.SendOK, r.Status)
			return o
		})
		require.NoError(t, err)
		require.NoError(t, r.Told)
		require.Equal(t, o, r.Outcome)
		return r
	}
	for i := range 10 {
		send(lives, fmt.Sprintf("committed %d", i), client.Commit)
		send(lives, "rolled back", client.Rollback)
	}
	send(gone, "asked", client.Unknown)
	send(gone, "asked in vain", client.Unknown)
	require.NoError(t, gone.Close(t.Context()))
	labtest.Eventually(t, patience, "messages", func() bool {
		mu.Lock()
		defer mu.Unlock()
		return len(got) == 11
	})
	send(lives, "last", client.Commit)
	labtest.Eventually(t, patience, "messages", func() bool {
		mu.Lock()
		defer mu.Unlock()
		return got["last"] == 1
	})
	mu.Lock()
	defer mu.Unlock()
	require.Len(t, got, 12)
	for body, n := range got {
		require.Equal(t, 1, n, body)
	}
	for _, m := range []client.Message{{DelayLevel: 1}, {DeliverAt: time.Now().Add(time.Minute)}} {
		m.Topic, m.Body = "Tx", []byte("x")
		_, err = lives.SendTransaction(t.Context(), &m, nil)
		require.ErrorAs(t, err, new(*client.LimitError))
	}
}
