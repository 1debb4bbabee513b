package rpc

import (
	"context"
	"fmt"
	"time"

	"rmq/broker/internal/node"
	"rmq/broker/internal/reject"
	"rmq/internal/base/run"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
	"rmq/replication"
)

// LeaderWait is the time without a leader after which a request is refused. Stock clients give up at 3 s.
const LeaderWait = 2 * time.Second

// Leading wraps a processor that only a leader may run, because it changes tables that other nodes follow.
func (mux *Mux) Leading(f Processor) Processor {
	return func(c *remoting.Conn, req *protocol.Command) *protocol.Command {
		if !mux.Leads() {
			no := mux.NotLeading()
			no.Remark = "Can't modify topic or subscription group from slave broker, " +
				"please execute it from master broker. " + no.Remark
			return no.Answer(req)
		}
		resp := f(c, req)
		// A node that has stopped leading meanwhile saves nothing, and reports no error.
		if resp != nil && resp.Err() == nil && !mux.Leads() {
			no := mux.NotLeading()
			no.Remark = reject.UnknownOutcome + no.Remark
			return no.Answer(req)
		}
		return resp
	}
}

// ExtRelayed marks a request that another node has handed on.
const ExtRelayed = "relayed"

// extAnonymous marks one whose sender that node has not authenticated. The signature of the node must not vouch for it.
const extAnonymous = "rmqAnonymous"

// leaderChangeWait bounds the wait for the leader to make a change.
const leaderChangeWait = 3 * time.Second

// Relayed is like leading, for requests that tools send to every node of a name: a follower passes them to the leader.
func (mux *Mux) Relayed(f Processor) Processor {
	here := mux.Leading(f)
	return func(c *remoting.Conn, req *protocol.Command) *protocol.Command {
		st := mux.Role()
		hasLeader := st.Role == replication.Follower && st.Client != ""
		alreadyRelayed := req.GetString(ExtRelayed) != ""
		if req.GetString(extAnonymous) != "" && mux.Conf().Authentication {
			return protocol.NewResponse(req, protocol.ResponseNoPermission,
				"access denied: the leader requires users, and this replica does not yet: send the request to the leader")
		}
		if mux.Leads() || !hasLeader || alreadyRelayed {
			return here(c, req)
		}

		ctx, cancel := context.WithTimeout(context.Background(), leaderChangeWait)
		defer cancel()
		again := req.Clone()
		again.Add(ExtRelayed, "true")
		if c := mux.Conf(); !c.Authentication && !c.FromNode(req) {
			again.Add(extAnonymous, "true")
		}
		resp, err := mux.Peers.Call(ctx, st.Client, again)
		if err != nil { // the leader is gone, or about to be replaced
			return here(c, req)
		}
		if resp.Code == int32(protocol.ResponseNoPermission) && mux.Conf().NodeCredentials == "" {
			return protocol.NewResponse(req, protocol.ResponseNoPermission, fmt.Sprintf(
				"the master takes no changes from a slave without innerClientAuthenticationCredentials: "+
					"make the change there (-b %s), its slaves copy it", st.Client))
		}
		return protocol.NewResponse(req, protocol.ResponseCode(resp.Code), string(resp.Remark))
	}
}

// AskLeader passes a request to the leader of the group and returns the answer. It may block. It returns nil if this
// node must answer itself: it leads, does not forward, or has no leader.
func (mux *Mux) AskLeader(req *protocol.Command) *protocol.Command {
	if !mux.Forwards() {
		return nil
	}
	resp, _ := mux.relay(req, LeaderWait)
	return resp
}

// relay passes a request to the leader, and reports whether that node has taken it. A one-way request has no response.
func (mux *Mux) relay(req *protocol.Command, timeout time.Duration) (_ *protocol.Command, ok bool) {
	leader := node.OtherLeader(mux.Role())
	// A request makes one hop, and another if the lead has moved while it was on its way.
	if leader == "" || mux.Leads() || req.GetString(ExtRelayed) != "" && !mux.Yielded() {
		return nil, false
	}
	ctx, cancel := context.WithTimeout(mux.Tasks.Context(), timeout)
	defer cancel()
	again := req.Clone()
	again.Remove(ExtRelayed)
	again.Add(ExtRelayed, "true")
	if req.IsOneway() {
		return nil, mux.Leader.Oneway(ctx, leader, again) == nil
	}
	resp, err := mux.Leader.Call(ctx, leader, again)
	return resp, err == nil
}

// LeaderPoll is the time between two checks by a request that waits for a leader.
const LeaderPoll = 5 * time.Millisecond

// AwaitLeader serves a request that Apache's clients do not repeat. It calls here on the leader, and passes the request on
// elsewhere, where it may take up to timeout. While the lead moves it waits. Without a leader here has to reject it.
// The request must be safe to serve twice.
func (mux *Mux) AwaitLeader(req *protocol.Command, timeout time.Duration, here func() *protocol.Command) *protocol.Command {
	for began := time.Now(); ; {
		if mux.Settled() {
			if resp := here(); !mux.lostLead(resp) {
				return resp
			}
		} else if resp, ok := mux.relay(req, timeout); ok {
			return resp
		}
		// A former leader may pass a request on before this node has taken up its role.
		moves := mux.Leads() || mux.Forwards() || req.GetString(ExtRelayed) != ""
		patient := moves && !mux.CutOff() && time.Since(began) < LeaderWait
		if !patient || !run.Sleep(mux.Tasks.Context(), LeaderPoll, nil) {
			return here()
		}
	}
}

// lostLead reports whether a response is due to a hand-over that began while the request was served.
func (mux *Mux) lostLead(resp *protocol.Command) bool {
	if resp == nil {
		return false
	}
	code := protocol.ResponseCode(resp.Code)
	return code == protocol.ResponseSlaveNotAvailable || code == protocol.ResponseServiceNotAvailable && !mux.Settled()
}

// Awaiting returns a processor that runs f through [Mux.AwaitLeader].
func (mux *Mux) Awaiting(f Processor) Processor {
	return func(c *remoting.Conn, req *protocol.Command) *protocol.Command {
		if !mux.Leads() && !mux.Forwards() && req.GetString(ExtRelayed) == "" {
			return f(c, req)
		}
		return mux.AwaitLeader(req, LeaderWait, func() *protocol.Command { return f(c, req) })
	}
}

// ByLeader returns a processor that answers with the leader's answer, and falls back to f.
func (mux *Mux) ByLeader(f Processor) Processor {
	return func(c *remoting.Conn, req *protocol.Command) *protocol.Command {
		if resp := mux.AskLeader(req); resp != nil {
			return resp
		}
		return f(c, req)
	}
}

// Once wraps a processor for a request that tools send to every broker in a route, merging the answers. A follower that
// is in the route under a name of its own answers by calling nothing; otherwise every result would appear three times.
func (mux *Mux) Once(f Processor, nothing func(x *Exchange) error) Processor {
	return func(c *remoting.Conn, req *protocol.Command) *protocol.Command {
		if mux.InRoutes.Load() && mux.LeaderAnswers() {
			empty := Handle(func(x *Exchange, _ *NoHeader) error {
				return nothing(x)
			})
			return empty(c, req)
		}
		return f(c, req)
	}
}
