package wire

import (
	"context"
	"fmt"

	product "rmq/client"
)

// startClients starts the consumers of one group as applications run them: each is a pull consumer of package client with
// its default options. Queues are assigned, so that no group has to form first.
func (t *tail) startClients(ctx context.Context, group, consumers int) error {
	name, newTake := t.member(group)
	masters := map[string]int{}
	for i := range t.s.cluster.brokers {
		masters[t.s.cluster.masterName(i)] = i
	}

	var queues []product.MessageQueue
	for i := range consumers {
		c, err := t.s.newClient()
		if err != nil {
			return err
		}
		t.clients = append(t.clients, c)
		if i == 0 {
			if queues, err = t.s.allQueues(ctx, c); err != nil {
				return err
			}
		}
		p, err := c.NewPullConsumer(product.PullConsumerOptions{Group: string(name), From: product.FromFirst})
		if err != nil {
			return err
		}

		l := &lane{group: group, take: newTake()}
		var share []product.MessageQueue
		followers := map[product.MessageQueue]*follower{}
		for j := i; j < len(queues); j += consumers {
			q := queues[j]
			share = append(share, q)
			followers[q] = &follower{lane: l, master: masters[q.BrokerName], head: pullHead(q.Topic, q.QueueID)}
			t.followers = append(t.followers, followers[q])
		}
		if err := p.Assign(ctx, share...); err != nil {
			return fmt.Errorf("assign queues to consumer group %s: %w", name, err)
		}
		t.g.Go(c.ID(), func(ctx context.Context) error {
			t.poll(ctx, p, l, followers)
			return nil
		})
	}
	return nil
}

// allQueues lists the queues of all topics of the load.
func (s *session) allQueues(ctx context.Context, c *product.Client) (all []product.MessageQueue, err error) {
	if err := s.routed(ctx, c); err != nil {
		return nil, err
	}
	for _, topic := range s.cell.Topics {
		queues, err := c.Admin().Queues(ctx, topic)
		if err != nil {
			return nil, err
		}
		all = append(all, queues...)
	}
	return all, nil
}

// poll consumes until ctx ends. PollFunc has no other error while its consumer is open: it retries pulls that fail.
func (t *tail) poll(ctx context.Context, p *product.PullConsumer, l *lane, followers map[product.MessageQueue]*follower) {
	var queue product.MessageQueue
	var next, taken int64 // in that queue, and in this poll
	note := func() {
		if f := followers[queue]; f != nil {
			f.head.QueueOffset = next
		}
	}
	take := func(m *product.MessageExt) {
		if taken++; taken == 1 {
			l.mu.Lock()
		}
		if m.Queue != queue {
			note()
			queue = m.Queue
		}
		l.take(m.Body)
		next = m.QueueOffset + 1
	}
	for ctx.Err() == nil && p.PollFunc(ctx, take) == nil {
		note()
		l.mu.Unlock()
		t.consumed[l.group].Add(taken)
		taken = 0
	}
}
