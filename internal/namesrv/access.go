package namesrv

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"

	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// denies returns the reason why the peer of c may not send req, which needs right. It returns nil if the peer may.
func (n *NameServer) denies(c *remoting.Conn, right *acl.Right, req *codec.Command) *acl.Refusal {
	if isExternal(c) {
		return n.deniesExternal(c, right, req)
	}
	cfg := n.settings.Load().Get()
	if no := n.deniesAddress(c, cfg, right, req); no != nil {
		return no
	}
	switch {
	case right.ForNodes():
		return cfg.CheckNode(req, n.nonce(c))
	case codec.RequestCode(req.Code) == codec.RequestGetRouteInfoByTopic && !n.users.Required():
		return nil // the fast path: most requests are for routes
	}

	user := &c.State().(*session).user
	no := n.users.guard.Check(user, right, req, false)
	if no != nil || user.Rules() != nil {
		return no
	}

	// No users are required, so the peer's address decides.
	admins := acl.AnonymousAdmins{From: cfg.AnonymousAdminFrom}
	keys, _ := cfg.NodeConfig.Keys() // the review has checked them
	switch {
	case keys.Requires():
		admins.Nodes = n.brokers
	case slices.Contains(ofRoutes, codec.RequestCode(req.Code)):
		admins.Nodes = n.routes.owners
	}
	no = admins.Check(right, req, c.RemoteAddr().Addr())
	if no != nil && keys.Requires() && cfg.CheckNode(req, n.nonce(c)) == nil {
		return nil // a node may send everything, as where users are required
	}
	return no
}

// ofRoutes lists the changes that tools may request from the host of a master, or of a member of a raft group, that
// has shown no credentials. Its registration changes routes already. It gains no access to the users or the
// configuration, and a slave gains nothing.
var ofRoutes = []codec.RequestCode{
	codec.RequestRegisterTopicInNameServer,
	codec.RequestDeleteTopicInNameServer,
	codec.RequestWipeWritePermOfBroker,
	codec.RequestAddWritePermOfBroker,
	codec.RequestPutKVConfig,
	codec.RequestDeleteKVConfig,
}

// brokers returns the addresses of the registered brokers, on whose hosts tools run.
func (n *NameServer) brokers() (addrs []string) {
	for _, b := range n.routes.ClusterInfo().BrokerAddrTable {
		addrs = slices.AppendSeq(addrs, maps.Values(b.BrokerAddrs))
	}
	return addrs
}

// nonce returns a value that differs for each connection, and after each start.
func (n *NameServer) nonce(c *remoting.Conn) string {
	sum := sha256.Sum256(fmt.Appendf(n.seed[:], " %d", c.ID()))
	return hex.EncodeToString(sum[:16])
}

// answerNonce answers GET_NONCE. A broker signs the nonce with its requests, which binds them to this connection.
func (n *NameServer) answerNonce(c *remoting.Conn, req *codec.Command) *codec.Command {
	resp := codec.NewResponse(req, protocol.ResponseSuccess, "")
	resp.Add("nonce", n.nonce(c))
	return resp
}
