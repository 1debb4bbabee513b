//go:build drills

package failover

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/cluster"
	"rmq/internal/lab/labtest"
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
// without it and upgraded again. It does so twice, so that each node is downgraded as master.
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
		p.roll(cluster.Programs{Dir: "../../../bin/released/889325c"})
		p.roll(programs)
	}
	require.NoError(t, p.violations().Err())
}
