package broker

import (
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rmq/auth"
	"rmq/engine"
	"rmq/remoting"
	"rmq/remoting/protocol"
	"rmq/replication"
)

// Names of the listeners of a broker.
const (
	listenerMain = "main"
	listenerFast = "fast" // listenPort - 2, which serves no pulls
)

// route describes how the requests of one code are served. Exactly one of hot, process and refusal is set.
type route struct {
	family family
	// hot runs on the reader and sends the answer itself.
	hot     func(cs *connState, req *protocol.Command)
	process processor
	// now tries to answer on the reader. If it returns false, process serves the request.
	now     func(c *remoting.Conn, req *protocol.Command) bool
	refusal *refusal
	slowly  bool // not served on the fast port
	right   auth.Right
	latency rpcLatency

	// The hooks of the interceptors, in the order in which they run.
	before []func(c *remoting.Conn, req *protocol.Command) *protocol.Command
	after  []func(c *remoting.Conn, req, resp *protocol.Command)
}

// commonCodes is the number of request codes that routes finds by index rather than in a map.
const commonCodes = 512

// routes is the table of all requests. It does not change once connections are served.
type routes struct {
	common [commonCodes]*route
	others map[int32]*route
}

// find returns the route of a request code, or nil if there is none.
func (t *routes) find(code int32) *route {
	if uint32(code) < commonCodes {
		return t.common[code]
	}
	return t.others[code]
}

// set adds the route of a code. It panics if the code already has one, or if r names no right.
func (t *routes) set(code protocol.RequestCode, r *route) {
	if t.find(int32(code)) != nil {
		panic(fmt.Sprintf("BUG: request %s has two processors", code))
	}
	if !r.right.Valid() {
		panic(fmt.Sprintf("BUG: nothing says who may send request %s", code))
	}

	if uint32(code) < commonCodes {
		t.common[code] = r
		return
	}
	if t.others == nil {
		t.others = map[int32]*route{}
	}
	t.others[int32(code)] = r
}

func (t *routes) each(f func(code protocol.RequestCode, r *route)) {
	for code, r := range t.common {
		if r != nil {
			f(protocol.RequestCode(code), r)
		}
	}
	for code, r := range t.others {
		f(protocol.RequestCode(code), r)
	}
}

// processor answers one request of a family that may block. It runs on an executor and owns req. It returns nil for no
// answer, or none yet.
type processor func(c *remoting.Conn, req *protocol.Command) *protocol.Command

// register routes the requests of a code to p, which runs on the executor of family f. With familyReader it runs on
// the reader of the connection and must not block.
func (b *Broker) register(code protocol.RequestCode, f family, right auth.Right, p processor) {
	b.routes.set(code, &route{
		family:  f,
		right:   right,
		process: p,
	})
}

// registerHot routes the requests of a code to f, which runs on the reader.
func (b *Broker) registerHot(
	code protocol.RequestCode,
	fam family,
	right auth.Right,
	f func(cs *connState, req *protocol.Command),
) {
	isPull := fam == familyPull || fam == familyLitePull
	b.routes.set(code, &route{
		family: fam,
		right:  right,
		hot:    f,
		slowly: isPull,
	})
}

// refuseCode refuses the requests of a code that is known but not supported.
func (b *Broker) refuseCode(code protocol.RequestCode, with *refusal) {
	b.routes.set(code, &route{right: auth.Anyone, refusal: with})
}

// intercept attaches an interceptor to the routes that it selects. Interceptors run in the order of these calls.
func (b *Broker) intercept(i Interceptor) {
	b.routes.each(func(code protocol.RequestCode, r *route) {
		if !i.Codes(code) {
			return
		}
		if i.Before != nil {
			r.before = append(r.before, i.Before)
		}
		if i.After != nil {
			r.after = append(r.after, i.After)
		}
	})
}

// notSupported is the remark for a code that is not served, in the words of Apache.
func notSupported(code int32) string {
	return fmt.Sprintf(" request type %d not supported", code)
}

// laterRequests are the requests of features that are not built. They are refused, never taken for something else.
var laterRequests = []protocol.RequestCode{
	protocol.RequestPopRollback,
}

// registerOwn registers the requests that the broker serves without [processors], and those that it refuses by name.
func (b *Broker) registerOwn() {
	sends := []protocol.RequestCode{
		protocol.RequestSendMessage,
		protocol.RequestSendMessageV2,
		protocol.RequestSendBatchMessage,
	}
	for _, code := range sends {
		b.registerHot(code, familySend, auth.Send, b.serveSend)
	}
	b.registerHot(protocol.RequestSendReplyMessage, familySend, auth.Send, b.replies.serve)
	b.registerHot(protocol.RequestSendReplyMessageV2, familySend, auth.Send, b.replies.serve)
	b.register(protocol.RequestConsumerSendMsgBack, familySend, auth.Group("group", auth.Sub), b.sendBack)

	// endNow ends a transaction on the reader if it can. Otherwise endTransaction does it on the executor.
	mayEnd := auth.TopicIfNamed("topic", auth.Pub)
	b.register(protocol.RequestEndTransaction, familyTransaction, mayEnd, b.endTransaction)
	b.routes.find(int32(protocol.RequestEndTransaction)).now = b.endNow

	b.register(protocol.RequestForwardFor, familyReader, auth.Anyone, b.forwardFor)

	b.registerHot(protocol.RequestPullMessage, familyPull, auth.Pull, b.servePull)
	b.registerHot(protocol.RequestLitePullMessage, familyLitePull, auth.Pull, b.servePull)

	oldACL := map[protocol.RequestCode]string{
		protocol.RequestGetBrokerClusterACLInfo:      "see mqadmin listUser and listAcl",
		protocol.RequestGetBrokerClusterACLConfig:    "see mqadmin listUser and listAcl",
		protocol.RequestUpdateGlobalWhiteAddrsConfig: "no address lets clients in without a signature: give them a user",
	}
	for code, instead := range oldACL {
		why := "this broker has the access control of 5.x: " + instead
		b.refuseCode(code, refuse(protocol.ResponseRequestCodeNotSupported, why))
	}
	for _, code := range laterRequests {
		why := notSupported(int32(code))
		b.refuseCode(code, refuse(protocol.ResponseRequestCodeNotSupported, why))
	}
}

// SupportedCodes returns the requests that a broker answers, and those that it refuses by name, in no order.
func SupportedCodes() (answered, refused []protocol.RequestCode) {
	b := new(Broker)
	b.registerOwn()
	new(processors).registerAll(b.register)
	b.routes.each(func(code protocol.RequestCode, r *route) {
		if r.refusal != nil {
			refused = append(refused, code)
		} else {
			answered = append(answered, code)
		}
	})
	return answered, refused
}

// Rights returns the right that each request needs.
func Rights() map[protocol.RequestCode]auth.Right {
	b := new(Broker)
	b.registerOwn()
	new(processors).registerAll(b.register)
	all := map[protocol.RequestCode]auth.Right{}
	b.routes.each(func(code protocol.RequestCode, r *route) {
		if r.refusal == nil {
			all[code] = r.right
		}
	})
	return all
}

// connState is the broker's state for one connection.
type connState struct {
	b    *Broker
	conn *remoting.Conn
	peer netip.AddrPort
	fast bool // the client connected to the fast port

	// Owned by the reader of the connection.
	user auth.Session
	send protocol.SendHeader
	pull protocol.PullHeader
	ops  []*sendOp        // gathered, to be submitted when the input runs dry
	vec  []*engine.Append // the appends of ops

	claimed atomic.Pointer[netip.AddrPort] // the client that an unproven FORWARD_FOR has named
	parking atomic.Bool                    // sends wait in parked, and later ones must not overtake them

	mu       sync.Mutex
	inflight sendList
	parked   []*protocol.Command
	left     map[membership]leaving // the memberships that this connection has ended, see exchange.leaves
	pops     []recentPop            // the latest pop answers whose messages clients still have

	// Guarded by the lock of PullRequestHold.
	held *heldPull // the newest held pull
	gone bool      // the connection has closed

	popPlaces int // of its waiting pops; guarded by the lock of popHolds
}

// Opened implements remoting.Handler.
func (b *Broker) Opened(c *remoting.Conn) {
	peer := c.RemoteAddr()
	cs := &connState{
		b:    b,
		conn: c,
		peer: netip.AddrPortFrom(peer.Addr().Unmap(), peer.Port()),
		fast: c.Listener() == listenerFast,
	}
	cs.user.From = cs.peer.Addr()
	c.SetState(cs)
	b.conns.Store(cs, struct{}{})
}

// Serve implements remoting.Handler.
func (b *Broker) Serve(c *remoting.Conn, req *protocol.Command) {
	if b.ending.begun.Load() {
		b.refuseEnding(c, req)
		return
	}

	cs := c.State().(*connState)
	r := b.routes.find(req.Code)
	switch {
	case r == nil, cs.fast && r.slowly:
		b.unknown.Add(1)
		no := refuse(protocol.ResponseRequestCodeNotSupported, notSupported(req.Code))
		reply(c, req, no)
		return
	case r.refusal != nil:
		b.unknown.Add(1)
		reply(c, req, r.refusal)
		return
	}

	no := b.Users.guard.Check(&cs.user, &r.right, req, r.hot != nil)
	if no == nil && r.family == familyAdmin {
		no = b.denies(cs, &r.right, req)
	}
	if no != nil && !b.asStockSlave(cs, req) {
		b.deny(cs, req, no)
		return
	}

	// A request that passed only because it came from an Apache slave does not set the connection's identity.
	switch name := cs.user.User(); {
	case name == "" || no != nil:
	case cs.user.Node():
		c.SetNode()
	default:
		c.SetUser(name)
	}

	for _, before := range r.before {
		if resp := before(c, req); resp != nil {
			c.Reply(req, resp)
			return
		}
	}

	switch {
	case r.hot != nil:
		r.hot(cs, req)
	case r.family == familyReader:
		r.run(c, req, time.Now(), nil)
	case r.now != nil && len(r.after) == 0 && r.now(c, req):
		// r.now has answered. It would bypass the After interceptors, so it is not tried if there are any.
	default:
		e := b.executors[r.family]
		var audit func(*protocol.Command)
		if r.family == familyAdmin {
			audit = cs.user.Audit(b.log, &r.right, c.RemoteAddr(), req)
		}
		// req aliases the read buffer of the connection, which the next request overwrites.
		j := &requestJob{
			route: r,
			conn:  c,
			req:   req.Clone(),
			began: time.Now(),
			audit: audit,
		}
		if !e.submit(j) {
			reply(c, req, refuse(protocol.ResponseSystemBusy, e.full()))
		}
	}
}

// denies checks a request of tools or other nodes while authentication is off. It returns nil if the request may pass.
func (b *Broker) denies(cs *connState, right *auth.Right, req *protocol.Command) *auth.Refusal {
	c := b.conf()
	if c.Authentication {
		return nil
	}
	if right.ForNodes() {
		return c.CheckNode(req, "")
	}
	admins := auth.AnonymousAdmins{From: c.AnonymousAdminFrom, Nodes: b.trustedNodes}
	return admins.Check(right, req, cs.peer.Addr())
}

// asStockSlave reports whether req is a request for a master's tables from an address in haStockPeers. Apache's slaves
// of 4.x do not sign their requests.
func (b *Broker) asStockSlave(cs *connState, req *protocol.Command) bool {
	requested := func(t slaveTable) bool {
		return int32(t.code) == req.Code
	}
	return slices.ContainsFunc(slaveTables, requested) && b.tls.apacheAt(cs.peer.Addr())
}

// deny refuses a request whose sender may not send it.
func (b *Broker) deny(cs *connState, req *protocol.Command, no *auth.Refusal) {
	b.denied.Add(1)
	if b.denials.Due(cs.peer.Addr().String() + no.Remark) {
		b.log.Warn("access denied",
			"request", protocol.RequestCode(req.Code), "peer", cs.peer, "why", no.Why)
	}
	reply(cs.conn, req, refuse(protocol.ResponseNoPermission, no.Remark))
}

// full returns the remark for a request that finds the queue full.
func (e *executor) full() string {
	return fmt.Sprintf("[OVERLOAD]system busy, start flow control for a while: %d requests wait in the %s queue",
		e.state(time.Now()).Capacity, e.name)
}

// reply answers with a code and a remark.
func reply(c *remoting.Conn, req *protocol.Command, r *refusal) {
	c.Reply(req, r.answer(req))
}

// run serves one request that arrived at began. audit, if not nil, logs the answer.
func (r *route) run(
	c *remoting.Conn,
	req *protocol.Command,
	began time.Time,
	audit func(resp *protocol.Command),
) {
	resp := r.process(c, req)
	if resp != nil {
		r.latency.add(protocol.ResponseCode(resp.Code), time.Since(began))
	}
	for _, after := range r.after {
		after(c, req, resp)
	}
	if audit != nil {
		audit(resp)
	}
	if resp != nil {
		c.Reply(req, resp)
	}
}

// requestJob is a request in the queue of its family.
type requestJob struct {
	route *route
	conn  *remoting.Conn
	req   *protocol.Command
	began time.Time
	audit func(resp *protocol.Command)
}

func (j *requestJob) run() {
	defer func() {
		if p := recover(); p != nil {
			j.conn.Panicked(j.req, p)
		}
	}()
	j.route.run(j.conn, j.req, j.began, j.audit)
}

func (j *requestJob) refuse(cause string) {
	reply(j.conn, j.req, refuse(protocol.ResponseSystemBusy, cause))
}

// Drained implements remoting.Handler: it submits the gathered sends to the store.
func (b *Broker) Drained(c *remoting.Conn) {
	c.State().(*connState).submitGathered()
}

// submitGathered hands the gathered sends to the store in one call. Called on the reader of the connection.
func (cs *connState) submitGathered() {
	if len(cs.ops) == 0 {
		return
	}
	cs.submit(cs.ops, cs.vec)

	clear(cs.ops)
	clear(cs.vec)
	cs.ops = cs.ops[:0]
	cs.vec = cs.vec[:0]
	if cap(cs.ops) > keepGathered {
		cs.ops = nil
		cs.vec = nil
	}
}

// keepGathered is the number of gathered sends for which a connection keeps room.
const keepGathered = 128

// Closed implements remoting.Handler: held pulls are dropped, and the client leaves its groups. Sends that were handed
// to the store are still stored.
func (b *Broker) Closed(c *remoting.Conn, err error) {
	cs := c.State().(*connState)
	cs.submitGathered()
	b.conns.Delete(cs)
	b.holds.drop(cs)
	b.popHolds.drop(cs)
	b.pops.doubt(cs)
	b.managers.Closed(c)
	b.log.Debug("connection closed", "peer", cs.peer, "cause", err)
}

// sweepPeriod is the time between two checks of the deadlines.
const sweepPeriod = 100 * time.Millisecond

// sweep ends the waits that have timed out: sends in the store, held pulls, and requests in queues.
func (b *Broker) sweep(now time.Time) {
	if b.sending.Load() > 0 {
		limit := b.sendLimits()
		if b.roles.newest().Mode == replication.Raft && b.standstill() != nil {
			// Another member is about to lead. End the waits now, so that clients which retry reach it in time.
			limit = sendLimits{}
		}
		b.conns.Range(func(k, _ any) bool {
			k.(*connState).expire(now, limit)
			return true
		})
	}

	b.holds.sweep(now)
	b.popHolds.sweep(now)
	if b.conf().FastFailure {
		for _, e := range b.executors {
			if e != nil {
				e.sweep(now)
			}
		}
	}
}
