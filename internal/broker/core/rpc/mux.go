package rpc

import (
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"rmq/internal/broker/core/env"
	"rmq/internal/broker/core/lead"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/broker/core/reject"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// Mux takes each request to the function that serves it, on the reader of its connection or on an executor.
type Mux struct {
	*env.Env
	lead      *lead.Lead
	store     *msgstore.Store
	Routes    routes
	Executors [families]*executor
	Server    *remoting.Server // nil until the ports are open
	Intercept Processor        // see broker.Options

	second  atomic.Int64 // a coarse clock for requests, see clientuse.go
	born    time.Time
	openers []func(c *Conn) any   // by slot
	Conns   sync.Map              // *Conn → struct{}
	Unknown atomic.Int64          // requests with a code that is not served
	stuckAt atomic.Pointer[int64] // the dispatched position when a wait for it last timed out
}

// New returns a mux with the requests that belong to no feature.
func New(e *env.Env, l *lead.Lead, store *msgstore.Store) *Mux {
	mux := &Mux{Env: e, lead: l, store: store, born: time.Now()}
	mux.tick(mux.born)
	mux.Register(codec.RequestForwardFor, familyReader, acl.Anyone, mux.forwardFor)
	mux.Register(codec.RequestGetPermit, familyReader, acl.User, permit)
	return mux
}

// Names of the listeners of a broker.
const (
	ListenerMain = "main"
	ListenerFast = "fast" // listenPort - 2, which serves no pulls
)

// Route describes how the requests of one code are served. Exactly one of hot, process and refusal is set.
type Route struct {
	Family Family
	// Hot runs on the reader and sends the answer itself.
	Hot     func(cs *Conn, req *codec.Command)
	Process Processor
	// now tries to answer on the reader. If it returns false, process serves the request.
	now     func(c *remoting.Conn, req *codec.Command) bool
	Refusal *reject.Error
	byPos   bool // the field "offset" of the request is a position of the log, which may be in the bucket
	slowly  bool // not served on the fast port
	Right   acl.Right
	latency rpcLatency
}

// commonCodes is the number of request codes that routes finds by index rather than in a map.
const commonCodes = 512

// routes is the table of all requests. It does not change once connections are served.
type routes struct {
	common [commonCodes]*Route
	others map[int32]*Route
}

// Find returns the route of a request code, or nil if there is none.
func (t *routes) Find(code int32) *Route {
	if uint32(code) < commonCodes {
		return t.common[code]
	}
	return t.others[code]
}

// set adds the route of a code. It panics if the code already has one, or if r names no right.
func (t *routes) set(code codec.RequestCode, r *Route) {
	if t.Find(int32(code)) != nil {
		panic(fmt.Sprintf("BUG: request %s has two processors", code))
	}
	if !r.Right.Valid() {
		panic(fmt.Sprintf("BUG: nothing says who may send request %s", code))
	}

	if uint32(code) < commonCodes {
		t.common[code] = r
		return
	}
	if t.others == nil {
		t.others = map[int32]*Route{}
	}
	t.others[int32(code)] = r
}

// Processor answers one request of a family that may block. It runs on an executor and owns req. It returns nil for no
// answer, or none yet.
type Processor func(c *remoting.Conn, req *codec.Command) *codec.Command

// Register routes the requests of a code to p, which runs on the executor of family f. With familyReader it runs on
// the reader of the connection and must not block.
func (mux *Mux) Register(code codec.RequestCode, f Family, right acl.Right, p Processor) {
	mux.Routes.set(code, &Route{
		Family:  f,
		Right:   right,
		Process: p,
	})
}

// Family returns register for one family.
func (mux *Mux) Family(f Family) func(code codec.RequestCode, right acl.Right, p Processor) {
	return func(code codec.RequestCode, right acl.Right, p Processor) {
		mux.Register(code, f, right, p)
	}
}

// Shortcut lets now try to answer the requests of a registered code on the reader, see [Route].
func (mux *Mux) Shortcut(code codec.RequestCode, now func(c *remoting.Conn, req *codec.Command) bool) {
	mux.Routes.Find(int32(code)).now = now
}

// RegisterHot routes the requests of a code to f, which runs on the reader.
func (mux *Mux) RegisterHot(
	code codec.RequestCode,
	fam Family,
	right acl.Right,
	f func(cs *Conn, req *codec.Command),
) {
	isPull := fam == FamilyPull || fam == FamilyLitePull
	mux.Routes.set(code, &Route{
		Family: fam,
		Right:  right,
		Hot:    f,
		slowly: isPull,
	})
}

// RefuseCode refuses the requests of a code that is known but not supported.
func (mux *Mux) RefuseCode(code codec.RequestCode, why string) {
	no := reject.New(protocol.ResponseRequestCodeNotSupported, why)
	mux.Routes.set(code, &Route{Right: acl.Anyone, Refusal: no})
}

// ReadsAtOffset declares that a registered request reads the message at the position in its field "offset".
func (mux *Mux) ReadsAtOffset(code codec.RequestCode) {
	mux.Routes.Find(int32(code)).byPos = true
}

// NotSupported is the remark for a code that is not served, in the words of Apache.
func NotSupported(code int32) string {
	return fmt.Sprintf(" request type %d not supported", code)
}

// Reply answers with a code and a remark.
func Reply(c *remoting.Conn, req *codec.Command, r *reject.Error) {
	c.Reply(req, r.Answer(req))
}

// run serves one request that arrived at began. audit, if not nil, logs the answer.
func (r *Route) run(
	c *remoting.Conn,
	req *codec.Command,
	began time.Time,
	audit func(resp *codec.Command),
) {
	resp := r.Process(c, req)
	if resp != nil {
		r.latency.add(protocol.ResponseCode(resp.Code), time.Since(began))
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
	route *Route
	conn  *remoting.Conn
	req   *codec.Command
	began time.Time
	audit func(resp *codec.Command)

	reads *msgstore.Store // set if the response may have messages from the disk
	cost  int64           // in Conn.queued
}

// grantedQueued bytes of a connection's requests may wait, whatever others have taken.
const grantedQueued = 16 << 10

var tooManyQueued = reject.New(protocol.ResponseSystemBusy,
	"[OVERLOAD]system busy, start flow control for a while: too many requests wait for a worker: send fewer at once, or raise the memory limit")

// Enqueue takes the memory for a request that is about to wait for a worker, or returns its rejection.
func (cs *Conn) Enqueue(bytes int64) *reject.Error {
	if !cs.queued.Take(bytes, grantedQueued) {
		return tooManyQueued
	}
	return nil
}

// Dequeue returns that memory.
func (cs *Conn) Dequeue(bytes int64) { cs.queued.Release(bytes) }

// queuedCost returns the memory of a request in a queue.
func queuedCost(req *codec.Command) int64 {
	const job, field = 256, 48
	cost := job + len(req.Body) + len(req.Remark)
	for _, f := range req.Ext {
		cost += field + len(f.Key) + len(f.Value)
	}
	return int64(cost)
}

func (j *requestJob) Run() {
	defer StateOf(j.conn).Dequeue(j.cost)
	if j.reads != nil {
		reading := j.reads.AwaitRead(j.conn)
		defer reading.End()
	}
	defer func() {
		if p := recover(); p != nil {
			j.conn.Panicked(j.req, p)
		}
	}()
	j.route.run(j.conn, j.req, j.began, j.audit)
}

func (j *requestJob) Refuse(cause string) {
	StateOf(j.conn).Dequeue(j.cost)
	Reply(j.conn, j.req, reject.New(protocol.ResponseSystemBusy, cause))
}
func (t *routes) Each(f func(code codec.RequestCode, r *Route)) {
	for code, r := range t.common {
		if r != nil {
			f(codec.RequestCode(code), r)
		}
	}
	for code, r := range t.others {
		f(codec.RequestCode(code), r)
	}
}

// RouteOf returns the route of a request. If the request is not served here, it answers and returns nil.
func (mux *Mux) RouteOf(cs *Conn, req *codec.Command) *Route {
	c := cs.Wire
	r := mux.Routes.Find(req.Code)
	switch {
	case r == nil, cs.fast && r.slowly:
		mux.Unknown.Add(1)
		no := reject.New(protocol.ResponseRequestCodeNotSupported, NotSupported(req.Code))
		Reply(c, req, no)
		return nil
	case r.Refusal != nil:
		mux.Unknown.Add(1)
		Reply(c, req, r.Refusal)
		return nil
	}
	return r
}

// Dispatch serves a request that has passed access control. Called on the reader of the connection.
func (mux *Mux) Dispatch(cs *Conn, r *Route, req *codec.Command) {
	mux.noteUse(cs, r, req)
	c := cs.Wire
	if mux.Intercept != nil {
		if resp := mux.Intercept(c, req); resp != nil {
			c.Reply(req, resp)
			return
		}
	}

	switch {
	case r.Hot != nil:
		r.Hot(cs, req)
	case r.Family == familyReader:
		r.run(c, req, time.Now(), nil)
	case r.now != nil && r.now(c, req): // it has answered
	default:
		e := mux.Executors[r.Family]
		if r.byPos && mux.store.Tier != nil {
			if pos, err := strconv.ParseInt(req.GetString("offset"), 10, 64); err == nil && mux.store.ColdAt(pos) {
				e = mux.Executors[FamilyCold]
			}
		}
		cost := queuedCost(req)
		if no := cs.Enqueue(cost); no != nil {
			Reply(c, req, no)
			return
		}
		var audit func(*codec.Command)
		if r.Family == FamilyAdmin {
			audit = cs.User.Audit(mux.Log, &r.Right, c.RemoteAddr(), req)
		}
		// req aliases the read buffer of the connection, which the next request overwrites.
		j := &requestJob{
			route: r,
			conn:  c,
			req:   req.Clone(),
			began: time.Now(),
			audit: audit,
			cost:  cost,
		}
		if e == mux.Executors[FamilyQuery] {
			j.reads = mux.store
		}
		e.Offer(j)
	}
}
