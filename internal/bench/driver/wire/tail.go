package wire

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	product "rmq/client"
	"rmq/internal/base/run"
	"rmq/internal/bench/harness"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/repeat"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/message"
	"rmq/remoting/protocol"
)

// tail runs the consumers that follow the queues while messages are sent. Each consumer has a share of the queues of
// a group, and keeps one long poll open for each of them. Where another node may take over, the goroutine "moves" takes
// the pulls to the new leader.
type tail struct {
	s         *session
	followers []*follower
	consumed  []atomic.Int64        // messages of each group
	failed    atomic.Pointer[error] // the first error that ended a consumer
	stopped   atomic.Bool
	g         *run.Group        // moves, or the consumers that pop or poll; nil without any
	wake      chan struct{}     // wakes moves
	conns     []*remoting.Conn  // for each consumer, one to every master
	clients   []*product.Client // of consumers that read through package client

	mu       sync.Mutex
	stranded []*follower // whose pull has failed
}

const (
	tailSuspend = 15 * time.Second      // as in a stock push consumer
	tailCount   = 32                    // most messages of one pull
	tailBytes   = 256 << 10             // most bytes of one pull
	tailRetry   = 10 * time.Millisecond // between two moves
)

var consumerGroup = []byte("rmqbench-tail")

// pullHead is the header of a pull from the beginning of a queue.
func pullHead(topic string, queue int32) codec.PullHeader {
	return codec.PullHeader{
		ConsumerGroup: consumerGroup,
		Topic:         []byte(topic),
		QueueID:       queue,
		Subscription:  []byte("*"),
		RequestSource: -1,
	}
}

// Consume starts the consumers of every group at the beginning of all queues.
func (s *session) Consume(ctx context.Context) error {
	consumers := s.cell.Cell.Consumers
	if consumers == 0 || !s.stored {
		return nil
	}

	t := &tail{
		s:        s,
		wake:     make(chan struct{}, 1),
		consumed: make([]atomic.Int64, harness.Groups(s.cell.Cell)),
	}
	s.tail.Store(t)
	if s.follows() || s.pops() || s.driver.Clients {
		t.g = run.New(s.ctx, "wire/tail")
	}
	join := t.join
	switch {
	case s.pops():
		join = t.startPops
	case s.driver.Clients:
		join = t.startClients
	}
	for group := range t.consumed {
		if err := join(ctx, group, consumers); err != nil {
			return err
		}
	}

	if len(t.clients) > 0 {
		return nil // they follow the leader by themselves
	}

	// Start moves last: it reads t.conns, which join has been filling.
	for _, f := range t.followers {
		if err := f.conn.Start(&f.call); err != nil {
			return err
		}
	}
	if s.follows() {
		t.g.Go("moves", t.moves)
	}
	return nil
}

// member returns the name of a consumer group, and a function that makes the recorder of one of its consumers.
func (t *tail) member(group int) (name []byte, newTake func() func([]byte)) {
	if len(t.consumed) == 1 {
		return consumerGroup, t.s.cell.Consumer
	}
	return fmt.Appendf(nil, "%s-%d", consumerGroup, group+1), func() func([]byte) {
		return t.s.cell.GroupConsumer(group)
	}
}

// join connects the consumers of a group and shares the queues among them.
func (t *tail) join(ctx context.Context, group, consumers int) error {
	s := t.s
	name, newTake := t.member(group)
	lanes := make([]*lane, consumers)
	for i := range lanes {
		lanes[i] = &lane{
			number: len(t.conns),
			group:  group,
			take:   newTake(),
		}
		for master := range s.cluster.brokers {
			conn, err := s.client.Dial(ctx, s.broker(master))
			if err != nil {
				return err
			}
			t.conns = append(t.conns, conn)
		}
	}

	turn := 0
	for master := range s.cluster.brokers {
		for _, topic := range s.cell.Topics {
			for q := range s.cell.Cell.Queues {
				f := &follower{
					t:      t,
					lane:   lanes[turn%consumers],
					master: master,
					head:   pullHead(topic, int32(q)),
					route:  s.lead.route.Load(),
				}
				f.conn = t.conns[f.lane.number+master]
				f.head.ConsumerGroup = name
				f.head.SysFlag = codec.PullSubscription | codec.PullSuspend
				f.head.MaxMsgNums = tailCount
				f.head.MaxMsgBytes = tailBytes
				f.head.SuspendMillis = tailSuspend.Milliseconds()
				f.call = remoting.Call{
					Build:   f.build,
					Done:    f.done,
					Timeout: 2 * tailSuspend,
				}
				t.followers = append(t.followers, f)
				turn++
			}
		}
	}
	return nil
}

// lane is shared by the followers of one consumer.
type lane struct {
	number int // index of its first connection in tail.conns
	group  int
	mu     sync.Mutex // several connections deliver responses
	take   func(body []byte)
}

// follower follows one queue.
type follower struct {
	t      *tail
	lane   *lane
	master int // index into loaded.brokers
	conn   *remoting.Conn
	route  int64            // that its pull took
	head   codec.PullHeader // QueueOffset changes under lane.mu
	call   remoting.Call
}

// build appends the request of the next pull.
func (f *follower) build(dst []byte, opaque int32) []byte {
	return codec.AppendPullRequest(dst, codec.RequestPullMessage, opaque, protocol.JSON, &f.head)
}

// done consumes the response to a pull and starts the next pull.
func (f *follower) done(call *remoting.Call) {
	if f.t.stopped.Load() {
		return
	}

	err := call.Err
	var p codec.PullResponse
	if err == nil {
		if err = codec.ParsePullResponse(call.Response, &p); err != nil {
			err = fmt.Errorf("%w (%w)", call.Response.Err(), err)
		}
	}
	if err == nil {
		if err := f.takeAll(call.Response, p.NextBeginOffset); err != nil {
			f.t.fail(f, err)
			return
		}
		err = f.conn.Start(call)
	}
	if err == nil || f.t.stopped.Load() {
		return
	}

	// A failed pull is final unless another node may take over.
	if f.t.g == nil {
		f.t.fail(f, err)
		return
	}
	f.t.s.lead.lose(f.route)
	f.t.strand(f)
}

// takeAll consumes the messages of a response and sets the offset of the next pull to next.
func (f *follower) takeAll(resp *codec.Command, next int64) error {
	f.lane.mu.Lock()
	defer f.lane.mu.Unlock()
	if resp.Code == int32(protocol.ResponseSuccess) {
		var m message.Record
		for b := resp.Body; len(b) > 0; b = b[m.Size:] {
			if err := message.ParseRecord(b, &m); err != nil {
				return err
			}
			f.lane.take(m.Body)
			f.t.consumed[f.lane.group].Add(1)
		}
	}
	f.head.QueueOffset = next
	return nil
}

// at returns the offset of the next pull.
func (f *follower) at() int64 {
	f.lane.mu.Lock()
	defer f.lane.mu.Unlock()
	return f.head.QueueOffset
}

// fail records an error that ends the consumers. The first one is kept.
func (t *tail) fail(f *follower, err error) {
	err = fmt.Errorf("consumer of %s/%d: %w", f.head.Topic, f.head.QueueID, err)
	t.failed.CompareAndSwap(nil, &err)
}

// strand hands a follower whose pull has failed over to moves.
func (t *tail) strand(f *follower) {
	t.mu.Lock()
	t.stranded = append(t.stranded, f)
	t.mu.Unlock()
	t.moved()
}

// moved wakes moves, because another node may lead by now. t may be nil.
func (t *tail) moved() {
	if t == nil {
		return
	}
	run.Wake(t.wake)
}

// moves keeps the followers connected to the leader.
func (t *tail) moves(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-t.wake:
		}
		if !t.move(ctx) {
			t.moved() // try again
		}
		_ = cluster.Pause(ctx, tailRetry) // the select above handles the end of ctx
	}
}

// move connects the consumers to the leader and restarts the stranded pulls. Closing the old connections strands their
// pulls too; the next call restarts those. It reports whether it reached the leader.
func (t *tail) move(ctx context.Context) bool {
	addr, route, err := t.s.leader(ctx)
	if err != nil {
		return false
	}
	conns, err := t.s.redial(ctx, addr, t.conns)
	if err != nil {
		t.s.lead.lose(route)
		return false
	}
	if old := t.conns; old[0] != conns[0] {
		closeConns(old)
	}
	t.conns = conns

	t.mu.Lock()
	stranded := t.stranded
	t.stranded = nil
	t.mu.Unlock()

	for _, f := range stranded {
		f.conn = conns[f.lane.number]
		f.route = route
		if f.conn.Start(&f.call) != nil {
			t.s.lead.lose(route)
			t.strand(f)
		}
	}
	return true
}

// caughtUp returns when every group has consumed n messages, or at once if there are no consumers.
func (t *tail) caughtUp(ctx context.Context, n int64) error {
	if t == nil {
		return nil
	}
	if harness.Steady(t.s.cell.Cell) && !t.s.pops() {
		if err := t.passed(ctx, n); err != nil {
			return err
		}
		return t.atEnds(ctx)
	}
	err := t.await(ctx, func() (bool, string) {
		have := t.consumed[0].Load()
		for i := range t.consumed {
			have = min(have, t.consumed[i].Load())
		}
		return have >= n, fmt.Sprintf("consumers have %d of %d messages", have, n)
	})
	if err != nil || t.s.lead.route.Load() <= 1 {
		return err
	}

	// Another node has led, so the count may include messages that were stored but not acknowledged. Wait for the end
	// of each queue as well.
	return t.atEnds(ctx)
}

// passed returns when the offsets of the consumers have passed n messages for each group, or have stalled: the audit then
// reports what is missing. Offsets also count the messages that retention has removed. The ends of the queues would not
// do, because Apache's broker adds a message to its queue many seconds after the acknowledgement.
func (t *tail) passed(ctx context.Context, n int64) error {
	err := t.await(ctx, func() (bool, string) {
		var sum int64
		for _, f := range t.followers {
			sum += f.at()
		}
		return sum >= n*int64(len(t.consumed)), fmt.Sprintf("consumers have passed %d messages", sum)
	})
	if errors.Is(err, repeat.ErrGaveUp) {
		return nil
	}
	return err
}

// atEnds returns when every consumer has reached the end of its queues.
func (t *tail) atEnds(ctx context.Context) (err error) {
	if t.s.follows() {
		_, _, err = t.s.leader(ctx)
	}
	for i := 0; err == nil && i < len(t.followers); i++ {
		f := t.followers[i]
		var end int64
		end, err = cluster.QueueEnd(ctx, t.s.client, t.s.broker(f.master), string(f.head.Topic), f.head.QueueID)
		if err == nil {
			err = t.await(ctx, func() (bool, string) {
				at := f.at()
				why := fmt.Sprintf("the consumer of %s/%d is at offset %d of %d",
					f.head.Topic, f.head.QueueID, at, end)
				return at >= end, why
			})
		}
	}
	return err
}

// await polls ask until it returns true. It fails if a consumer fails, or if why stays the same for openTimeout.
func (t *tail) await(ctx context.Context, ask func() (ok bool, why string)) error {
	return repeat.UntilStalled(ctx, openTimeout, 5*time.Millisecond, func() error {
		ok, why := ask()
		if ok {
			return nil
		}
		if err := t.failed.Load(); err != nil {
			return repeat.Final(*err)
		}
		return errors.New(why)
	})
}

// stop ends the consumers. t may be nil, and a second call does nothing.
func (t *tail) stop() {
	if t == nil || t.stopped.Swap(true) {
		return
	}
	if t.g != nil {
		t.g.Cancel()
		_ = t.g.Wait() // t.failed has an error that matters
	}
	closeConns(t.conns)
	_ = closeClients(t.clients) // their offsets are of no use
}
