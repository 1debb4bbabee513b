package peer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/bench/harness"
	"rmq/internal/lab/repeat"
)

// Following is a system whose messages can be read while others are sent. A [Client] that implements it too takes the
// place of its system.
type Following interface {
	// Follow runs one consumer of a group, from the first message until ctx ends. The other consumers of the group take
	// the rest of the messages; where the system does not share a topic among them, each reads its own queues.
	//
	// The consumer has a connection of its own. Follow calls take for one message at a time, and never after it has
	// returned. It acknowledges messages where the users of the system do.
	Follow(ctx context.Context, home, addr, group string, queues map[string][]int32, take func(body []byte)) error
}

// Joining is a [Client] whose consumers take a while to start. The load waits for them, or their start would count as
// latency.
type Joining interface {
	// Joined returns nil once n consumers receive messages. Until then it is called again and again.
	Joined(ctx context.Context, n int) error
}

// Consumes reports whether a system can have consumers beside the load.
func Consumes(s System) bool {
	_, follows := s.(Following)
	_, loads := s.(Loader)
	return follows || loads
}

// consumers are the consumer groups of a session. Each group follows all queues.
type consumers struct {
	g   *run.Group
	got []atomic.Int64 // messages of each group
}

// followRest is the time without a new message after which a group counts as finished.
const followRest = 10 * time.Second

// Consume starts the consumers of every group at the beginning of all queues.
func (s *session) Consume(ctx context.Context) error {
	n := s.cell.Cell.Consumers
	if n == 0 {
		return nil
	}

	c := &consumers{
		g:   run.New(s.group.Context(), s.driver.Name()+"/consumers"),
		got: make([]atomic.Int64, harness.Groups(s.cell.Cell)),
	}
	shares := share(s.cell.Topics, s.cell.Cell.Queues, n)
	for group := range c.got {
		for i, queues := range shares {
			take := s.cell.GroupConsumer(group)
			name := fmt.Sprintf("%d-%d", group+1, i+1)
			c.g.Go(name, func(ctx context.Context) error {
				counted := func(body []byte) {
					take(body)
					c.got[group].Add(1)
				}
				system, ok := s.client.(Following)
				if !ok {
					system = s.driver.System.(Following)
				}
				err := system.Follow(ctx, s.driver.home, s.addr, groupName(group), queues, counted)
				if ctx.Err() != nil {
					return nil //nolint:nilerr // the consumer was cancelled
				}
				return err
			})
		}
	}
	if j, ok := s.client.(Joining); ok {
		if err := c.joined(ctx, j, len(c.got)*len(shares)); err != nil {
			return cmp.Or(c.stop(), err) // a consumer that has failed has the reason
		}
	}
	s.consumers = c
	return nil
}

// joined waits until n consumers receive messages, or one has failed.
func (c *consumers) joined(ctx context.Context, j Joining, n int) error {
	return repeat.Until(ctx, joinTimeout, 20*time.Millisecond, func() error {
		if err := c.g.Context().Err(); err != nil {
			return repeat.Final(err)
		}
		return j.Joined(ctx, n)
	})
}

// groupName returns the name of a consumer group. group counts from 0, the names from 1.
func groupName(group int) string {
	return fmt.Sprintf("rmqbench-%d", group+1)
}

// share divides the queues of all topics among at most n consumers.
func share(topics []string, queues, n int) []map[string][]int32 {
	total := len(topics) * queues
	shares := make([]map[string][]int32, min(n, total))
	for i := range total {
		s := &shares[i%len(shares)]
		if *s == nil {
			*s = map[string][]int32{}
		}
		topic := topics[i/queues]
		(*s)[topic] = append((*s)[topic], int32(i%queues))
	}
	return shares
}

// caughtUp waits until every group has n messages, or gets no more; the audit then reports the missing ones. c may be
// nil.
func (c *consumers) caughtUp(ctx context.Context, n int64) error {
	if c == nil {
		return nil
	}
	for group := range c.got {
		err := repeat.UntilStalled(ctx, followRest, 5*time.Millisecond, func() error {
			have := c.got[group].Load()
			switch {
			case have >= n:
				return nil
			case c.g.Context().Err() != nil: // a consumer that fails ends all of them
				return repeat.Final(c.g.Wait())
			}
			return fmt.Errorf("%d of %d messages", have, n)
		})
		if err != nil && !errors.Is(err, repeat.ErrGaveUp) {
			return err
		}
	}
	return nil
}

// stop ends the consumers. c may be nil, and stop may be called twice.
func (c *consumers) stop() error {
	if c == nil {
		return nil
	}
	c.g.Cancel()
	return c.g.Wait()
}
