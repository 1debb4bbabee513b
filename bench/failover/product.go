package failover

import (
	"context"
	"sync/atomic"
	"time"

	"rmq/bench/driver/wire"
	"rmq/client"
)

// product is this project's Go client with its defaults: it uses the NameServer, polls routes every 30 s and
// follows the hints of nodes that do not lead. It chooses queues itself. It implements [Client].
type product struct {
	c *client.Client
	p *client.Producer
}

// newProduct returns a client for a caller that has at most window messages in flight.
func newProduct(d wire.Driver, nameServer string, window int) (*product, error) {
	c, err := client.New(client.Options{
		NameServers: nameServer,
		TLS:         d.TLS,
		Credentials: d.Credentials,
	})
	if err != nil {
		return nil, err
	}

	// With room beyond the window, SendAsync never waits.
	p, err := c.NewProducer(client.ProducerOptions{
		Group:         "rmqbench-failover-client",
		MaxInFlight:   2 * window,
		CompressBytes: -1,
	})
	if err != nil {
		_ = c.Close(context.Background()) // nothing was sent
		return nil, err
	}
	return &product{c, p}, nil
}

func (p *product) Send(topic string, _ int32, body []byte, done func(error)) {
	m := &client.Message{Topic: topic, Body: body}
	err := p.p.SendAsync(context.Background(), m, func(_ *client.SendResult, err error) {
		done(err)
	})
	if err != nil {
		done(err)
	}
}

func (p *product) Close() error {
	return closeClient(p.c)
}

// tail is a group of consumers that follow all topics.
type tail struct {
	c    *client.Client
	last atomic.Int64 // when the last message came
	gap  atomic.Int64 // the longest time between two messages since takeGap
	got  atomic.Int64 // messages received
}

// newTail starts consumers at the end of all topics. They pass every body to take.
func newTail(
	ctx context.Context,
	d wire.Driver,
	nameServer string,
	topics []string,
	clock func() int64,
	take func(body []byte),
) (*tail, error) {
	c, err := client.New(client.Options{
		NameServers:   nameServer,
		TLS:           d.TLS,
		Credentials:   d.Credentials,
		RouteInterval: time.Second,
	})
	if err != nil {
		return nil, err
	}

	t := &tail{c: c}
	p, err := c.NewPushConsumer(client.PushConsumerOptions{
		Group:       "rmqbench-failover-tail",
		From:        client.FromLast,
		BatchSize:   32,
		Concurrency: 2,
		ErrorDelay:  50 * time.Millisecond,
		Handler: func(_ context.Context, ms []*client.MessageExt) error {
			now := clock()
			if before := t.last.Swap(now); before > 0 {
				// Handlers run concurrently, so raise the maximum with compare-and-swap.
				for {
					longest := t.gap.Load()
					if now-before <= longest || t.gap.CompareAndSwap(longest, now-before) {
						break
					}
				}
			}
			t.got.Add(int64(len(ms)))
			for _, m := range ms {
				take(m.Body)
			}
			return nil
		},
	})
	for i := 0; i < len(topics) && err == nil; i++ {
		err = p.Subscribe(topics[i], client.Expression{})
	}
	if err == nil {
		err = p.Start(ctx)
	}
	if err != nil {
		_ = c.Close(ctx) // the first error is the one to report
		return nil, err
	}
	return t, nil
}

// takeGap returns the longest silence since the last call, including one that has not ended.
func (t *tail) takeGap(now int64) int64 {
	gap := t.gap.Swap(0)
	if last := t.last.Load(); last > 0 {
		gap = max(gap, now-last)
	}
	return gap
}

// closeClient closes a client with its producers and consumers.
func closeClient(c *client.Client) error {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	return c.Close(ctx)
}
