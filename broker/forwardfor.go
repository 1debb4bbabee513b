package broker

import (
	"fmt"
	"net/netip"

	"rmq/auth"
	"rmq/remoting"
	"rmq/remoting/protocol"
)

// forwardFor answers FORWARD_FOR, with which the gRPC port of another broker begins the connection of one of its
// clients. It runs on the reader.
//
// With the credentials of the nodes, the connection counts as that client's from here on. Without them anybody could
// claim any address, so the claim only restricts: policies must allow the client's address and the sender's.
func (b *Broker) forwardFor(c *remoting.Conn, req *protocol.Command) *protocol.Command {
	text := req.GetString(protocol.ExtForwardedFor)
	client, err := netip.ParseAddrPort(text)
	if err != nil {
		remark := fmt.Sprintf("%s is %.80q, use the client's IP:PORT", protocol.ExtForwardedFor, text)
		return refuse(protocol.ResponseInvalidParameter, remark).answer(req)
	}

	cs := c.State().(*connState)
	if !b.conf().FromNode(req) {
		cs.user.Claimed = client.Addr()
		cs.claimed.Store(&client)
		return protocol.NewResponse(req, protocol.ResponseSuccess, "")
	}
	if err := c.ForwardFor(client); err != nil {
		return refuse(protocol.ResponseSystemBusy, err.Error()).answer(req)
	}
	cs.peer = client
	cs.user.From = client.Addr()
	return protocol.NewResponse(req, protocol.ResponseSuccess, "")
}

// grants reports whether a registered client may do one of the actions with a topic, from each of its addresses.
func (b *Broker) grants(ch *clientChannel, topic []byte, oneOf auth.Actions) bool {
	guard := &b.Users.guard
	if c, ok := ch.Conn.(*remoting.Conn); ok {
		claimed := c.State().(*connState).claimed.Load()
		if claimed != nil && !guard.Grants(ch.User, claimed.Addr(), topic, oneOf) {
			return false
		}
	}
	return guard.Grants(ch.User, ch.Conn.RemoteAddr().Addr(), topic, oneOf)
}
