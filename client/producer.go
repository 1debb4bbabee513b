package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rmq/internal/base/compress"
	"rmq/internal/base/run"
	"rmq/internal/server/quota"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/message"
	"rmq/remoting/protocol"
)

// ProducerOptions configure a [Producer]. Only Group must be set.
type ProducerOptions struct {
	Group string
	// Timeout bounds a send with all its attempts, from its call, when the context sets no earlier end. Default 3 s.
	// Messages that share a request end with the oldest, so each gets at least half of it.
	// It begins again after a wait for a quota, which only the context of Send or Close bounds.
	Timeout time.Duration
	// AttemptTimeout bounds one attempt, so that a broker that hangs leaves time for another. Default:
	// the Timeout.
	AttemptTimeout time.Duration
	// Retries is the number of further attempts of a send, on other brokers if there are any. Default 2,
	// negative: none. Batches and sends to a chosen queue are tried once. An attempt that fails because the route
	// has changed does not count.
	Retries int
	// RetryNotStored also tries another broker when one stored the message without the requested durability.
	// The message is then stored twice.
	RetryNotStored bool
	// CompressBytes is the size from which bodies are compressed. Default 4096, negative: never.
	CompressBytes int
	// Compression selects the algorithm: zlib (the default, which every client reads), LZ4 or Zstd.
	Compression protocol.Compression
	// CompressBatches compresses the smaller bodies of a batch together, for brokers of rmq 1.1 or later. A topic with
	// queue.type=BatchCQ stores them like that. Choose LZ4 or Zstd for it: zlib is slow.
	CompressBatches bool
	// MaxMessageBytes bounds a body. Default 4 MiB, the limit of brokers.
	MaxMessageBytes int
	// NewTopicQueues is the number of queues of a topic that a broker creates on demand. Default 4.
	NewTopicQueues int
	// AvoidSlow avoids brokers for a while after they failed or took long. One that does not respond is avoided in any case.
	AvoidSlow bool
	// MaxInFlight bounds asynchronous sends without an answer; SendAsync waits for room. Default 1024.
	// Callbacks that send, and a slow broker beside healthy ones, may double their number.
	MaxInFlight int
	// AutoBatch makes Send and SendAsync collect messages while a request is under way, and send them together in
	// the next one. A single message goes at once, and each message has its own result. Batches adapt to the limit of the broker and
	// to the link. Messages with a delay always go alone.
	AutoBatch bool
	// Trace records when each message was sent, for `mqadmin queryMsgTraceById`.
	Trace bool
	// CheckTransaction gives a broker the outcome of the application's part of a transaction. The transaction may be
	// this producer's, or belong to another one of the group that has died. See [Producer.SendTransaction].
	CheckTransaction TransactionChecker
}

// EnsureDefaults fills what is unset.
func (o *ProducerOptions) EnsureDefaults() {
	o.Timeout = cmp.Or(o.Timeout, 3*time.Second)
	o.AttemptTimeout = cmp.Or(o.AttemptTimeout, o.Timeout)
	o.Retries = cmp.Or(o.Retries, 2)
	o.CompressBytes = cmp.Or(o.CompressBytes, 4096)
	o.Compression = cmp.Or(o.Compression, protocol.CompressionZlib)
	o.MaxMessageBytes = cmp.Or(o.MaxMessageBytes, 4<<20)
	o.NewTopicQueues = cmp.Or(o.NewTopicQueues, 4)
	o.MaxInFlight = cmp.Or(o.MaxInFlight, 1024)
}

// Validate returns every complaint at once.
func (o *ProducerOptions) Validate() error {
	errs := []error{
		checkGroup(o.Group),
		notNegative("Timeout", o.Timeout),
		notNegative("AttemptTimeout", o.AttemptTimeout),
		notNegative("MaxMessageBytes", o.MaxMessageBytes),
		notNegative("NewTopicQueues", o.NewTopicQueues),
		notNegative("MaxInFlight", o.MaxInFlight),
	}
	switch o.Compression {
	case protocol.CompressionZlib, protocol.CompressionLZ4, protocol.CompressionZstd:
	default:
		err := fmt.Errorf("the Compression is %v: give protocol.CompressionZlib, CompressionLZ4 or CompressionZstd",
			o.Compression)
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// Producer sends messages (org.apache.rocketmq.client.producer.DefaultMQProducer). Safe for concurrent use.
//
// Goroutines: "callbacks" runs the callbacks of asynchronous sends, in the order in which the sends
// end; an asynchronous send that must look up a route or try again does so in one of its own. "clock" finds stalled brokers,
// and starts "ping" and "drain" for slow ones.
type Producer struct {
	c       *Client
	opt     ProducerOptions
	farFrom time.Duration // farRoundTrip, except in tests
	faults  faultTable
	trace   *tracer // nil: none
	group   *run.Group
	caller  *crew         // runs the callbacks
	active  chan struct{} // wakes keepTime
	ended   endings
	live    sync.WaitGroup // asynchronous sends, and batches

	routeGrace time.Duration // announceTime, except in tests

	inFlight  atomic.Int64         // sends of SendAsync whose callback has not begun
	requests  atomic.Int32         // that the lanes have under way
	closed    atomic.Bool          // set under mu
	uncalled  atomic.Int64         // of inFlight, those that have ended
	lastView  atomic.Pointer[view] // most sends go where the previous one went, and this spares them the map
	ordering  atomic.Bool          // some lane serves a chosen queue
	reentered atomic.Bool          // a callback has had to wait for room

	// Set by keepTime.
	clock        atomic.Int64 // nanoseconds since Client.started
	stalledSends atomic.Int64
	stalledBytes int64

	mu        sync.Mutex
	used      map[string]bool // topics sent to
	lastTopic string          // one of them
	lanes     map[MessageQueue]*lane
	views     map[string]*view // by topic
	outlets   map[outletKey]*outlet
	met       map[string]bool // request topics whose brokers have had a heartbeat from this client
}

// SendStatus reports how safely a message was stored.
type SendStatus int

const (
	// SendOK means stored as safely as the broker is configured to.
	SendOK SendStatus = iota
	// SendFlushDiskTimeout means stored, but the flush did not end in time.
	SendFlushDiskTimeout
	// SendFlushSlaveTimeout means stored, but no slave confirmed it in time.
	SendFlushSlaveTimeout
	// SendSlaveNotAvailable means stored, but no slave is connected.
	SendSlaveNotAvailable
)

// String returns Java's name for s.
func (s SendStatus) String() string {
	switch s {
	case SendOK:
		return "SEND_OK"
	case SendFlushDiskTimeout:
		return "FLUSH_DISK_TIMEOUT"
	case SendFlushSlaveTimeout:
		return "FLUSH_SLAVE_TIMEOUT"
	case SendSlaveNotAvailable:
		return "SLAVE_NOT_AVAILABLE"
	}
	return fmt.Sprintf("SendStatus(%d)", int(s))
}

// SendResult is the place of a stored message.
type SendResult struct {
	Status SendStatus
	// ID is the unique key that the client gave the message. For a batch it has all keys, joined with commas.
	ID string
	// OffsetID is the id that the broker gave the message. For a batch it has all ids, joined with commas.
	OffsetID    string
	Queue       MessageQueue
	QueueOffset int64 // of the first message
	Region      string
	// RecallHandle takes a message with DeliverAt back, see [Producer.Recall].
	RecallHandle string
}

// NewProducer makes a producer of a group. Its name matters to transactions and to statistics only.
func (c *Client) NewProducer(o ProducerOptions) (*Producer, error) {
	o.EnsureDefaults()
	if err := o.Validate(); err != nil {
		return nil, fmt.Errorf("producer options: %w", err)
	}

	p := &Producer{
		c:       c,
		opt:     o,
		farFrom: farRoundTrip,
		outlets: map[outletKey]*outlet{},
		views:   map[string]*view{},
		active:  make(chan struct{}, 1),
		ended:   endings{wake: make(chan struct{}, 1)},
		used:    map[string]bool{},
		lanes:   map[MessageQueue]*lane{},

		routeGrace: announceTime,
	}
	if o.Trace {
		var err error
		if p.trace, err = c.traces(); err != nil {
			return nil, fmt.Errorf("traces of producer group %s: %w", o.Group, err)
		}
	}

	// Lock only now: c.traces may make a producer itself.
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, ErrClosed
	}
	if _, ok := c.producers[o.Group]; ok {
		return nil, fmt.Errorf("producer group %s: %w", o.Group, ErrGroupInUse)
	}
	p.group = run.New(context.Background(), "producer "+o.Group)
	p.caller = c.crews.newCrew("producer " + o.Group)
	p.caller.callsBack = true
	p.group.Go("clock", p.keepTime)
	p.caller.Go("callbacks", p.callbacks)
	c.producers[o.Group] = p
	return p, nil
}

// Close waits for asynchronous sends to end, and gives them up if ctx ends first. Then it unregisters the producer
// from the brokers. Closing twice does nothing.
func (p *Producer) Close(ctx context.Context) error {
	p.mu.Lock()
	again := p.closed.Swap(true)
	p.mu.Unlock()
	if again {
		return nil
	}

	p.c.room.changed.broadcast()
	stop := context.AfterFunc(ctx, p.group.Cancel)
	defer stop()
	p.live.Wait()
	close(p.ended.wake)
	p.group.Cancel()
	err := errors.Join(p.group.Wait(), p.caller.Wait())
	if p.trace != nil {
		p.trace.flush(ctx)
	}

	p.c.mu.Lock()
	delete(p.c.producers, p.opt.Group)
	p.c.mu.Unlock()
	p.c.unregister(ctx, p.opt.Group, "")
	return err
}

// Queues returns the queues of a topic that take messages.
func (p *Producer) Queues(ctx context.Context, topic string) ([]MessageQueue, error) {
	r, err := p.c.publishRoute(ctx, topic, p.opt.NewTopicQueues)
	if err != nil {
		return nil, err
	}
	return slices.Clone(r.publish), nil
}

// Send stores m with a broker and returns when it has answered.
//
// Errors: [*LimitError], [ErrNoRoute], or a [*protocol.RemoteError] from the last broker that refused. After these
// the message is not stored. After an [*UnknownOutcomeError] it may be; there is a result too if the broker reported
// the place.
func (p *Producer) Send(ctx context.Context, m *Message, opts ...SendOption) (*SendResult, error) {
	if p.mayShare(m) {
		return p.sendTogether(ctx, m, opts)
	}
	s, err := p.prepare(m, opts)
	if err != nil {
		return nil, err
	}
	return p.run(ctx, s)
}

// SendBatch stores several messages of one topic in one queue, all or none, in their order. They must not have a
// delay. It returns the same errors as [Producer.Send].
func (p *Producer) SendBatch(ctx context.Context, msgs []*Message, opts ...SendOption) (*SendResult, error) {
	s, err := p.prepareBatch(msgs, opts)
	if err != nil {
		return nil, err
	}
	return p.run(ctx, s)
}

// SendOneway sends m without waiting for an answer, so a refusal or a loss stays unnoticed. It tries another broker only if
// m could not leave.
func (p *Producer) SendOneway(ctx context.Context, m *Message, opts ...SendOption) error {
	s, err := p.prepare(m, opts)
	if err != nil {
		return err
	}
	s.oneway = true
	_, err = p.run(ctx, s)
	return err
}

// post writes a one-way send to the connection. After an error nothing was sent.
func (p *Producer) post(ctx context.Context, s *sending, q MessageQueue, addr string) error {
	req := p.request(s, q, addr)
	defer recycle(req)
	if err := p.c.rpc.Oneway(ctx, addr, req); err != nil {
		return fmt.Errorf("send to %s: %w", addr, err)
	}
	return nil
}

func (p *Producer) topics() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Collect(maps.Keys(p.used))
}

// sending is the state of one send: the encoded message and the attempts so far.
type sending struct {
	plan     sendPlan
	lane     *lane      // nil: its caller makes the attempts
	msg      *Message   // the first, of a batch
	batch    batchItems // without a count for a single message
	id       string     // the unique key; those of SendBatch are joined with commas
	body     []byte     // as it is sent, perhaps compressed
	props    []byte     // encoded properties
	sysFlag  int32
	reply    bool // the message replies to a request
	oneway   bool // no response comes
	attempts int  // left to make
	began    time.Time
	untraced bool // the broker wants no traces

	compact bool         // body has the form of codec.RequestSendCompact
	stored  []innerBatch // from the response, if it has no id for each message
	wish    int32        // from the response: the size of the next batches

	own Message // a copy that msg points to once the caller may change the original

	last    MessageQueue // of the previous attempt
	route   *topicRoute  // by which that queue was chosen
	written time.Time    // when that attempt went to its connection; only in a lane
	quota   quota.Amount // that has delayed or rejected it
	awaited MessageQueue // whose earlier asynchronous sends have ended
	unknown error        // of the first attempt that may have stored the message
	broken  string       // address of a connection that ended before its answer came
}

// detach copies the message, without its body, so that the caller may change the original while s is under way.
func (s *sending) detach() {
	s.own = *s.msg
	s.msg = &s.own
}

// prepare checks and encodes m.
func (p *Producer) prepare(m *Message, opts []SendOption) (*sending, error) {
	if err := m.check(p.opt.MaxMessageBytes); err != nil {
		return nil, err
	}

	now := time.Now()
	s := &sending{msg: m, id: p.c.keys.next(now), began: now}
	var err error
	if s.props, err = m.appendProperties(s.props, s.id); err != nil {
		return nil, err
	}
	if s.body, s.sysFlag, err = p.pack(m.Body); err != nil {
		return nil, err
	}
	return p.planned(s, opts)
}

// pack compresses a large body if that makes it smaller.
func (p *Producer) pack(body []byte) (_ []byte, sysFlag int32, _ error) {
	if p.opt.CompressBytes < 0 || len(body) < p.opt.CompressBytes {
		return body, 0, nil
	}
	packed, err := compress.Pack(nil, body, p.opt.Compression)
	if err != nil {
		return nil, 0, fmt.Errorf("compress a body of %d bytes: %w", len(body), err)
	}
	if len(packed) >= len(body) {
		return body, 0, nil
	}
	return packed, codec.CompressedFlag(p.opt.Compression, 0), nil
}

// prepareBatch checks msgs and encodes them into one body.
func (p *Producer) prepareBatch(msgs []*Message, opts []SendOption) (*sending, error) {
	if len(msgs) == 0 {
		return nil, &LimitError{"batch", "is empty", "give it a message"}
	}

	s := &sending{
		msg:   msgs[0],
		began: time.Now(),
	}
	b := &s.batch
	var own []byte
	for i, m := range msgs {
		// A batch is one request with one header, so its fields must fit every message.
		switch {
		case m.Topic != msgs[0].Topic:
			what := fmt.Sprintf("has topics %s and %s", msgs[0].Topic, m.Topic)
			return nil, &LimitError{"batch", what, "make a batch for each topic"}
		case m.NoWait != msgs[0].NoWait:
			return nil, &LimitError{"batch", "waits for slaves for some messages only", "set NoWait for all or none"}
		case m.DelayLevel > 0 || !m.DeliverAt.IsZero():
			return nil, &LimitError{"batch", "has a delayed message", "send that one alone"}
		case strings.HasPrefix(m.Topic, message.RetryPrefix):
			return nil, &LimitError{"batch", "is for a retry topic", "send those messages one by one"}
		}
		if err := m.check(p.opt.MaxMessageBytes); err != nil {
			return nil, fmt.Errorf("message %d: %w", i, err)
		}

		var err error
		if own, err = m.appendOwn(own[:0], p.c.keys.added); err != nil {
			return nil, fmt.Errorf("message %d: %w", i, err)
		}
		b.items, _ = message.AppendBatchItem(b.items, m.Flag, m.Body, own) // appendOwn has checked their length
	}
	b.count = len(msgs)
	b.keys = message.BatchKeys{First: p.c.keys.reserve(nil, s.began, b.count), NoWait: msgs[0].NoWait}
	if size := len(b.items) + b.count*len(b.keys.AppendProperties(own[:0], 0, nil)); size > p.opt.MaxMessageBytes {
		what := fmt.Sprintf("takes %d bytes, more than the limit of %d", size, p.opt.MaxMessageBytes)
		return nil, &LimitError{"batch", what, "split it"}
	}
	s.id = string(appendKeys(nil, b.keys, 0, b.count, ","))
	return p.planned(s, opts)
}

// planned applies opts to s, sets its number of attempts, and marks its topic as in use.
func (p *Producer) planned(s *sending, opts []SendOption) (*sending, error) {
	s.plan = p.planOf(s.msg, opts)
	s.attempts = s.plan.attempts
	if s.batch.count > 0 {
		s.attempts = 1
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed.Load() {
		return nil, ErrClosed
	}
	if s.msg.Topic != p.lastTopic {
		p.used[s.msg.Topic] = true
		p.lastTopic = s.msg.Topic
	}
	return s, nil
}

// run makes the attempts of a send, and repeats them for as long as it waits for a quota.
func (p *Producer) run(ctx context.Context, s *sending) (*SendResult, error) {
	attempts := s.attempts
	for began := s.began; ; began = time.Now() {
		res, err := p.runUntil(ctx, s, began.Add(p.opt.Timeout))
		if !s.waitsForQuota(err) {
			return res, err
		}
		if !errors.Is(err, errBehindQuota) {
			pauseForQuota(ctx)
		}
		switch {
		case ctx.Err() != nil:
			return nil, fmt.Errorf("%w: %w", ctx.Err(), err)
		case p.closed.Load():
			return nil, fmt.Errorf("%w: %w", ErrClosed, err)
		}
		s.attempts = attempts
	}
}

func (p *Producer) runUntil(ctx context.Context, s *sending, deadline time.Time) (*SendResult, error) {
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	res, err := p.attempt(ctx, s)
	return p.retry(ctx, s, res, err)
}

// attempt sends once. It follows the hints of a broker that is no longer the leader. As long as nothing has been
// sent, it also waits for a group to elect one.
func (p *Producer) attempt(ctx context.Context, s *sending) (*SendResult, error) {
	s.attempts--
	q, err := p.choose(ctx, s)
	if err != nil {
		return nil, err
	}
	s.last = q

	if p.opt.AttemptTimeout < p.opt.Timeout { // else ctx ends first
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, p.opt.AttemptTimeout)
		defer cancel()
	}

	// await counts the waits of this attempt, because awaitLeader lengthens its pause with each one.
	await := 0
	wait := func(tried string, dead bool) bool {
		await++
		if s.plan.selector == nil && s.attempts > 0 && len(s.route.queuesAt(q.BrokerName)) < len(s.route.publish) {
			p.c.seekLeader(s.msg.Topic, q.BrokerName, tried, dead)
			return false // another broker takes the message
		}
		return p.c.awaitLeader(ctx, s.msg.Topic, q.BrokerName, tried, dead, await-1)
	}

	for hint := 0; ; hint++ {
		if p.c.routes.master(q.BrokerName) == "" && wait("", true) {
			continue // awaitLeader has found one, or waited
		}
		addr, err := p.c.masterOf(ctx, q.BrokerName)
		if err != nil {
			return nil, err
		}
		if addr == s.broken {
			// A dying process closes its listener last, so an attempt there would be lost as well.
			s.broken = ""
			if wait(addr, false) {
				continue
			}
		}

		began := time.Now()
		// Dial first. If that fails, nothing was sent; a connection that breaks later leaves the outcome open.
		if err := p.c.connect(ctx, q.BrokerName, addr); err != nil {
			p.note(q.BrokerName, time.Since(began), false, false)
			if time.Since(began) >= p.c.patience() {
				p.c.suspect(p.c.link(addr))
			}
			if wait(addr, true) {
				continue
			}
			return nil, fmt.Errorf("send to %s: %w", addr, err)
		}
		if s.oneway {
			return nil, p.post(ctx, s, q, addr)
		}

		if s.lane != nil {
			s.written = time.Now()
		}
		owed := p.c.owe(q.BrokerName, addr)
		req := p.request(s, q, addr)
		resp, err := p.c.rpc.Call(ctx, addr, req)
		recycle(req)
		owed.paid()
		if errors.Is(err, remoting.ErrBusy) && sleep(ctx, busyDelay) {
			continue // nothing was sent, and the connection has room again soon
		}
		res, err := p.answer(s, q, addr, resp, err, time.Since(began))
		if err == nil {
			return res, err
		}

		// The message may be stored, so sending it again must count as another attempt.
		if saysUnknown(err) {
			p.c.followHint(q.BrokerName, addr, resp) // for the next attempt
			return res, err
		}
		if hint < maxLeaderHints && p.c.followHint(q.BrokerName, addr, resp) {
			continue
		}
		unavailable := resp != nil && resp.Code == int32(protocol.ResponseServiceNotAvailable)
		if !unavailable || !wait(addr, false) {
			return res, err
		}
	}
}

// answer turns a broker's response, or the error of the call, into the result of an attempt.
func (p *Producer) answer(
	s *sending,
	q MessageQueue,
	addr string,
	resp *codec.Command,
	err error,
	took time.Duration,
) (*SendResult, error) {
	if errors.Is(err, codec.ErrTooLarge) { // nothing was sent
		what := fmt.Sprintf("with a body of %d bytes is above the %d bytes of a frame",
			len(s.body), codec.MaxFrameBytes)
		return nil, &LimitError{"message", what, "send less"}
	}
	if err != nil {
		p.note(q.BrokerName, took, false, false)
		if errors.Is(err, remoting.ErrBusy) {
			return nil, fmt.Errorf("send to %s: %w", addr, err)
		}
		s.broken = addr
		if errors.Is(err, remoting.ErrNotSent) {
			return nil, fmt.Errorf("send to %s: %w", addr, err)
		}
		// The request may have reached the broker.
		return nil, &UnknownOutcomeError{"send", addr, err}
	}

	p.note(q.BrokerName, took, true, resp.Code == int32(protocol.ResponseSuccess))
	if len(resp.Remark) > 0 {
		s.quota = quota.Stated(string(resp.Remark))
	}
	status, stored := statusOf(protocol.ResponseCode(resp.Code))
	if err := resp.Err(); !stored {
		if saysUnknown(err) {
			return nil, &UnknownOutcomeError{"send", addr, err}
		}
		if s.compact && resp.Code == int32(protocol.ResponseRequestCodeNotSupported) {
			// Another program has this address by now, or it has forwarded the batch to an earlier release.
			p.c.link(addr).compact.Store(false)
			s.attempts++
			err = errNotCompact
		}
		return nil, fmt.Errorf("send to %s: %w", addr, err)
	}

	var h codec.SendResponse
	if err = codec.ParseSendResponse(resp, &h); err == nil {
		s.stored, err = parseMembers(&h, s.batch.count)
	}
	if err != nil {
		return nil, &UnknownOutcomeError{"send", addr, err}
	}
	if s.batch.count > 0 {
		p.c.link(addr).compact.Store(h.Compact)
		s.wish = h.BatchBytes
	}
	// A node that names another leader has forwarded the message. Later sends go there directly.
	if leader := p.c.reachable(q.BrokerName, string(h.Leader)); leader != "" && leader != addr {
		p.c.routes.setLeader(q.BrokerName, leader)
	}

	q.QueueID = h.QueueID
	s.untraced = h.TraceOff
	res := &SendResult{
		Status:       status,
		ID:           s.id,
		OffsetID:     string(h.MsgID),
		Queue:        q,
		QueueOffset:  h.QueueOffset,
		Region:       string(h.Region),
		RecallHandle: string(h.RecallHandle),
	}
	if s.stored != nil && s.lane == nil {
		res.OffsetID = memberIDs(s.stored)
	}
	if status != SendOK {
		return res, &UnknownOutcomeError{"send", addr, resp.Err()}
	}
	return res, nil
}

// errNotCompact ends an attempt that does not count. The next one sends full items.
var errNotCompact = errors.New("the broker takes no compact batches")

// statusOf maps the response code of a send to its status. stored is false for a refusal.
func statusOf(code protocol.ResponseCode) (s SendStatus, stored bool) {
	switch code {
	case protocol.ResponseSuccess:
		return SendOK, true
	case protocol.ResponseFlushDiskTimeout:
		return SendFlushDiskTimeout, true
	case protocol.ResponseFlushSlaveTimeout:
		return SendFlushSlaveTimeout, true
	case protocol.ResponseSlaveNotAvailable:
		return SendSlaveNotAvailable, true
	}
	return 0, false
}

// choose picks the queue of the next attempt.
func (p *Producer) choose(ctx context.Context, s *sending) (MessageQueue, error) {
	r, err := p.c.publishRoute(ctx, s.msg.Topic, p.opt.NewTopicQueues)
	if err != nil {
		return MessageQueue{}, err
	}
	q, err := p.chooseIn(r, s)
	if err == nil && s.plan.selector != nil && s.lane == nil {
		err = p.awaitEarlier(ctx, s, q)
	}
	return q, err
}

// chooseIn is choose for a known route. It does not wait.
func (p *Producer) chooseIn(r *topicRoute, s *sending) (MessageQueue, error) {
	s.route = r
	switch {
	case s.plan.selector != nil:
		return s.plan.selector.among(r, s.msg)
	case s.lane != nil && s.last.BrokerName == "":
		return s.lane.queueIn(r), nil
	}
	return r.inTurn(s.last.BrokerName, p.usable), nil
}

// usable reports whether a broker should get messages that may go to any.
func (p *Producer) usable(brokerName string) bool {
	return !p.c.isSilent(brokerName) && (!p.faults.filled.Load() || p.faults.usable(brokerName, time.Now()))
}

// note records the outcome of an attempt. A broker that fails slowly leaves no time for another one, so it is always avoided.
func (p *Producer) note(brokerName string, took time.Duration, answered, ok bool) {
	switch {
	case !ok && took >= p.opt.Timeout/2, p.opt.AvoidSlow && !answered:
		took = failureLatency
	case p.opt.AvoidSlow:
	case !ok, !p.faults.filled.Load():
		return
	default:
		took = 0
	}
	p.faults.note(brokerName, took, time.Now())
}
