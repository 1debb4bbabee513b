package client

import (
	"context"
	"sync/atomic"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/wire/codec"
)

// beatPause follows a failed heartbeat. A heartbeat may open a connection, which triggers the next one, so a broker that
// stops would get thousands a second.
const beatPause = 100 * time.Millisecond

// heartbeatSoon triggers a heartbeat and does not wait for it.
func (c *Client) heartbeatSoon() {
	run.Wake(c.beat)
}

// heartbeats sends a heartbeat every HeartbeatInterval, and after heartbeatSoon, until ctx ends.
func (c *Client) heartbeats(ctx context.Context) error {
	return periodically(ctx, c.opt.HeartbeatInterval, c.beat, func() {
		if !c.heartbeat(ctx) {
			sleep(ctx, beatPause)
		}
	})
}

// heartbeat sends the groups of this client to every broker in the routes, to slaves only if there are consumers
// (MQClientInstance.sendHeartbeatToAllBroker). It reports whether all have accepted it.
func (c *Client) heartbeat(ctx context.Context) (ok bool) {
	_, consumers := c.members()
	return c.toAll(ctx, c.routes.addrs(len(consumers) > 0), func(ctx context.Context, l *link) error {
		err := c.heartbeatTo(ctx, l)
		if err != nil && ctx.Err() == nil {
			c.opt.Logger.Warn("heartbeat failed", "broker", l.addr, "err", err)
		}
		return err
	})
}

// heartbeatTo sends the groups of this client to one broker.
func (c *Client) heartbeatTo(ctx context.Context, l *link) error {
	ctx, cancel := context.WithTimeout(ctx, c.opt.Timeout)
	defer cancel()
	if err := l.beating.enter(ctx); err != nil {
		return err
	}
	defer l.beating.leave()

	producers, consumers := c.members()
	if len(producers)+len(consumers) == 0 {
		return nil
	}
	data := c.emptyHeartbeat()
	for _, p := range producers {
		data.ProducerDataSet = append(data.ProducerDataSet, codec.ProducerData{GroupName: p.opt.Group})
	}
	for _, m := range consumers {
		data.ConsumerDataSet = append(data.ConsumerDataSet, m.heartbeat())
	}
	if _, err := c.conn(ctx, l.addr); err != nil {
		return err
	}
	_, err := c.call(ctx, l.addr, codec.RequestHeartBeat, nil, codec.EncodeBody(data))
	return err
}

func (c *Client) emptyHeartbeat() codec.HeartbeatData {
	return codec.HeartbeatData{
		ClientID:        c.id,
		ProducerDataSet: []codec.ProducerData{},
		ConsumerDataSet: []codec.ConsumerData{},
	}
}

// unregister removes a group of this client at every broker. The caller must have taken the group out of the client.
func (c *Client) unregister(ctx context.Context, producerGroup, consumerGroup string) {
	h := &codec.UnregisterClientHeader{
		ClientID:      c.id,
		ProducerGroup: producerGroup,
		ConsumerGroup: consumerGroup,
	}
	c.toAll(ctx, c.routes.addrs(consumerGroup != ""), func(ctx context.Context, l *link) error {
		if err := l.beating.enter(ctx); err != nil {
			return err
		}
		defer l.beating.leave()
		c.mu.Lock()
		back := c.producers[producerGroup] != nil || c.consumers[consumerGroup] != nil
		c.mu.Unlock()
		if back {
			return nil
		}
		_, err := c.call(ctx, l.addr, codec.RequestUnregisterClient, h, nil)
		if err != nil {
			c.opt.Logger.Debug("unregister failed", "broker", l.addr, "err", err)
		}
		return err
	})
}

// toAll runs f for each address, and reports whether all have succeeded. It does not wait for silent brokers, nor for those
// that are much slower than the first: their calls go on in the background.
func (c *Client) toAll(ctx context.Context, addrs []string, f func(context.Context, *link) error) bool {
	ctx, cancel := context.WithTimeout(ctx, c.opt.Timeout)
	defer cancel()
	var succeeded atomic.Int64
	ended := make(chan *link, len(addrs))
	awaited := map[*link]int64{} // with the bytes received so far
	for _, addr := range addrs {
		l := c.link(addr)
		received := l.received()
		started := c.group.TryGo("register", func(ctx context.Context) error {
			if f(ctx, l) == nil {
				succeeded.Add(1)
			}
			ended <- l
			return nil
		})
		if started && !l.silent.Load() {
			awaited[l] = received
		}
	}

	var late <-chan time.Time
	for len(awaited) > 0 {
		select {
		case l := <-ended:
			delete(awaited, l)
			if late == nil && succeeded.Load() > 0 {
				late = time.After(c.patience())
			}
		case <-late:
			for l, received := range awaited {
				if l.received() == received {
					c.suspect(l)
				}
			}
			return false
		case <-ctx.Done():
			return false
		}
	}
	return int(succeeded.Load()) == len(addrs)
}
