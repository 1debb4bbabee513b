package e2e

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/remoting/protocol"
)

// Proves that each request gets its own reply, also when the reply reaches a broker to which the requester is not connected, and
// that a request without a reply ends in time.
func TestRequestReply(t *testing.T) {
	c := startCluster(t, "broker-a", "broker-b")
	require.NoError(t, c.Client().Admin().CreateTopic(t.Context(), c.brokers["broker-a"].Addr, protocol.NewTopicConfig("Ask", 2), ""))
	answers := c.Producer()
	c.Consumer("Ask", func(ctx context.Context, msgs []*client.MessageExt) error {
		for _, m := range msgs {
			if string(m.Body) == "silence" {
				continue
			}
			if err := answers.Reply(ctx, m, append([]byte("re: "), m.Body...)); err != nil {
				return err
			}
		}
		return nil
	})
	p, err := c.Client().NewProducer(client.ProducerOptions{Group: "asking", Timeout: patience})
	require.NoError(t, err)
	var all sync.WaitGroup
	for i := range 20 {
		all.Go(func() {
			body := fmt.Sprintf("%d %s", i, strings.Repeat("x", 500*i)) // long ones are compressed
			r, err := p.Request(t.Context(), &client.Message{Topic: "Ask", Body: []byte(body)})
			if assert.NoError(t, err) {
				assert.Equal(t, "re: "+body, string(r.Body))
			}
		})
	}
	all.Wait()
	short, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	_, err = p.Request(short, &client.Message{Topic: "Ask", Body: []byte("silence")})
	require.ErrorIs(t, err, context.DeadlineExceeded)
	require.ErrorIs(t, answers.Reply(t.Context(), &client.MessageExt{}, []byte("x")), client.ErrNoRequest)
}
