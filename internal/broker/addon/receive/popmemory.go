package receive

import (
	"rmq/internal/base/memory"
	"rmq/internal/broker/addon/receive/pop"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/rpc"
	"rmq/remoting/protocol"
)

var unread = reject.New(protocol.ResponsePollingTimeout, "responses wait to be read on this connection: ask again")

// takeMemory gets the memory for the messages of this run. It returns false if it has responded, or has left the call to a
// worker that may wait. onCold is set on such a worker.
func (p *popCall) takeMemory(onCold bool) (r memory.Reading, ok bool) {
	svc := p.s.svc
	switch {
	case svc.store.Backlogged(p.conn):
	case onCold && p.readsCold(): // the bucket has buffers of its own, and may take long
		r.Room = max(svc.Memory.ResponseRoom(), memory.SmallResponse)
	case onCold:
		r = svc.store.AwaitRead(p.conn)
	default:
		if r, ok = svc.store.BeginRead(p.conn, p.next); !ok {
			p.cold = true
			svc.mux.Executors[rpc.FamilyCold].Offer(p)
			return r, false
		}
	}
	return r, p.fitInto(&r)
}

// fitInto limits this run to its memory. It responds and returns false if the client has to read first: the messages would be
// invisible while they wait behind others.
func (p *popCall) fitInto(r *memory.Reading) bool {
	if r.Room == 0 || p.s.svc.store.Backlogged(p.conn) {
		r.End()
		p.refuseWith(unread)
		return false
	}
	p.most.Bytes = min(p.most.Bytes, int64(r.Room))
	return true
}

// next yields the messages with which the call may begin in each queue.
func (p *popCall) next(yield func(msgstore.Queued) bool) {
	for _, id := range p.ids {
		m := msgstore.Queued{Topic: p.h.Topic, Queue: id}
		m.Offset, _, _ = p.s.svc.store.Backend.QueueRange(m.Topic, id)
		var again []pop.Again
		if q := p.s.Table.Find(p.key(id)); q != nil {
			m.Offset = q.Next()
			again = q.Ready(1)
		}
		if !yield(m) || len(again) > 0 && !yield(msgstore.Queued{Topic: m.Topic, Queue: id, Offset: again[0].Offset}) {
			return
		}
	}
}
