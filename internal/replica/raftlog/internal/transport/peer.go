package transport

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"rmq/internal/base/host"
	"rmq/internal/base/run"
	"rmq/internal/replica/raftlog/internal/serverid"
)

// Peer is another node as seen from here.
type Peer struct {
	net    *Network
	ID     raft.ServerID
	addr   string
	ctx    context.Context
	cancel context.CancelFunc

	mu      sync.Mutex
	control *call         // nil while there is none
	up      chan struct{} // closed when control is there
	data    []net.Conn    // in use, to be broken with the control connection
	trouble string        // the last one that was logged
	plain   *Conn         // idle connection for appends outside a pipeline
	client  string        // where clients reach it
	met     bool          // it has been connected since it was lost last
	trips   trips
	vitals  Vitals // from its last response to a ping

	measuring atomic.Bool

	Heard    atomic.Int64 // when it last answered, in nanoseconds since 1970
	Written  atomic.Int64 // end of its log, from its newest answer
	Durable  atomic.Int64 // end of the synced part of its log, from the same
	BytesOut atomic.Int64
	Batches  atomic.Bool // it read inner batches when it was last connected
}

// Peer returns the peer of an id, and starts to keep its control connection.
func (n *Network) Peer(id raft.ServerID, addr raft.ServerAddress) *Peer {
	n.mu.Lock()
	p := n.peers[id]
	n.mu.Unlock()
	if p != nil && p.addr == string(addr) {
		return p
	}

	// During a move callers have different memberships, and would end each other's connections.
	addr = raft.ServerAddress(n.addressOf(serverid.Name(string(id)), string(addr)))
	n.mu.Lock()
	defer n.mu.Unlock()
	p = n.peers[id]
	if p != nil && p.addr == string(addr) {
		return p
	}
	if p != nil {
		p.cancel()
	}
	p = &Peer{
		net:  n,
		ID:   id,
		addr: string(addr),
		up:   make(chan struct{}),
	}
	p.ctx, p.cancel = context.WithCancel(n.group.Context())
	n.peers[id] = p
	// TryGo fails only while the node closes, and it needs no connection then.
	n.group.TryGo("peer", p.keep)
	return p
}

// Conn is a connection whose responses come in the order of its requests.
type Conn struct {
	net.Conn
	r *bufio.Reader
}

// NewConn wraps a connection from [Network.Dial].
func NewConn(c net.Conn) *Conn {
	return &Conn{c, bufio.NewReader(c)}
}

// keep maintains the control connection until the peer is forgotten.
func (p *Peer) keep(context.Context) error {
	if serverid.Name(string(p.ID)) == p.net.o.Name && p.addr == p.net.o.Addr {
		// This is the node's own identity from before it lost its directory: a call would reach this very node.
		<-p.ctx.Done()
		return nil
	}

	wait := minRedial
	defer p.BreakData()
	for p.ctx.Err() == nil {
		c, reply, err := p.net.Dial(p.ctx, p.ID, p.addr, LaneControl)
		if err != nil {
			p.failed(err)
			run.Sleep(p.ctx, wait, nil)
			wait = min(2*wait, maxRedial)
			continue
		}

		wait = minRedial
		p.connected(c, reply)
		p.lost()
		p.net.Drop(c)
	}
	return nil
}

// failed notes that the peer cannot be reached, and reports it if the peer's process is gone.
func (p *Peer) failed(err error) {
	if p.ctx.Err() != nil {
		return
	}

	p.mu.Lock()
	gone := p.met && host.IsRefused(err)
	if gone {
		p.met = false
	}
	news := err.Error() != p.trouble
	p.trouble = err.Error()
	p.mu.Unlock()
	if gone {
		p.net.o.Lost(p.ID)
	}

	log := p.net.o.Logger.With("peer", p.ID, "addr", p.addr)
	switch refused, ok := errors.AsType[*RefusedError](err); {
	case !news:
	case !ok:
		log.Debug("raft peer cannot be reached", "error", err)
	case refused.Stranger:
		log.Warn("raft peer has a log of another origin", "why", refused.Why)
	case refused.early:
		log.Info("raft peer is not ready", "why", refused.Why)
	default:
		log.Error("raft peer rejects this node", "why", refused.Why)
	}
}

// connected serves a control connection until it ends.
func (p *Peer) connected(c net.Conn, reply HelloReply) {
	k := &call{c: c, waiting: map[uint64]chan answer{}}
	k.lastRead.Store(time.Now().UnixNano())
	stop := context.AfterFunc(p.ctx, func() {
		_ = c.Close()
	})
	defer stop()

	p.mu.Lock()
	p.control = k
	p.client = reply.Client
	p.met = true
	p.trouble = ""
	close(p.up)
	p.mu.Unlock()

	p.Batches.Store(reply.Batches)
	p.net.o.Met()
	p.Heard.Store(time.Now().UnixNano())
	k.read(&p.Heard)
}

// lost forgets the control connection, and with it the data connections: liveness is judged here.
func (p *Peer) lost() {
	p.mu.Lock()
	p.control.fail()
	p.control = nil
	p.up = make(chan struct{})
	p.mu.Unlock()
	p.BreakData()
}

// BreakData closes all data connections to the peer.
func (p *Peer) BreakData() {
	p.mu.Lock()
	conns := p.data
	p.data = nil
	p.plain = nil
	p.mu.Unlock()
	for _, c := range conns {
		p.net.Drop(c)
	}
}

// Online reports whether the control connection is there.
func (p *Peer) Online() bool {
	c, _ := p.connection()
	return c != nil
}

// connection returns the control connection, nil if there is none, and a channel that is closed once there is one.
func (p *Peer) connection() (c *call, up <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.control, p.up
}

// Ask sends a request on the control lane and waits for its answer; both are JSON unless they are bytes.
func (p *Peer) Ask(k Kind, req, resp any) error {
	patience := time.Duration(p.net.Patience.Load())
	// An absent peer gets no more time on slow links: stops and admissions wait for these calls.
	return p.ask(controlTimeout, max(controlTimeout, patience), k, req, resp)
}

// AskWithin is Ask with the timeout d, which includes the wait for a connection.
func (p *Peer) AskWithin(d time.Duration, k Kind, req, resp any) error {
	return p.ask(d, d, k, req, resp)
}

// ask has the timeout d, of which at most connect is spent waiting for a connection.
func (p *Peer) ask(connect, d time.Duration, k Kind, req, resp any) error {
	body, ok := req.([]byte)
	if !ok {
		var err error
		if body, err = json.Marshal(req); err != nil {
			return err
		}
	}

	ctx, cancel := context.WithTimeout(p.ctx, d)
	defer cancel()
	c, up := p.connection()
	if c == nil {
		select {
		// The connection may come within the time that the caller grants.
		case <-up:
			c, _ = p.connection()
		case <-time.After(connect):
		case <-ctx.Done():
		}
	}
	if c == nil {
		return fmt.Errorf("%s at %s is not connected", p.ID, p.addr)
	}

	b, err := c.roundTrip(ctx, k, body)
	if err != nil {
		return fmt.Errorf("%s at %s: %w", p.ID, p.addr, err)
	}
	if out, ok := resp.(*[]byte); ok {
		*out = b
		return nil
	}
	return json.Unmarshal(b, resp)
}

// call multiplexes requests over a control connection.
type call struct {
	c        net.Conn
	lastRead atomic.Int64 // when the last answer came, in nanoseconds since 1970
	writing  sync.Mutex

	mu      sync.Mutex
	next    uint64                 // id of the newest request
	waiting map[uint64]chan answer // by id of the request
	failed  bool
}

type answer struct {
	body []byte
	err  error
}

// roundTrip sends one request and waits for its answer. Safe for concurrent use.
func (k *call) roundTrip(ctx context.Context, kd Kind, body []byte) ([]byte, error) {
	// Register before the write: the answer may arrive before write returns.
	ch := make(chan answer, 1)
	k.mu.Lock()
	if k.failed {
		k.mu.Unlock()
		return nil, net.ErrClosed
	}
	k.next++
	id := k.next
	k.waiting[id] = ch
	k.mu.Unlock()
	defer func() {
		k.mu.Lock()
		delete(k.waiting, id)
		k.mu.Unlock()
	}()

	if err := k.write(ctx, header{kind: kd, id: id}, body); err != nil {
		return nil, err
	}
	select {
	case a := <-ch:
		return a.body, a.err
	case <-ctx.Done():
		lastRead := time.Unix(0, k.lastRead.Load())
		if time.Since(lastRead) > deadAfter {
			_ = k.c.Close() // silent for too long: dial again
		}
		return nil, ctx.Err()
	}
}

// write sends one message. If the write fails, it closes the connection.
func (k *call) write(ctx context.Context, h header, body []byte) error {
	k.writing.Lock()
	defer k.writing.Unlock()
	if ctx.Err() != nil {
		// ctx has ended while an earlier writer held the lock and waited for the peer to read.
		return ctx.Err()
	}
	if d, ok := ctx.Deadline(); ok {
		if err := k.c.SetWriteDeadline(d.Add(deadAfter)); err != nil {
			return err
		}
	}
	err := writeMessage(k.c, h, body)
	if err != nil {
		_ = k.c.Close() // a part may have been written
	}
	return err
}

// read hands out answers until the connection ends.
func (k *call) read(heard *atomic.Int64) {
	r := bufio.NewReader(k.c)
	for {
		h, body, err := readMessage(r)
		if err != nil {
			return
		}

		now := time.Now().UnixNano()
		k.lastRead.Store(now)
		heard.Store(now)
		a := answer{body: body}
		if h.flags&flagError != 0 {
			a = answer{err: errors.New(string(body))}
		}

		// An answer to a request that has timed out finds no channel, and is dropped.
		k.mu.Lock()
		ch := k.waiting[h.id]
		k.mu.Unlock()
		select {
		case ch <- a:
		default: // or the peer has answered twice
		}
	}
}

// fail ends all requests that wait, and refuses new ones.
func (k *call) fail() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.failed = true
	for _, ch := range k.waiting {
		select {
		case ch <- answer{err: net.ErrClosed}:
		default:
		}
	}
}

// header fills in what is not sent.
func (p *Peer) header() raft.RPCHeader {
	return raft.RPCHeader{
		ProtocolVersion: raft.ProtocolVersionMax,
		ID:              []byte(p.ID),
		Addr:            []byte(p.addr),
	}
}

// LastTrouble returns the reason of the last failed connection.
func (p *Peer) LastTrouble() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.trouble
}
