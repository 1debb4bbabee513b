package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"rmq/client"
	"rmq/internal/base/run"
	"rmq/internal/wire/withheld"
	"rmq/remoting/protocol"
)

func consumeMessage(f *flags) action {
	topic := f.need("topic", "t", "`name` of the topic")
	broker := f.text("broker-name", "b", "", "only this `broker`")
	queue := f.Int32P("queue-id", "i", -1, "with -b: only this `queue`")
	offset := f.number("offset", "o", -1, "with -i: start at this `offset`")
	limit := f.number("message-number", "c", 128, "maximum `number` of messages; with --follow or --bodies all, unless it is given")
	follow := f.flag("follow", "f", "keep printing new messages; add -s now to leave out the old ones")
	bodies := f.flag("bodies", "", "print only the bodies, one on each line")
	when := newSpan(f, "s")
	f.ignored("consumer-group", "g", "nothing is committed for any consumer group")

	return func(ctx context.Context, t *tool) (any, error) {
		if *limit < 1 {
			return nil, usage("--message-number=%d: use at least 1", *limit)
		}
		if *queue >= 0 && *broker == "" {
			return nil, usage("give -b (--broker-name) with -i: queues of different brokers have the same numbers")
		}
		if *offset >= 0 && *queue < 0 {
			return nil, usage("give -i (--queue-id) with -o: an offset belongs to a queue")
		}

		if *bodies && t.json {
			return nil, usage("give only one of --bodies and --json")
		}
		if *follow && *when.end != "" {
			return nil, usage("give only one of --follow and -e (--end-timestamp)")
		}

		c := &consuming{t: t, topic: *topic, broker: *broker, queue: *queue, offset: *offset, when: when, bodies: *bodies, left: *limit}
		if (*follow || *bodies) && !f.Changed("message-number") {
			c.left = math.MaxInt64
		}
		queues, err := c.queues(ctx)
		if err != nil {
			return nil, err
		}
		c.terminal = isDevice(t.out)
		c.out = bufio.NewWriterSize(t.out, 256<<10)
		if !c.terminal {
			t.out = c.out
		}
		if *follow {
			err = c.follow(ctx, queues)
		} else {
			err = eachQueue(ctx, queues, func(q client.MessageQueue) error { return c.drain(ctx, q) })
		}
		return nil, errors.Join(err, c.out.Flush())
	}
}

// consuming is one run of consumeMessage.
type consuming struct {
	t             *tool
	topic, broker string
	queue         int32
	offset        int64
	when          span
	bodies        bool
	terminal      bool

	mu   sync.Mutex // of what follows, and of t
	out  *bufio.Writer
	left int64 // messages, in all queues together
}

// queues returns the chosen queues of the topic, sorted.
func (c *consuming) queues(ctx context.Context) ([]client.MessageQueue, error) {
	queues, err := c.t.admin.Queues(ctx, c.topic)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(queues, client.MessageQueue.Compare)
	queues = slices.DeleteFunc(queues, func(q client.MessageQueue) bool {
		otherBroker := c.broker != "" && q.BrokerName != c.broker
		otherQueue := c.queue >= 0 && q.QueueID != c.queue
		return otherBroker || otherQueue
	})
	if len(queues) == 0 {
		return nil, fmt.Errorf("topic %s, broker %s, queue %d: %w: see mqadmin topicRoute -l -t %s",
			c.topic, c.broker, c.queue, client.ErrNotFound, c.topic)
	}
	return queues, nil
}

func (c *consuming) offsets(ctx context.Context, q client.MessageQueue) (from, to int64, err error) {
	from, to, err = c.when.offsets(ctx, c.t, q)
	if c.offset >= 0 {
		from = c.offset
	}
	return from, to, err
}

// errEnough ends a read when the limit of messages is reached.
var errEnough = errors.New("enough")

// print prints one message, and returns errEnough with the last.
func (c *consuming) print(m *client.MessageExt) (err error) {
	switch {
	case c.left == 0:
		return errEnough
	case !c.bodies:
		err = c.t.print(m, true, charset{})
	case m.BodyErr != nil:
		c.t.leaveOut(fmt.Errorf("the body of message %s is left out: %w", m.ID(), m.BodyErr))
	case c.terminal:
		_, err = fmt.Fprintln(c.t.out, bodyFor(c.t.out, string(m.Body)))
	default:
		_, _ = c.out.Write(m.Body) // the next write returns the same error
		err = c.out.WriteByte('\n')
	}
	if c.left--; err == nil && c.left == 0 {
		return errEnough
	}
	return err
}

// drain prints the messages that a queue has now.
func (c *consuming) drain(ctx context.Context, q client.MessageQueue) error {
	if c.left == 0 {
		return nil
	}
	from, to, err := c.offsets(ctx, q)
	if err != nil {
		return err
	}
	first := true
	at, status, err := read(ctx, c.t, q, from, to, client.Tags(), func(m *client.MessageExt) error {
		if first && !c.bodies {
			c.t.say("Consume ok")
		}
		first = false
		return c.print(m)
	})
	switch {
	case errors.Is(err, errEnough):
		return nil
	case err == nil && !c.bodies:
		c.t.say("%s print msg finished. status=%s, offset=%d", queueText(q), status, at)
	}
	return err
}

const (
	followWait   = 15 * time.Second // for which a broker holds a pull
	followPause  = time.Second      // after a failure
	followRoutes = 5 * time.Second  // between looks for new queues
)

// follow prints messages as they arrive, until the limit is reached or ctx ends.
func (c *consuming) follow(ctx context.Context, queues []client.MessageQueue) error {
	g := run.New(ctx, "follow")
	followed := map[client.MessageQueue]bool{}
	start := func(q client.MessageQueue, from int64) {
		followed[q] = true
		g.Go("queue", func(ctx context.Context) error { return c.followQueue(ctx, q, from) })
	}
	for _, q := range queues {
		from, _, err := c.offsets(ctx, q)
		if err != nil {
			g.Cancel()
			return errors.Join(err, g.Wait())
		}
		start(q, from)
	}
	for range run.Ticks(g.Context(), followRoutes) {
		queues, _ = c.queues(g.Context()) // the queues report what is wrong
		for _, q := range queues {
			if !followed[q] {
				start(q, 0)
			}
		}
	}
	if err := g.Wait(); err != nil && !errors.Is(err, errEnough) {
		return err
	}
	return ctx.Err()
}

// followQueue outlasts a restart of its broker or a change of master, but not a missing right.
func (c *consuming) followQueue(ctx context.Context, q client.MessageQueue, from int64) error {
	failing := false
	for ctx.Err() == nil {
		res, err := c.t.client().Pull(ctx, q, from, pullBatch, client.Tags(), followWait)
		switch code, _ := client.CodeOf(err); {
		case err == nil:
			if err := c.printPulled(q, from, res); err != nil {
				return err
			}
			from = res.Next
		case code == protocol.ResponseNoPermission:
			return err
		case ctx.Err() == nil && !failing:
			c.t.note("%s: %v; trying again", q, oneLine(err))
		}
		if failing = err != nil; failing {
			run.Sleep(ctx, followPause, nil)
		}
	}
	return nil
}

func (c *consuming) printPulled(q client.MessageQueue, from int64, res *client.PullResult) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if hidden := withheld.Before(res.Next, q.Topic, res.Withheld); hidden != nil {
		c.t.note("%v", hidden)
	}
	if res.Status == client.PullOffsetIllegal && res.Next != from {
		c.t.note("%s has no offset %d: going on at %d", q, from, res.Next)
	}
	for _, m := range res.Messages {
		if err := c.print(m); err != nil {
			return err
		}
	}
	return c.out.Flush()
}
