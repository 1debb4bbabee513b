package conformance

import (
	"context"
	"time"

	"rmq/internal/base/host"
	"rmq/internal/lab/cluster"
	"rmq/internal/wire/codec"
	"rmq/replication/modes"
)

// shortOutage is the length of a freeze or partition during which a mode need not acknowledge anything.
const shortOutage = 300 * time.Millisecond

func replacesLeader(m modes.Mode) bool { return m.FailsOver() || m.HasSlaves() }

func hasWitness(m modes.Mode) bool { return m.FailsOver() && m.HasSlaves() }

// awaitPartner waits until a pair with a witness has its class. On a busy machine the master may have left its slave behind.
func (x *trial) awaitPartner() {
	if hasWitness(x.cluster.Spec.Mode()) {
		x.await("the partner", func() error { return x.cluster.AwaitInSync(x.Context()) })
	}
}

// freeze stops a process for a while. A leader wakes up with requests that it may no longer acknowledge.
func (x *trial) freeze(n *cluster.Node) {
	check(x.T, n.Signal(host.SIGSTOP))
	x.goOnWithout(n)
	check(x.T, n.Signal(host.SIGCONT))
	x.probe(n)
}

// partition drops the replication traffic of a node, which clients and name servers still reach.
func (x *trial) partition(n *cluster.Node) {
	cut := func(on bool) {
		for _, l := range x.cluster.Links(n.ID) {
			l.Cut(on)
		}
	}
	cut(true)
	defer cut(false)
	mode := x.cluster.Spec.Mode()
	if n == x.leader && mode.TakesOver {
		x.mayLose = x.mayLose || mode.Lags()
		x.goOnWithout(nil) // either side may win
		return
	}
	if n == x.leader && mode.Waits() && x.probe(n) {
		x.Fatalf("a leader that is cut off acknowledges a message; class %s means %q (connect with Node.Dial, or no link is cut)",
			x.class, x.class.Means())
	}
	x.goOnWithout(n)
}

// keepDown kills a node, and audits the others before it returns with its log.
func (x *trial) keepDown(n *cluster.Node) {
	x.kill(n)
	x.stopLoad()
	if mode := x.cluster.Spec.Mode(); n == x.leader && !mode.FailsOver() {
		x.mayLose = x.mayLose || mode.Lags()
		promote := codec.RequestWith(codec.RequestPromoteReplica, codec.PromoteHeader{AcceptLoss: true})
		check(x.T, cluster.Ask(x.Context(), x.client, x.anyFollower().Addr, promote, nil))
	} else {
		x.goOnWithout(n)
	}
	x.audit()
}

// goOnWithout has the other nodes acknowledge messages, if the mode promises that. The earlier load continues meanwhile.
func (x *trial) goOnWithout(n *cluster.Node) {
	x.changeLanes()
	mode := x.cluster.Spec.Mode()
	if !mode.FailsOver() && (n == x.leader || mode.Waits()) {
		time.Sleep(shortOutage)
		return
	}
	x.mayLose = x.mayLose || n == x.leader && mode.Lags()
	x.away = n
	x.underLoad(func(*trial) {})
	x.away = nil
}

// probe reports whether a node acknowledges a new message soon. The audit then expects that message.
func (x *trial) probe(n *cluster.Node) bool {
	x.changeLanes()
	defer x.changeLanes()
	ctx, cancel := context.WithTimeout(x.Context(), shortOutage)
	defer cancel()
	acks := make(chan struct{}, 1)
	x.produce(ctx, n.Addr, x.firstLane, acks)
	return len(acks) > 0
}

func (x *trial) changeLanes() {
	x.firstLane = (x.firstLane + producers) % lanes
}
