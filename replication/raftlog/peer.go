package raftlog

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"rmq/internal/host"
	"rmq/replication/raftlog/internal/serverid"
)

// peer returns the peer of an id, and starts to keep its control connection.
func (n *network) peer(id raft.ServerID, addr raft.ServerAddress) *peer {
	n.mu.Lock()
	defer n.mu.Unlock()
	p := n.peers[id]
	if p != nil && p.addr == string(addr) {
		return p
	}
	if p != nil {
		p.cancel()
	}
	p = &peer{
		net:  n,
		id:   id,
		addr: string(addr),
		up:   make(chan struct{}),
	}
	p.ctx, p.cancel = context.WithCancel(n.group.Context())
	n.peers[id] = p
	// TryGo fails only while the node closes, and it needs no connection then.
	n.group.TryGo("peer", func(context.Context) error {
		return p.keep()
	})
	return p
}

type bufferedConn struct {
	net.Conn
	r *bufio.Reader
}

// keep maintains the control connection until the peer is forgotten.
func (p *peer) keep() error {
	if serverid.Name(string(p.id)) == p.net.o.Name && p.addr == p.net.o.Addr {
		// This is the node's own identity from before it lost its directory: a call would reach this very node.
		<-p.ctx.Done()
		return nil
	}

	wait := minRedial
	defer p.breakData()
	for p.ctx.Err() == nil {
		c, reply, err := p.net.dial(p.ctx, p.id, p.addr, laneControl)
		if err != nil {
			p.failed(err)
			select {
			case <-p.ctx.Done():
			case <-time.After(wait):
			}
			wait = min(2*wait, maxRedial)
			continue
		}

		wait = minRedial
		p.connected(c, reply)
		p.lost()
		p.net.drop(c)
	}
	return nil
}

// failed notes that the peer cannot be reached, and reports it if the peer's process is gone.
func (p *peer) failed(err error) {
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
		p.net.o.Lost(p.id)
	}

	var refused *refusedError
	switch {
	case !news:
	case errors.As(err, &refused) && refused.stranger:
		p.net.o.Logger.Warn("raft peer has a log of another origin",
			"peer", p.id, "addr", p.addr, "why", refused.why)
	case errors.As(err, &refused) && refused.early:
		p.net.o.Logger.Info("raft peer is not ready",
			"peer", p.id, "addr", p.addr, "why", refused.why)
	case errors.As(err, &refused):
		p.net.o.Logger.Error("raft peer rejects this node",
			"peer", p.id, "addr", p.addr, "why", refused.why)
	default:
		p.net.o.Logger.Debug("raft peer cannot be reached", "peer", p.id, "addr", p.addr, "error", err)
	}
}

// connected serves a control connection until it ends.
func (p *peer) connected(c net.Conn, reply helloReply) {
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
	p.old = !reply.Tables
	close(p.up)
	p.mu.Unlock()

	p.net.o.Met()
	p.heard.Store(time.Now().UnixNano())
	k.read(&p.heard)
}

// lost forgets the control connection, and with it the data connections: liveness is judged here.
func (p *peer) lost() {
	p.mu.Lock()
	p.control.fail()
	p.control = nil
	p.up = make(chan struct{})
	p.mu.Unlock()
	p.breakData()
}

// breakData closes all data connections to the peer.
func (p *peer) breakData() {
	p.mu.Lock()
	conns := p.data
	p.data = nil
	p.plain = nil
	p.mu.Unlock()
	for _, c := range conns {
		p.net.drop(c)
	}
}

// needsDocuments reports whether the peer is connected and of a release that keeps the tables of the broker outside
// its messages.
func (p *peer) needsDocuments() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.control != nil && p.old
}

// online reports whether the control connection is there.
func (p *peer) online() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.control != nil
}

// ask sends a request on the control lane and waits for its answer; both are JSON unless they are bytes.
func (p *peer) ask(k kind, req, resp any) error {
	patience := time.Duration(p.net.patience.Load())
	return p.askWithin(max(controlTimeout, patience), k, req, resp)
}

// askWithin is ask with the timeout d, which includes the wait for a connection.
func (p *peer) askWithin(d time.Duration, k kind, req, resp any) error {
	body, ok := req.([]byte)
	if !ok {
		var err error
		if body, err = json.Marshal(req); err != nil {
			return err
		}
	}

	ctx, cancel := context.WithTimeout(p.ctx, d)
	defer cancel()
	p.mu.Lock()
	c := p.control
	up := p.up
	p.mu.Unlock()
	if c == nil {
		select {
		// The connection may come within the time that the caller grants.
		case <-up:
		case <-ctx.Done():
			return fmt.Errorf("%s at %s is not connected", p.id, p.addr)
		}
		p.mu.Lock()
		c = p.control
		p.mu.Unlock()
		if c == nil {
			return fmt.Errorf("%s at %s is not connected", p.id, p.addr)
		}
	}

	b, err := c.roundTrip(ctx, k, body)
	if err != nil {
		return fmt.Errorf("%s at %s: %w", p.id, p.addr, err)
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
func (k *call) roundTrip(ctx context.Context, kd kind, body []byte) ([]byte, error) {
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
	var scratch [headerBytes]byte
	for {
		h, err := readHeader(r, &scratch)
		if err != nil {
			return
		}
		body := make([]byte, h.length)
		if _, err := io.ReadFull(r, body); err != nil {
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
		if ch != nil {
			select {
			case ch <- a:
			default: // the peer has answered twice
			}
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
