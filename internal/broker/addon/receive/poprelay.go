package receive

import (
	"cmp"
	"context"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// Apache's consumers pop at a former leader until their next route, and pause for 3 s after each rejection. So that node
// passes their pops on. rmq's clients and its proxy, which sets OrderOfGroup, follow the address in the rejection.
const (
	maxRelayedPops = 1024
	// relayedPoll bounds the wait at the leader. A message that is popped just as this node stops stays invisible.
	relayedPoll = 3 * time.Second
	popAgain    = 5 * time.Millisecond
)

// relay passes on a pop that this node cannot serve, and reports whether it will respond.
func (p *popCall) relay() bool {
	svc := p.s.svc
	// The leader takes a relayed request as a node's, and would not check the rights to the messages in such a topic.
	unchecked := names.IsOfGroup(p.h.Topic) && svc.meta.Caller(p.conn, p.req).Limited()
	own := p.h.OrderOfGroup || rpc.FromOwnClient(p.req)
	moved := !own && svc.lead.Forwards() && (svc.lead.InOldRoutes() || svc.lead.Leads())
	if !moved && p.req.GetString(rpc.ExtRelayed) == "" || unchecked {
		return false
	}
	if svc.relayedPops.Add(1) > maxRelayedPops || !svc.Tasks.TryGo("relay pop", p.askLeader) {
		svc.relayedPops.Add(-1)
		return false
	}
	return true
}

// askLeader responds with the leader's response. If this node turns out to be the leader, the client pops again.
func (p *popCall) askLeader(ctx context.Context) error {
	svc := p.s.svc
	defer svc.relayedPops.Add(-1)
	// The node that has relayed this pop is about to close its connection to a former leader. After a second hop the pop would
	// stay at the new leader, and take messages that nobody gets.
	if p.req.GetString(rpc.ExtRelayed) != "" && svc.lead.Yielded() {
		run.Sleep(ctx, popAgain, nil) // the client pops again at once
		p.refuseWith(pollingOver)
		return nil
	}

	again := p.req.Clone()
	again.Remove("pollTime")
	again.AddInt("pollTime", min(relayedPoll.Milliseconds(), max(0, p.h.PollTime-time.Since(p.began).Milliseconds())))

	var own *reject.Error
	forward := rpc.Forward{From: p.conn, Req: again, Timeout: relayedPoll + rpc.LeaderWait, Cancel: p.cancelRequest}
	resp := svc.mux.AwaitLeader(forward, func() *codec.Command {
		own = cmp.Or(p.s.svc.lead.NotReady(), reject.New(protocol.ResponsePollingTimeout, "no message yet"))
		return nil
	})
	if own != nil {
		p.refuseWith(own)
		return nil
	}
	p.refund()
	if resp != nil {
		p.conn.Reply(p.req, resp)
	}
	return nil
}

// cancelRequest keeps the leader from popping for a client that has gone. An ordered queue would stop for the invisible time.
func (p *popCall) cancelRequest(opaque int32) *codec.Command {
	h := codec.CancelPopHeader{ConsumerGroup: p.h.ConsumerGroup, Topic: p.h.Topic, Opaque: opaque}
	return codec.RequestWith(codec.RequestCancelPop, h)
}

// Popping reports whether a pop may be taking messages. If the lead moved now, nobody would get them until they are due again.
func (svc *Service) Popping() bool { return svc.popping.Load() > 0 }
