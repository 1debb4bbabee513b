package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// PullConsumerOptions configure a [PullConsumer]. Only Group must be set.
type PullConsumerOptions struct {
	Group string
	// From is the start of a new consumer group. Since is the time for FromTime.
	From  ConsumeFrom
	Since time.Time
	// PollBatch is the largest number of messages that Poll returns. Default 32.
	PollBatch int
	// PullBatch is the largest number of messages of one request to a broker, which also bounds their bytes. Default 4096,
	// or 32 if MaxCachedMessages is set. A consumer of many queues asks for fewer.
	PullBatch int
	// MaxCachedMessages pauses the pulls of a queue while so many of its messages wait for Poll, or 8 MiB of them, unpacked.
	// Default 4096. All queues of a client share 64 MiB.
	MaxCachedMessages int
	// ManualCommit stores offsets only in Commit, the first positions too. Otherwise those of finished messages (see Poll) are
	// stored every CommitInterval (5 s) and at Close.
	ManualCommit   bool
	CommitInterval time.Duration
	// Allocate shares queues out among the members of the group, after Subscribe.
	Allocate          AllocateStrategy
	RebalanceInterval time.Duration // default 20 s
	ErrorDelay        time.Duration // pause after a pull that failed; default 1 s
}

// The queues of a consumer share maxReadAhead messages, so that its memory does not grow with the size of its pulls times
// the number of its queues. Each queue gets at least smallPull.
const (
	maxReadAhead = 32 << 10
	smallPull    = 32
	// maxCachedBytes pauses the pulls of a queue.
	maxCachedBytes = 8 << 20
)

// EnsureDefaults fills what is unset.
func (o *PullConsumerOptions) EnsureDefaults() {
	o.PollBatch = cmp.Or(o.PollBatch, 32)
	if o.MaxCachedMessages == 0 {
		o.MaxCachedMessages = 4096
		o.PullBatch = cmp.Or(o.PullBatch, 4096)
	}
	o.PullBatch = cmp.Or(o.PullBatch, smallPull)
	o.CommitInterval = cmp.Or(o.CommitInterval, 5*time.Second)
	o.RebalanceInterval = cmp.Or(o.RebalanceInterval, 20*time.Second)
	o.ErrorDelay = cmp.Or(o.ErrorDelay, time.Second)
	if o.Since.IsZero() {
		o.Since = time.Now().Add(-30 * time.Minute)
	}
	if o.Allocate == nil {
		o.Allocate = AllocateAveragely
	}
}

// Validate returns every complaint at once.
func (o *PullConsumerOptions) Validate() error {
	return errors.Join(
		checkGroup(o.Group),
		notNegative("PollBatch", o.PollBatch),
		notNegative("PullBatch", o.PullBatch),
		notNegative("MaxCachedMessages", o.MaxCachedMessages),
		notNegative("CommitInterval", o.CommitInterval),
		notNegative("RebalanceInterval", o.RebalanceInterval),
		notNegative("ErrorDelay", o.ErrorDelay),
	)
}

// PullConsumer hands out messages when the program polls for them
// (org.apache.rocketmq.client.consumer.DefaultLitePullConsumer). The queues it reads are either given
// to it (Assign) or shared with the group (Subscribe). Safe for concurrent use.
//
// Goroutines: "commit", "rebalance" after Subscribe, and "fetch" for each queue.
type PullConsumer struct {
	c      *Client
	opt    PullConsumerOptions
	store  *brokerOffsets
	starts starts
	stats  consumeStats
	group  *run.Group
	since  time.Time     // when the consumer was made
	ready  chan struct{} // messages wait for Poll
	wake   chan struct{} // triggers a rebalance

	balancing gate        // one change of the set of queues at a time
	balanced  atomic.Bool // a "rebalance" goroutine stays

	mu       sync.Mutex
	queues   map[MessageQueue]*fetch
	filled   []*fetch // those that have messages for Poll, in the order of their turns
	polled   []*fetch // those with messages that Poll has returned and that are not finished
	subs     map[string]*subscription
	brokers  map[string]bool // those of the subscribed topics, by name
	beat     *time.Timer     // see beatAfter; may be nil
	assigned bool            // Assign was called
	closed   bool
}

// fetch is a queue being read. PullConsumer.mu guards everything but the channel.
type fetch struct {
	q       MessageQueue
	sub     *subscription
	ahead   readAhead
	tap     *tap
	next    int64 // offset of the next pull
	pos     int64 // after the last message that Poll returned
	paused  bool
	listed  bool               // it is in PullConsumer.filled
	polled  bool               // it is in PullConsumer.polled
	moved   int                // counts seeks
	again   context.CancelFunc // cancels the current pull
	stop    context.CancelFunc // ends the "fetch" goroutine
	changed chan struct{}      // wakes that goroutine
	broker  int64              // id of the broker to pull from
}

// NewPullConsumer makes a pull consumer and joins the group.
func (c *Client) NewPullConsumer(o PullConsumerOptions) (*PullConsumer, error) {
	o.EnsureDefaults()
	if err := o.Validate(); err != nil {
		return nil, fmt.Errorf("pull consumer options: %w", err)
	}

	p := &PullConsumer{
		c:       c,
		opt:     o,
		store:   newBrokerOffsets(c, o.Group),
		ready:   make(chan struct{}, 1),
		wake:    make(chan struct{}, 1),
		queues:  map[MessageQueue]*fetch{},
		subs:    map[string]*subscription{},
		brokers: map[string]bool{},
		since:   time.Now(),

		balancing: newGate(),
	}
	p.starts = starts{c: c, group: o.Group, from: o.From, since: o.Since, store: p.store, commit: !o.ManualCommit}
	p.group = run.New(context.Background(), "pull consumer "+o.Group)
	if err := c.addConsumer(o.Group, p); err != nil {
		return nil, err
	}
	if !o.ManualCommit {
		p.group.Go("commit", p.commits)
	}
	return p, nil
}

var errMode = errors.New("a pull consumer either subscribes or is assigned queues, not both: make another one")

// Assign makes the consumer read these queues and no others, even if other consumers read them too. Queues that it
// already reads keep their position; new ones begin at the group's offset. After an error for some queues it reads
// the others, and another call adds the rest.
func (p *PullConsumer) Assign(ctx context.Context, queues ...MessageQueue) error {
	p.mu.Lock()
	if len(p.subs) > 0 {
		p.mu.Unlock()
		return errMode
	}
	p.assigned = true
	p.mu.Unlock()

	ctx, cancel := p.c.bounded(ctx)
	defer cancel()
	err := inParallel(queues, func(q MessageQueue) error {
		_, err := p.c.route(ctx, q.Topic)
		return err
	})
	if err != nil {
		return err
	}
	p.c.heartbeat(ctx)

	if err := p.balancing.enter(ctx); err != nil {
		return err
	}
	defer p.balancing.leave()
	_ = inParallel(queues, func(q MessageQueue) error { // none fails
		if !p.opt.ManualCommit && p.starts.open(q.Topic) {
			p.starts.fix(ctx, q.Topic)
		}
		return nil
	})
	return p.setQueues(ctx, queues, func(q MessageQueue) *subscription {
		return newSubscription(q.Topic, Expression{}, time.Now())
	})
}

// Subscribe shares the topic's queues with the other members of the group, which must subscribe to the
// same. It may be called several times for several topics. A second call for a topic replaces its expression.
// When it returns, the positions in the topic are fixed: the consumer group gets every message that is sent from then on.
func (p *PullConsumer) Subscribe(ctx context.Context, topic string, e Expression) error {
	if err := checkTopic(topic); err != nil {
		return err
	}

	p.mu.Lock()
	err := p.maySubscribe()
	p.mu.Unlock()
	if err != nil {
		return err
	}

	ctx, cancel := p.c.bounded(ctx)
	defer cancel()

	// Check first, so that an expression which brokers refuse does not replace one that works.
	// A topic without a route may still be created: each rebalance looks for it again.
	s := newSubscription(topic, e, time.Now())
	route, err := p.c.route(ctx, topic)
	if err != nil && !errors.Is(err, ErrNoRoute) {
		return err
	}
	if err := p.c.checkExpressions(ctx, p.opt.Group, []*subscription{s}); err != nil {
		return err
	}
	first := p.starts.open(topic)
	urgent, err := p.install(topic, s, route)
	if err != nil {
		return err
	}

	// Heartbeat first: a rebalance shares the queues among the members that are registered at the broker.
	if urgent {
		p.c.heartbeat(ctx)
	}
	if first {
		p.starts.fix(ctx, topic)
	}

	taken := make(chan struct{})
	started := p.group.TryGo("rebalance", func(ctx context.Context) error {
		if p.takeShare(ctx, s, topic) != nil {
			p.rebalanceSoon()
		}
		close(taken)
		if p.balanced.Swap(true) {
			return nil
		}
		return p.rebalances(ctx)
	})
	if !started {
		return ErrClosed
	}
	run.Sleep(ctx, p.c.opt.Timeout, taken)
	return nil
}

// maySubscribe returns an error if the consumer is closed, or has assigned queues. p.mu is held.
func (p *PullConsumer) maySubscribe() error {
	switch {
	case p.closed:
		return ErrClosed
	case p.assigned:
		return errMode
	}
	return nil
}

// A heartbeat has all subscriptions, and pulls carry their own. So beyond fewTopics, calls of Subscribe in a row share the one that
// follows the last of them after beatAfter.
const (
	fewTopics = 8
	beatAfter = 100 * time.Millisecond
)

// install makes s the subscription of its topic, also in the queues that are being read. It reports whether the caller has to send
// a heartbeat. route may be nil.
func (p *PullConsumer) install(topic string, s *subscription, route *topicRoute) (urgent bool, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.maySubscribe(); err != nil {
		return false, err
	}

	replaces := p.subs[topic] != nil
	p.subs[topic] = s
	if replaces {
		for q, f := range p.queues {
			if q.Topic == topic {
				// Pull again what Poll has not returned: it was filtered by the old expression.
				f.sub = s
				f.seek(f.pos)
			}
		}
	}

	urgent = replaces || len(p.subs) <= fewTopics
	if route != nil {
		for _, b := range route.data.BrokerDatas {
			urgent = urgent || !p.brokers[b.BrokerName]
			p.brokers[b.BrokerName] = true
		}
	}
	switch {
	case urgent:
	case p.beat == nil:
		p.beat = time.AfterFunc(beatAfter, p.c.heartbeatSoon)
	default:
		p.beat.Reset(beatAfter)
	}
	return urgent, nil
}

// takeShare begins to read the consumer's share of a topic that it has just subscribed to.
func (p *PullConsumer) takeShare(ctx context.Context, s *subscription, topic string) error {
	if err := p.balancing.enter(ctx); err != nil {
		return err
	}
	defer p.balancing.leave()
	mine, err := p.c.share(ctx, p.opt.Group, topic, Clustering, p.opt.Allocate)
	if errors.Is(err, ErrNoRoute) {
		return nil
	}
	p.mu.Lock()
	mine = slices.DeleteFunc(slices.Clone(mine), func(q MessageQueue) bool { return p.queues[q] != nil })
	p.mu.Unlock()
	return errors.Join(err, p.take(ctx, mine, func(MessageQueue) *subscription { return s }))
}

// Poll returns messages that follow those it returned before, at least one, in order within each queue.
// It waits until there are some or ctx ends.
//
// The messages count as finished at the next call of Poll or Commit, from whichever goroutine. A program that polls while it
// still processes messages needs ManualCommit.
func (p *PullConsumer) Poll(ctx context.Context) ([]*MessageExt, error) {
	var room [4]pulled
	parts, err := p.await(ctx, room[:0])
	var msgs []*MessageExt
	for i := range parts {
		msgs = parts[i].appendMessages(msgs)
	}
	return msgs, err
}

// PollFunc is Poll without its garbage: it calls f with each message in turn. The message and its bytes are valid only during that
// call, and f must not change them.
func (p *PullConsumer) PollFunc(ctx context.Context, f func(m *MessageExt)) error {
	var room [4]pulled
	parts, err := p.await(ctx, room[:0])
	c := newCursor(false)
	defer c.release()
	for i := range parts {
		c.each(&parts[i], f)
	}
	return err
}

// await appends the records of one poll to out.
func (p *PullConsumer) await(ctx context.Context, out []pulled) ([]pulled, error) {
	p.finish()
	for {
		if parts, err := p.collect(out); err != nil || len(parts) > 0 {
			return parts, err
		}
		select {
		case <-p.ready:
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-p.group.Context().Done():
			return nil, ErrClosed
		}
	}
}

// finish moves the offsets to commit past all messages that Poll has returned.
func (p *PullConsumer) finish() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, f := range p.polled {
		f.polled = false
		p.note(f)
	}
	clear(p.polled)
	p.polled = p.polled[:0]
}

// note makes the position of f the offset to commit, unless messages before it are unfinished. The caller holds mu.
func (p *PullConsumer) note(f *fetch) {
	if !f.polled && p.queues[f.q] == f {
		p.store.update(f.q, f.pos, false)
	}
}

// collect appends up to PollBatch cached records to out. The queues take turns, so that none starves.
func (p *PullConsumer) collect(out []pulled) ([]pulled, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil, ErrClosed
	}

	bytes := 0
	for left := p.opt.PollBatch; len(p.filled) > 0 && left > 0 && bytes < maxCachedBytes; {
		f := p.filled[0]
		p.filled[0] = nil
		p.filled = p.filled[1:]
		f.listed = false
		n := min(f.ahead.count, left)
		if n == 0 || f.paused || p.queues[f.q] != f {
			continue // it was moved, paused or dropped since it was listed
		}

		before := f.ahead.bytes
		out = f.ahead.take(out, n)
		f.tap.release(before - f.ahead.bytes)
		bytes += before - f.ahead.bytes
		left -= n
		f.pos = f.next
		if f.ahead.count > 0 {
			f.pos, _ = f.ahead.offsets()
		}
		if !f.polled {
			f.polled = true
			p.polled = append(p.polled, f)
		}
		run.Wake(f.changed)
		p.offer(f)
	}
	if len(p.filled) > 0 {
		run.Wake(p.ready) // for another caller
	}
	return out, nil
}

// offer gives f a turn in Poll, if it has messages. The caller holds mu.
func (p *PullConsumer) offer(f *fetch) {
	if f.ahead.count > 0 && !f.paused && !f.listed {
		f.listed = true
		p.filled = append(p.filled, f)
		run.Wake(p.ready)
	}
}

// Seek makes Poll continue at offset in an assigned queue. It drops the messages that were read ahead.
func (p *PullConsumer) Seek(q MessageQueue, offset int64) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	f := p.queues[q]
	if f == nil {
		return fmt.Errorf("%s: %w", q, ErrNotAssigned)
	}
	f.seek(offset)
	p.store.update(q, offset, false)
	return nil
}

// seek drops the messages that were read ahead, cancels the current pull and continues at offset.
// The caller holds PullConsumer.mu.
func (f *fetch) seek(offset int64) {
	f.discard()
	f.next = offset
	f.pos = offset
	f.moved++
	if f.again != nil {
		f.again()
	}
	run.Wake(f.changed)
}

// discard drops the messages that were read ahead. The caller holds PullConsumer.mu.
func (f *fetch) discard() {
	f.tap.release(f.ahead.bytes)
	f.ahead = readAhead{}
}

// SeekToBegin makes Poll continue at the oldest message of the queue.
func (p *PullConsumer) SeekToBegin(ctx context.Context, q MessageQueue) error {
	o, err := p.c.MinOffset(ctx, q)
	if err != nil {
		return err
	}
	return p.Seek(q, o)
}

// SeekToEnd makes Poll continue after the newest message of the queue.
func (p *PullConsumer) SeekToEnd(ctx context.Context, q MessageQueue) error {
	o, err := p.c.MaxOffset(ctx, q)
	if err != nil {
		return err
	}
	return p.Seek(q, o)
}

// Position returns the offset at which Poll continues in a queue.
func (p *PullConsumer) Position(q MessageQueue) (int64, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f := p.queues[q]
	if f == nil {
		return 0, fmt.Errorf("%s: %w", q, ErrNotAssigned)
	}
	return f.pos, nil
}

// Pause keeps Poll from returning messages of these queues until Resume.
func (p *PullConsumer) Pause(queues ...MessageQueue) {
	p.setPaused(true, queues)
}

// Resume undoes Pause.
func (p *PullConsumer) Resume(queues ...MessageQueue) {
	p.setPaused(false, queues)
}

func (p *PullConsumer) setPaused(paused bool, queues []MessageQueue) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, q := range queues {
		if f := p.queues[q]; f != nil {
			f.paused = paused
			if paused && p.c.intake.crowded() {
				f.seek(f.pos) // the other queues need its memory
			}
			run.Wake(f.changed)
			p.offer(f)
		}
	}
}

// Assigned returns the queues that the consumer reads now, in order.
func (p *PullConsumer) Assigned() []MessageQueue {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.SortedFunc(maps.Keys(p.queues), MessageQueue.Compare)
}

// Queues returns the readable queues of a topic.
func (p *PullConsumer) Queues(ctx context.Context, topic string) ([]MessageQueue, error) {
	r, err := p.c.route(ctx, topic)
	if err != nil {
		return nil, err
	}
	return slices.Clone(r.consume), nil
}

// Commit stores the positions of all queues at the brokers. Every message that Poll has returned counts as consumed.
func (p *PullConsumer) Commit(ctx context.Context) error {
	p.finish()
	return p.store.persist(ctx, true, p.Assigned()...)
}

// Committed returns the offset that the group has stored for a queue, or [ErrNotFound].
func (p *PullConsumer) Committed(ctx context.Context, q MessageQueue) (int64, error) {
	return p.c.CommittedOffset(ctx, p.opt.Group, q)
}

// Close ends the fetching, stores the offsets of finished messages unless ManualCommit is set, and leaves the group. The
// messages of the last Poll are delivered again: call Commit first if they are finished. Closing twice does nothing.
func (p *PullConsumer) Close(ctx context.Context) error {
	return p.stop(ctx)()
}

func (p *PullConsumer) stop(ctx context.Context) (leave func() error) {
	p.mu.Lock()
	if p.closed {
		p.mu.Unlock()
		return noError
	}
	p.closed = true
	p.mu.Unlock()

	p.group.Cancel()
	err := p.group.Wait()

	var commit []MessageQueue
	if !p.opt.ManualCommit {
		commit = p.store.queues()
	}
	return func() error {
		return errors.Join(err, p.c.leaveGroup(ctx, p.opt.Group, p.store, commit, nil))
	}
}

// setQueues makes the consumer read exactly these queues. sub returns the subscription for a new one.
// The caller holds balancing.
func (p *PullConsumer) setQueues(
	ctx context.Context,
	queues []MessageQueue,
	sub func(MessageQueue) *subscription,
) error {
	wanted := map[MessageQueue]bool{}
	for _, q := range queues {
		wanted[q] = true
	}
	var dropped []MessageQueue
	for _, q := range p.Assigned() {
		if !wanted[q] {
			dropped = append(dropped, q)
		}
		delete(wanted, q)
	}
	return inParallel([]func() error{
		func() error { p.drop(ctx, dropped); return nil },
		func() error { return p.take(ctx, slices.Collect(maps.Keys(wanted)), sub) },
	}, func(step func() error) error { return step() })
}

// take begins to read queues. One whose start offset cannot be read does not keep the others from starting.
func (p *PullConsumer) take(ctx context.Context, queues []MessageQueue, sub func(MessageQueue) *subscription) error {
	each := p.c.tryQueues
	p.mu.Lock()
	if p.assigned {
		each = everyQueue // no rebalance follows an Assign
	}
	p.mu.Unlock()
	return each(ctx, queues, func(ctx context.Context, q MessageQueue) error {
		start, stored, err := p.starts.at(ctx, q)
		if err != nil {
			return err
		}

		f := &fetch{
			q:       q,
			sub:     sub(q),
			next:    start,
			pos:     start,
			changed: make(chan struct{}, 1),
		}
		return p.begin(f, stored)
	})
}

// begin adds the queue of f and starts its "fetch" goroutine.
func (p *PullConsumer) begin(f *fetch, stored bool) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return ErrClosed
	}
	// Subscribe may have replaced the expression while the rebalance was asking brokers.
	if s := p.subs[f.q.Topic]; s != nil {
		f.sub = s
	}
	ctx, stop := context.WithCancel(p.group.Context())
	f.stop = stop
	f.tap = p.c.newTap(p.opt.Group, f.q)
	p.queues[f.q] = f
	// After Assign other consumers may read the queue too, and an idle one must not set their offset back.
	if !stored || !p.assigned {
		p.note(f)
	}
	p.group.Go("fetch", func(context.Context) error {
		p.fetch(ctx, f)
		p.mu.Lock()
		defer p.mu.Unlock()
		f.discard()
		f.tap.close()
		return nil
	})
	return nil
}

// drop stops reading queues, and stores their offsets unless ManualCommit is set.
func (p *PullConsumer) drop(ctx context.Context, queues []MessageQueue) {
	p.mu.Lock()
	for _, q := range queues {
		p.queues[q].stop()
		delete(p.queues, q)
	}
	p.mu.Unlock()
	if !p.opt.ManualCommit {
		if err := p.store.persist(ctx, true, queues...); p.group.Context().Err() != nil {
			return // Close stores them
		} else if err != nil {
			p.c.opt.Logger.Warn("offset of a queue given up not stored", "group", p.opt.Group, "err", err)
		}
	}
	for _, q := range queues {
		p.store.forget(q)
	}
}

// fetch reads one queue ahead of Poll until ctx ends.
func (p *PullConsumer) fetch(ctx context.Context, f *fetch) {
	for ctx.Err() == nil {
		pull, cancel := context.WithCancel(ctx)
		p.mu.Lock()
		f.again = cancel
		p.mu.Unlock()
		p.fetchUntilSeek(pull, f)
		cancel()
	}
}

// fetchUntilSeek pulls until ctx ends, which it does when the consumer seeks elsewhere.
func (p *PullConsumer) fetchUntilSeek(ctx context.Context, f *fetch) {
	for ctx.Err() == nil {
		req, moved := p.nextPull(f)
		if req == nil {
			select {
			case <-ctx.Done():
			case <-f.changed:
			}
			continue
		}

		began := time.Now()
		res, err := p.c.pullThrough(ctx, req)
		if err == nil {
			p.stats.pulled(f.q.Topic, res.found, time.Since(began), time.Now())
			p.fetched(f, res, moved)
			continue
		}
		// A pull that was cancelled, by a seek or because the queue was dropped, has not failed.
		if ctx.Err() == nil {
			p.c.opt.Logger.Warn("pull failed",
				"group", p.opt.Group, "queue", f.q, "err", err)
			// The pull may have gone to a slave that has died since the master suggested it.
			p.mu.Lock()
			f.broker = protocol.MasterID
			p.mu.Unlock()
			sleep(ctx, p.opt.ErrorDelay)
		}
	}
}

// nextPull returns the arguments of the next pull, and the number of seeks so far. req is nil if there is nothing to pull now.
func (p *PullConsumer) nextPull(f *fetch) (req *pullRequest, moved int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	share := max(maxReadAhead/max(len(p.queues), 1), smallPull)
	if f.paused || f.ahead.bytes >= maxCachedBytes || f.ahead.count >= min(p.opt.MaxCachedMessages, share) {
		return nil, 0
	}
	req = &pullRequest{
		group:    p.opt.Group,
		queue:    f.q,
		offset:   f.next,
		max:      min(p.opt.PullBatch, share),
		sub:      f.sub,
		carrySub: true,
		suspend:  pollSuspend,
		brokerID: f.broker,
		tap:      f.tap,
	}
	return req, f.moved
}

// fetched caches the result of a pull that began when f.moved had the value moved.
func (p *PullConsumer) fetched(f *fetch, res *PullResult, moved int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if f.moved != moved || f.paused && p.c.intake.crowded() {
		// A seek has made the result obsolete, or other queues need the memory.
		if res.pulled != nil {
			f.tap.release(res.pulled.memory)
		}
		return
	}

	f.broker = res.suggested
	if res.Status == PullOffsetIllegal {
		p.c.opt.Logger.Warn("offset moved",
			"group", p.opt.Group, "queue", f.q, "from", f.next, "to", res.Next)
		f.discard()
		f.next = res.Next
		f.pos = res.Next
		p.note(f)
		return
	}

	if res.pulled != nil {
		f.ahead.add(*res.pulled)
	}
	f.next = max(f.next, res.Next)
	// With nothing left for Poll, the position can pass the messages that the subscription filtered out.
	if f.ahead.count == 0 && f.pos < f.next {
		f.pos = f.next
		p.note(f)
	}
	p.offer(f)
}

// commits stores offsets every CommitInterval.
func (p *PullConsumer) commits(ctx context.Context) error {
	return p.c.commitEvery(ctx, p.opt.CommitInterval, p.opt.Group, p.store, p.Assigned)
}

func (p *PullConsumer) rebalanceSoon() {
	run.Wake(p.wake)
}

// rebalances updates the consumer's share of the queues: after rebalanceSoon, every RebalanceInterval, and
// one second after a failure.
func (p *PullConsumer) rebalances(ctx context.Context) error {
	for wait := p.opt.RebalanceInterval; ; {
		if !run.Sleep(ctx, wait, p.wake) {
			return nil
		}
		wait = p.opt.RebalanceInterval
		err := p.rebalance(ctx)
		if err != nil && ctx.Err() == nil {
			p.c.opt.Logger.Warn("rebalance failed", "group", p.opt.Group, "err", err)
			wait = min(wait, time.Second)
		}
	}
}

// rebalance makes the consumer read its share of every subscribed topic that has a route.
func (p *PullConsumer) rebalance(ctx context.Context) error {
	if err := p.balancing.enter(ctx); err != nil {
		return err
	}
	defer p.balancing.leave()
	p.mu.Lock()
	subs := maps.Clone(p.subs)
	p.mu.Unlock()

	var want []MessageQueue
	var errs []error
	kept := map[string]bool{} // these topics keep their queues, and the others are rebalanced all the same
	for topic := range subs {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		mine, err := p.c.share(ctx, p.opt.Group, topic, Clustering, p.opt.Allocate)
		if errors.Is(err, ErrNoRoute) {
			continue
		}
		if err != nil {
			errs = append(errs, err)
			kept[topic] = true
		}
		want = append(want, mine...)
	}
	want = append(want, slices.DeleteFunc(p.Assigned(), func(q MessageQueue) bool { return !kept[q.Topic] })...)
	err := p.setQueues(ctx, want, func(q MessageQueue) *subscription {
		return subs[q.Topic]
	})
	return summarize(append(errs, err))
}

func (p *PullConsumer) topics() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	set := map[string]bool{}
	for t := range p.subs {
		set[t] = true
	}
	for q := range p.queues {
		set[q.Topic] = true
	}
	return slices.Sorted(maps.Keys(set))
}

func (p *PullConsumer) subscriptions() []*subscription {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Collect(maps.Values(p.subs))
}

func (p *PullConsumer) heartbeat() codec.ConsumerData {
	return consumerData(p.opt.Group, codec.ConsumeActively, Clustering, p.opt.From, p.subscriptions())
}

func (p *PullConsumer) reset(_ context.Context, topic string, offsets map[MessageQueue]int64) {
	for q, o := range offsets {
		if q.Topic == topic {
			_ = p.Seek(q, o) // fails only for a queue of another member
		}
	}
}

func (p *PullConsumer) offsets(topic string) map[MessageQueue]int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	out := map[MessageQueue]int64{}
	for q, f := range p.queues {
		if q.Topic == topic {
			out[q] = f.pos
		}
	}
	return out
}

func (p *PullConsumer) runningInfo() *codec.ConsumerRunningInfo {
	properties := p.c.properties(codec.ConsumeActively, false, 0, p.since.UnixMilli())
	info := newRunningInfo(properties, p.subscriptions(), p.stats.table(time.Now()))

	p.mu.Lock()
	defer p.mu.Unlock()
	for q, f := range p.queues {
		i := codec.ProcessQueueInfo{
			CommitOffset:   f.pos,
			CachedMsgCount: int32(f.ahead.count),
		}
		if f.ahead.count > 0 {
			i.CachedMsgMinOffset, i.CachedMsgMaxOffset = f.ahead.offsets()
		}
		info.MQTable[q] = i
	}
	return info
}

// consumeDirectly always fails, because a pull consumer has no handler.
func (p *PullConsumer) consumeDirectly(context.Context, *MessageExt) *codec.ConsumeMessageDirectlyResult {
	return &codec.ConsumeMessageDirectlyResult{
		AutoCommit:    true,
		ConsumeResult: codec.CMThrowException,
		Remark:        "a pull consumer has no handler",
	}
}
