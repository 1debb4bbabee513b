package broker

import (
	"rmq/broker/internal/node"
)

// trustedNodes returns the client addresses of the other nodes whose hosts count as part of the cluster:
//
//   - the leader, which decides what the tables of this node contain anyway;
//   - the members, which the configuration names;
//   - slaves, but only if they had to prove the credentials of the nodes. Without those any host can attach.
func (b *Broker) trustedNodes() []string {
	st := b.node.Store.Status()
	keys, _ := b.node.Conf().Keys() // the review has checked them
	if !st.Mode.Properties().HasMembers() && !keys.Requires() {
		st.Peers = nil
	}
	return node.ClientAddrs(&st)
}
