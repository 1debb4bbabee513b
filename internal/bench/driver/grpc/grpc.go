// Package grpc loads the gRPC port of a broker, or Apache's proxy, as the clients of RocketMQ 5 do.
// Package wire starts the broker, makes the topics and reads the messages back.
package grpc

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"rmq/internal/bench/driver/wire"
	"rmq/internal/bench/harness"
	"rmq/internal/lab/grpcclient"
)

// callTimeout is long, because the harness records a slow call instead of giving up.
const callTimeout = 30 * time.Second

// Dial is the value of [wire.Driver].GRPC.
func Dial(ctx context.Context, addr string, p wire.Pop) (wire.Port, error) {
	id := rand.Uint64()
	c, err := grpcclient.New(fmt.Sprintf("rmqbench-%x", id), p.Broker, addr)
	if err != nil {
		return nil, err
	}
	c.Timeout = callTimeout
	wish := grpcclient.Wish{
		Group:     p.Group,
		Topic:     p.Topic,
		Most:      p.Most,
		Poll:      p.Poll,
		Invisible: p.Invisible,
	}
	if p.Group != "" {
		if err := c.Announce(ctx, wish.Settings()); err != nil {
			c.Vanish()
			return nil, err
		}
	}
	return &port{client: c, id: id, wish: wish, ack: cmp.Or(p.Ack, harness.AckEach)}, nil
}

// port implements [wire.Port].
type port struct {
	client *grpcclient.Client
	id     uint64 // makes the ids of its messages unique
	wish   grpcclient.Wish
	ack    string
}

func (p *port) Send(ctx context.Context, topic string, seq int64, body []byte) error {
	return p.client.Send(ctx, topic, fmt.Sprintf("01%016X%016X", p.id, seq), body)
}

func (p *port) Pop(ctx context.Context, take func(body []byte)) (int, error) {
	all, err := p.client.Receive(ctx, p.wish)
	for _, m := range all {
		take(m.Body)
	}
	if len(all) == 0 || p.ack == harness.AckNone {
		return len(all), err
	}
	if p.ack == harness.AckBatch {
		return len(all), p.client.Ack(ctx, p.wish, all...)
	}

	// The official clients make the calls for one batch at once.
	var calls sync.WaitGroup
	errs := make([]error, len(all))
	for i, m := range all {
		calls.Go(func() { errs[i] = p.client.Ack(ctx, p.wish, m) })
	}
	calls.Wait()
	return len(all), cmp.Or(errs...)
}

func (p *port) Close() error {
	p.client.Vanish()
	return nil
}
