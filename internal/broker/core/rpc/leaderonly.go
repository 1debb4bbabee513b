package rpc

import (
	"fmt"
	"time"

	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// LeaderWait is the time without a leader after which a request is refused. Stock clients give up at 3 s.
const LeaderWait = 2 * time.Second

// Leading wraps a processor that only a leader may run, because it changes tables that other nodes follow. Its success counts
// only if this node has led throughout.
func (mux *Mux) Leading(f Processor) Processor {
	return func(c *remoting.Conn, req *codec.Command) *codec.Command {
		if !mux.lead.Leads() {
			no := mux.lead.NotLeading()
			no.Remark = "Can't modify topic or subscription group from slave broker, " +
				"please execute it from master broker. " + no.Remark
			return no.Answer(req)
		}
		if no := mux.lead.NotReady(); no != nil {
			return no.Answer(req)
		}
		term := mux.lead.Term()
		resp := f(c, req)
		if no := mux.lead.LostSince(term); no != nil && resp != nil && resp.Err() == nil {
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
	return func(c *remoting.Conn, req *codec.Command) *codec.Command {
		if req.GetString(extAnonymous) != "" && mux.Conf().Authentication {
			return codec.NewResponse(req, protocol.ResponseNoPermission,
				"access denied: the leader requires users, and this replica does not yet: send the request to the leader")
		}
		if req.GetString(ExtRelayed) != "" {
			return here(c, req)
		}

		again := req.Clone()
		if c := mux.Conf(); !c.Authentication && !c.FromNode(req) {
			again.Add(extAnonymous, "true")
		}
		leader := mux.lead.Role().OtherLeader()
		resp, ok := mux.relay(Forward{From: c, Req: again, Timeout: leaderChangeWait})
		if !ok { // this node leads, or the leader is gone or about to be replaced
			return here(c, req)
		}
		if resp == nil {
			return nil // the request was one-way
		}
		if resp.Code == int32(protocol.ResponseNoPermission) && mux.Conf().NodeCredentials == "" {
			return codec.NewResponse(req, protocol.ResponseNoPermission, fmt.Sprintf(
				"the master takes no changes from a slave without innerClientAuthenticationCredentials: "+
					"make the change there (-b %s), its slaves copy it", leader))
		}
		return codec.NewResponse(req, protocol.ResponseCode(resp.Code), string(resp.Remark))
	}
}

// Awaiting returns a processor that runs f through [Mux.AwaitLeader].
func (mux *Mux) Awaiting(f Processor) Processor {
	return func(c *remoting.Conn, req *codec.Command) *codec.Command {
		if !mux.lead.Leads() && !mux.lead.Forwards() && req.GetString(ExtRelayed) == "" {
			return f(c, req)
		}
		return mux.AwaitLeader(Forward{From: c, Req: req}, func() *codec.Command { return f(c, req) })
	}
}

// ByLeader returns a processor that answers with the leader's answer, and falls back to f.
func (mux *Mux) ByLeader(f Processor) Processor {
	return func(c *remoting.Conn, req *codec.Command) *codec.Command {
		if resp := mux.AskLeader(Forward{From: c, Req: req}); resp != nil {
			return resp
		}
		return f(c, req)
	}
}

// Once wraps a processor for a request that tools send to every broker in a route, merging the answers. A follower that
// is in the route under a name of its own answers by calling nothing; otherwise every result would appear three times.
func (mux *Mux) Once(f Processor, nothing func(x *Exchange) error) Processor {
	return func(c *remoting.Conn, req *codec.Command) *codec.Command {
		if mux.lead.InRoutes.Load() && mux.lead.Follows() {
			empty := Handle(func(x *Exchange, _ *NoHeader) error {
				return nothing(x)
			})
			return empty(c, req)
		}
		return f(c, req)
	}
}
