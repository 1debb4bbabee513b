//go:build drills

package failover

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/cluster"
	"rmq/internal/lab/labtest"
	"rmq/internal/server/health"
	"rmq/internal/wire/codec"
	"rmq/replication/modes"
)

// setFailover turns automatic failover on or off in the running pair, at the slave first.
func (p *pair) setFailover(on bool) {
	p.t.Helper()
	master := p.master()
	for _, n := range []*cluster.Node{p.other(master), master} {
		out, err := programs.Admin(p.t.Context(), "updateBrokerConfig", "-b", n.Addr, "-k", "enableControllerMode", "-v", fmt.Sprint(on))
		require.NoError(p.t, err, out)
	}
	p.Spec.Repl = modes.Sync
	if on {
		p.Spec.Repl = modes.SyncFailover
	}
	for _, n := range p.Nodes {
		labtest.Eventually(p.t, patience, n.ID+" runs as "+p.Spec.Repl, func() bool {
			s, _, ok := p.Status(p.t.Context(), n)
			return ok && s.Mode.String() == p.Spec.Repl
		})
	}
	p.awaitInSync()
	p.awaitAcks(master.Addr)
}

// roll restarts the slave and then the master with other programs.
func (p *pair) roll(to cluster.Programs) {
	p.t.Helper()
	master := p.master()
	for _, n := range []*cluster.Node{p.other(master), master} {
		require.NoError(p.t, n.Stop(patience))
		n.Use(to)
		require.NoError(p.t, n.Launch(p.t.Context()))
		p.awaitInSync()
		p.awaitAcks(master.Addr)
	}
}

// Proves that a synchronous pair under load turns failover on, uses it, turns it off, and is downgraded to the last release
// and upgraded again. It does so twice, so that each node is downgraded as master.
func TestOnOffDowngrade(t *testing.T) {
	t.Parallel()
	p := start(t, cluster.Spec{Flush: "sync", Repl: modes.Sync, SegmentBytes: 1 << 20})
	p.startLoad()
	for range 2 {
		p.setFailover(true)
		old := p.master()
		heal := p.kill(old)
		p.awaitAcks(p.other(old).Addr)
		heal()
		p.awaitInSync()

		p.setFailover(false)
		p.roll(cluster.Programs{Dir: "../../../bin/released/0722e09"})
		p.roll(programs)
	}
	require.NoError(t, p.violations().Err())
}

// Proves that a node of this build and one of the last release switch over, fail over and replace a stopped master, each in
// both directions.
func TestMixedPair(t *testing.T) {
	t.Parallel()
	p := start(t, cluster.Spec{Flush: "sync", Repl: modes.SyncFailover, SegmentBytes: 1 << 20})
	p.startLoad()
	older := p.other(p.master())
	require.NoError(t, older.Stop(patience))
	older.Use(cluster.Programs{Dir: "../../../bin/released/0722e09"})
	require.NoError(t, older.Launch(t.Context()))

	switchOver := func(master *cluster.Node) (heal func()) {
		out, err := programs.Admin(t.Context(), "electMaster", "-n", p.NameServer, "-b", p.other(master).Addr)
		require.NoError(t, err, out)
		return func() {}
	}
	stop := func(master *cluster.Node) (heal func()) {
		require.NoError(t, master.Stop(patience))
		return func() { require.NoError(t, master.Launch(t.Context())) }
	}
	for _, change := range []func(*cluster.Node) func(){switchOver, switchOver, p.kill, p.kill, stop, stop} {
		p.awaitInSync()
		master := p.master()
		heal := change(master)
		p.awaitAcks(p.other(master).Addr)
		heal()
	}
	require.NoError(t, p.violations().Err())
}

// Proves that a slave which takes over during its drain stays until it has handed the lead back.
func TestDrainingSlaveHandsBack(t *testing.T) {
	t.Parallel()
	p := start(t, cluster.Spec{Flush: "sync", Repl: modes.SyncFailover, SegmentBytes: 1 << 20})
	p.startLoad()
	master := p.master()
	slave := p.other(master)

	// Only one of Apache's clients makes a node drain, even with a bad request.
	pull := codec.NewRequest(codec.RequestPullMessage)
	pull.Language = codec.Java
	_, err := p.call(t.Context(), slave, pull)
	require.ErrorContains(t, err, "consumerGroup")
	stopped := make(chan error, 1)
	go func() { stopped <- slave.Stop(patience) }()
	labtest.Eventually(t, patience, "the slave drains", func() bool {
		resp, err := p.call(t.Context(), slave, codec.NewRequest(codec.RequestGetHealth))
		return err == nil && bytes.Contains(resp.Body, []byte(health.CannotTakeOver))
	})

	heal := p.kill(master)
	p.awaitAcks(slave.Addr)
	heal()
	require.NoError(t, <-stopped)
	p.awaitAcks(master.Addr)
	require.NoError(t, p.violations().Err())
}
