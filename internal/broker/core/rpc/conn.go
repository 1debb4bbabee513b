package rpc

import (
	"fmt"
	"net/netip"
	"sync/atomic"

	"rmq/internal/base/memory"
	"rmq/internal/broker/core/conf"
	"rmq/internal/broker/core/reject"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// Conn is the broker's state for one connection. Features keep theirs in a [Slot].
type Conn struct {
	Wire *remoting.Conn
	Peer netip.AddrPort
	fast bool // the client connected to the fast port

	User     acl.Session                    // owned by the reader of the connection
	Admitted Judged                         // the same: the last state in which its address was admitted
	Claimed  atomic.Pointer[netip.AddrPort] // the client that an unproven FORWARD_FOR has named
	sender   atomic.Pointer[Sender]
	source   atomic.Pointer[source]
	use      use
	queued   memory.Holder // its requests that wait for a worker
	slots    []any
}

// Judged has all that decides whether the address of a connection is served.
type Judged struct {
	Conf          *conf.Config
	Peer, Claimed netip.Addr
}

// source is a result of [conf.Config.Source], with the arguments that may change.
type source struct {
	conf       *conf.Config
	peer, addr netip.Addr
}

// Source returns the address by which access control judges the connection under the configuration c. It may be
// called on any goroutine.
func (cs *Conn) Source(c *conf.Config) netip.Addr {
	peer := cs.Wire.RemoteAddr().Addr().Unmap()
	s := cs.source.Load()
	if s == nil || s.conf != c || s.peer != peer {
		s = &source{conf: c, peer: peer, addr: c.Source(peer, cs.Wire.LocalAddr().Addr())}
		cs.source.Store(s)
	}
	return s.addr
}

// ClaimedAddr returns the address in Claimed, which is not valid if there is none.
func (cs *Conn) ClaimedAddr() netip.Addr {
	if claimed := cs.Claimed.Load(); claimed != nil {
		return claimed.Addr()
	}
	return netip.Addr{}
}

// Sender is the authenticated sender of a connection's latest request.
type Sender struct {
	User string // "" for a node, and without authentication
	Node bool
}

// Sender may be called on any goroutine, unlike the methods of User.
func (cs *Conn) Sender() Sender {
	if s := cs.sender.Load(); s != nil {
		return *s
	}
	return Sender{}
}

// SetSender is called on the reader.
func (cs *Conn) SetSender(s Sender) {
	if s != cs.Sender() {
		changed := s // so that only a change allocates
		cs.sender.Store(&changed)
	}
}

// StateOf returns the state of a connection that [Mux.Open] has seen.
func StateOf(c *remoting.Conn) *Conn {
	return c.State().(*Conn)
}

// Slot finds the state that one feature has for each connection.
type Slot[T any] struct{ index int }

// NewSlot gives each connection a T, made by open. It is called before the first connection.
func NewSlot[T any](mux *Mux, open func(c *Conn) *T) Slot[T] {
	mux.openers = append(mux.openers, func(c *Conn) any { return open(c) })
	return Slot[T]{len(mux.openers) - 1}
}

// Of returns the state for a connection.
func (s Slot[T]) Of(c *Conn) *T {
	return c.slots[s.index].(*T)
}

// Open is called with each new connection.
func (mux *Mux) Open(c *remoting.Conn) {
	cs := mux.NewConn(c)
	c.SetState(cs)
	mux.Conns.Store(cs, struct{}{})
}

// NewConn makes the state of a connection.
func (mux *Mux) NewConn(c *remoting.Conn) *Conn {
	peer := c.RemoteAddr()
	cs := &Conn{
		Wire:   c,
		Peer:   netip.AddrPortFrom(peer.Addr().Unmap(), peer.Port()),
		fast:   c.Listener() == ListenerFast,
		queued: mux.Memory.In.Holder(),
		slots:  make([]any, len(mux.openers)),
	}
	for i, open := range mux.openers {
		cs.slots[i] = open(cs)
	}
	return cs
}

// Forget is called when a connection has ended.
func (mux *Mux) Forget(cs *Conn) {
	mux.Conns.Delete(cs)
}

// EachConn calls f with each open connection.
func (mux *Mux) EachConn(f func(cs *Conn)) {
	mux.Conns.Range(func(k, _ any) bool {
		f(k.(*Conn))
		return true
	})
}

// forwardFor answers FORWARD_FOR, with which the gRPC port of another broker begins the connection of one of its
// clients. It runs on the reader.
//
// With the credentials of the nodes, the connection counts as that client's from here on. Without them anybody could
// claim any address, so the claim only restricts: policies must allow the client's address and the sender's.
func (mux *Mux) forwardFor(c *remoting.Conn, req *codec.Command) *codec.Command {
	text := req.GetString(codec.ExtForwardedFor)
	client, err := netip.ParseAddrPort(text)
	if err != nil {
		remark := fmt.Sprintf("%s is %.80q, use the client's IP:PORT", codec.ExtForwardedFor, text)
		return reject.New(protocol.ResponseInvalidParameter, remark).Answer(req)
	}

	cs := StateOf(c)
	cs.use.setRelay()
	if !mux.Conf().FromNode(req) {
		cs.User.Claimed = client.Addr()
		cs.Claimed.Store(&client)
		return codec.NewResponse(req, protocol.ResponseSuccess, "")
	}
	if err := c.ForwardFor(client); err != nil {
		return reject.New(protocol.ResponseSystemBusy, err.Error()).Answer(req)
	}
	cs.Peer = client
	return codec.NewResponse(req, protocol.ResponseSuccess, "")
}
