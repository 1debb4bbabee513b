package remoting

import (
	"fmt"
	"maps"
	"net/netip"
	"sync/atomic"
	"time"

	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// ClientLimits keep one careless client from taking a [Server] for itself. They count by the address of the peer, and
// requests by its user once [Conn.SetUser] names one. 0: no limit.
type ClientLimits struct {
	Conns int // open connections from one address; further ones are closed
	// Requests is the number a second from one address or user; further ones are answered with SYSTEM_BUSY. Heartbeats and
	// locks have as many of their own; acknowledgements, commits and ends of transactions 32 times as many.
	Requests int
}

// owner identifies the account that a connection counts towards.
type owner struct {
	addr netip.Addr
	user string // then addr is not set
	node bool   // all other servers; the rest is not set
}

func (o owner) String() string {
	if o.user != "" {
		return "user " + o.user
	}
	return o.addr.String()
}

// account is shared by the connections of one owner.
type account struct {
	owner owner
	conns atomic.Int64 // changes under the lock of the endpoint
	// paid is the time, in ns since the endpoint's epoch, by which the rate covers all requests so far. It runs ahead
	// of the clock during a burst (the generic cell rate algorithm).
	paid [classes]atomic.Int64
}

// class is a kind of request that has an allowance of its own, so that new work cannot get the other kinds rejected.
type class int

const (
	classWork   class = iota
	classUpkeep       // without these a client loses its place in a consumer group, or its queues
	classFinish       // without these finished work is repeated
	classes
)

// finishFactor multiplies the rate of classFinish, because one pop brings so many messages to acknowledge.
const finishFactor = 32

func classOf(code codec.RequestCode) class {
	switch code {
	case codec.RequestHeartBeat,
		codec.RequestUnregisterClient,
		codec.RequestLockBatchMQ,
		codec.RequestUnlockBatchMQ:
		return classUpkeep
	case codec.RequestAckMessage,
		codec.RequestBatchAckMessage,
		codec.RequestChangeMessageInvisibleTime,
		codec.RequestUpdateConsumerOffset,
		codec.RequestConsumerSendMsgBack,
		codec.RequestEndTransaction,
		codec.RequestCancelPop:
		return classFinish
	}
	return classWork
}

// allowance is a connection's part in the rate of its account. It belongs to the reader.
type allowance struct {
	credit int64 // requests that are charged to the account already
	second int64 // the number of the current second
	made   int64 // requests in that second, the rejected ones too
	before int64 // and in the second before
}

// account finds or makes the account of o. Called with e.mu held.
func (e *endpoint) account(o owner) *account {
	a := e.accounts[o]
	if a == nil {
		if e.accounts == nil {
			e.accounts = map[owner]*account{}
		}
		a = &account{owner: o}
		e.accounts[o] = a
	}
	return a
}

// admit counts a new connection, or refuses it if its address has too many. Called with e.mu held.
func (e *endpoint) admit(c *Conn, from netip.Addr) error {
	a := e.account(owner{addr: from})
	if limit := e.maxConns.Load(); limit > 0 && a.conns.Load() >= limit {
		e.refusedConns++
		return fmt.Errorf("%s has %d connections, maxConnectionsPerAddress allows no more", a.owner, a.conns.Load())
	}
	a.conns.Add(1)
	c.home = a
	c.account.Store(a)
	return nil
}

// dismiss undoes admit for a connection that has closed. Called with e.mu held.
func (e *endpoint) dismiss(c *Conn) {
	c.home.conns.Add(-1)
	if a := c.account.Load(); a != c.home {
		a.conns.Add(-1)
	}
}

// SetUser charges the connection's requests to a user from now on, whatever the address. It costs
// little when the name is the same as before.
func (c *Conn) SetUser(name string) { c.countFor(owner{user: name}) }

// SetNode exempts the connection from limits: it forwards requests that another server has already counted.
func (c *Conn) SetNode() { c.countFor(owner{node: true}) }

// countFor charges the connection's requests to o, or with the zero owner to its address again.
func (c *Conn) countFor(o owner) {
	a := c.account.Load()
	if a == nil {
		return // a client keeps no accounts
	}
	if a.owner.user == o.user && a.owner.node == o.node {
		return
	}

	c.ep.mu.Lock()
	defer c.ep.mu.Unlock()
	next := c.home
	if o != (owner{}) {
		next = c.ep.account(o)
		next.conns.Add(1)
	}
	if before := c.account.Swap(next); before != c.home {
		before.conns.Add(-1)
	}
}

// burst is how far the requests of an owner may run ahead of the rate.
const burst = time.Second

// withinRate reports whether the connection's next request may be served. Only the reader calls it.
func (c *Conn) withinRate(req *codec.Command) bool {
	a := c.account.Load()
	limit := c.ep.maxRequests.Load()
	if limit == 0 || a == nil || a.owner.node {
		return true
	}
	kind := classOf(codec.RequestCode(req.Code))
	if kind == classWork && c.allowance.credit > 0 {
		c.allowance.credit--
		return true
	}

	now := time.Since(c.ep.epoch)
	switch cost := time.Second / time.Duration(limit); kind {
	case classUpkeep:
		return a.charge(kind, cost, now, 2*burst)
	case classFinish:
		return a.charge(kind, cost/finishFactor, now, 2*burst)
	}

	l := &c.allowance
	if second := int64(now / time.Second); second != l.second {
		if second > l.second+1 {
			l.made = 0
		}
		*l = allowance{second: second, before: l.made}
	}

	// A busy connection is charged for several requests at once, which saves it the clock and the shared account.
	n := 1 + min(l.made/8, limit/1000, 63)
	l.made += n

	// A connection below its share may go further ahead, so that its few requests get through beside a busy neighbour.
	ahead := burst
	share := max(limit/max(a.conns.Load(), 2), 2)
	if max(l.made, l.before) <= share {
		ahead *= 2
	}
	if !a.charge(classWork, time.Duration(n)*time.Second/time.Duration(limit), now, ahead) {
		return false
	}
	l.credit = n - 1
	return true
}

// charge adds cost to the account, unless that would take it further ahead of now than allowed.
func (a *account) charge(kind class, cost, now, ahead time.Duration) bool {
	for {
		paid := a.paid[kind].Load()
		next := max(time.Duration(paid), now) + cost
		if next > now+ahead {
			return false
		}
		if a.paid[kind].CompareAndSwap(paid, int64(next)) {
			return true
		}
	}
}

// dropAccounts removes the accounts that are not in use. One that is ahead of its rate stays, or a client could get a
// new burst by connecting again.
func (e *endpoint) dropAccounts(now int64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	maps.DeleteFunc(e.accounts, func(_ owner, a *account) bool {
		for kind := range classes {
			if a.paid[kind].Load() > now {
				return false
			}
		}
		return a.conns.Load() == 0
	})
}

// refuse answers a request beyond the limit.
func (c *Conn) refuse(req *codec.Command) {
	limit := c.ep.maxRequests.Load()
	owner := c.account.Load().owner.String()
	if c.ep.told.Due(owner) {
		c.ep.log.Warn("requests rejected: a client sends too many", "of", owner, "maxRequestsPerSecond", limit)
	}
	remark := fmt.Sprintf("[OVERLOAD]more than %d requests per second from %s (maxRequestsPerSecond): send fewer",
		limit, owner)
	c.Reply(req, codec.NewResponse(req, protocol.ResponseSystemBusy, remark))
}
