package failover

import (
	"context"
	"sync"
	"time"

	"rmq/client"
	"rmq/internal/bench/driver/wire"
	"rmq/internal/lab/ledger"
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

// tail is a group of consumers that follow all topics. The zero value has none. Safe for concurrent use.
type tail struct {
	c *client.Client

	mu   sync.Mutex
	last time.Time     // when the last message came
	gap  time.Duration // the longest time between two messages since takeGap
	got  int64         // messages received
	seqs ledger.Set    // the numbers of those of the run
}

// start starts the consumers at the end of all topics. close must follow, also after an error.
func (t *tail) start(ctx context.Context, d wire.Driver, nameServer string, topics []string, runID uint64) (err error) {
	t.c, err = client.New(client.Options{
		NameServers:   nameServer,
		TLS:           d.TLS,
		Credentials:   d.Credentials,
		RouteInterval: time.Second,
	})
	if err != nil {
		return err
	}
	p, err := t.c.NewPushConsumer(client.PushConsumerOptions{
		Group:       "rmqbench-failover-tail",
		From:        client.FromLast,
		BatchSize:   32,
		Concurrency: 2,
		ErrorDelay:  50 * time.Millisecond,
		Handler: func(_ context.Context, ms []*client.MessageExt) error {
			t.take(ms, runID)
			return nil
		},
	})
	for i := 0; i < len(topics) && err == nil; i++ {
		err = p.Subscribe(topics[i], client.Expression{})
	}
	if err != nil {
		return err
	}
	return p.Start(ctx)
}

func (t *tail) take(ms []*client.MessageExt, runID uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.gap = t.gapLocked()
	t.last = time.Now()
	t.got += int64(len(ms))
	for _, m := range ms {
		if seq, err := ledger.ParsePayload(m.Body, runID); err == nil && seq >= 0 {
			t.seqs.Add(seq)
		}
	}
}

func (t *tail) gapLocked() time.Duration {
	if t.last.IsZero() {
		return 0
	}
	return max(t.gap, time.Since(t.last))
}

// takeGap returns the longest silence since the last call, including one that has not ended.
func (t *tail) takeGap() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	gap := t.gapLocked()
	t.gap = 0
	return gap
}

func (t *tail) count() int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.got
}

// has reports whether a consumer has received a message.
func (t *tail) has(seq int64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.seqs.Has(seq)
}

func (t *tail) close() error {
	if t.c == nil {
		return nil
	}
	return closeClient(t.c)
}

// closeClient closes a client with its producers and consumers.
func closeClient(c *client.Client) error {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	return c.Close(ctx)
}
