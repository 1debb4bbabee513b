package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// link is the client's state for one address. Safe for concurrent use.
type link struct {
	addr string
	conn atomic.Pointer[remoting.Conn] // the newest; it may be closed
	// redialled is set once a connection has replaced another. See confirmed.
	redialled atomic.Bool
	// silent is set from a missed response until the next one. Work that spans several brokers skips a silent one.
	silent  atomic.Bool
	probing atomic.Bool
	compact atomic.Bool // its last response to a batch has offered compact batches
	beating gate        // held over a heartbeat, so that it cannot register a group again that has left
}

func (c *Client) link(addr string) *link {
	l, ok := c.links.Load(addr)
	if !ok {
		l, _ = c.links.LoadOrStore(addr, &link{addr: addr, beating: newGate()})
	}
	return l.(*link)
}

// received changes whenever bytes arrive. It distinguishes a slow link from a silent peer.
func (l *link) received() int64 {
	if conn := l.conn.Load(); conn != nil {
		return conn.Received()
	}
	return 0
}

// conn returns the connection to addr, and dials it if necessary.
func (c *Client) conn(ctx context.Context, addr string) (*remoting.Conn, error) {
	conn, err := c.rpc.Conn(ctx, addr)
	if err != nil {
		return nil, err
	}
	l := c.link(addr)
	if old := l.conn.Load(); old != nil && old != conn {
		l.redialled.Store(true)
	}
	l.conn.Store(conn)
	return conn, nil
}

// confirmed reports whether messages may be written to conn. A TCP proxy accepts connections for a dead broker too, and a send
// there has an unknown outcome. So after the loss of a connection, the next one needs a response first.
func (c *Client) confirmed(addr string, conn *remoting.Conn) bool {
	return conn.Received() > 0 || !c.link(addr).redialled.Load()
}

// connect makes sure that there is a confirmed connection to a broker.
func (c *Client) connect(ctx context.Context, brokerName, addr string) error {
	conn, err := c.conn(ctx, addr)
	if err != nil || c.confirmed(addr, conn) {
		return err
	}
	defer c.owe(brokerName, addr).paid()
	return c.ping(ctx, conn)
}

// ping waits for any response to a heartbeat without groups, for which a broker needs neither its disk nor its replicas.
func (c *Client) ping(ctx context.Context, conn *remoting.Conn) error {
	body := codec.EncodeBody(c.emptyHeartbeat())
	_, err := conn.Call(ctx, c.newRequest(codec.RequestHeartBeat, nil, body))
	return err
}

// warmConn returns the connection to addr if it is already open, else nil. It never blocks.
func (c *Client) warmConn(addr string) *remoting.Conn {
	conn := c.link(addr).conn.Load()
	if conn == nil {
		return nil
	}
	select {
	case <-conn.Done():
		return nil
	default:
		return conn
	}
}

// patience is the time without a response after which a broker counts as silent.
func (c *Client) patience() time.Duration { return c.opt.Timeout / 3 }

// isSilent reports whether the node that serves a broker name is silent.
func (c *Client) isSilent(brokerName string) bool {
	if c.probes.Load() == 0 {
		return false
	}
	addr, _ := c.routes.replica(brokerName, protocol.MasterID)
	return c.link(addr).silent.Load()
}

// suspect marks a broker as silent, and probes it until it responds or leaves the routes.
func (c *Client) suspect(l *link) {
	l.silent.Store(true)
	if l.probing.Swap(true) {
		return
	}
	c.probes.Add(1)
	c.group.TryGo("probe", func(ctx context.Context) error {
		for c.probe(ctx, l) && sleep(ctx, beatPause) {
		}
		l.probing.Store(false)
		l.silent.Store(false)
		c.probes.Add(-1)
		return nil
	})
}

// probe looks for the successor of a silent broker, and reports whether that broker is still silent.
func (c *Client) probe(ctx context.Context, l *link) (silent bool) {
	topic, broker := c.routes.userOf(l.addr)
	if broker == "" {
		return false
	}
	if c.routes.master(broker) == l.addr {
		c.findMaster(ctx, topic, broker)
	}
	return errors.Is(c.heartbeatTo(ctx, l), context.DeadlineExceeded) && l.silent.Load()
}

// inParallel calls f for each item, and joins the errors.
func inParallel[T any](items []T, f func(T) error) error {
	if len(items) == 1 {
		return f(items[0])
	}
	errs := make([]error, len(items))
	run.Each(len(items), func(i int) { errs[i] = f(items[i]) })
	return summarize(errs)
}

// shownErrors is the number of errors in the text of a summary.
const shownErrors = 3

// summary is errors.Join with a text that does not grow with their number.
type summary []error

func summarize(errs []error) error {
	if errs = slices.DeleteFunc(errs, func(err error) bool { return err == nil }); len(errs) > shownErrors {
		return summary(errs)
	}
	return errors.Join(errs...)
}

func (s summary) Error() string {
	return fmt.Sprintf("%v\nand %d more", errors.Join(s[:shownErrors]...), len(s)-shownErrors)
}

func (s summary) Unwrap() []error { return s }

// eachBroker calls f with the queues of each broker, side by side.
func eachBroker(queues []MessageQueue, f func(brokerName string, queues []MessageQueue) error) error {
	var names []string
	byName := map[string][]MessageQueue{}
	for _, q := range queues {
		if byName[q.BrokerName] == nil {
			names = append(names, q.BrokerName)
		}
		byName[q.BrokerName] = append(byName[q.BrokerName], q)
	}
	return inParallel(names, func(name string) error { return f(name, byName[name]) })
}

// everyQueue calls f for each queue, side by side.
func everyQueue(ctx context.Context, queues []MessageQueue, f func(context.Context, MessageQueue) error) error {
	return eachBroker(queues, func(_ string, queues []MessageQueue) error {
		return inParallel(queues, func(q MessageQueue) error { return f(ctx, q) })
	})
}

// tryQueues is everyQueue for work that is repeated later. Each call gets Options.Timeout, and none goes to a silent broker.
func (c *Client) tryQueues(ctx context.Context, queues []MessageQueue, f func(context.Context, MessageQueue) error) error {
	return everyQueue(ctx, queues, func(ctx context.Context, q MessageQueue) error {
		if c.isSilent(q.BrokerName) {
			return fmt.Errorf("queue %s: %w", q, errSilent)
		}
		ctx, cancel := context.WithTimeout(ctx, c.opt.Timeout)
		defer cancel()
		return f(ctx, q)
	})
}

// gate is a semaphore whose wait ends with a context. newGate makes a mutex that may be held over requests.
type gate chan struct{}

func newGate() gate { return make(gate, 1) }

func (g gate) enter(ctx context.Context) error {
	select {
	case g <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (g gate) leave() { <-g }
