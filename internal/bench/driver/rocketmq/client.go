package rocketmq

import (
	"context"
	"errors"
	"fmt"
	"time"

	product "rmq/client"
	"rmq/internal/bench/driver/peer"
	"rmq/internal/front/diagnose"
	"rmq/internal/measure/results"
	"rmq/remoting/protocol"
)

// client wraps our client library, which looks up the new leader at the nodes and the name server once a broker is
// gone. Failovers of our brokers and of Apache's are measured through it. It implements [peer.Client] and
// [peer.Leading].
type client struct {
	*product.Client
	cell    results.Cell
	dledger bool
}

// Connect implements [peer.System].
func (s System) Connect(_ context.Context, _, addr string, c results.Cell) (peer.Client, error) {
	return s.connect(addr, c)
}

func (s System) connect(addr string, c results.Cell) (*client, error) {
	p, err := product.New(product.Options{NameServers: addr})
	return &client{
		Client:  p,
		cell:    c,
		dledger: s.DLedger,
	}, err
}

// leader returns the address of the broker that takes messages.
func (c *client) leader(ctx context.Context) (string, error) {
	masters, err := c.Admin().Masters(ctx, "DefaultCluster")
	if err == nil && len(masters) != 1 {
		err = fmt.Errorf("%d brokers lead", len(masters))
	}
	if err != nil {
		return "", err
	}
	return masters[0], nil
}

func (c *client) Leader(ctx context.Context, _ string) (string, error) {
	addr, err := c.leader(ctx)
	if err != nil {
		return "", err
	}

	// DLedger does not report which nodes are in sync. Check instead that all three have registered.
	if c.dledger {
		all, err := c.Admin().Brokers(ctx, "DefaultCluster")
		if err == nil && len(all) < 3 {
			err = fmt.Errorf("%d of 3 brokers are known", len(all))
		}
		return processAt(addr), err
	}

	state, err := diagnose.HAStatus(ctx, c.Admin(), addr)
	if err == nil && state.InSyncSlaveNums < 2 {
		err = fmt.Errorf("%d of 2 replicas are in sync", state.InSyncSlaveNums)
	}
	return processAt(addr), err
}

func (c *client) MakeTopics(ctx context.Context, topics []string) error {
	addr, err := c.leader(ctx)
	if err != nil {
		return err
	}
	for _, t := range topics {
		config := protocol.NewTopicConfig(t, int32(c.cell.Queues))
		if err := c.Admin().CreateTopic(ctx, addr, config, ""); err != nil {
			return err
		}
	}
	return nil
}

// makeGroup makes a consumer group with the default settings.
func (c *client) makeGroup(ctx context.Context, group string) error {
	addr, err := c.leader(ctx)
	if err != nil {
		return err
	}
	return c.Admin().CreateGroup(ctx, addr, protocol.NewSubscriptionGroupConfig(group))
}

func (c *client) RemoveTopics(ctx context.Context, topics []string) error {
	var errs []error
	for _, t := range topics {
		errs = append(errs, c.Admin().DeleteTopic(ctx, "DefaultCluster", t))
	}
	return errors.Join(errs...)
}

func (c *client) Producer(context.Context) (peer.Producer, error) {
	p, err := c.NewProducer(product.ProducerOptions{Group: "rmqbench", CompressBytes: -1})
	return producer{p}, err
}

// producer implements [peer.Producer].
type producer struct{ p *product.Producer }

// Send implements [peer.Producer]. The client chooses the queue.
func (p producer) Send(m *peer.Message) {
	msg := &product.Message{Topic: m.Topic, Body: m.Body}
	done := func(_ *product.SendResult, err error) {
		m.Done(err)
	}
	if err := p.p.SendAsync(context.Background(), msg, done); err != nil {
		m.Done(err)
	}
}

// closeTimeout bounds the wait for messages in flight.
const closeTimeout = 10 * time.Second

// Close implements [peer.Producer].
func (p producer) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	return p.p.Close(ctx)
}

func (c *client) Read(
	ctx context.Context,
	topic string,
	take func(queue int32, offset int64, body []byte),
) error {
	queues, err := c.Admin().Queues(ctx, topic)
	if err != nil {
		return err
	}
	for _, q := range queues {
		end, err := c.MaxOffset(ctx, q)
		if err != nil {
			return err
		}
		for offset := int64(0); offset < end; {
			r, err := c.Pull(ctx, q, offset, 1000, product.Expression{}, time.Second)
			if err != nil {
				return err
			}
			for _, m := range r.Messages {
				take(q.QueueID, m.QueueOffset, m.Body)
			}
			offset = r.Next
		}
	}
	return nil
}

func (c *client) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	return c.Client.Close(ctx)
}
