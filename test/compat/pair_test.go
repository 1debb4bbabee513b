package compat

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/server/witness"
	"rmq/remoting/protocol"
)

// awaitPhase waits until a node with automatic failover is in a phase of [witness.State].
func (c *cluster) awaitPhase(name, phase string) {
	c.t.Helper()
	c.eventually(name+" has the state "+phase, func() bool {
		info, err := c.client.Admin().RuntimeInfo(c.t.Context(), c.addr(name))
		return err == nil && witness.StateOf(info).Phase == phase
	})
}

// checkWaits checks that none of these nodes leads without its partner, which may have more messages.
func checkWaits(t *testing.T, sample string, names ...string) {
	t.Helper()
	dir, want := unpack(t, sample)
	c := want.newCluster(t, dir)
	for _, name := range names {
		c.start(name)
		c.awaitPhase(name, witness.Waiting)
		require.Nil(t, c.Lead())
		require.False(t, c.nodes[name].Broker().IsMaster())
		require.Contains(t, c.nodes[name].Broker().Replication().Why, "partner", name)
		c.stop(name)
	}
}

// checkPaired checks that two partners choose a master without an operator.
func (e *expected) checkPaired(t *testing.T, dir string) {
	t.Helper()
	c := e.newCluster(t, dir)
	c.start("master", "slave")
	leader := c.awaitLeader()
	c.checkLeads(leader)
	partners := map[string]string{"master": "slave", "slave": "master"}
	c.checkTakesOver(partners[leader], leader)
}

// checkAlone checks that the node that was alone leads again, whatever its brokerRole, and that its partner follows it.
func (e *expected) checkAlone(t *testing.T, dir, survivor, partner string) {
	t.Helper()
	c := e.newCluster(t, dir)
	c.start(survivor)
	c.checkLeads(survivor)
	c.start(partner)
	c.checkTakesOver(partner, survivor)
}

// checkTakesOver stops the leader once it has a partner, which must then lead with all that the sample holds.
func (c *cluster) checkTakesOver(partner, leader string) {
	c.t.Helper()
	c.awaitPhase(leader, witness.Master)
	c.awaitPhase(partner, witness.Slave)
	c.stop(leader)
	c.checkLeads(partner)
	c.checkFeatures()
}

// checkRetired checks that a broker stays retired over restarts and a promotion, until addWritePerm.
func (e *expected) checkRetired(t *testing.T, dir string) {
	t.Helper()
	// Each start has a new name server, so only the broker can have kept the state.
	run := func(name string, perm int, then func(c *cluster)) {
		c := e.newCluster(t, dir)
		c.start(name)
		if name == "slave" {
			_, err := c.client.Admin().Promote(t.Context(), c.addr(name), true)
			require.NoError(t, err)
		}
		c.checkLeads(name)
		route, err := c.client.Admin().Route(t.Context(), "Orders")
		require.NoError(t, err)
		require.EqualValues(t, perm, route.QueueDatas[0].Perm, "the permission in the route of the %s", name)
		if then != nil {
			then(c)
		}
		c.stop(name)
	}
	run("slave", protocol.PermRead, nil)
	run("master", protocol.PermRead, nil)
	run("master", protocol.PermRead, func(c *cluster) {
		_, err := c.client.Admin().AddWritePerm(t.Context(), "Sample")
		require.NoError(t, err)
	})
	run("master", protocol.PermRead|protocol.PermWrite, nil)
}
