package rpc

import (
	"cmp"
	"context"
	"time"

	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// Forward is a request that a node which does not lead may pass to the leader.
type Forward struct {
	From    *remoting.Conn // of the client
	Req     *codec.Command
	Timeout time.Duration // for the leader's response; 0: LeaderWait
	// Cancel returns the request that ends the wait of this one at the leader, where it has the given opaque. It is sent
	// when nobody would get the response. nil: the request is served even if its client goes, as an acknowledgement must be.
	Cancel func(opaque int32) *codec.Command
}

// UserOf returns the user whose quotas apply to a request of this connection. Only a node may name another than its own.
func (cs *Conn) UserOf(req *codec.Command) string {
	sender := cs.Sender()
	if sender.Node {
		return req.GetString(codec.ExtForwardedUser)
	}
	return sender.User
}

// AskLeader passes a request to the leader of the group and returns the answer. It may block. It returns nil if this
// node must answer itself: it leads, does not forward, or has no leader.
func (mux *Mux) AskLeader(f Forward) *codec.Command {
	if !mux.lead.Forwards() {
		return nil
	}
	resp, _ := mux.relay(f)
	return resp
}

// relay passes a request to the leader, and reports whether it is settled. A one-way request has no response, and neither
// has one that was cancelled.
func (mux *Mux) relay(f Forward) (_ *codec.Command, ok bool) {
	leader := mux.lead.Role().OtherLeader()
	// A request makes one hop, and another if the lead has moved while it was on its way.
	if leader == "" || mux.lead.Leads() || f.Req.GetString(ExtRelayed) != "" && !mux.lead.Yielded() {
		return nil, false
	}
	ctx, cancel := context.WithTimeout(mux.Tasks.Context(), cmp.Or(f.Timeout, LeaderWait))
	defer cancel()

	// This node signs the request, so the leader takes its word for the user: what the client has put there must go.
	again := f.Req.Clone()
	again.Remove(codec.ExtForwardedUser)
	if user := StateOf(f.From).UserOf(f.Req); user != "" {
		again.Add(codec.ExtForwardedUser, user)
	}
	again.Remove(ExtRelayed)
	again.Add(ExtRelayed, "true")

	switch {
	case again.IsOneway():
		return nil, mux.Leader.Oneway(ctx, leader, again) == nil
	case f.Cancel != nil:
		return mux.relayForWaiting(ctx, leader, again, f)
	}
	resp, err := mux.Leader.Call(ctx, leader, again)
	return resp, err == nil
}

// relayForWaiting is relay for as long as the client is there. All clients share the connection to the leader, which therefore
// cannot see that one of them has gone.
func (mux *Mux) relayForWaiting(ctx context.Context, leader string, req *codec.Command, f Forward) (_ *codec.Command, ok bool) {
	link, err := mux.Leader.Conn(ctx, leader)
	if gone := isClosed(f.From); err != nil || gone {
		return nil, gone
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	mux.Tasks.TryGo("watch client", func(context.Context) error {
		select {
		case <-f.From.Done():
			cancel()
		case <-ctx.Done():
		}
		return nil
	})
	resp, err := link.Call(ctx, req)
	if err != nil {
		_ = link.Oneway(f.Cancel(req.Opaque)) // a link that is closed has ended the wait too
	}
	return resp, err == nil || isClosed(f.From)
}

func isClosed(c *remoting.Conn) bool {
	select {
	case <-c.Done():
		return true
	default:
		return false
	}
}

// AwaitLeader serves a request that Apache's clients do not repeat. It calls here on the leader, and passes the request on
// elsewhere. While the lead moves it waits. Without a leader here has to reject it.
// The request must be safe to serve twice.
func (mux *Mux) AwaitLeader(f Forward, here func() *codec.Command) *codec.Command {
	var resp *codec.Command
	served := false
	began := time.Now()
	mux.lead.Await(mux.Tasks.Context(), func() bool {
		if mux.lead.Settled() {
			resp = here()
			served = !mux.lostLead(resp)
		} else {
			resp, served = mux.relay(f)
		}
		// A former leader may pass a request on before this node has taken up its role.
		moves := mux.lead.Leads() || mux.lead.Forwards() || f.Req.GetString(ExtRelayed) != ""
		return served || !moves || mux.lead.CutOff() || time.Since(began) >= LeaderWait
	})
	if !served {
		return here()
	}
	return resp
}

// lostLead reports whether a response is due to a hand-over that began while the request was served.
func (mux *Mux) lostLead(resp *codec.Command) bool {
	if resp == nil {
		return false
	}
	code := protocol.ResponseCode(resp.Code)
	return code == protocol.ResponseSlaveNotAvailable || code == protocol.ResponseServiceNotAvailable && !mux.lead.Settled()
}
