package cluster

import (
	"context"

	"rmq/internal/server/witness"
)

// Failover fetches the state of automatic failover at a broker.
func (c *Cluster) Failover(ctx context.Context, n *Node) (witness.State, error) {
	table, err := RuntimeInfo(ctx, c.client, n.Addr)
	return witness.StateOf(table), err
}
