//go:build drills

package failover

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/host"
	"rmq/internal/base/vfs/powercut"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/labtest"
	"rmq/internal/lab/ledger"
	"rmq/internal/lab/virtual"
	"rmq/internal/wire/codec"
)

const witness = cluster.NameServerID

// direction is one way of a link, between two ids.
type direction struct{ from, to string }

// fault strikes at a broker or near it. inject returns the function that ends it.
type fault struct {
	name   string
	weight int
	inject func(p *pair, n *cluster.Node) (heal func())
}

var faults = []fault{
	{"kill", 4, (*pair).kill},
	{"freeze", 4, (*pair).freeze},
	{"power cut", 4, (*pair).cutPower},
	{"isolation", 1, (*pair).isolate},
	{"partner link", 2, func(p *pair, n *cluster.Node) func() { return p.cut(bothWays(n.ID, p.other(n).ID)...) }},
	{"link to partner", 2, func(p *pair, n *cluster.Node) func() { return p.cut(direction{n.ID, p.other(n).ID}) }},
	{"witness link", 1, func(p *pair, n *cluster.Node) func() { return p.cut(bothWays(n.ID, witness)...) }},
	{"link to witness", 1, func(p *pair, n *cluster.Node) func() { return p.cut(direction{n.ID, witness}) }},
	{"link from witness", 1, func(p *pair, n *cluster.Node) func() { return p.cut(direction{witness, n.ID}) }},
	{"witness restart", 2, func(p *pair, _ *cluster.Node) func() { return p.crash(p.NameServers[0]) }},
}

// kill ends a process. Its host then refuses connections, so the partner claims at once.
func (p *pair) kill(n *cluster.Node) (heal func()) {
	p.refuse(n, true)
	return p.crash(n)
}

func (p *pair) refuse(n *cluster.Node, yes bool) {
	for _, l := range p.Links("") {
		if l.To == n.ID {
			require.NoError(p.t, l.Refuse(p.t.Context(), yes))
		}
	}
}

// crash ends a process, and leaves the partner to its timeout.
func (p *pair) crash(n *cluster.Node) (heal func()) {
	n.Kill()
	require.Negative(p.t, n.ExitCode(), "%s has ended by itself", n.Addr)
	return func() {
		if !n.Running() {
			p.refuse(n, false)
			require.NoError(p.t, n.Launch(p.t.Context()))
		}
		if n == p.NameServers[0] {
			p.witnessBack = time.Now()
		}
	}
}

func (p *pair) freeze(n *cluster.Node) (heal func()) {
	// An overlapping fault may have killed the process.
	_ = n.Signal(host.SIGSTOP)
	return func() { _ = n.Signal(host.SIGCONT) }
}

// cutPower kills a broker, and undoes a random part of its unsynced writes.
func (p *pair) cutPower(n *cluster.Node) (heal func()) {
	if n.Running() {
		// A sync is so short that most cuts would find nothing to undo.
		require.NoError(p.t, n.DelaySyncs(time.Second))
		p.pause(100 * time.Millisecond)
	}
	heal = p.crash(n)
	require.NoError(p.t, n.SetDiskRules())
	undone, err := powercut.Cut(journal(n), p.rand.Uint64())
	require.NoError(p.t, err)
	p.lostSectors += undone.Lost
	n.Env = append(n.Env, fmt.Sprint("RMQ_FAULT_BOOT=", p.rand.Uint64())) // the last one counts
	return heal
}

// isolate cuts a broker off from its partner and the witness. Clients still reach it.
func (p *pair) isolate(n *cluster.Node) (heal func()) {
	return p.cut(slices.Concat(bothWays(n.ID, p.other(n).ID), bothWays(n.ID, witness))...)
}

func bothWays(a, b string) []direction { return []direction{{a, b}, {b, a}} }

// cut holds back all bytes in those directions. Afterwards they either arrive late, or are lost with their connections.
func (p *pair) cut(ways ...direction) (heal func()) {
	change := func(by int, reset bool) {
		for _, way := range ways {
			p.cuts[way] += by
		}
		for _, l := range p.Links("") {
			there := direction{l.From, l.To}
			back := direction{l.To, l.From}
			if !slices.Contains(ways, there) && !slices.Contains(ways, back) {
				continue
			}
			if reset {
				l.Set(cluster.LinkState{Reset: true})
			}
			s := cluster.LinkState{Deaf: p.cuts[there] > 0, Mute: p.cuts[back] > 0}
			s.Hole = s.Deaf && s.Mute
			l.Set(s)
			if l.To == witness {
				p.witnessBack = time.Now()
			}
		}
	}
	change(1, false)
	return func() { change(-1, p.rand.IntN(2) == 0) }
}

// pause waits for a random time.
func (p *pair) pause(most time.Duration) {
	time.Sleep(time.Duration(p.rand.Int64N(int64(most))))
}

// episode injects faults that overlap, and ends them in random order.
func (p *pair) episode(overlapping []fault) {
	// Some episodes begin while the nodes still recover from the last one.
	paired := p.rand.IntN(4) > 0
	if paired {
		p.awaitInSync()
	}
	// For some polls after a fault of the witness, the nodes may hold a ticket that it no longer grants.
	mustResume := paired && time.Since(p.witnessBack) > 5*time.Second

	master := p.master()
	var heals []func()
	for _, f := range overlapping {
		n := master
		if p.rand.IntN(5) < 2 || !n.Running() {
			n = p.other(n)
		}
		p.t.Logf("%s %s at %s; %s was master", time.Now().Format(time.StampMilli), f.name, n.ID, master.ID)
		heals = append(heals, f.inject(p, n))
		// At once, during a claim, or after it.
		p.pause([]time.Duration{20 * time.Millisecond, 2 * time.Second, 4 * time.Second}[p.rand.IntN(3)])
	}
	if mustResume && len(overlapping) == 1 {
		p.awaitAcks("")
	}
	for _, i := range p.rand.Perm(len(heals)) {
		p.t.Logf("%s end of %s", time.Now().Format(time.StampMilli), overlapping[i].name)
		heals[i]()
		p.pause(time.Second)
	}
	p.awaitAcks("")
}

// Proves that under RMQ_ROUNDS random faults no two masters acknowledge, and nothing acknowledged or delivered is lost.
// Sends resume during any single fault, and after all others without an operator.
func TestRandomFaults(t *testing.T) {
	const perPair = 50
	var deck []fault
	for _, f := range faults {
		deck = append(deck, slices.Repeat([]fault{f}, f.weight)...)
	}
	total := labtest.Rounds(t, 4)
	for first := 0; first < total; first += perPair {
		t.Run(fmt.Sprint(first/perPair), func(t *testing.T) {
			t.Parallel()
			p := start(t, faulty("sync"))
			p.startLoad()
			left := slices.Repeat(deck, perPair/len(deck)+1)
			p.rand.Shuffle(len(left), func(i, j int) { left[i], left[j] = left[j], left[i] })
			for left = left[:min(perPair, total-first)]; len(left) > 0; {
				n := min(len(left), max(1, p.rand.IntN(4)))
				p.episode(left[:n])
				left = left[n:]
			}
			require.NoError(t, p.violations().Err())
		})
	}
}

// Proves that the audit finds the second master that a forced promotion makes, and the messages lost with it.
func TestAuditFindsTwoMasters(t *testing.T) {
	t.Parallel()
	p := start(t, faulty("sync"))
	p.startLoad()
	master := p.master()
	slave := p.other(master)
	heal := p.isolate(slave)
	p.awaitAcks(master.Addr)
	labtest.Eventually(t, patience, "the slave has given up its master", func() bool {
		s, err := p.Failover(t.Context(), slave)
		return err == nil && s.Partner == ""
	})
	p.must(slave, virtual.Request(codec.RequestPromoteReplica, "acceptLoss", "true"))
	p.awaitAcks(slave.Addr)
	heal()

	violations := p.violations()
	for _, kind := range []ledger.Kind{ledger.Forked, ledger.Missing, ledger.Withdrawn} {
		require.NotEmpty(t, violations.Of(kind), kind)
	}
}

// Proves that the power cuts lose unsynced data, and that the audit finds that: with asynchronous flush, at both nodes.
func TestAuditFindsPowerLoss(t *testing.T) {
	t.Parallel()
	p := start(t, faulty("async"))
	p.startLoad()
	for _, n := range p.Nodes {
		require.NoError(t, n.DelaySyncs(patience))
	}
	p.awaitAcks("")
	for _, n := range p.Nodes {
		p.freeze(n)
	}
	for _, heal := range []func(){p.cutPower(p.Nodes[0]), p.cutPower(p.Nodes[1])} {
		heal()
	}
	require.NotEmpty(t, p.violations().Of(ledger.Missing))
}

// Proves that the node with the sound disk continues while the syncs of the other hang.
func TestStalledDisk(t *testing.T) {
	const stall = 20 * time.Second
	for _, role := range []string{"master", "slave"} {
		t.Run(role, func(t *testing.T) {
			t.Parallel()
			p := start(t, faulty("sync"))
			p.startLoad()
			n := p.master()
			if role == "slave" {
				n = p.other(n)
			}
			began := time.Now()
			require.NoError(t, n.DelaySyncs(stall))
			p.awaitAcks(p.other(n).Addr)
			t.Logf("sends resumed after %v", time.Since(began))
			require.Less(t, time.Since(began), stall, "the other node has waited for the stalled disk")
			require.NoError(t, n.SetDiskRules())
			require.NoError(t, p.violations().Err())
		})
	}
}
