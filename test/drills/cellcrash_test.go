//go:build drills

package drills

import (
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/cluster"
	"rmq/internal/lab/labtest"
	"rmq/internal/measure/results"
	"rmq/remoting/protocol"
)

// restart starts a node again and notes how long it took to come up.
func (x *trial) restart(nodes ...*node) time.Duration {
	x.Helper()
	began := time.Now()
	startTogether(x, nodes...)
	return time.Since(began)
}

// F01
func (x *trial) killLeader() {
	x.Helper()
	x.moment(400 * time.Millisecond)
	leader := x.awaitLeader()
	x.strike()
	leader.Kill()
	if x.failsOver {
		x.resumes(15 * time.Second)
	}
	took := x.restart(leader)
	if !x.failsOver {
		x.resumes(15 * time.Second)
	}
	require.Less(x, took, 10*time.Second, "recovery of a few MB")
	x.l.awaitAcks(x, 50)
	x.caughtUpUnderLoad(leader)
}

// caughtUpUnderLoad waits until a node that was away holds what the leader held when this was called.
func (x *trial) caughtUpUnderLoad(n *node) {
	x.Helper()
	if !x.replicated {
		return
	}
	var want int64
	for _, o := range x.alive() {
		want = max(want, o.positions(x)["visible"])
	}
	labtest.Eventually(x, time.Minute, fmt.Sprintf("%s holds the log up to %d", n.addr(), want), func() bool { return n.positions(x)["visible"] >= want })
	x.awaitPartner()
}

// points are where a process is killed, by what it is about to do to a file.
var points = []struct {
	name  string
	rules []string
}{
	{"roll", []string{"rename *commitlog* kill"}},
	{"segment made", []string{"create *prepared* kill"}},
	{"write", []string{"write *commitlog/* nth=20 kill", "write *prepared/* nth=200 kill"}},
	{"flush", []string{"sync *commitlog/* kill", "sync *prepared/* nth=2 kill"}},
	{"queue flush", []string{"sync *consumequeue* kill"}},
	{"checkpoint", []string{"write *checkpoint* kill"}},
	{"state", []string{"rename *rmq/* kill"}},
	{"metadata save", []string{"rename *config* kill"}},
	{"metadata written", []string{"sync *config* kill"}},
}

// F02
func killAtPoints(x *trial) {
	x.up()
	missed := map[string]bool{}
	for i, p := range points {
		n := x.awaitLeader()
		x.rules(n, p.rules...)
		x.strike()
		for end := time.Now().Add(6 * time.Second); time.Now().Before(end) && n.Running(); time.Sleep(10 * time.Millisecond) {
			// Something to be saved; it may fail.
			err := x.cl.Admin().CreateTopic(x.Context(), n.addr(), &protocol.TopicConfig{TopicName: fmt.Sprintf("Point%d-%d", i, end.UnixNano()%1000), ReadQueueNums: 1, WriteQueueNums: 1, Perm: 6, TopicFilterType: "SINGLE_TAG"}, "")
			if err != nil {
				x.Logf("point %s: %v", p.name, err)
			}
		}
		if n.Running() {
			missed[p.name] = true
			x.run.Strikes--
			x.rules(n)
			continue
		}
		x.rules(n)
		x.restart(n)
		x.resumes(15 * time.Second)
	}
	// In recovery: it is killed when it changes its first file, its third, and so on.
	for nth := range 3 {
		n := x.awaitLeader()
		x.strike()
		n.Kill()
		x.rules(n, fmt.Sprintf("any * nth=%d kill", 2+3*nth))
		n.launch(x)
		if n.boots(x) {
			missed["recovery"] = true
			x.run.Strikes--
		}
		x.rules(n)
		n.Kill()
		x.restart(n)
		x.resumes(15 * time.Second)
	}
	for _, p := range points {
		if missed[p.name] {
			x.note("not hit in a run: %s", p.name)
		}
	}
	require.GreaterOrEqual(x, x.run.Strikes, 8, "points that were hit; not: %v", missed)
	x.settle()
}

// F03
func killForGood(x *trial) {
	x.up()
	x.moment(400 * time.Millisecond)
	leader := x.awaitLeader()
	x.strike()
	leader.Kill()
	switch {
	case !x.replicated:
		time.Sleep(time.Second) // how long nothing may be acknowledged
		_, ok := x.l.resumed()
		require.False(x, ok, "never acknowledged")
		x.note("unavailable until the restart")
		x.restart(leader)
		x.resumes(15 * time.Second)
	case x.failsOver:
		require.Less(x, x.resumes(15*time.Second), 10*time.Second)
		x.down[leader] = true
	default:
		x.promoteSlave(leader)
		if x.sync {
			x.note("the promoted slave stores new messages, and responds with SLAVE_NOT_AVAILABLE")
			x.finish()
			return
		}
	}
	x.settle()
}

// F04
func (x *trial) killAll() {
	x.Helper()
	x.moment(400 * time.Millisecond)
	x.strike()
	for _, b := range x.c.brokers {
		_ = b.Signal(syscall.SIGKILL) // all together
	}
	for _, b := range x.c.brokers {
		b.Kill()
	}
	x.restart(x.c.brokers...)
	x.resumes(15 * time.Second)
	x.l.awaitAcks(x, 50)
}

func (n *node) signal(t *trial, s syscall.Signal) {
	t.Helper()
	require.NoError(t, n.Signal(s))
}

// F05
func freezeLeader(x *trial) {
	x.up()
	x.event(results.FaultFreeze, 1500*time.Millisecond+time.Duration(x.rnd.Int64N(int64(2500*time.Millisecond))))
	x.settle()
}

// event lets an event of rmqbench failover befall the leader for a while. A group goes on meanwhile, others after it.
func (x *trial) event(name string, lasts time.Duration) *node {
	x.Helper()
	x.strike()
	x.lab.Freeze = lasts
	_, err := x.lab.Strike(x.Context(), name)
	require.NoError(x, err)
	x.l.fault() // the leader has acknowledged messages while it was looked for
	if x.failsOver {
		x.resumes(15 * time.Second)
	}
	time.Sleep(lasts)
	require.NoError(x, x.lab.Heal(x.Context()))
	if x.failsOver {
		// A group must survive the leader's return, but that wait is no failover time.
		x.l.fault()
		x.nextAck(15 * time.Second)
	} else {
		x.resumes(15 * time.Second)
	}
	x.l.awaitAcks(x, 50)
	return x.c.brokers[slices.Index(x.lab.Nodes, x.lab.Struck)]
}

// F06
func freezeFollower(x *trial) {
	x.up()
	n := x.anyOf(x.others(x.awaitLeader()))
	x.strike()
	n.signal(x, syscall.SIGSTOP)
	x.Cleanup(func() { _ = n.Signal(syscall.SIGCONT) }) // it may have ended
	if !x.waitsForSlave() {
		x.resumes(15 * time.Second)
	}
	time.Sleep(1500*time.Millisecond + time.Duration(x.rnd.Int64N(int64(2500*time.Millisecond)))) // how long it is frozen
	n.signal(x, syscall.SIGCONT)
	if x.waitsForSlave() {
		x.resumes(15 * time.Second)
	}
	x.l.awaitAcks(x, 50)
	x.settle()
}

// F45
func loseAnswers(x *trial) {
	x.start()
	links := map[*node]*cluster.Link{}
	var addrs []string
	for _, b := range x.c.brokers {
		k := x.proxy(b.Addr)
		links[b] = k
		addrs = append(addrs, k.Addr())
	}
	x.load(loadOptions{addrs: addrs})
	x.l.awaitAcks(x, 150)
	for range 4 {
		x.moment(200 * time.Millisecond)
		x.strike()
		for _, k := range links {
			k.Set(cluster.LinkState{DropReplies: true})
		}
		time.Sleep(100 * time.Millisecond) // how long answers are thrown away
		for _, k := range links {
			k.Set(cluster.LinkState{Reset: true})
			k.Set(cluster.LinkState{})
		}
		x.resumes(15 * time.Second)
		x.l.awaitAcks(x, 50)
	}
	x.settle()
	require.Positive(x, x.run.Indeterminate, "no answer was lost")
}

// F46
func loseNameServers(x *trial) {
	x.up()
	tr := newTraffic(x, x.c.connect(x), topicOfTrial+"Routes")
	for _, b := range x.alive() {
		if b == x.awaitLeader() {
			createTopic(x, x.cl, b, tr.topic, 2)
		}
	}
	tr.produce(x)
	tr.awaitAcked(x, "", 50)
	one, other := x.c.namesrvs[0], x.c.namesrvs[1]
	for _, dead := range [][]*node{{one}, {one, other}} {
		x.strike()
		for _, ns := range dead {
			ns.Kill()
		}
		x.resumes(10 * time.Second)
		tr.awaitAcked(x, "", 50)
		for _, ns := range dead {
			ns.start(x)
			back := awaitRoutes(x, ns, topicOfTrial, 1)
			require.Less(x, back, atOnce, "an empty name server has its routes")
			x.Logf("an empty name server has its routes after %v", back)
		}
	}
	tr.stopProducing(x)
	tr.noFailures(x, "name servers are killed and come back empty")
	tr.readBack(x)
	x.settle()
}
