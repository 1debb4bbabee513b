package wire

import (
	"context"
	"fmt"
	"time"

	"rmq/internal/bench/harness"
	"rmq/internal/disk/sendtime"
	"rmq/internal/measure/sockets"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/message"
)

// slot is the driver's side of one message in flight. The first slot of a batch represents the request.
type slot struct {
	op   *harness.Op
	size int64 // its approximate bytes in the log
	next *slot // of its batch

	link   *link // nil unless a response is due
	opaque int32
	sent   time.Time
}

// sender sends the messages of one worker over its connections in turn. It implements [harness.Sender], and reads the responses
// when the worker polls.
type sender struct {
	s       *session
	sockets *sockets.Set
	signer  *acl.Signer // may be nil
	slots   []slot
	route   int64   // the route on which links were made; see lead
	links   []*link // for each lane, one to every master
	filled  []*link // those with requests that Send has yet to flush
	turn    rotation
	batch   int64     // messages a request
	next    int64     // number of the worker's next message
	now     time.Time // of the current vector; zero between vectors
	expired time.Time // when requests were last checked for their timeout

	// The request that is being built:
	head        codec.SendHeader
	first, last *slot
	items       []byte // of a batch

	response codec.Command
}

var (
	producerGroup = []byte("rmqbench")
	templateTopic = []byte("TBW102")
)

// sendHeader returns the fields that all requests of a sender share.
func sendHeader(batch bool) codec.SendHeader {
	return codec.SendHeader{ProducerGroup: producerGroup, DefaultTopic: templateTopic, DefaultTopicQueueNums: 4, Batch: batch}
}

// routeTimeout is the time that a new sender gets for the route of each topic.
const routeTimeout = 2 * time.Millisecond

// shape is the way in which a sender sends.
type shape struct {
	lanes     int  // connections
	batch     int  // messages a request, where the driver encodes requests itself
	autoBatch bool // of package client
}

// Sender implements [harness.Session].
func (s *session) Sender(ops []*harness.Op) (harness.Sender, error) {
	ctx, cancel := s.connecting()
	defer cancel()
	sender, err := s.connect(ctx, ops, shape{lanes: s.lanes, batch: s.batch, autoBatch: s.batches()})
	if err != nil {
		return nil, err
	}

	// The consumers start with the first sender, unless the harness starts them itself.
	s.senders++
	if s.senders == 1 && !s.cell.ConsumersWait {
		return sender, s.Consume(ctx)
	}
	return sender, nil
}

// neighbour implements [harness.SessionAbilities].Neighbour.
func (s *session) neighbour(ops []*harness.Op) (harness.Sender, error) {
	ctx, cancel := s.connecting()
	defer cancel()
	return s.connect(ctx, ops, shape{lanes: 1, batch: 1})
}

// connecting returns the context in which a sender connects.
func (s *session) connecting() (context.Context, context.CancelFunc) {
	timeout := adminTimeout + time.Duration(len(s.cell.Topics))*routeTimeout
	return context.WithTimeout(context.Background(), timeout)
}

// connect returns a sender of the driver's kind.
func (s *session) connect(ctx context.Context, ops []*harness.Op, how shape) (harness.Sender, error) {
	for i, op := range ops {
		if op.Slot != i {
			return nil, fmt.Errorf("BUG: message %d has slot %d", i, op.Slot)
		}
	}
	switch {
	case s.driver.GRPC != nil:
		return s.guarded(s.newPortSender(ops, how))
	case s.driver.Clients:
		return s.guarded(s.newClients(ctx, ops, how))
	}
	return s.guarded(s.newSender(ctx, ops, how))
}

// newSender connects a sender that encodes requests itself.
func (s *session) newSender(ctx context.Context, ops []*harness.Op, how shape) (*sender, error) {
	set, err := sockets.NewSet()
	if err != nil {
		return nil, err
	}
	n := &sender{
		s:       s,
		sockets: set,
		slots:   make([]slot, len(ops)),
		route:   s.lead.route.Load(),
		batch:   int64(how.batch),
		turn:    rotation{masters: len(s.cluster.brokers)},
		head:    sendHeader(how.batch > 1),
	}
	s.encoders = append(s.encoders, n)
	if s.driver.Credentials.AccessKey != "" {
		n.signer = acl.NewSigner(s.driver.Credentials)
	}
	for i, op := range ops {
		n.slots[i] = slot{op: op, opaque: int32(i)}
	}
	harness.PollWith(ops, n.poll)
	n.links, err = n.dial(ctx, how.lanes*n.turn.masters, s.broker)
	return n, err
}

// close fails the messages in flight.
func (n *sender) close() {
	closeLinks(n.links)
	n.sockets.Close()
}

func (n *sender) Encode(op *harness.Op, m *message.Message) (_ int, err error) {
	sl := &n.slots[op.Slot]
	sl.size = recordBytes(m)
	sl.next = nil
	body := m.Body
	if n.head.Batch {
		if body, err = message.AppendBatchItem(n.items, m.Flag, m.Body, m.Properties); err != nil {
			return 0, err
		}
		n.items = body
	} else {
		n.head.Properties = m.Properties
	}

	if n.first == nil {
		n.first = sl
		n.head.Topic = append(n.head.Topic[:0], m.Topic...)
		n.head.QueueID = m.QueueID
		n.head.SysFlag = int32(m.SysFlag)
		n.head.BornMillis = m.BornTimestamp
		n.head.Flag = m.Flag
	} else {
		n.last.next = sl
	}
	n.last = sl
	if n.next++; n.next%n.batch == 0 {
		n.endRequest(body) // the next run of messages belongs to the next connection
	}
	return int(sl.size), nil
}

// endRequest appends the request that is being built to the output of its connection.
func (n *sender) endRequest(body []byte) {
	sl := n.first
	n.first = nil
	n.items = n.items[:0]
	lane := (n.next - 1) / n.batch
	if n.s.cell.BySlot {
		lane = int64(sl.op.Lane)
	}
	lanes := int64(len(n.links) / n.turn.masters)
	l := n.links[int(lane%lanes)*n.turn.masters+n.turn.next()]

	// The opaque names the slot, and differs from that of an earlier request whose response may still come.
	if sl.opaque += int32(len(n.slots)); sl.opaque >= timingOpaque {
		sl.opaque %= int32(len(n.slots))
	}
	from := len(l.Out)
	l.Out = append(appendSend(l.Out, sl.opaque, n.s.serialize, &n.head, len(body)), body...)
	if err := l.seal(from); err != nil {
		n.finish(sl, nil, err)
		return
	}

	if n.now.IsZero() {
		n.now = time.Now()
	}
	sl.link = l
	sl.sent = n.now
	if from == 0 {
		n.filled = append(n.filled, l)
	}
}

// recordBytes estimates the size of a message in the log, with the properties that a broker adds.
func recordBytes(m *message.Message) int64 {
	const added = len("MSG_REGION\x01DefaultRegion\x02TRACE_ON\x01true\x02CLUSTER\x01DefaultCluster\x02")
	return int64(message.MinRecordBytes + len(m.Body) + len(m.Topic) + len(m.Properties) + added)
}

func (n *sender) Send([]*harness.Op) {
	if n.first != nil {
		n.endRequest(n.items)
	}
	for _, l := range n.filled {
		l.Flush()
	}
	n.filled = n.filled[:0]
	n.now = time.Time{}
	n.follow()
}

// poll completes the messages that have a response; see [harness.PollWith].
func (n *sender) poll(until time.Time) {
	n.sockets.Poll(until)
	if until.Sub(n.expired) > time.Second {
		n.expire(time.Now())
	}
	n.follow()
}

// expire fails the requests that have waited for sendTimeout.
func (n *sender) expire(now time.Time) {
	n.expired = now
	for i := range n.slots {
		switch sl := &n.slots[i]; {
		case sl.link == nil || now.Sub(sl.sent) < sendTimeout:
		case sl.link.Unsent() > 0:
			sl.link.Close(remoting.ErrSlowPeer) // more requests would only take memory
		default:
			n.finish(sl, nil, remoting.ErrTimeout)
		}
	}
}

// finish completes the messages of a request. timing may be nil.
func (n *sender) finish(sl *slot, timing *sendtime.Timing, err error) {
	if err != nil && n.s.follows() {
		n.s.lead.lose(n.route)
	}
	l := sl.link
	sl.link = nil
	for ; sl != nil; sl = sl.next {
		if timing == nil {
			n.s.complete(sl.op, sl.size, err)
			continue
		}
		n.s.count(sl.size)
		harness.CompleteTimed(sl.op, timing, &l.way)
	}
}

// complete counts one message of size bytes and hands it back to its worker.
func (s *session) complete(op *harness.Op, size int64, err error) {
	if err == nil {
		s.count(size)
	} else {
		s.guard.Done(size)
	}
	op.Err = err
	op.Complete()
}

// count counts an acknowledged message of size bytes.
func (s *session) count(size int64) {
	s.acked.Add(1)
	s.bytes.Add(size)
	s.guard.Done(size)
}
