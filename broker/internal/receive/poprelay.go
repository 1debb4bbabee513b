package receive

import (
	"context"
	"time"

	"rmq/broker/internal/names"
	"rmq/broker/internal/reject"
	"rmq/broker/internal/rpc"
	"rmq/internal/run"
	"rmq/remoting/protocol"
)

// Apache's consumers pop at a former leader until their next route, and pause for 3 s after each rejection. So that node
// passes their pops on. rmq's clients and its proxy, which sets OrderOfGroup, follow the address in the rejection.
const (
	maxRelayedPops = 1024
	// relayedPoll bounds the wait at the leader. A message that is popped just as this node stops stays invisible.
	relayedPoll = 3 * time.Second
	relayPause  = 5 * time.Millisecond
)

// relay passes on a pop that this node cannot serve, and reports whether it will respond.
func (p *popCall) relay() bool {
	svc := p.s.svc
	// The leader takes a relayed request as a node's, and would not check the rights to the messages in such a topic.
	unchecked := names.IsOfGroup(p.h.Topic) && svc.meta.Caller(p.conn, p.req).Limited()
	own := p.h.OrderOfGroup || p.req.Language == protocol.Go && p.req.Version == protocol.Version
	moved := !own && svc.Forwards() && (svc.InOldRoutes() || svc.Leads())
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
	ctx, cancel := context.WithTimeout(ctx, relayedPoll+rpc.LeaderWait)
	defer cancel()
	again := p.req.Clone()
	again.Add(rpc.ExtRelayed, "true")
	again.Remove("pollTime")
	again.AddInt("pollTime", min(relayedPoll.Milliseconds(), max(0, p.h.PollTime-time.Since(p.began).Milliseconds())))

	for began := time.Now(); ; {
		no := p.s.NotReady()
		if no == nil {
			p.refuseWith(reject.New(protocol.ResponsePollingTimeout, "no message yet"))
			return nil
		}
		if leader := svc.OtherLeader(); leader != "" && p.req.GetString(rpc.ExtRelayed) == "" {
			if resp, err := svc.Leader.Call(ctx, leader, again); err == nil {
				p.refund()
				p.conn.Reply(p.req, resp)
				return nil
			}
		}
		if time.Since(began) > rpc.LeaderWait || !run.Sleep(ctx, relayPause, nil) {
			p.refuseWith(no)
			return nil
		}
	}
}
