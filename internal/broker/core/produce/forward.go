package produce

import (
	"context"
	"errors"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/broker/core/env"
	"rmq/internal/broker/core/lead"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/resend"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// forwarder passes sends that reach a follower or a former master on to the leader, because Apache's clients look for the
// leader only every 30 seconds. The answer has the leader's ids and offsets. A send makes one hop at most.
//
// The sends of a connection stay in order: they leave in the order in which they were read, over one connection to the
// leader. While there is no leader they are parked. The next leader, which may be this node, then stores them. Their
// memory has the same bound as that of sends which wait for the store. Safe for concurrent use.
type forwarder struct {
	svc    *Service
	Link   atomic.Pointer[leaderLink] // nil: the leader has to be looked up
	pool   sync.Pool
	passed atomic.Int64  // forwarded sends, for metrics
	Parked atomic.Int64  // connections whose sends wait for a leader
	news   chan struct{} // wakes reachLeader when the leader changes or is lost
	freeze resend.FreezeWatch

	rejections resend.Rejections

	Mu      sync.Mutex
	Since   time.Time // when the first send began to wait for a leader; zero while none waits
	changes int64     // Lead.Changes at that time
	led     bool      // there was a leader at the last call of follow
	refused refusedBy // the latest refusal, see doubts
	Reached time.Time // when this node last led or had a connection to the leader; zero: never
	closed  bool
}

// leaderLink is the connection to the leader.
type leaderLink struct {
	conn *remoting.Conn
	addr string
}

// refusedBy records that a node refused a send as not leading, although the log names it as the leader.
type refusedBy struct {
	addr  string
	epoch int64
	at    time.Time
}

const (
	// leaderDoubt is the time for which a node that has refused a send is avoided, unless it is elected again.
	leaderDoubt = 50 * time.Millisecond
	// leaderAnswer is the time that a former leader gets to answer the sends under way.
	leaderAnswer = 200 * time.Millisecond
	// reachPeriod is the time between two checks that the leader can be reached.
	reachPeriod = time.Second
	// ReachGrace is the time for which a follower stays in routes after losing the leader. Elections are shorter.
	ReachGrace = 10 * time.Second
)

func (svc *Service) newForwarder() *forwarder {
	f := &forwarder{
		svc:  svc,
		news: make(chan struct{}, 1),
	}
	f.pool.New = func() any {
		s := &forwardedSend{f: f}
		s.call.Build = s.build
		s.call.Done = s.answered
		return s
	}
	return f
}

// Way reports whether name servers may send producers to this node.
func (f *forwarder) Way() bool {
	f.Mu.Lock()
	defer f.Mu.Unlock()
	if !f.svc.lead.Mode().FailsOver() || !f.enabled() || f.Reached.IsZero() {
		return false
	}
	return time.Since(f.Reached) < ReachGrace
}

// enabled is false also while this node's links pass no large messages: they would wait there until their clients give up.
func (f *forwarder) enabled() bool {
	return f.svc.lead.Forwards() && !f.svc.lead.Impairment().Cut
}

// reachLeader keeps a connection to the leader, and registers again when this node starts or stops being a way to it.
// A member that reaches the replication ports of the others may still be unable to reach the leader's client port.
func (f *forwarder) reachLeader(ctx context.Context) error {
	tick := time.NewTicker(reachPeriod)
	defer tick.Stop()

	was := false // whether this node was a way at the last check
	for {
		f.Look(ctx)
		if now := f.Way(); now != was {
			was = now
			f.svc.register.Registrar.Reregister()
		}
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		case <-f.news:
		}
	}
}

// Look checks whether this node is a way to the leader, and records the time if it is.
func (f *forwarder) Look(ctx context.Context) {
	if !f.svc.lead.Mode().FailsOver() {
		return
	}
	reaches := len(f.svc.lead.Peers()) > 0 // a leader without followers would only be a way to itself
	if !f.svc.lead.Role().Elected() {
		reaches = f.leader() != nil || f.connect(ctx) != nil
	}
	if reaches {
		f.Mu.Lock()
		f.Reached = time.Now()
		f.Mu.Unlock()
	}
}

// hear handles the answer of a name server to a registration.
func (f *forwarder) hear(resp *codec.Command) {
	f.svc.lead.InRoutes.Store(resp.GetString("writeForwarding") == "true")
}

// forwards reports whether a send that this node cannot store is to be forwarded or parked, rather than refused.
func (svc *Service) forwards(h *codec.SendHeader) bool {
	switch {
	case svc.lead.TakesSends():
		return false
	case len(h.ForwardedFor) > 0:
		return svc.nextLeader() && !svc.lead.Leads()
	}
	return svc.Forwarder.enabled()
}

// nextLeader reports whether this node leads, or is about to. In a pair it asks the log, because the former master may
// follow and forward before the log has reported the new role here.
func (svc *Service) nextLeader() bool {
	if svc.lead.InPair() {
		return svc.lead.LogRole().IsLeader()
	}
	return svc.lead.Role().Elected()
}

// forward passes a send on, or parks it until there is a leader, and reports whether it did either. Called on the
// reader of cs.
func (svc *Service) forward(cs *sendConn, req *codec.Command, h *codec.SendHeader) bool {
	if !svc.forwards(h) {
		return false
	}
	if svc.Forwarder.rejectAbandoned(cs, req) {
		return true
	}
	l := svc.Forwarder.leader()
	alreadyForwarded := len(h.ForwardedFor) > 0
	if l == nil || alreadyForwarded || !svc.Forwarder.start(cs, req, l) {
		cs.park(req)
	}
	return true
}

// forwardSlowly is like forward, but waits for a leader instead of parking the send.
func (svc *Service) forwardSlowly(cs *sendConn, req *codec.Command, h *codec.SendHeader) bool {
	if !svc.forwards(h) {
		return false
	}
	for {
		// A send is forwarded at most once, so one that came from a follower can only wait for this node to lead.
		alreadyForwarded := len(h.ForwardedFor) > 0
		l := svc.Forwarder.await(svc.Tasks.Context(), alreadyForwarded)
		switch {
		case svc.Forwarder.rejectAbandoned(cs, req):
			return true
		case l != nil && svc.Forwarder.start(cs, req, l):
			return true
		case l != nil:
			// The link broke in the meantime: wait for the next one.
		case svc.lead.TakesSends():
			svc.sendSlowly(cs, req)
			return true
		default:
			return false
		}
	}
}

// runParked schedules the parked sends of a connection, and reports whether it could. Sends that wait for a leader get
// a goroutine of their own, so that they do not occupy the workers.
func (svc *Service) runParked(p parkedSends) bool {
	if f := svc.Forwarder; f != nil && !svc.lead.TakesSends() {
		f.Parked.Add(1)
		ok := svc.Tasks.TryGo("forward", func(context.Context) error {
			defer f.Parked.Add(-1)
			p.Run()
			return nil
		})
		if !ok {
			f.Parked.Add(-1)
		}
		return ok
	}
	return svc.mux.Executors[rpc.FamilySend].Submit(p)
}

// leader returns the connection to the leader, or nil if there is none or it is broken.
func (f *forwarder) leader() *leaderLink {
	l := f.Link.Load()
	if l == nil || f.svc.lead.Role().LeaderAddr != l.addr {
		return nil
	}
	select {
	case <-l.conn.Done():
		f.Link.CompareAndSwap(l, nil)
		return nil
	default:
		return l
	}
}

// await blocks until there is a leader and returns the link to it. It returns nil when this node leads, or when there
// was no leader for too long. If here is set, it waits only for this node to lead.
func (f *forwarder) await(ctx context.Context, here bool) (link *leaderLink) {
	f.svc.lead.Await(ctx, func() bool {
		if f.svc.lead.TakesSends() {
			f.found()
			return true
		}
		if !here {
			if link = f.leader(); link == nil {
				link = f.connect(ctx)
			}
		}
		return link != nil || !f.Patient(time.Now()) || here && !f.svc.nextLeader()
	})
	return link
}

// Patient reports whether to go on waiting for a leader. All waiting sends share one deadline.
func (f *forwarder) Patient(now time.Time) bool {
	if f.svc.lead.CutOff() {
		return false
	}
	f.Mu.Lock()
	defer f.Mu.Unlock()
	// A send that began to wait just as a leader was found leaves its time behind, which must not shorten the next wait.
	if changes := f.svc.lead.Changes(); f.Since.IsZero() || f.changes != changes {
		f.Since = now
		f.changes = changes
	}
	return !f.closed && now.Sub(f.Since) < rpc.LeaderWait
}

// found resets the deadline of patient, because there is a leader.
func (f *forwarder) found() {
	f.Mu.Lock()
	f.Since = time.Time{}
	f.Mu.Unlock()
}

// connect connects to the leader that the log names.
func (f *forwarder) connect(ctx context.Context) *leaderLink {
	st := f.svc.lead.Role()
	if st.OtherLeader() == "" || f.doubts(st.LeaderAddr, st.Epoch) {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, env.LeaderDial)
	defer cancel()
	conn, err := f.svc.Leader.Conn(ctx, st.LeaderAddr)
	if err != nil {
		return nil // it is gone, and the others are about to notice
	}

	// An election may have taken place while this node was connecting.
	l := &leaderLink{conn: conn, addr: st.LeaderAddr}
	if now := f.svc.lead.Role(); now.Epoch != st.Epoch {
		return nil
	}
	f.abandon(f.Link.Swap(l))
	f.found()
	return l
}

// doubts reports whether the node at addr has just refused a send as not leading, in the same term.
func (f *forwarder) doubts(addr string, epoch int64) bool {
	f.Mu.Lock()
	defer f.Mu.Unlock()
	sameLeader := f.refused.addr == addr && f.refused.epoch == epoch
	return sameLeader && time.Since(f.refused.at) < leaderDoubt
}

// leave forgets a link whose other end does not lead.
func (f *forwarder) leave(l *leaderLink) {
	f.Mu.Lock()
	f.refused = refusedBy{
		addr:  l.addr,
		epoch: f.svc.lead.Role().Epoch,
		at:    time.Now(),
	}
	f.Mu.Unlock()
	f.Link.CompareAndSwap(l, nil)
}

// follow is called when the leader changes or is lost.
func (f *forwarder) follow(st lead.Role) {
	if f == nil {
		return
	}
	l := f.Link.Load()
	outdated := l != nil && l.addr != st.LeaderAddr
	if outdated && f.Link.CompareAndSwap(l, nil) {
		f.abandon(l)
	}
	run.Wake(f.news)

	f.Mu.Lock()
	defer f.Mu.Unlock()
	if f.led || st.LeaderAddr != "" {
		f.rejections.End()
	}
	f.led = st.LeaderAddr != ""
}

// abandon closes the link to a former leader after leaderAnswer, because that node may be frozen while clients wait.
// The outcome of the sends that it has not answered by then is unknown.
func (f *forwarder) abandon(l *leaderLink) {
	if l == nil {
		return
	}
	f.svc.Tasks.TryGo("abandon", func(ctx context.Context) error {
		run.Sleep(ctx, leaderAnswer, nil)
		if now := f.Link.Load(); now == nil || now.conn != l.conn {
			_ = l.conn.Close() // fails only if it was already closed
		}
		return nil
	})
}

// stop ends all waits, so that clients try another node.
func (f *forwarder) stop() {
	if f == nil {
		return
	}
	f.Mu.Lock()
	f.closed = true
	f.Mu.Unlock()
}

// idle reports whether no connection has sends that wait for a leader.
func (f *forwarder) idle() bool {
	return f == nil || f.Parked.Load() == 0
}

// forwardedSend is a forwarded send that waits for its answer. It comes from a pool.
type forwardedSend struct {
	f     *forwarder
	call  remoting.Call
	link  *leaderLink
	cs    *sendConn
	bytes int64 // the size of the body, as counted in Broker.sendBytes

	req    *codec.Command // until it is sent
	opaque int32          // as the client sent it
	ser    protocol.Serialize
	from   []byte // a buffer for the client's address
	user   []byte // and for its user
	frame  []byte // the request as it came, if it may be sent again; see resend.go
}

var (
	extForwardedFor  = []byte(codec.ExtForwardedFor)
	extForwardedUser = []byte(codec.ExtForwardedUser)
)

// start passes a send on without waiting. It returns false if the leader is gone, and true if the send was forwarded
// or refused. The caller owns req again when it returns.
func (f *forwarder) start(cs *sendConn, req *codec.Command, l *leaderLink) bool {
	svc := f.svc
	if no := svc.tooMuchToStore(&cs.own, svc.SendBytes.Load()); no != nil {
		svc.refuseSend(cs, req, no)
		return true
	}

	s := f.pool.Get().(*forwardedSend)
	s.link = l
	s.cs = cs
	s.bytes = int64(len(req.Body))
	s.req = req
	s.opaque = req.Opaque
	s.ser = req.Serialize
	s.from = cs.Peer.AppendTo(s.from[:0])

	req.Remove(codec.ExtForwardedUser) // the leader takes this node's word for it

	s.keep(req)

	// Sending changes the opaque and adds fields. Both are restored below, since the caller may use req again.
	opaque := req.Opaque
	fields := len(req.Ext)
	req.Ext = append(req.Ext, codec.Field{Key: extForwardedFor, Value: s.from})
	if user := cs.Sender().User; user != "" {
		s.user = append(s.user[:0], user...)
		req.Ext = append(req.Ext, codec.Field{Key: extForwardedUser, Value: s.user})
	}
	var err error
	if req.IsOneway() {
		err = l.conn.Oneway(req)
		s.release()
	} else {
		svc.count(&cs.own, 1, s.bytes)
		// After a successful Start, s must not be touched: it may already have been answered and reused.
		err = l.conn.Start(&s.call)
		if err != nil {
			s.end()
		}
	}
	req.Opaque = opaque
	req.Ext = req.Ext[:fields]

	switch {
	case errors.Is(err, remoting.ErrBusy):
		const busy = "[OVERLOAD]system busy, start flow control for a while: the leader cannot take more: "
		no := reject.New(protocol.ResponseSystemBusy, busy+err.Error())
		svc.refuseSend(cs, req, no)
	case errors.Is(err, codec.ErrTooLarge):
		no := reject.New(protocol.ResponseMessageIllegal, "the message is illegal: "+err.Error())
		svc.refuseSend(cs, req, no)
	case err != nil:
		f.Link.CompareAndSwap(l, nil)
		return false
	default:
		f.passed.Add(1)
	}
	return true
}

// build encodes the client's request, to which start has added the client's address.
func (s *forwardedSend) build(dst []byte, opaque int32) []byte {
	s.req.Opaque = opaque
	return codec.AppendCommand(dst, s.req)
}

// answered gives the client the answer of the leader.
func (s *forwardedSend) answered(call *remoting.Call) {
	// Copy the fields now: s.end returns s, and call with it, to the pool.
	cs := s.cs
	link := s.link
	opaque := s.opaque
	ser := s.ser
	svc := cs.svc
	resp := call.Response
	if resp != nil {
		resp.Opaque = opaque
		resp.Serialize = ser
		switch code := protocol.ResponseCode(resp.Code); {
		case code.Stored():
			s.f.rejections.End()
			resp.Add(codec.ExtLeaderAddr, link.addr) // clients may send there directly
		case code == protocol.ResponseServiceNotAvailable && strings.HasPrefix(string(resp.Remark), reject.NotAvailable):
			s.f.leave(link)
			if s.resend() {
				s.end()
				return
			}
		}
	}
	err := call.Err
	last := s.end()

	dst := cs.Wire.Begin()
	if resp != nil {
		dst = codec.AppendCommand(dst, resp)
	} else {
		remark := reject.UnknownOutcome + "the leader, " + link.addr + ", has not responded: " + err.Error()
		header := &codec.SendResponse{Region: svc.region, TraceOff: svc.traceOff}
		dst = codec.AppendSendResponse(dst, opaque, ser, protocol.ResponseServiceNotAvailable, remark, header)
	}
	if last {
		cs.Wire.EndNow(dst)
	} else {
		cs.Wire.End(dst)
	}
}

// end counts a send as answered, and reports whether none is left.
func (s *forwardedSend) end() (last bool) {
	last = s.f.svc.count(&s.cs.own, -1, -s.bytes) == 0
	s.release()
	return last
}

// release returns s to the pool. The caller must not use s afterwards.
func (s *forwardedSend) release() {
	s.link = nil
	s.cs = nil
	s.req = nil
	s.f.pool.Put(s)
}

// sender returns the address of the client that sent a message, even if a follower passed it on.
func (cs *sendConn) sender(h *codec.SendHeader) netip.AddrPort {
	if len(h.ForwardedFor) > 0 {
		if from, err := netip.ParseAddrPort(string(h.ForwardedFor)); err == nil {
			return from
		}
	}
	return cs.Peer
}
