package remoting

import (
	"fmt"
	"net/netip"
	"sync/atomic"
	"time"

	"rmq/remoting/protocol"
)

// ClientLimits keep one careless client from taking a [Server] for itself. They count by the address of the peer, and
// requests by its user once [Conn.SetUser] names one. 0: no limit.
type ClientLimits struct {
	Conns    int // open connections from one address; further ones are closed
	Requests int // a second from one address or user; further ones are answered with SYSTEM_BUSY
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
	made  atomic.Int64 // requests served since the last tick

	// Under the lock of the endpoint.
	conns int
	busy  int     // of them, those that made requests in the last tick; set only while an account makes too many
	left  float64 // requests that may be made before some are refused; below zero: they are
}

// account finds or makes the account of o. Called with e.mu held.
func (e *endpoint) account(o owner) *account {
	a := e.accounts[o]
	if a == nil {
		if e.accounts == nil {
			e.accounts = map[owner]*account{}
		}
		a = &account{owner: o, left: float64(e.maxRequests.Load())}
		e.accounts[o] = a
	}
	return a
}

// admit counts a new connection, or refuses it if its address has too many. Called with e.mu held.
func (e *endpoint) admit(c *Conn, from netip.Addr) error {
	a := e.account(owner{addr: from})
	if limit := e.maxConns.Load(); limit > 0 && int64(a.conns) >= limit {
		e.refusedConns++
		return fmt.Errorf("%s has %d connections, maxConnectionsPerAddress allows no more", a.owner, a.conns)
	}
	a.conns++
	c.home = a
	c.account.Store(a)
	return nil
}

// dismiss undoes admit for a connection that has closed. Called with e.mu held.
func (e *endpoint) dismiss(c *Conn) {
	c.count()
	c.home.conns--
	if a := c.account.Load(); a != c.home {
		a.conns--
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
		next.conns++
	}
	if before := c.account.Swap(next); before != c.home {
		before.conns--
	}
}

// count charges the requests served since its last call to the connection's account. It returns how many requests the
// connection made in that time, the refused ones too.
func (c *Conn) count() int64 {
	served := c.stats.requests.Load()
	refused := c.stats.refused.Load()
	n := served - c.countedServed.Swap(served)
	if a := c.account.Load(); a != nil {
		a.made.Add(n)
	}
	return n + refused - c.countedRefused.Swap(refused)
}

// ration marks, once a tick, the connections that make too many requests. Each owner has a bucket with one second's
// worth of requests, which refills evenly. While it is empty, only connections above their share are refused, so that
// the heartbeats of a quiet neighbour at the same address get through. made has the result of count for each of conns.
func (e *endpoint) ration(conns []*Conn, made []int64, passed time.Duration) {
	limit := float64(e.maxRequests.Load())
	allowed := limit * passed.Seconds() // requests of one owner since the last tick
	over := false
	e.mu.Lock()
	for o, a := range e.accounts {
		a.busy = 0
		a.left = min(a.left+allowed, limit)
		a.left -= float64(a.made.Swap(0))
		if limit == 0 || o.node {
			a.left = 0
		}
		// An account stays until its bucket is full, or a client could get a new bucket by connecting again.
		if a.conns == 0 && a.left >= limit {
			delete(e.accounts, o)
		}
		over = over || a.left < 0
	}

	// After the last account has recovered, one more pass has to clear the marks.
	if !over && !e.rationing {
		e.mu.Unlock()
		return
	}
	e.rationing = over
	for i, c := range conns {
		if made[i] > 0 {
			c.account.Load().busy++
		}
	}
	var newlyRefused []owner
	for i, c := range conns {
		a := c.account.Load()
		// The busy connections of an owner share the limit evenly: only those above their share are refused.
		tooMany := a.left < 0 && float64(made[i]*int64(a.busy)) > allowed
		if tooMany && !c.tooMany.Load() {
			newlyRefused = append(newlyRefused, a.owner)
		}
		c.tooMany.Store(tooMany)
	}
	e.mu.Unlock()

	for _, o := range newlyRefused {
		text := o.String()
		if e.told.Due(text) {
			e.log.Warn("requests refused: a client makes too many",
				"of", text, "maxRequestsPerSecond", e.maxRequests.Load())
		}
	}
}

// refuse answers a request beyond the limit.
func (c *Conn) refuse(req *protocol.Command) {
	remark := fmt.Sprintf("[OVERLOAD]more than %d requests a second from %s (maxRequestsPerSecond): send fewer",
		c.ep.maxRequests.Load(), c.account.Load().owner)
	c.Reply(req, protocol.NewResponse(req, protocol.ResponseSystemBusy, remark))
}
