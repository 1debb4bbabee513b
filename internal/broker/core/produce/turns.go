package produce

import (
	"context"
	"slices"
	"time"

	"rmq/engine"
	"rmq/internal/base/background"
	"rmq/internal/broker/core/fair"
	"rmq/internal/broker/core/metrics"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/disk/sendtime"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// origin is a client whose sends arrive on a connection: its peer, or one for which a follower forwards.
//
// The peer waits for its turn on the reader, which leaves its further sends in the socket. A follower's connection has
// the sends of many clients and must be read on, so those wait in memory.
type origin struct {
	fair.Sender

	// Under sendConn.Mu.
	waiting []*sendOp
	serving bool // a goroutine submits the waiting sends
}

// forwardedOrigins are the clients of a follower, by the hash of their address. Two of them seldom share an entry, and
// then share their turns (stochastic fairness queueing).
type forwardedOrigins [1021]origin

// turnBytes is the most that a forwarded client submits in one turn, like one read of a connection.
const turnBytes = 64 << 10

// originOf returns the client that has sent a message.
func (cs *sendConn) originOf(h *codec.SendHeader) *origin {
	if len(h.ForwardedFor) == 0 {
		return &cs.own
	}
	if cs.forwarded.Load() == nil {
		cs.forwarded.CompareAndSwap(nil, new(forwardedOrigins))
	}
	all := cs.forwarded.Load()
	i := 0
	for _, c := range h.ForwardedFor {
		i = (10*i + int(c)) % len(all)
	}
	return &all[i]
}

// count adds to the sends that wait to be stored or forwarded. The numbers are negative when they end.
func (svc *Service) count(from *origin, sends, bytes int64) (left int64) {
	svc.gate.Count(&from.Sender, sends, bytes)
	svc.SendBytes.Add(bytes)
	return svc.Sending.Add(sends)
}

// tooManyToStore rejects a send while the queue is full and its client has a share of it.
func (svc *Service) tooManyToStore(from *origin) *reject.Error {
	if svc.gate.Rejects(&from.Sender, (*fair.Sender).Sends, svc.Sending.Load(), int64(svc.Conf().SendQueue)) {
		return reject.New(protocol.ResponseSystemBusy, svc.mux.Executors[rpc.FamilySend].Full())
	}
	return svc.tooMuchToStore(from, svc.SendBytes.Load())
}

// tooMuchToStore is the same for n bytes that wait to be stored.
func (svc *Service) tooMuchToStore(from *origin, n int64) *reject.Error {
	if svc.gate.Rejects(&from.Sender, (*fair.Sender).Bytes, n, svc.MaxSendBytes) {
		return svc.overload(n)
	}
	return nil
}

// tooLargeToStore rejects a large send that would use up the reserve above the limit, which is for all low-rate producers.
func (svc *Service) tooLargeToStore(size int64) *reject.Error {
	limit := svc.MaxSendBytes
	if size <= limit/16 {
		return nil
	}
	if n := svc.SendBytes.Load(); n > limit/2 && n+size > limit {
		return svc.overload(n)
	}
	return nil
}

// gather adds op to the sends that the reader submits together. They are of one client.
func (cs *sendConn) gather(op *sendOp) {
	if len(cs.ops) > 0 && cs.ops[0].from != op.from {
		cs.SubmitGathered()
	}
	cs.ops = append(cs.ops, op)
	cs.vec = append(cs.vec, &op.Append)
}

// submitInTurn submits the operations of one client when it is its turn. Called on the reader.
func (cs *sendConn) submitInTurn(ops []*sendOp, vec []*engine.Append) {
	bytes := cs.link(ops)
	from := ops[0].from
	if from != &cs.own {
		cs.submitForwarded(ops, vec, bytes)
		return
	}

	gate := &cs.svc.gate
	t, ok := gate.Try(&from.Sender, bytes, clock())
	if !ok {
		cs.Wire.Rest()
		t = gate.Wait(&from.Sender, bytes, ops[0].arrived(), clock())
	}
	cs.placeAdmitted(ops, vec, t)
	if t.Heavy && background.Contended() {
		cs.Wire.Rest()
		background.Yield()
	}
}

// submitAlone submits an operation on a worker, which waits for no turn: a connection has only a bounded number of those.
func (cs *sendConn) submitAlone(op *sendOp) {
	ops := []*sendOp{op}
	vec := []*engine.Append{&op.Append}
	bytes := cs.link(ops)
	if op.from != &cs.own {
		cs.submitForwarded(ops, vec, bytes) // it must not overtake those that wait
		return
	}
	cs.place(ops, vec)
}

// submitForwarded submits the operations of a follower's client, or leaves them to a goroutine that waits for its turn.
func (cs *sendConn) submitForwarded(ops []*sendOp, vec []*engine.Append, bytes int64) {
	from := ops[0].from
	cs.Mu.Lock()
	if !from.serving {
		if t, ok := cs.svc.gate.Try(&from.Sender, bytes, clock()); ok {
			cs.Mu.Unlock()
			cs.placeAdmitted(ops, vec, t)
			return
		}
	}
	from.waiting = append(from.waiting, ops...)
	start := !from.serving
	from.serving = true
	cs.Mu.Unlock()

	if !start {
		return
	}
	serve := func(context.Context) error {
		cs.serveWaiting(from)
		return nil
	}
	if !cs.svc.Tasks.TryGo("forwarded sends", serve) {
		cs.serveWaiting(from)
	}
}

// serveWaiting submits the waiting operations of a client, a turn at a time, until none is left.
func (cs *sendConn) serveWaiting(from *origin) {
	var vec []*engine.Append
	for {
		ops, bytes := cs.nextTurn(from)
		if len(ops) == 0 {
			return
		}
		vec = slices.Grow(vec[:0], len(ops))
		for _, op := range ops {
			vec = append(vec, &op.Append)
		}
		t := cs.svc.gate.Wait(&from.Sender, bytes, ops[0].arrived(), clock())
		cs.placeAdmitted(ops, vec, t)
	}
}

// nextTurn removes the first waiting operations of a client. If there are none, the client is no longer served.
func (cs *sendConn) nextTurn(from *origin) (ops []*sendOp, bytes int64) {
	cs.Mu.Lock()
	defer cs.Mu.Unlock()
	n := 0
	for ; n < len(from.waiting) && bytes < turnBytes; n++ {
		bytes += int64(from.waiting[n].Bytes())
	}
	ops = from.waiting[:n]
	from.waiting = from.waiting[n:]
	if n == 0 {
		from.waiting = nil
		from.serving = false
	}
	return ops, bytes
}

// placeAdmitted places a batch. Its last operation ends last, and returns the ticket.
func (cs *sendConn) placeAdmitted(ops []*sendOp, vec []*engine.Append, t fair.Ticket) {
	if t.Modest {
		background.Foreground(ops[0].began)
	}
	for _, op := range ops {
		if op.resp.Compact {
			op.resp.BatchBytes = t.BatchBytes
		}
	}
	ops[len(ops)-1].ticket = t
	cs.place(ops, vec)
}

// clock is the time of the gate.
func clock() time.Duration { return time.Duration(sendtime.Now()) }

func (op *sendOp) arrived() time.Duration { return time.Duration(op.times.read) }

var (
	descWindow = metrics.Desc("rmq_send_window_bytes",
		"Bytes of bulk producers that the store may have at once, by its measured rate and round trip.")
	descHeldBack = metrics.Desc("rmq_senders_held_back",
		"Producers whose sends wait for their turn at the store.")
)

func (svc *Service) collectTurns(m metrics.Scrape) {
	s := svc.gate.State(clock())
	m.Gauge(descWindow, float64(s.Window))
	m.Gauge(descHeldBack, float64(s.Waiting))
}
