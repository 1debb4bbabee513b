package broker

import (
	"context"

	"rmq/replication"
)

// trustedNodes returns the client addresses of the other nodes whose hosts count as part of the cluster:
//
//   - the leader, which decides what the tables of this node contain anyway;
//   - the members of a raft group, which the configuration names;
//   - slaves, but only if they had to prove the credentials of the nodes. Without those any host can attach.
func (b *Broker) trustedNodes() []string {
	st := b.store.Status()
	keys, _ := b.conf().Keys() // the review has checked them
	if st.Mode != replication.Raft && !keys.Requires() {
		st.Peers = nil
	}
	return clientAddrs(&st)
}

// usersDigest implements ha.Options.Users.
func (b *Broker) usersDigest(ctx context.Context) (string, error) {
	select {
	case <-b.loaded:
	default:
		select {
		case <-b.loaded:
		case <-ctx.Done():
			return "", context.Cause(ctx)
		}
	}
	return b.Users.Table().Digest(), nil
}
