package wire

import (
	"context"
	"fmt"
	"time"

	"rmq/bench"
	"rmq/internal/sendtime"
	"rmq/message"
	"rmq/remoting"
	"rmq/remoting/protocol"
)

// slot is the driver's side of one message in flight. The first slot of a batch carries the others.
type slot struct {
	n     *sender
	op    *bench.Op
	size  int64 // its approximate bytes in the log
	route int64 // the route that it took; see lead
	head  protocol.SendHeader
	topic []byte
	props []byte
	body  []byte // of the message, or an item of a batch
	call  remoting.Call
	way   *sendtime.Way // of its connection; nil if the broker is not rmq

	batch []*slot // with this one in front; nil when it goes alone
}

// sender sends the messages of one worker over its connections in turn. It implements [bench.Sender].
type sender struct {
	s     *session
	slots []slot
	route int64            // the route on which conns were made
	conns []*remoting.Conn // for each lane, one to every master
	turn  rotation
	batch int   // messages a request
	next  int64 // number of the worker's next message
}

var (
	producerGroup = []byte("rmqbench")
	templateTopic = []byte("TBW102")
)

// routeTimeout is the time that a new sender gets for the route of each topic.
const routeTimeout = 2 * time.Millisecond

// shape is the way in which a sender sends.
type shape struct {
	lanes     int  // connections
	batch     int  // messages a request, where the driver encodes requests itself
	autoBatch bool // of package client
}

// Sender implements [bench.Session].
func (s *session) Sender(ops []*bench.Op) (bench.Sender, error) {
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

// neighbour implements [bench.SessionAbilities].Neighbour.
func (s *session) neighbour(ops []*bench.Op) (bench.Sender, error) {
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
func (s *session) connect(ctx context.Context, ops []*bench.Op, how shape) (bench.Sender, error) {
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
func (s *session) newSender(ctx context.Context, ops []*bench.Op, how shape) (*sender, error) {
	n := &sender{
		s:     s,
		slots: make([]slot, len(ops)),
		batch: how.batch,
		turn:  rotation{masters: len(s.cluster.brokers)},
	}
	for i := range how.lanes * n.turn.masters {
		conn, err := s.client.Dial(ctx, s.broker(i))
		if err != nil {
			return nil, err
		}
		s.timeSends(conn)
		n.conns = append(n.conns, conn)
	}
	n.route = s.lead.route.Load()

	for i, op := range ops {
		sl := &n.slots[i]
		sl.n = n
		sl.op = op
		sl.call.Build = sl.build
		sl.call.Done = sl.done
		if n.batch > 1 {
			sl.batch = make([]*slot, 0, n.batch)
		}
	}
	return n, nil
}

func (n *sender) Encode(op *bench.Op, m *message.Message) (int, error) {
	sl := &n.slots[op.Slot]
	sl.topic = append(sl.topic[:0], m.Topic...)
	sl.head = protocol.SendHeader{
		ProducerGroup:         producerGroup,
		Topic:                 sl.topic,
		DefaultTopic:          templateTopic,
		DefaultTopicQueueNums: 4,
		QueueID:               m.QueueID,
		SysFlag:               int32(m.SysFlag),
		BornMillis:            m.BornTimestamp,
		Flag:                  m.Flag,
		Batch:                 n.batch > 1,
	}
	if n.batch > 1 {
		var err error
		sl.body, err = message.AppendBatchItem(sl.body[:0], m.Flag, m.Body, m.Properties)
		if err != nil {
			return 0, err
		}
	} else {
		sl.props = append(sl.props[:0], m.Properties...)
		sl.head.Properties = sl.props
		sl.body = append(sl.body[:0], m.Body...)
	}
	sl.size = recordBytes(m)
	return int(sl.size), nil
}

// recordBytes estimates the size of a message in the log, with the properties that a broker adds.
func recordBytes(m *message.Message) int64 {
	const added = len("MSG_REGION\x01DefaultRegion\x02TRACE_ON\x01true\x02CLUSTER\x01DefaultCluster\x02")
	return int64(message.MinRecordBytes + len(m.Body) + len(m.Topic) + len(m.Properties) + added)
}

func (n *sender) Send(ops []*bench.Op) {
	if n.s.lead.lost(n.route) {
		n.follow()
	}

	run := int64(n.batch)
	lanes := len(n.conns) / n.turn.masters
	for i := 0; i < len(ops); {
		lane := int(n.next / run % int64(lanes))
		if n.s.cell.BySlot {
			lane = ops[i].Lane % lanes
		}
		conn := n.conns[lane*n.turn.masters+n.turn.next()]

		// A request ends with the current run of messages, because the next run belongs to the next connection.
		leftInRun := run - n.next%run
		count := int(min(leftInRun, int64(len(ops)-i)))
		first := &n.slots[ops[i].Slot]
		if run > 1 {
			first.batch = first.batch[:0]
			for _, op := range ops[i : i+count] {
				first.batch = append(first.batch, &n.slots[op.Slot])
			}
		}

		first.route = n.route
		first.way = n.s.timeSends(conn)
		if err := conn.Start(&first.call); err != nil {
			first.finish(nil, err)
		}
		n.next += int64(count)
		i += count
	}
}

// build appends the request. It runs under the lock of the connection.
func (sl *slot) build(dst []byte, opaque int32) []byte {
	serialize := sl.n.s.serialize
	if len(sl.batch) == 0 {
		dst = protocol.AppendSendRequest(dst, protocol.RequestSendMessageV2, opaque, 0, serialize, &sl.head, len(sl.body))
		return append(dst, sl.body...)
	}

	bytes := 0
	for _, b := range sl.batch {
		bytes += len(b.body)
	}
	dst = protocol.AppendSendRequest(dst, protocol.RequestSendBatchMessage, opaque, 0, serialize, &sl.head, bytes)
	for _, b := range sl.batch {
		dst = append(dst, b.body...)
	}
	return dst
}

// done handles the response to the request.
func (sl *slot) done(call *remoting.Call) {
	err := call.Err
	if err == nil && call.Response.Code != int32(protocol.ResponseSuccess) {
		err = call.Response.Err()
	}
	var timing sendtime.Timing
	if err == nil && sl.way != nil && timing.Parse(call.Response.Body) {
		sl.finish(&timing, nil)
		return
	}
	sl.finish(nil, err)
}

// finish completes the message, or all of its batch. timing may be nil.
func (sl *slot) finish(timing *sendtime.Timing, err error) {
	if err != nil && sl.n.s.follows() {
		sl.n.s.lead.lose(sl.route)
	}
	if len(sl.batch) == 0 {
		sl.complete(timing, err)
		return
	}
	rest := sl.batch[1:]
	for _, b := range rest {
		b.way = sl.way
		b.complete(timing, err)
	}
	// The first slot completes last, because that hands sl.batch back to the worker.
	sl.complete(timing, err)
}

// complete counts one message of size bytes and hands it back to its worker.
func (s *session) complete(op *bench.Op, size int64, err error) {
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

func (sl *slot) complete(timing *sendtime.Timing, err error) {
	if timing == nil {
		sl.n.s.complete(sl.op, sl.size, err)
		return
	}
	sl.n.s.count(sl.size)
	sl.op.CompleteTimed(timing, sl.way)
}
