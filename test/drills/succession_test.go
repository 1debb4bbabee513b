//go:build drills

package drills

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/internal/lab/labtest"
	"rmq/internal/server/witness"
	"rmq/replication/modes"
)

// succession is a topology whose leader is killed again and again.
type succession struct {
	cl     *client.Client
	nodes  []*node
	leader func() *node
	goOn   func(dead *node) // another node leads, if there is one, and the dead one is back
}

// topology starts brokers with some flags.
type topology func(t *testing.T, flags ...string) *succession

// topologies has one for each replication mode.
var topologies = map[string]topology{
	modes.None:         alone,
	modes.Async:        lagging,
	modes.Sync:         pair,
	modes.Raft:         three,
	modes.SyncFailover: partners,
}

// inEachMode runs a test in all modes of the registry side by side, or in those of the short form.
func inEachMode(t *testing.T, short []string, test func(*testing.T, topology)) {
	t.Parallel()
	for _, mode := range modes.Names() {
		if labtest.Full() || slices.Contains(short, mode) {
			t.Run(mode, func(t *testing.T) {
				t.Parallel()
				test(t, topologies[mode])
			})
		}
	}
}

// startPair starts the first master and slave of a directory of conf/.
func startPair(t *testing.T, dir string, flags ...string) *deployment {
	c := newCluster(t, 1, []string{"conf/" + dir + "/broker-a.properties", "conf/" + dir + "/broker-a-s.properties"}, flags...)
	c.start(t)
	return c
}

// lagging is an asynchronous master. It leads again after its start, because a promotion may lose messages.
func lagging(t *testing.T, flags ...string) *succession {
	c := startPair(t, "2m-2s-async", flags...)
	cl := c.connect(t)
	return &succession{cl, c.brokers, func() *node { return awaitLeads(t, cl, c.brokers, nil) }, func(dead *node) {
		dead.start(t)
		awaitLeads(t, cl, c.brokers, nil)
	}}
}

// partners is a master whose slave takes over by itself.
func partners(t *testing.T, flags ...string) *succession {
	c := startPair(t, "failover", flags...)
	cl := c.connect(t)
	leader := func() *node {
		labtest.Eventually(t, time.Minute, "the nodes have paired", func() bool { return paired(t, cl, c.brokers) })
		return awaitLeads(t, cl, c.brokers, nil)
	}
	return &succession{cl, c.brokers, leader, func(dead *node) {
		awaitLeads(t, cl, c.brokers, dead)
		dead.start(t)
	}}
}

// paired reports whether either node of a pair with automatic failover could replace the other.
func paired(t testing.TB, cl *client.Client, nodes []*node) bool {
	return !slices.ContainsFunc(nodes, func(n *node) bool {
		info, err := cl.Admin().RuntimeInfo(t.Context(), n.addr())
		s := witness.StateOf(info)
		return err != nil || s.Partner == "" || s.Witness == ""
	})
}

// alone is one broker, which leads again after its start.
func alone(t *testing.T, flags ...string) *succession {
	c := newCluster(t, 1, []string{"conf/single/broker.conf"}, flags...)
	c.start(t)
	return &succession{c.connect(t), c.brokers, func() *node { return c.brokers[0] }, func(dead *node) { dead.start(t) }}
}

// three is a group, which elects the next leader.
func three(t *testing.T, flags ...string) *succession {
	_, nodes, cl := startGroup(t, 1, flags...)
	return &succession{cl, nodes, func() *node { return awaitLeads(t, cl, nodes, nil) }, func(dead *node) {
		next := awaitLeads(t, cl, nodes, dead)
		dead.start(t)
		caughtUpWithin(t, next, dead)
	}}
}

// pair is a master whose slave is promoted, in turn.
func pair(t *testing.T, flags ...string) *succession {
	c := startPair(t, "2m-2s-sync", flags...)
	master, slave := c.brokers[0], c.brokers[1]
	follows := func() {
		labtest.Eventually(t, time.Minute, "the slave follows", func() bool { return master.hasReplica(t) })
	}
	follows()
	cl := c.connect(t)
	return &succession{cl, c.brokers, func() *node { return master }, func(dead *node) {
		_, err := cl.Admin().Promote(t.Context(), slave.addr(), true)
		require.NoError(t, err)
		master, slave = slave, dead
		slave.start(t)
		follows()
	}}
}
