package broker

import (
	"slices"
	"time"

	"rmq/internal/broker/core/metrics"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/broker/core/slave"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

var descDenied = metrics.Desc("rmq_access_denied_total", "Requests whose senders may not send them.")

// Opened implements remoting.Handler.
func (b *Broker) Opened(c *remoting.Conn) {
	b.mux.Open(c)
}

// Serve implements remoting.Handler.
func (b *Broker) Serve(c *remoting.Conn, req *codec.Command) {
	if b.ending.begun.Load() {
		b.refuseEnding(c, req)
		return
	}

	cs := rpc.StateOf(c)
	r := b.mux.RouteOf(cs, req)
	if r == nil {
		return
	}

	conf := b.env.Conf()
	if no := b.deniesAddress(cs, conf, req); no != nil {
		b.deny(cs, req, no)
		return
	}
	cs.User.From = cs.Source(conf)
	no := b.meta.Users.Guard.Check(&cs.User, &r.Right, req, r.Hot != nil)
	if no != nil && cs.User.Rules() != b.meta.OwnGuard().Rules() {
		var why error
		if no, why = b.checkSuspended(cs, r, req); why != nil {
			rpc.Reply(c, req, reject.New(protocol.ResponseServiceNotAvailable, reject.NotAvailable+why.Error()))
			return
		}
	}
	if no == nil && r.Family == rpc.FamilyAdmin {
		no = b.denies(cs, &r.Right, req)
	}
	if no != nil && !b.asStockSlave(cs, req) {
		b.deny(cs, req, no)
		return
	}

	// A request that passed only because it came from an Apache slave does not set the connection's identity.
	switch name := cs.User.User(); {
	case name == "" || no != nil:
	case cs.User.Node():
		c.SetNode()
		cs.SetSender(rpc.Sender{Node: true})
	default:
		c.SetUser(name)
		cs.SetSender(rpc.Sender{User: name})
	}

	b.mux.Dispatch(cs, r, req)
}

// diagnoses are the requests that a suspended node serves, by the users that it has. They give no messages.
var diagnoses = []codec.RequestCode{
	codec.RequestGetHealth,
	codec.RequestGetBrokerRuntimeInfo,
	codec.RequestGetBrokerConfig,
	codec.RequestGetBrokerHAStatus,
	codec.RequestGetBrokerEpochCache,
	codec.RequestPromoteReplica, // it has a check of its own
}

// checkSuspended checks a request again that was rejected during a suspension. why is set if it is still not served.
func (b *Broker) checkSuspended(cs *rpc.Conn, r *rpc.Route, req *codec.Command) (no *acl.Refusal, why error) {
	code := codec.RequestCode(req.Code)
	own := b.meta.OwnGuard()
	mends := code == codec.RequestUpdateBrokerConfig && b.reconfig.MayMend(req)
	if (mends || slices.Contains(diagnoses, code)) && own.Check(&cs.User, &r.Right, req, false) == nil {
		return nil, nil
	}
	if why := b.meta.Users.Suspended(); why != nil {
		return nil, why
	}
	return b.meta.Users.Guard.Check(&cs.User, &r.Right, req, r.Hot != nil), nil
}

// denies checks a request of tools or other nodes while authentication is off. It returns nil if the request may pass.
func (b *Broker) denies(cs *rpc.Conn, right *acl.Right, req *codec.Command) *acl.Refusal {
	c := b.env.Conf()
	if c.Authentication {
		return nil
	}
	if right.ForNodes() {
		return c.CheckNode(req, "")
	}
	admins := acl.AnonymousAdmins{From: c.AnonymousAdminFrom, Nodes: b.trustedNodes}
	no := admins.Check(right, req, cs.User.From)
	if no != nil && c.FromNode(req) {
		return nil // a node may send everything, as where users are required
	}
	return no
}

// asStockSlave reports whether req is a request for a master's tables from an address in haStockPeers. Apache's slaves
// of 4.x do not sign their requests.
func (b *Broker) asStockSlave(cs *rpc.Conn, req *codec.Command) bool {
	from := cs.User.From
	return slave.AsksForTable(req) && from != acl.Hidden && b.env.TLS.ApacheAt(from)
}

// deny refuses a request whose sender may not send it.
func (b *Broker) deny(cs *rpc.Conn, req *codec.Command, no *acl.Refusal) {
	b.denied.Add(1)
	if b.denials.Due(cs.Peer.Addr().String() + no.Remark) {
		b.env.Log.Warn("access denied",
			"request", codec.RequestCode(req.Code), "peer", cs.Peer, "why", no.Why)
	}
	rpc.Reply(cs.Wire, req, reject.New(protocol.ResponseNoPermission, no.Remark))
}

// Drained implements remoting.Handler: it submits the gathered sends to the store.
func (b *Broker) Drained(c *remoting.Conn) {
	b.produce.Drained(rpc.StateOf(c))
}

// Closed implements remoting.Handler: held pulls are dropped, and the client leaves its groups. Sends that were handed
// to the store are still stored.
func (b *Broker) Closed(c *remoting.Conn, err error) {
	cs := rpc.StateOf(c)
	b.produce.Drained(cs)
	b.mux.Forget(cs)
	for _, f := range b.features {
		f.Disconnect(cs)
	}
	b.env.Log.Debug("connection closed", "peer", cs.Peer, "cause", err)
}

// sweepPeriod is the time between two checks of the deadlines.
const sweepPeriod = 100 * time.Millisecond
