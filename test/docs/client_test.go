package docs

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/rmqtest"
)

func sendOrder(ctx context.Context, c *client.Client, done client.SendCallback) error {
	p, err := c.NewProducer(client.ProducerOptions{Group: "shop", AutoBatch: true})
	if err != nil {
		return err
	}
	for _, step := range []string{"created", "paid", "shipped"} {
		m := &client.Message{Topic: "Orders", ShardingKey: "order-1", Body: []byte(step)}
		if err := p.SendAsync(ctx, m, done, client.ByShardingKey()); err != nil {
			return err
		}
	}
	return p.Close(ctx) // waits for the callbacks
}

func handleOrders(ctx context.Context, c *client.Client, handle client.Handler) error {
	p, err := c.NewPushConsumer(client.PushConsumerOptions{Group: "billing", Handler: handle, Ordered: true})
	if err != nil {
		return err
	}
	if err := p.Subscribe("Orders", client.Tags("*")); err != nil {
		return err
	}
	return p.Start(ctx) // it consumes until Close
}

func pollOrders(ctx context.Context, c *client.Client, process func(*client.MessageExt)) error {
	p, err := c.NewPullConsumer(client.PullConsumerOptions{Group: "audit", From: client.FromFirst})
	if err != nil {
		return err
	}
	err = p.Subscribe(ctx, "Orders", client.Tags("*"))
	for err == nil {
		var msgs []*client.MessageExt
		msgs, err = p.Poll(ctx) // the previous batch now counts as finished
		for _, m := range msgs {
			process(m)
		}
	}
	return errors.Join(err, p.Close(ctx))
}

// Proves that the examples of CLIENT.md deliver an order to both kinds of consumer, in its sequence.
func TestClientExamples(t *testing.T) {
	c, err := client.New(client.Options{NameServers: rmqtest.Start(t).NameServer})
	require.NoError(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	require.NoError(t, sendOrder(ctx, c, func(_ *client.SendResult, err error) { assert.NoError(t, err) }))

	want := []string{"created", "paid", "shipped"}
	collect := func(got *[]string, done func()) func(*client.MessageExt) {
		return func(m *client.MessageExt) {
			if *got = append(*got, string(m.Body)); len(*got) == len(want) {
				done()
			}
		}
	}
	var polled, handled []string
	polling, stop := context.WithCancel(ctx)
	require.ErrorIs(t, pollOrders(polling, c, collect(&polled, stop)), context.Canceled)
	require.NoError(t, handleOrders(t.Context(), c, func(_ context.Context, msgs []*client.MessageExt) error {
		collect(&handled, cancel)(msgs[0])
		return nil
	}))
	<-ctx.Done()
	require.NoError(t, c.Close(t.Context()))
	require.Equal(t, want, polled)
	require.Equal(t, want, handled)
}
