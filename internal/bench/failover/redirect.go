package failover

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rmq/client"
	"rmq/internal/base/run"
	"rmq/internal/bench/driver/wire"
	"rmq/internal/lab/cluster"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// errGivenUp ends a message that was not acknowledged in time.
var errGivenUp = errors.New("not acknowledged in time")

// errStatus is wrapped in the error of a message that a client reports as stored, but less safely than promised.
var errStatus = errors.New("stored, and its safety is unknown")

// unknownOutcome reports whether err leaves the fate of a message open after all retries of the client.
func unknownOutcome(err error) bool {
	return errors.As(err, new(*client.UnknownOutcomeError)) || errors.Is(err, errStatus)
}

// redirect is a client that searches for another node when its current one fails. It implements [Client].
//
// Normally it sends to one node. It leaves that node when an answer is an error, the connection ends, or nothing has
// come back for a while. It then tries its oldest message at all addresses from find at once, every few
// milliseconds, and sends everything to the first node that acknowledges. A message may thus be stored more than once.
type redirect struct {
	find    func(ctx context.Context) []string // returns the addresses to try
	every   time.Duration                      // between two tries
	giveUp  time.Duration                      // after which a message fails
	policy  policy
	net     *remoting.Client
	g       *run.Group
	trouble chan struct{} // wakes look
	probing sync.Map      // addresses with a try in flight

	rejection atomic.Pointer[error] // errGivenUp, with the last reason that a node has given

	mu        sync.Mutex
	conn      *remoting.Conn // to the current node; nil during a search
	lastHeard time.Time
	open      map[*sent]struct{} // messages that have not completed
	closed    bool
}

const watchEvery = 10 * time.Millisecond // between two checks for stalls and timeouts

// policy decides when a redirect gives up on a node.
type policy struct {
	stall time.Duration // of silence at its current node
	try   time.Duration // of silence during a search
	// stays has the responses that leave the outcome of their message unknown, and are no reason to leave.
	stays []protocol.ResponseCode
}

var (
	eager = policy{stall: 100 * time.Millisecond, try: time.Second}
	// patient is for slow disks, and follows Apache's clients. An eager client would send everything again and again
	// to a node that is merely slow, and hang up before each response.
	patient = policy{stall: 3 * time.Second, try: 3 * time.Second, stays: []protocol.ResponseCode{
		protocol.ResponseFlushDiskTimeout, protocol.ResponseFlushSlaveTimeout,
	}}
	// flooding is for closed loops, which overload the cluster on purpose.
	flooding = policy{stall: floodTimeout, try: floodTimeout, stays: slices.Concat(patient.stays, []protocol.ResponseCode{
		protocol.ResponseSlaveNotAvailable, protocol.ResponseSystemBusy,
	})}
)

// sent is one message of a redirect.
type sent struct {
	topic string
	queue int32
	body  []byte
	at    time.Time
	done  func(error)
}

// newRedirect returns a client that sends to one of the addresses from find.
func newRedirect(
	ctx context.Context,
	d wire.Driver,
	every, giveUp time.Duration,
	policy policy,
	find func(ctx context.Context) []string,
) (*redirect, error) {
	net, err := d.Client(context.WithoutCancel(ctx), remoting.ClientOptions{
		Name:           "failover",
		DialTimeout:    500 * time.Millisecond,
		CallTimeout:    time.Minute,
		MaxUnsentBytes: 256 << 20,
	})
	if err != nil {
		return nil, err
	}

	r := &redirect{
		find:    find,
		every:   every,
		giveUp:  giveUp,
		policy:  policy,
		net:     net,
		g:       run.New(context.WithoutCancel(ctx), "failover/redirect"),
		trouble: make(chan struct{}, 1),
		open:    map[*sent]struct{}{},
	}
	r.rejection.Store(&errGivenUp)
	r.g.Go("look", r.look)
	r.g.Go("watch", r.watch)
	return r, nil
}

func (r *redirect) Send(topic string, queue int32, body []byte, done func(error)) {
	m := &sent{
		topic: topic,
		queue: queue,
		body:  body,
		at:    time.Now(),
		done:  done,
	}

	r.mu.Lock()
	if r.closed {
		r.mu.Unlock()
		done(remoting.ErrClosed)
		return
	}
	r.open[m] = struct{}{}
	conn := r.conn
	r.mu.Unlock()

	if conn == nil {
		// settle sends the message once a node is found.
		run.Wake(r.trouble)
		return
	}
	r.put(conn, m)
}

// put sends m over conn. Any failure starts a search for another node.
func (r *redirect) put(conn *remoting.Conn, m *sent) {
	done := func(c *remoting.Call) {
		if !r.finish(m, c) {
			r.leave(conn)
		}
	}
	call := &remoting.Call{Build: m.build, Done: done}
	if err := conn.Start(call); err != nil {
		r.leave(conn)
	}
}

// finish completes m if the response to c is final, and reports whether it is.
func (r *redirect) finish(m *sent, c *remoting.Call) bool {
	if c.Err != nil {
		return false
	}
	switch code := protocol.ResponseCode(c.Response.Code); {
	case code == protocol.ResponseSuccess:
		r.end(m, nil)
	case slices.Contains(r.policy.stays, code):
		r.end(m, fmt.Errorf("%v: %w", code, errStatus))
	default:
		r.rejection.Store(new(fmt.Errorf("%w; last rejection: %w", errGivenUp, c.Response.Err())))
		return false
	}
	return true
}

// build appends the send request of m to dst.
func (m *sent) build(dst []byte, opaque int32) []byte {
	head := codec.SendHeader{
		ProducerGroup:         []byte("rmqbench-failover"),
		Topic:                 []byte(m.topic),
		DefaultTopic:          []byte("TBW102"),
		DefaultTopicQueueNums: 4,
		QueueID:               m.queue,
		BornMillis:            m.at.UnixMilli(),
		Properties:            []byte("WAIT\x01true\x02"),
	}
	dst = codec.AppendSendRequest(dst, codec.RequestSendMessageV2, opaque, 0, protocol.JSON, &head, len(m.body))
	return append(dst, m.body...)
}

// end completes m. Only the first call has an effect on m, since it may be in flight at several nodes.
func (r *redirect) end(m *sent, err error) {
	r.mu.Lock()
	_, open := r.open[m]
	delete(r.open, m)
	if err == nil || errors.Is(err, errStatus) {
		r.lastHeard = time.Now()
	}
	r.mu.Unlock()
	if open {
		m.done(err)
	}
}

// leave abandons a node, if it is still the current one.
func (r *redirect) leave(conn *remoting.Conn) {
	r.mu.Lock()
	if r.conn == conn {
		r.conn = nil
	}
	r.mu.Unlock()
	run.Wake(r.trouble)
}

// watch fails the messages that have waited too long, and abandons a node that has stopped answering.
func (r *redirect) watch(ctx context.Context) error {
	for range run.Ticks(ctx, watchEvery) {
		now := time.Now()
		var late []*sent
		r.mu.Lock()
		oldest := now
		for m := range r.open {
			if now.Sub(m.at) > r.giveUp {
				late = append(late, m)
			} else if m.at.Before(oldest) {
				oldest = m.at
			}
		}
		// One message without an answer may just be slow. A node that has answered none for as long counts as dead.
		silent := now.Sub(oldest) > r.policy.stall && now.Sub(r.lastHeard) > r.policy.stall
		conn := r.conn
		r.mu.Unlock()

		// end and leave take r.mu themselves.
		for _, m := range late {
			r.end(m, *r.rejection.Load())
		}
		if silent && conn != nil {
			r.leave(conn)
		}
	}
	return nil
}

// look searches for a node that accepts messages whenever there is no current one.
func (r *redirect) look(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-r.trouble:
		}
		for ctx.Err() == nil {
			m := r.oldest()
			if m == nil {
				break // there is a node, or nothing to send
			}
			for _, addr := range r.find(ctx) {
				r.try(addr, m)
			}
			run.Sleep(ctx, r.every, nil)
		}
	}
}

// oldest returns the message to try; nil if there is none or a node has been found.
func (r *redirect) oldest() (m *sent) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.conn != nil {
		return nil
	}
	for o := range r.open {
		if m == nil || o.at.Before(m.at) {
			m = o
		}
	}
	return m
}

// try sends m to one node in the background. Each node has at most one try in flight.
func (r *redirect) try(addr string, m *sent) {
	if _, busy := r.probing.LoadOrStore(addr, true); busy {
		return
	}
	r.g.Go("try", func(ctx context.Context) error {
		conn, err := r.net.Conn(ctx, addr)
		if err != nil {
			r.probing.Delete(addr)
			return nil //nolint:nilerr // look tries again
		}

		done := func(c *remoting.Call) {
			r.probing.Delete(addr)
			if r.finish(m, c) {
				r.settle(conn)
			} else if errors.Is(c.Err, remoting.ErrTimeout) {
				// The connection hangs. Closing it makes the next try dial a new one.
				_ = conn.Close()
			}
		}
		call := &remoting.Call{
			Build:   m.build,
			Timeout: r.policy.try,
			Done:    done,
		}
		if conn.Start(call) != nil {
			r.probing.Delete(addr)
		}
		return nil
	})
}

// settle makes conn the current node and sends all open messages to it, unless another node answered first.
func (r *redirect) settle(conn *remoting.Conn) {
	r.mu.Lock()
	if r.conn != nil {
		r.mu.Unlock()
		return
	}
	r.conn = conn
	r.rejection.Store(&errGivenUp)
	all := slices.Collect(maps.Keys(r.open))
	r.mu.Unlock()
	for _, m := range all {
		r.put(conn, m)
	}
}

func (r *redirect) Close() error {
	r.mu.Lock()
	r.closed = true
	all := slices.Collect(maps.Keys(r.open))
	r.mu.Unlock()
	for _, m := range all {
		r.end(m, remoting.ErrClosed)
	}
	err := r.net.Close()
	r.g.Cancel()
	return errors.Join(err, r.g.Wait())
}

// byRoute returns a find function that queries the NameServer for the leader at each call.
func byRoute(net *remoting.Client, nameServer, topic string) func(ctx context.Context) []string {
	return func(ctx context.Context) []string {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()

		var route protocol.TopicRouteData
		req := cluster.Request(codec.RequestGetRouteInfoByTopic, codec.TopicHeader{Topic: topic})
		if cluster.Ask(ctx, net, nameServer, req, &route) != nil {
			return nil
		}

		var addrs []string
		for _, b := range route.BrokerDatas {
			if a := b.BrokerAddrs[0]; a != "" {
				addrs = append(addrs, a)
			}
		}
		return addrs
	}
}
