//go:build drills

package drills

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/labtest"
)

// releases are the programs of earlier releases, by commit, as `make build-released` has built them.
func releases(t *testing.T) []string {
	t.Helper()
	dirs, err := os.ReadDir("../../bin/released")
	require.NoError(t, err, "run `make build-released`")
	var commits []string
	for _, d := range dirs {
		commits = append(commits, d.Name())
	}
	require.NotEmpty(t, commits)
	return commits
}

// Proves that a group, and a master with its slave, are brought from each earlier release to this one and back, node by node, while clients
// send and consume: nothing acknowledged is lost, and consumers go on where they were.
func TestDrillUpgrade(t *testing.T) {
	for _, commit := range releases(t) {
		old := cluster.Programs{Dir: "../../bin/released/" + commit}
		t.Run("group/"+commit, func(t *testing.T) {
			c := newCluster(t, 1, nil)
			nodes := group(t, c, 0, "conf/dledger/broker-n0.conf", "conf/dledger/broker-n1.conf", "conf/dledger/broker-n2.conf")
			u := startOld(t, c, old)
			leader := func() *node { return awaitLeads(t, u.cl, nodes, nil) }
			u.prepare(t, leader())
			for _, next := range []cluster.Programs{programs, old} {
				for range nodes {
					last := leader()
					for _, n := range nodes { // the leader is the last one
						if n != last && !u.runs[n] {
							u.replace(t, n, next)
							caughtUpWithin(t, leader(), n)
						}
					}
					if !u.runs[last] {
						u.replace(t, last, next)
						caughtUpWithin(t, leader(), last)
					}
				}
				clear(u.runs)
				u.tr.awaitAcked(t, "", 200)
			}
			u.finish(t)
		})
		t.Run("pair/"+commit, func(t *testing.T) {
			c := newCluster(t, 1, []string{"conf/2m-2s-sync/broker-a.properties", "conf/2m-2s-sync/broker-a-s.properties"})
			u := startOld(t, c, old)
			master, slave := c.brokers[0], c.brokers[1]
			labtest.Eventually(t, time.Minute, "the slave follows", func() bool { return master.hasReplica(t) })
			u.prepare(t, master)
			for _, next := range []cluster.Programs{programs, old} {
				for _, n := range []*node{slave, master} {
					u.replace(t, n, next)
					labtest.Eventually(t, time.Minute, "the slave follows", func() bool { return master.hasReplica(t) })
					u.tr.awaitAcked(t, "", 200)
					caughtUpWithin(t, master, slave)
				}
			}
			u.finish(t)
		})
	}
}

// Proves that a raft group with members of this release and the last one survives the kill of a leader of either.
func TestDrillUpgradeKills(t *testing.T) {
	c := newCluster(t, 1, nil)
	nodes := group(t, c, 0, "conf/dledger/broker-n0.conf", "conf/dledger/broker-n1.conf", "conf/dledger/broker-n2.conf")
	u := startOld(t, c, cluster.Programs{Dir: "../../bin/released/0722e09"})
	leader := func() *node { return awaitLeads(t, u.cl, nodes, nil) }
	u.prepare(t, leader())
	for _, upgraded := range nodes[:2] {
		u.replace(t, upgraded, programs)
		for i, n := range nodes {
			labtest.Eventually(t, time.Minute, "the next one leads", func() bool {
				_, err := programs.Admin(t.Context(), "transferLeader", "-b", leader().addr(), "-p", fmt.Sprint("n", i))
				return err == nil && leader() == n
			})
			n.Kill()
			u.tr.awaitAcked(t, "", 500)
			n.start(t)
			caughtUpWithin(t, leader(), n)
		}
	}
	u.tr.finish(t)
	closeClient(t, u.cl)
}

// upgrade is a cluster whose programs are replaced.
type upgrade struct {
	cl   *client.Client
	tr   *traffic
	runs map[*node]bool // the program that comes next
}

func startOld(t *testing.T, c *deployment, old cluster.Programs) *upgrade {
	t.Helper()
	for _, n := range c.brokers {
		n.Use(old)
	}
	c.start(t)
	return &upgrade{cl: c.connect(t), runs: map[*node]bool{}}
}

func (u *upgrade) prepare(t *testing.T, n *node) {
	t.Helper()
	labtest.Eventually(t, time.Minute, "the topic is made", func() bool { return tryCreateTopic(t, u.cl, n, "Upgrade", 4) == nil })
	labtest.Eventually(t, time.Minute, "there is a route", func() bool {
		queues, err := u.cl.Admin().Queues(t.Context(), "Upgrade")
		return err == nil && len(queues) == 4
	})
	u.tr = newTraffic(t, u.cl, "Upgrade")
	u.tr.consume(t)
	u.tr.produce(t)
	u.tr.awaitAcked(t, "", 2000)
}

// replace stops a node in order and starts it with other programs.
func (u *upgrade) replace(t *testing.T, n *node, next cluster.Programs) {
	t.Helper()
	n.terminate(t)
	n.Use(next)
	n.start(t)
	u.runs[n] = true
	u.tr.awaitAcked(t, "", 100)
}

// finish compares what was consumed. A group whose offsets were lost would get everything again.
func (u *upgrade) finish(t *testing.T) {
	t.Helper()
	u.tr.finish(t)
	u.tr.mu.Lock()
	defer u.tr.mu.Unlock()
	again := 0
	for _, n := range u.tr.consumed {
		again += n - 1
	}
	t.Logf("%d of %d messages came again", again, len(u.tr.consumed))
	require.Less(t, again, len(u.tr.consumed)/4)
	closeClient(t, u.cl)
}
