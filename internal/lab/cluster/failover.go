package cluster

import (
	"context"
	"fmt"

	"rmq/internal/witness"
)

// Failover fetches the state of automatic failover at a broker.
func (c *Cluster) Failover(ctx context.Context, n *Node) (witness.State, error) {
	table, err := RuntimeInfo(ctx, c.client, n.Addr)
	return witness.StateOf(table), err
}

// paired reports whether either node of a pair with automatic failover could replace the other. It is true in other modes.
func (c *Cluster) paired(ctx context.Context) (ok bool, why string) {
	if mode := c.Spec.Mode(); !mode.HasSlaves() || !mode.FailsOver() {
		return true, ""
	}
	for _, n := range c.Nodes {
		s, err := c.Failover(ctx, n)
		if err != nil {
			return false, err.Error()
		}
		if s.Partner == "" || s.Witness == "" {
			return false, fmt.Sprintf("%s lacks a partner or a witness: %+v", n.ID, s)
		}
	}
	return true, ""
}
