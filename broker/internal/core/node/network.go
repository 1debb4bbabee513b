package node

import (
	"cmp"
	"context"
	"net"
	"net/netip"

	"rmq/internal/server/reach"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// ListenAt opens a port of this broker.
func (n *Node) ListenAt(ctx context.Context, addr string) (net.Listener, error) {
	if n.Env.Listen != nil {
		return n.Env.Listen(ctx, addr)
	}
	lc := net.ListenConfig{KeepAlive: -1}
	return lc.Listen(ctx, "tcp", addr)
}

// Dialer returns the dialer for the client ports of other nodes; nil means TCP.
func (n *Node) Dialer() remoting.Dialer {
	if n.Env.Listen == nil {
		return nil
	}
	return &dialer{n.Env.Dial}
}

// dialer adapts Options.Dial to [remoting.Dialer].
type dialer struct {
	dial func(ctx context.Context, addr string) (net.Conn, error)
}

// DialContext implements [remoting.Dialer].
func (d *dialer) DialContext(ctx context.Context, _, addr string) (net.Conn, error) {
	return d.dial(ctx, addr)
}

// AskRoute gets a route from the name servers. It is empty if they have none.
func (n *Node) AskRoute(ctx context.Context, topic string) (route protocol.TopicRouteData, err error) {
	yes := true
	req := protocol.NewRequest(protocol.RequestGetRouteInfoByTopic)
	protocol.EncodeExt(req, protocol.GetRouteInfoHeader{
		Topic:                  topic,
		AcceptStandardJSONOnly: &yes,
	})
	for _, addr := range n.Conf().NamesrvAddr {
		resp, failure := n.Peers.Call(ctx, addr, req.Clone())
		switch {
		case failure != nil:
			err = cmp.Or(err, failure)
			continue
		case resp.Code == int32(protocol.ResponseTopicNotExist):
			return route, nil
		case resp.Err() != nil:
			return route, resp.Err()
		}
		err = protocol.DecodeBody(resp.Body, &route)
		return route, err
	}
	return route, err
}

// AdmitHost returns an error unless an address is served without a user or the node secret. This node's leader is, and so are
// the members of its raft group.
func (n *Node) AdmitHost(from netip.Addr) error {
	if !from.IsValid() {
		return nil
	}
	var nodes []string
	if n.Serving.Load() && !reach.IsPrivate(from) {
		st := n.Store.Status()
		if !st.Mode.Properties().HasMembers() {
			st.Peers = nil // a slave was admitted when it attached, and may not be now
		}
		nodes = ClientAddrs(&st)
	}
	return n.Conf().Audience(nodes...).Check(from)
}
