package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// PushConsumer gives messages to a handler as they arrive
// (org.apache.rocketmq.client.consumer.DefaultMQPushConsumer). Safe for concurrent use.
//
// Goroutines: "rebalance" maintains the share of queues, "commit" stores offsets, "lock" renews the queue locks of an
// ordered consumer, and "expire" sends back messages that handlers keep too long. Each queue has "pull", and in an
// ordered consumer also "order". A concurrent consumer has Concurrency "work" goroutines, which call the handler.
type PushConsumer struct {
	c      *Client
	opt    PushConsumerOptions
	store  offsetStore
	starts starts
	stats  consumeStats

	pulls *crew         // everything that brings messages; ends first
	work  *crew         // handlers
	tasks taskQueue     // of a concurrent consumer
	trace *tracer       // nil: none
	slots chan struct{} // one token for each running ordered handler
	wake  chan struct{} // triggers a rebalance

	balancing sync.Mutex // one rebalance at a time

	// locking serializes the lock requests to brokers. Renewing a lock that is being given back would keep
	// the queue from all consumers for a minute.
	locking sync.Mutex
	// owed lists queues that were given up but may still be locked, because their broker did not answer.
	// Guarded by locking.
	owed []MessageQueue

	mu      sync.Mutex
	subs    map[string]*subscription // by topic
	queues  map[MessageQueue]*assignedQueue
	started time.Time // zero until Start
	closed  bool
}

// assignedQueue is the state of a queue while it is assigned to a push consumer, from startQueue to ended.
type assignedQueue struct {
	pq      *processQueue
	sub     *subscription
	start   int64              // offset of the first pull
	cancel  context.CancelFunc // ends the queue's goroutines
	arrived chan struct{}      // wakes an ordered consumer when messages arrive
	leaving bool               // drop has called cancel; guarded by PushConsumer.mu
	broker  atomic.Int64       // the id of the broker to pull from
	turn    turn               // guarded by taskQueue.mu
}

// NewPushConsumer makes a consumer; it consumes from Start on.
func (c *Client) NewPushConsumer(o PushConsumerOptions) (*PushConsumer, error) {
	o.EnsureDefaults()
	if err := o.Validate(); err != nil {
		return nil, fmt.Errorf("push consumer options: %w", err)
	}

	p := &PushConsumer{
		c:      c,
		opt:    o,
		wake:   make(chan struct{}, 1),
		slots:  make(chan struct{}, o.Concurrency),
		subs:   map[string]*subscription{},
		queues: map[MessageQueue]*assignedQueue{},
		pulls:  c.crews.newCrew("consumer " + o.Group),
		work:   c.crews.newCrew("consumer " + o.Group),
	}
	p.starts = starts{c: c, group: o.Group, from: o.From, since: o.Since, local: o.Model == Broadcasting, commit: o.Model == Clustering}
	p.tasks.init(o.BatchSize)
	p.tasks.share(o.Concurrency, 0)
	if o.Trace {
		var err error
		if p.trace, err = c.traces(); err != nil {
			return nil, fmt.Errorf("traces of consumer group %s: %w", o.Group, err)
		}
	}

	// Only a clustering group retries: its failed messages come back through the retry topic.
	if o.Model == Clustering {
		p.store = newBrokerOffsets(c, o.Group)
		p.starts.store = p.store
		retryTopic := message.RetryPrefix + o.Group
		p.subs[retryTopic] = newSubscription(retryTopic, Expression{}, time.Now())
		return p, nil
	}

	path := filepath.Join(o.OffsetDir, fileName(c.offsetOwner()), fileName(o.Group), "offsets.json")
	var err error
	p.store, err = openFileOffsets(path)
	p.starts.store = p.store
	return p, err
}

// fileName replaces what Windows rejects in a group or in an IPv6 address. Neither has a comma or a plus of its own.
func fileName(name string) string {
	if runtime.GOOS != "windows" {
		return name
	}
	return strings.NewReplacer(":", ",", "|", "+").Replace(name)
}

// offsetOwner names the directory of broadcast offsets: the client id without the parts that change between runs.
func (c *Client) offsetOwner() string {
	instance := cmp.Or(c.opt.Instance, "DEFAULT")
	return c.opt.IP.String() + "@" + instance
}

// Subscribe subscribes to the messages of a topic that e selects. A second call for the topic replaces the
// first. It may be called before and after Start. After Start it fixes the positions in the topic as Start does.
func (p *PushConsumer) Subscribe(topic string, e Expression) error {
	if err := checkTopic(topic); err != nil {
		return err
	}
	first := false
	err := p.change(func() {
		first = !p.started.IsZero() && p.starts.open(topic)
		p.subs[topic] = newSubscription(topic, e, time.Now())
	})
	if first {
		ctx, cancel := p.c.bounded(p.pulls.Context())
		defer cancel()
		_, _ = p.c.route(ctx, topic) // for the heartbeat; fix handles a missing route
		p.c.heartbeat(ctx)
		p.starts.fix(ctx, topic)
		p.takeShare(ctx)
	}
	return err
}

// Unsubscribe gives a topic up.
func (p *PushConsumer) Unsubscribe(topic string) error {
	return p.change(func() {
		delete(p.subs, topic)
	})
}

// change runs f, which changes the subscriptions, under mu. A started consumer then heartbeats and rebalances.
func (p *PushConsumer) change(f func()) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return ErrClosed
	}
	f()
	topics := len(p.subs)
	if p.opt.Model == Clustering {
		topics-- // the retry topic
	}
	p.tasks.share(p.opt.Concurrency, topics)
	if !p.started.IsZero() {
		p.c.heartbeatSoon()
		p.rebalanceSoon()
	}
	return nil
}

// Start joins the group and begins to consume. When it returns, the positions are fixed: the consumer group gets every message
// that is sent from then on. A topic without a route and a broker that does not respond are no errors: the consumer keeps trying.
// Errors: [ErrGroupInUse], [ErrStarted], [ErrClosed], an expression that brokers refuse.
func (p *PushConsumer) Start(ctx context.Context) error {
	p.mu.Lock()
	switch {
	case p.closed:
		p.mu.Unlock()
		return ErrClosed
	case !p.started.IsZero():
		p.mu.Unlock()
		return fmt.Errorf("consumer group %s: %w", p.opt.Group, ErrStarted)
	}
	if err := p.c.addConsumer(p.opt.Group, p); err != nil {
		p.mu.Unlock()
		return err
	}
	p.started = time.Now()
	p.mu.Unlock()

	// Join without mu: the heartbeat reads the subscriptions under it.
	bounded, cancel := p.c.bounded(ctx)
	defer cancel()
	if err := cmp.Or(p.join(bounded), ctx.Err()); err != nil {
		p.c.removeConsumer(p.opt.Group)
		p.c.unregister(bounded, "", p.opt.Group) // or the other members leave queues to this one
		p.mu.Lock()
		p.started = time.Time{}
		p.mu.Unlock()
		return err
	}
	if err := p.launch(); err != nil {
		return err
	}
	p.takeShare(bounded)
	return nil
}

// takeShare rebalances, and waits for that until ctx ends.
func (p *PushConsumer) takeShare(ctx context.Context) {
	taken, done := context.WithCancel(p.pulls.Context())
	defer done()
	p.pulls.Go("rebalance", func(ctx context.Context) error {
		defer done()
		if !p.rebalance(ctx) {
			p.rebalanceSoon()
		}
		return nil
	})
	run.Sleep(ctx, p.c.opt.Timeout, taken.Done())
}

// launch starts the goroutines of the consumer.
func (p *PushConsumer) launch() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	// Close may have run during the join.
	if p.closed {
		p.c.removeConsumer(p.opt.Group)
		return ErrClosed
	}

	if !p.opt.Ordered {
		// Handlers do not belong to a queue: a slow one holds up no others.
		for range p.opt.Concurrency {
			p.work.Go("work", p.workConcurrently)
		}
		p.pulls.Go("expire", p.expire)
	} else if p.opt.Model == Clustering {
		p.pulls.Go("lock", p.keepLocks)
	}
	p.pulls.Go("commit", p.commit)
	p.pulls.Go("rebalance", p.rebalances)
	return nil
}

// join registers the consumer at the brokers, and fixes its positions.
func (p *PushConsumer) join(ctx context.Context) error {
	topics := p.topics()
	err := inParallel(topics, func(topic string) error {
		_, err := p.c.route(ctx, topic)
		if !errors.Is(err, ErrNoRoute) {
			return err
		}
		if !strings.HasPrefix(topic, message.RetryPrefix) {
			p.c.opt.Logger.Warn("subscribed topic has no route yet", "group", p.opt.Group, "topic", topic)
		}
		return nil
	})
	if err != nil {
		return err
	}
	if err := p.c.checkExpressions(ctx, p.opt.Group, p.subscriptions()); err != nil {
		return err
	}
	topics = slices.DeleteFunc(topics, func(topic string) bool { return !p.starts.open(topic) })
	p.c.heartbeat(ctx)
	return inParallel(topics, func(topic string) error {
		p.starts.fix(ctx, topic)
		return nil
	})
}

var errAccepted = errors.New("a broker has accepted the expression")

// checkExpressions has a broker compile each expression that is not a list of tags.
func (c *Client) checkExpressions(ctx context.Context, group string, subs []*subscription) error {
	for _, s := range subs {
		r := c.routes.get(s.data.Topic)
		hasBroker := r != nil && len(r.data.BrokerDatas) > 0
		if s.data.ExpressionType == protocol.ExpressionTag || !hasBroker {
			continue
		}

		body := codec.EncodeBody(codec.CheckClientConfigBody{
			ClientID:         c.id,
			Group:            group,
			SubscriptionData: s.data,
		})
		// The first broker that responds decides.
		round, enough := context.WithCancelCause(ctx)
		err := inParallel(r.data.BrokerDatas, func(b protocol.BrokerData) error {
			addr, _ := c.routes.replica(b.BrokerName, protocol.MasterID)
			resp, err := c.call(round, addr, codec.RequestCheckClientConfig, nil, body)
			if resp != nil {
				enough(cmp.Or(err, errAccepted))
			}
			return err
		})
		enough(err)
		if err := context.Cause(round); !errors.Is(err, errAccepted) {
			return fmt.Errorf("subscription to %s by %q: %w", s.data.Topic, s.data.SubString, err)
		}
	}
	return nil
}

// Close stops pulling, waits for running handlers, stores offsets, gives locks back and leaves the group. When ctx
// ends, the handlers' context ends too, but Close still waits for them. Messages that no handler has begun with are
// delivered to other members, and so are those of a handler that calls Close. Closing twice does nothing.
func (p *PushConsumer) Close(ctx context.Context) error {
	return p.stop(ctx)()
}

func noError() error { return nil }

func (p *PushConsumer) stop(ctx context.Context) (leave func() error) {
	p.mu.Lock()
	running := !p.started.IsZero()
	if p.closed {
		p.mu.Unlock()
		return noError
	}
	p.closed = true
	p.mu.Unlock()
	if !running {
		return noError
	}

	p.pulls.Cancel()
	// Close the tasks before the handlers' context can end, so that a cancelled handler gets no further message.
	p.tasks.close()
	stop := context.AfterFunc(ctx, p.work.Cancel)
	defer stop()
	err := p.pulls.Wait()
	err = errors.Join(err, p.work.Wait())
	if p.trace != nil {
		p.trace.flush(ctx)
	}

	queues := p.Assigned()
	var locked []MessageQueue
	if p.opt.Ordered && p.opt.Model == Clustering {
		locked = slices.Concat(queues, p.owed)
	}
	return func() error {
		return errors.Join(err, p.c.leaveGroup(ctx, p.opt.Group, p.store, queues, locked))
	}
}

// Assigned returns the queues that are assigned to the consumer now, in order.
func (p *PushConsumer) Assigned() []MessageQueue {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.SortedFunc(maps.Keys(p.queues), MessageQueue.Compare)
}

// find returns the state of q, or nil if q is not assigned to the consumer.
func (p *PushConsumer) find(q MessageQueue) *assignedQueue {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.queues[q]
}

func (p *PushConsumer) topics() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Sorted(maps.Keys(p.subs))
}

func (p *PushConsumer) subscriptions() []*subscription {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Collect(maps.Values(p.subs))
}

func (p *PushConsumer) heartbeat() codec.ConsumerData {
	return consumerData(p.opt.Group, codec.ConsumePassively, p.opt.Model, p.opt.From, p.subscriptions())
}

// consumerData returns a consumer's part of a heartbeat. kind is codec.ConsumeActively or ConsumePassively.
func consumerData(
	group, kind string,
	model MessageModel,
	from ConsumeFrom,
	subs []*subscription,
) codec.ConsumerData {
	d := codec.ConsumerData{
		GroupName:           group,
		ConsumeType:         kind,
		MessageModel:        model.String(),
		ConsumeFromWhere:    from.String(),
		SubscriptionDataSet: []protocol.SubscriptionData{},
	}
	for _, s := range subs {
		d.SubscriptionDataSet = append(d.SubscriptionDataSet, *s.data)
	}
	return d
}

func (p *PushConsumer) rebalanceSoon() {
	run.Wake(p.wake)
}

// rebalances updates the consumer's share of the queues at every notice from a broker. Notices can get lost, so it
// also does so every RebalanceInterval, and one second after a failure.
func (p *PushConsumer) rebalances(ctx context.Context) error {
	settled := true
	for {
		wait := p.opt.RebalanceInterval
		if !settled {
			wait = min(wait, time.Second)
		}
		if !run.Sleep(ctx, wait, p.wake) {
			return nil
		}
		settled = p.rebalance(ctx)
	}
}

// rebalance takes and gives up queues so that the consumer has its share. It reports whether it succeeded.
func (p *PushConsumer) rebalance(ctx context.Context) (settled bool) {
	p.balancing.Lock()
	defer p.balancing.Unlock()

	settled = true
	subs := map[string]*subscription{}
	for _, s := range p.subscriptions() {
		subs[s.data.Topic] = s
	}
	p.release(func(q MessageQueue) bool {
		return subs[q.Topic] == nil
	})

	// Only a rebalance adds queues, so the list stays complete.
	has := map[string][]MessageQueue{}
	for _, q := range p.Assigned() {
		has[q.Topic] = append(has[q.Topic], q)
	}
	for topic, sub := range subs {
		want, err := p.c.share(ctx, p.opt.Group, topic, p.opt.Model, p.opt.Allocate)
		if err != nil {
			// Keep the current queues: giving them up because an answer is missing would stop consumption.
			if ctx.Err() == nil && !errors.Is(err, ErrNoRoute) {
				p.c.opt.Logger.Warn("rebalance failed",
					"group", p.opt.Group, "topic", topic, "err", err)
				settled = false
			}
			continue
		}
		wanted := slices.SortedFunc(slices.Values(want), MessageQueue.Compare)
		for _, q := range has[topic] {
			if _, found := slices.BinarySearchFunc(wanted, q, MessageQueue.Compare); !found {
				p.drop(q)
			}
		}
		p.tasks.setQueues(topic, len(want))
		if !p.claim(ctx, sub, want) {
			settled = false
		}
	}
	return settled
}

// release gives up the queues for which f is true. Their pulls stop, their offsets are stored and their locks returned.
func (p *PushConsumer) release(f func(MessageQueue) bool) {
	for _, q := range p.Assigned() {
		if f(q) {
			p.drop(q)
		}
	}
}

// drop begins to give a queue up; see ended for the rest.
func (p *PushConsumer) drop(q MessageQueue) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if aq := p.queues[q]; aq != nil && !aq.leaving {
		aq.leaving = true
		aq.cancel()
	}
}

// ended runs when the goroutines of a queue have finished. An ordered handler has returned by then, so its successor
// cannot overlap with it. Messages that concurrent handlers still have are delivered again elsewhere.
func (p *PushConsumer) ended(ctx context.Context, aq *assignedQueue) {
	q := aq.pq.queue
	if p.isClosed() {
		return // Close does the rest, for all queues at once
	}

	// Store the offset before the lock goes back, so that the next owner starts from it.
	aq.pq.drop()
	p.tasks.drop(aq)
	if err := p.commitLast(ctx, q); ctx.Err() != nil {
		return
	} else if err != nil {
		p.c.opt.Logger.Warn("offset of a queue given up not stored",
			"group", p.opt.Group, "queue", q, "err", err)
	}
	p.store.forget(q)

	p.locking.Lock()
	defer p.locking.Unlock()
	p.mu.Lock()
	delete(p.queues, q)
	p.mu.Unlock()
	if p.opt.Ordered && p.opt.Model == Clustering {
		p.returnLocks(ctx, q)
	}
	p.rebalanceSoon()
}

// commitLast stores the final offset of a queue. It need not wait for other commits, since the offset no longer changes.
func (p *PushConsumer) commitLast(ctx context.Context, q MessageQueue) error {
	if offset, ok := p.store.noted(q); ok && p.opt.Model == Clustering {
		return p.c.CommitOffset(ctx, p.opt.Group, q, offset)
	}
	return p.store.persist(ctx, true, q)
}

// returnLocks gives back the locks of queues, and those that could not be given back earlier. It skips queues that
// are assigned again by now. The caller holds locking.
func (p *PushConsumer) returnLocks(ctx context.Context, queues ...MessageQueue) {
	wanted := slices.Concat(p.owed, queues)
	all := slices.SortedFunc(slices.Values(wanted), MessageQueue.Compare)
	all = slices.DeleteFunc(slices.Compact(all), func(q MessageQueue) bool {
		return p.find(q) != nil
	})
	p.owed = p.c.unlock(ctx, p.opt.Group, all)
}

func (p *PushConsumer) isClosed() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.closed
}

// claim takes the queues of want that the consumer lacks, and reports whether it got all of them.
func (p *PushConsumer) claim(ctx context.Context, sub *subscription, want []MessageQueue) (all bool) {
	var fresh []MessageQueue
	for _, q := range want {
		if aq := p.find(q); aq == nil {
			fresh = append(fresh, q)
		} else if aq.sub != sub {
			// The expression has changed. Once the queue has ended, the next rebalance takes it again.
			p.drop(q)
		}
	}
	if len(fresh) == 0 {
		return true
	}

	// Lock before reading the offsets: the previous owner stores its offset before it unlocks.
	mine := fresh
	if p.opt.Ordered && p.opt.Model == Clustering {
		p.locking.Lock()
		mine = p.c.lock(ctx, p.opt.Group, fresh)
		p.owed = slices.DeleteFunc(p.owed, func(q MessageQueue) bool {
			return slices.Contains(mine, q)
		})
		p.locking.Unlock()
	}

	err := p.c.tryQueues(ctx, mine, func(ctx context.Context, q MessageQueue) error {
		start, _, err := p.starts.at(ctx, q)
		if err == nil {
			p.store.update(q, start, false)
			p.startQueue(q, sub, start)
		}
		return err
	})
	if p.opt.Model == Broadcasting {
		err = errors.Join(err, p.store.persist(ctx, false))
	}
	if err != nil && ctx.Err() == nil {
		p.c.opt.Logger.Warn("no offset to start at", "group", p.opt.Group, "topic", sub.data.Topic, "err", err)
	}
	all = len(mine) == len(fresh) && err == nil
	if !all && p.opt.Ordered && p.opt.Model == Clustering {
		p.giveUpLocks(ctx, fresh)
	}
	return all
}

// giveUpLocks returns the locks of queues that could not be taken after all. An abandoned request may have won a
// lock, which would keep other members out for a minute. Locks of other members are not affected.
func (p *PushConsumer) giveUpLocks(ctx context.Context, queues []MessageQueue) {
	p.locking.Lock()
	defer p.locking.Unlock()
	p.returnLocks(ctx, queues...)
}

// startQueue assigns q to the consumer and starts its goroutines at the offset start.
func (p *PushConsumer) startQueue(q MessageQueue, sub *subscription, start int64) {
	now := time.Now()
	ctx, cancel := context.WithCancel(p.pulls.Context())
	aq := &assignedQueue{
		pq:      newProcessQueue(q, start, now),
		sub:     sub,
		start:   start,
		cancel:  cancel,
		arrived: make(chan struct{}, 1),
	}
	if p.opt.Ordered {
		aq.pq.setLocked(true, now)
	}

	p.mu.Lock()
	p.queues[q] = aq
	p.mu.Unlock()
	p.c.opt.Logger.Debug("queue taken", "group", p.opt.Group, "queue", q, "offset", start)

	// The last goroutine that uses the queue gives it up.
	users := map[string]func(context.Context, *assignedQueue){"pull": p.pull}
	if p.opt.Ordered {
		users["order"] = p.consumeInOrder
	}
	var ended atomic.Int32
	for name, use := range users {
		p.pulls.Go(name, func(context.Context) error {
			use(ctx, aq)
			if int(ended.Add(1)) == len(users) {
				p.ended(p.pulls.Context(), aq)
			}
			return nil
		})
	}
}

// commit stores offsets every CommitInterval.
func (p *PushConsumer) commit(ctx context.Context) error {
	return p.c.commitEvery(ctx, p.opt.CommitInterval, p.opt.Group, p.store, p.Assigned)
}
