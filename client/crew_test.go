package client

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// receive returns the next value of c, which must come.
func receive[T any](t *testing.T, c <-chan T) (v T) {
	t.Helper()
	select {
	case v = <-c:
	case <-time.After(patience):
		require.FailNow(t, "nothing arrived")
	}
	return v
}

// Proves that a callback may close its client.
func TestCloseInCallback(t *testing.T) {
	c := newFakeCluster(t, 1, "broker-a").createTopic("T", 1)
	p := newProducer(t, c.client())
	closed := make(chan error, 1)
	require.NoError(t, p.SendAsync(t.Context(), text("T", "x"), func(*SendResult, error) { closed <- p.c.Close(t.Context()) }))
	require.NoError(t, receive(t, closed))
}

// Proves that a handler may close its client, which commits the messages before its own.
func TestCloseInHandler(t *testing.T) {
	for _, ordered := range []bool{false, true} {
		t.Run(fmt.Sprint("ordered=", ordered), func(t *testing.T) {
			c := newFakeCluster(t, 1, "broker-a").createTopic("T", 1)
			cl := c.client()
			closed := make(chan error, 1)
			startConsumer(t, cl, "T", Expression{}, func(ctx context.Context, msgs []*MessageExt) error {
				if msgs[0].QueueOffset == 2 {
					closed <- cl.Close(ctx)
				}
				return nil
			}, func(o *PushConsumerOptions) { o.Ordered = ordered })
			sendAll(t, newProducer(t, c.client()), "T", 0, 3)
			require.NoError(t, receive(t, closed))
			require.EqualValues(t, 2, c.broker("broker-a").committed("consumers", theQueue))
		})
	}
}
