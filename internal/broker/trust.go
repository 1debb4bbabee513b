package broker

import (
	"cmp"
	"net/netip"

	"rmq/internal/broker/core/conf"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
)

// trustedNodes returns the client addresses of the other nodes whose hosts count as part of the cluster:
//
//   - the leader, which decides what the tables of this node contain anyway;
//   - the members, which the configuration names;
//   - slaves, but only if they had to prove the credentials of the nodes. Without those any host can attach.
func (b *Broker) trustedNodes() []string {
	keys, _ := b.env.Conf().Keys() // the review has checked them
	return b.lead.NodeAddrs(keys.Requires())
}

// Admit returns an error if a client at this address is not served: no users are required, and it is not in a private network, nor
// named in the configuration. A front end calls it for each of its clients.
func (b *Broker) Admit(from netip.Addr) error {
	if from.IsLoopback() || b.env.Conf().Authentication {
		return nil
	}
	return b.lead.AdmitHost(from)
}

// deniesAddress checks the address of a connection, and of the client that it forwards for.
func (b *Broker) deniesAddress(cs *rpc.Conn, c *conf.Config, req *codec.Command) *acl.Refusal {
	claimed := cs.ClaimedAddr()
	judged := rpc.Judged{Conf: c, Peer: cs.Peer.Addr(), Claimed: claimed}
	if cs.Admitted == judged {
		return nil
	}
	err := cmp.Or(b.Admit(judged.Peer), b.Admit(claimed))
	if err == nil {
		cs.Admitted = judged
	}
	if err == nil || c.FromNode(req) {
		return nil
	}
	return &acl.Refusal{Remark: err.Error(), Why: err.Error()}
}
