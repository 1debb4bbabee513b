package peer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"sync/atomic"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/base/vfs"
	"rmq/internal/bench/harness"
	"rmq/internal/lab/ledger"
	"rmq/internal/measure/results"
	"rmq/message"
)

const (
	joinTimeout  = 2 * time.Minute // enough for a group on few cores to elect, after a start or a freeze
	closeTimeout = 30 * time.Second
)

// session loads one server. It implements [harness.Session].
type session struct {
	driver *Driver
	server *Server // nil for an external cluster
	cell   harness.Config
	client Client
	addr   string
	lanes  int // connections of a worker
	group  *run.Group
	sent   atomic.Int64 // messages, without those that failed
	bytes  atomic.Int64 // of the acknowledged bodies

	senders   []*sender
	consumers *consumers // nil without any
	apart     Apart      // the modest producer, if it has a process of its own
}

// Abilities has no CaughtUp: an acknowledgement from a group already means that a majority has the message.
func (s *session) Abilities() harness.SessionAbilities {
	var remote harness.Remote
	if _, apart := s.client.(Apart); !apart {
		remote = harness.Remote{Driver: s.driver.Name(), Address: s.addr}
	}
	return harness.SessionAbilities{
		StoreDir: cmp.Or(s.server, &Server{}).Dir,
		Lanes:    s.lanes,
		BySlot:   true,
		Target:   new(s.describe()),
		Consume:  s.Consume,
		Fault:    s.fault,

		Neighbour: s.neighbour,
		Remote:    remote,
	}
}

// sender sends the messages of one worker over its connections. It implements [harness.Sender].
type sender struct {
	s     *session
	lanes []Producer
	slots []*Message // by Op.Slot
	next  int        // number of the worker's next message
	lite  bool       // the cell has lite topics
}

func (s *session) Sender(ops []*harness.Op) (harness.Sender, error) {
	ctx, cancel := context.WithTimeout(context.Background(), joinTimeout)
	defer cancel()

	n := s.newSender(ops)
	// The consumers start with the first sender, unless the harness starts them itself.
	if len(s.senders) == 1 && !s.cell.ConsumersWait {
		if err := s.Consume(ctx); err != nil {
			return nil, err
		}
	}

	for range s.lanes {
		p, err := s.client.Producer(ctx)
		if err != nil {
			return nil, err
		}
		n.lanes = append(n.lanes, p)
	}
	return n, nil
}

// unbatched connects a producer that holds no message back.
func (s *session) unbatched() (Producer, error) {
	ctx, cancel := context.WithTimeout(context.Background(), joinTimeout)
	defer cancel()

	if b, ok := s.client.(Batching); ok {
		return b.Unbatched(ctx)
	}
	return s.client.Producer(ctx)
}

// neighbour implements [harness.SessionAbilities].Neighbour.
func (s *session) neighbour(ops []*harness.Op) (harness.Sender, error) {
	p, err := s.unbatched()
	if err != nil {
		return nil, err
	}
	s.apart, _ = p.(Apart)
	n := s.newSender(ops)
	n.lanes = []Producer{p}
	return n, nil
}

// joinApart implements [harness.DriverAbilities].Join.
func (d *Driver) joinApart(ctx context.Context, c harness.Config, address string, ops []*harness.Op) (harness.Sender, error) {
	s := &session{driver: d, cell: c, addr: address, group: run.New(ctx, d.Name())}
	if err := s.connect(ctx); err != nil {
		return nil, err
	}
	return s.neighbour(ops)
}

// newSender adds a sender that has no connections yet.
func (s *session) newSender(ops []*harness.Op) *sender {
	n := &sender{
		s:     s,
		slots: make([]*Message, 0, len(ops)),
		lite:  harness.Lite(s.cell.Cell),
	}
	s.senders = append(s.senders, n)
	complete := harness.Completer(ops, n.count)
	for _, op := range ops {
		m := NewMessage(s.group, nil)
		m.Answered = func(err error) {
			if err != nil {
				s.sent.Add(-1)
			}
			complete(op, err)
		}
		n.slots = append(n.slots, m)
	}
	return n
}

// count adds completed messages to the counters of the session.
func (n *sender) count(done []*harness.Op) {
	bytes := 0
	for _, op := range done {
		if op.Err == nil {
			bytes += len(n.slots[op.Slot].Body)
		}
	}
	n.s.bytes.Add(int64(bytes))
}

func (n *sender) Encode(op *harness.Op, m *message.Message) (int, error) {
	sl := n.slots[op.Slot]
	sl.Topic = m.Topic
	sl.Queue = m.QueueID
	if n.lite {
		sl.Lite = string(m.Properties.Get(message.PropLiteTopic))
	}
	sl.Body = append(sl.Body[:0], m.Body...)
	return len(sl.Body), nil
}

func (n *sender) Send(ops []*harness.Op) {
	n.s.sent.Add(int64(len(ops)))
	for _, op := range ops {
		lane := n.next
		if n.s.cell.BySlot {
			lane = op.Lane
		}
		producer := n.lanes[uint32(lane)%uint32(len(n.lanes))]
		producer.Send(n.slots[op.Slot])
		n.next++
	}
}

func (s *session) Counters() harness.Counters {
	c := harness.Counters{LogBytes: s.bytes.Load()}
	var own harness.Counters // of the clients
	if s.server != nil {
		for _, p := range s.server.processes {
			if p.Name == ClientProcess {
				own.AddProcess(p.PID())
			} else {
				c.AddNode(p.Name, p.PID())
			}
		}
		c.CompileNanos = s.server.compilers.Nanos()
	}
	if apart, ok := s.client.(Apart); ok {
		own.AddProcess(apart.PID())
		if s.apart != nil {
			own.AddProcess(s.apart.PID())
		}
	}
	c.ClientNanos = own.CPUNanos
	return c
}

func (s *session) Config() map[string]string {
	m := maps.Clone(s.describe().Config)
	if m == nil {
		m = map[string]string{}
	}
	m["connections"] = cmp.Or(m["connections"], strconv.Itoa(s.lanes*max(1, s.cell.Workers)))
	return m
}

// describe prefers the client's description of the target, if it has one, to the system's.
func (s *session) describe() results.Target {
	d, ok := s.client.(interface{ Describe() results.Target })
	if ok && d.Describe().Name != "" {
		return d.Describe()
	}
	return s.driver.described(s.cell.Cell)
}

// Sync implements [harness.Session]: it waits for the consumers, and then syncs the file system of the servers.
func (s *session) Sync(ctx context.Context) error {
	// Sends that are still in flight count too: their messages may reach a consumer before acknowledged ones do.
	if err := s.consumers.caughtUp(ctx, s.sent.Load()); err != nil {
		return err
	}
	if s.server == nil {
		return nil
	}
	return vfs.OS.SyncFS(s.server.Dir)
}

// Verify implements [harness.Session]: it reads all topics. The server stays up unless it is to be killed, since a new
// one would start cold.
func (s *session) Verify(ctx context.Context, a *harness.Auditor) error {
	if err := s.consumers.stop(); err != nil {
		return err
	}
	if err := s.restart(ctx); err != nil {
		return err
	}
	if err := s.connect(ctx); err != nil {
		return err
	}

	a.NoScan("read back through its own client")
	return readTopics(ctx, s.client, s.cell.Topics, a, func([]byte) bool { return true })
}

// readTopics hands the messages that pass a filter to the auditor.
func readTopics(ctx context.Context, client Client, topics []string, a *harness.Auditor, passes func(body []byte) bool) error {
	for _, topic := range topics {
		queues := map[int32]*ledger.QueueReader{}
		take := func(queue int32, offset int64, body []byte) {
			if queues[queue] == nil {
				queues[queue] = a.Queue(topic, queue)
			}
			if passes(body) {
				queues[queue].Body(offset, body)
			}
		}
		if err := client.Read(ctx, topic, take); err != nil {
			return fmt.Errorf("read %s: %w", topic, err)
		}
	}
	return nil
}

// closeProducers ends the connections of all senders.
func (s *session) closeProducers() error {
	var errs []error
	for _, n := range s.senders {
		for _, p := range n.lanes {
			errs = append(errs, p.Close())
		}
		for _, m := range n.slots {
			m.Release()
		}
	}
	s.senders = nil
	return errors.Join(errs...)
}

// Close implements [harness.Session]. The server stays and is frozen.
func (s *session) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()

	errs := []error{s.closeProducers(), s.consumers.stop()}
	s.group.Cancel()
	errs = append(errs, s.group.Wait())

	if s.client != nil && !s.cell.Kills() {
		errs = append(errs, s.client.RemoveTopics(ctx, s.cell.Topics))
	}
	errs = append(errs, s.disconnect())
	errs = append(errs, s.driver.rest(s.server, s.cell))
	s.server = nil
	return errors.Join(errs...)
}
