package wire

import (
	"context"
	"fmt"

	"rmq/internal/bench/harness"
	"rmq/internal/lab/cluster"
	"rmq/internal/replica/status"
	"rmq/internal/server/witness"
)

// addLeader adds the lag of a leader to r, and its partner under automatic failover, from its runtime information.
func addLeader(r *harness.Replicas, master string, table map[string]string) {
	if s := witness.StateOf(table); s.Phase != "" {
		r.Unpaired = r.Unpaired || s.Partner == ""
		r.Pairing += fmt.Sprint(master, "/", s.Changes)
	}
	status, _, _ := status.ParseInfo(table)
	r.Unflushed = max(r.Unflushed, status.Written-status.Durable)
	for _, p := range status.Peers {
		r.LagBytes = max(r.LagBytes, p.LagBytes)
	}
}

// externalPairing returns the state of replication at the masters of a running cluster; nil unless all respond.
func (s *session) externalPairing() *harness.Replicas {
	ctx, cancel := context.WithTimeout(context.Background(), countTimeout)
	defer cancel()
	r := &harness.Replicas{}
	for _, addr := range s.cluster.brokers {
		table, err := cluster.RuntimeInfo(ctx, s.client, addr)
		if err != nil {
			return nil
		}
		addLeader(r, addr, table)
	}
	return r
}
