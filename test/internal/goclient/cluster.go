// Package goclient tests the Go client on a cluster that runs: every way to send, consumers of every kind, retries up to the
// dead letters, and what tools ask. Brokers and name servers of ours and of Apache's run the same tests.
package goclient

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/internal/lab/labtest"
	"rmq/remoting/protocol"
)

// Cluster is what a test knows of a cluster. What it makes ends with T.
type Cluster struct {
	T          *testing.T
	NameServer string
	Brokers    []string      // addresses of broker-a, broker-b and so on
	Patience   time.Duration // how long a test waits for something
	Apache49   bool          // the broker is Apache's 4.9, which does not know some requests
}

// Client makes a client.
func (c *Cluster) Client(change ...func(*client.Options)) *client.Client {
	c.T.Helper()
	o := client.Options{
		NameServers: c.NameServer, Timeout: c.Patience, RouteInterval: 100 * time.Millisecond, HeartbeatInterval: time.Second,
		Logger: slog.New(slog.NewTextHandler(c.T.Output(), &slog.HandlerOptions{Level: slog.LevelWarn})),
	}
	for _, f := range change {
		f(&o)
	}
	cl, err := client.New(o)
	require.NoError(c.T, err)
	c.T.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), c.Patience)
		defer cancel()
		require.NoError(c.T, cl.Close(ctx))
	})
	return cl
}

// AwaitRoute returns when the name server knows a topic at all brokers.
func (c *Cluster) AwaitRoute(topic string) {
	c.T.Helper()
	a := c.Client().Admin()
	c.Eventually("route of "+topic, func() bool {
		r, err := a.Route(c.T.Context(), topic)
		return err == nil && len(r.BrokerDatas) == len(c.Brokers)
	})
}

// Topic makes a topic with so many queues at each broker.
func (c *Cluster) Topic(name string, queues int32) {
	c.T.Helper()
	a := c.Client().Admin()
	for _, addr := range c.Brokers {
		require.NoError(c.T, a.CreateTopic(c.T.Context(), addr, protocol.NewTopicConfig(name, queues), ""))
	}
	c.AwaitRoute(name)
}

// Producer makes a producer of the group "producers".
func (c *Cluster) Producer(change ...func(*client.Options)) *client.Producer {
	c.T.Helper()
	p, err := c.Client(change...).NewProducer(client.ProducerOptions{Group: "producers", Timeout: c.Patience})
	require.NoError(c.T, err)
	return p
}

// Consumer starts a consumer of all messages of a topic, in the group "consumers" unless change names another.
func (c *Cluster) Consumer(topic string, h client.Handler, change ...func(*client.PushConsumerOptions)) *client.PushConsumer {
	c.T.Helper()
	return c.subscribe(c.Client(), topic, client.Expression{}, h, change...)
}

func (c *Cluster) subscribe(cl *client.Client, topic string, e client.Expression, h client.Handler, change ...func(*client.PushConsumerOptions)) *client.PushConsumer {
	c.T.Helper()
	o := client.PushConsumerOptions{
		Group: "consumers", Handler: h, From: client.FromFirst, CommitInterval: 100 * time.Millisecond, RebalanceInterval: time.Second, OffsetDir: c.T.TempDir(),
	}
	for _, f := range change {
		f(&o)
	}
	p, err := cl.NewPushConsumer(o)
	require.NoError(c.T, err)
	// The client is older than the offset directory, so its own clean-up comes after the directory's removal.
	c.T.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), c.Patience)
		defer cancel()
		require.NoError(c.T, p.Close(ctx))
	})
	require.NoError(c.T, p.Subscribe(topic, e))
	require.NoError(c.T, p.Start(c.T.Context()))
	return p
}

// Eventually waits until ok.
func (c *Cluster) Eventually(what string, ok func() bool) {
	c.T.Helper()
	labtest.Eventually(c.T, c.Patience, what, ok)
}

// Awaits waits until a handler has got these bodies and no others. With again, some may have come more than once.
func (c *Cluster) Awaits(in *Inbox, want []string, again bool) {
	c.T.Helper()
	want = slices.Sorted(slices.Values(want))
	c.Eventually(fmt.Sprintf("%d messages", len(want)), func() bool {
		got := in.Bodies()
		if again {
			got = slices.Compact(got)
		}
		return slices.Equal(want, got)
	})
}

// Inbox is a handler that keeps what it gets.
type Inbox struct {
	Fail func(m *client.MessageExt) error // nil: all is well

	mu  sync.Mutex
	got []*client.MessageExt
}

// Handle is a [client.Handler].
func (b *Inbox) Handle(_ context.Context, msgs []*client.MessageExt) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.got = append(b.got, msgs...)
	for _, m := range msgs {
		if b.Fail != nil {
			if err := b.Fail(m); err != nil {
				return err
			}
		}
	}
	return nil
}

// Messages are those that have come.
func (b *Inbox) Messages() []*client.MessageExt {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.got)
}

// Bodies are the sorted bodies of what has come.
func (b *Inbox) Bodies() (out []string) {
	for _, m := range b.Messages() {
		out = append(out, string(m.Body))
	}
	slices.Sort(out)
	return out
}

// Produce sends the messages from m0000 on that have these numbers, with the tags t0 and t1 in turn, and returns their bodies.
func Produce(t *testing.T, p *client.Producer, topic string, from, to int, opts ...client.SendOption) (want []string) {
	t.Helper()
	var all []*client.Message
	for i := from; i < to; i++ {
		want = append(want, fmt.Sprintf("m%04d", i))
		all = append(all, &client.Message{Topic: topic, Body: []byte(want[i-from]), Tags: fmt.Sprintf("t%d", i%2)})
	}
	for len(all) > 0 {
		// Every fifth request is a batch.
		n := 1
		var err error
		if len(all)%10 == 6 {
			n = 6
			_, err = p.SendBatch(t.Context(), all[:n], opts...)
		} else {
			_, err = p.Send(t.Context(), all[0], opts...)
		}
		require.NoError(t, err)
		all = all[n:]
	}
	return want
}
