package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/server/health"
)

// Proves that --forget reaches the master of a slave too, with an id in place of an address that may be external.
func TestForgetReachesMaster(t *testing.T) {
	nodes := []health.Node{
		{Addr: "ns:1", Role: health.NameServer, Responds: true},
		{Addr: "master:1", Responds: true, Conditions: []health.Condition{{Kind: health.ReplicaMissing}}},
		{Addr: "slave:1", Replica: "a:1"},
		{Addr: "other:1", Responds: true},
	}
	require.Equal(t, []forgetRequest{{"ns:1", "slave:1"}, {"master:1", "a:1"}}, forgetRequests(nodes, "slave:1"))
	require.Equal(t, []forgetRequest{{"ns:1", "a"}, {"master:1", "a"}}, forgetRequests(nodes, "a"))
}
