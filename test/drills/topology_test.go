//go:build drills

package drills

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/internal/lab/labtest"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// pairs lays out two masters, each with a slave on the other's host.
func pairs(t testing.TB, dir string) *deployment {
	t.Helper()
	c := newCluster(t, 2, nil)
	conf := "conf/" + dir + "/"
	c.add(t, hostA, 0, conf+"broker-a.properties")
	c.add(t, hostB, 0, conf+"broker-b.properties")
	c.add(t, hostB, portsEach, conf+"broker-a-s.properties")
	c.add(t, hostA, portsEach, conf+"broker-b-s.properties")
	return c
}

// caughtUp waits until nodes hold, and show, the same, and gives the end of it.
func caughtUp(t testing.TB, nodes ...*node) int64 {
	t.Helper()
	const patience = 30 * time.Second
	for end := time.Now().Add(patience); ; time.Sleep(20 * time.Millisecond) {
		var all []map[string]int64
		equal := true
		for _, n := range nodes {
			p := n.positions(t)
			all = append(all, p)
			equal = equal && p["written"] == all[0]["written"] && p["visible"] == p["written"] && p["dispatched"] == p["written"]
		}
		if equal {
			return all[0]["visible"]
		}
		if time.Now().After(end) {
			t.Fatalf("after %v the replicas %v are not equal: %v", patience, addrsOf(nodes), all)
		}
	}
}

func TestDrillPairsAsync(t *testing.T) { drillPairs(t, "2m-2s-async") }
func TestDrillPairsSync(t *testing.T)  { drillPairs(t, "2m-2s-sync") }

// Proves, for two masters with a slave each: writes go on at the other pair when a master is killed, its
// backlog is read from its slave while it is away, everything
// acknowledged is there after the restart, and the slave is equal to the master byte by byte.
func drillPairs(t *testing.T, dir string) {
	c := pairs(t, dir)
	a, b, aSlave, bSlave := c.brokers[0], c.brokers[1], c.brokers[2], c.brokers[3]
	c.start(t)
	cl := c.connect(t)
	for _, master := range []*node{a, b} {
		n := 0
		labtest.Eventually(t, time.Minute, "the slave follows", func() bool {
			n++ // one that is there already is not saved again
			cfg := &protocol.TopicConfig{TopicName: fmt.Sprint("Warm", n), ReadQueueNums: 1, WriteQueueNums: 1, Perm: 6, TopicFilterType: "SINGLE_TAG"}
			return master.hasReplica(t) && cl.Admin().CreateTopic(t.Context(), master.addr(), cfg, "") == nil
		})
		createTopic(t, cl, master, "Pairs", 4)
		// A slave knows the groups of its master, and makes none itself.
		createGroup(t, cl, master, "consumers-Pairs")
		for _, line := range javaLines {
			createGroup(t, cl, master, javaGroup(line))
		}
	}
	c.awaitRoutes(t, "Pairs", 2)
	list := clusterList(t, c.namesrvs[0])
	t.Log("\n" + list)
	for _, n := range c.brokers {
		require.Contains(t, list, n.addr())
	}
	tr := newTraffic(t, cl, "Pairs")
	tr.produce(t)
	tr.awaitAcked(t, brokerA, 500)
	tr.awaitAcked(t, brokerB, 500)
	caughtUpWithin(t, a, aSlave)
	caughtUpWithin(t, b, bSlave)

	// One of the name servers dies first: clients do not notice.
	c.namesrvs[1].Kill()
	tr.awaitAcked(t, "", 200)

	b.Kill()
	tr.awaitAcked(t, brokerA, 500)
	tr.noFailures(t, "one of two masters is killed")
	tr.mu.Lock()
	backlog := int64(tr.perNode[brokerB])
	tr.mu.Unlock()
	rpc, err := remoting.NewClient(context.WithoutCancel(t.Context()), remoting.ClientOptions{Name: "audit", DialTimeout: time.Second})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, rpc.Close()) })
	held := int64(0)
	for id := range int32(4) {
		held += fetchFrom(t, rpc, bSlave.addr(), "Pairs", id, 0).max
	}
	t.Logf("of %d messages that the dead master has acknowledged its slave gives out %d", backlog, held)
	// It shows what the master has told it to show: the last of it may lack, though it is there.
	require.GreaterOrEqual(t, held, backlog*9/10)
	tr.consume(t)
	labtest.Eventually(t, time.Minute, "the backlog of the dead master is consumed from its slave", func() bool {
		return int64(tr.missing(brokerB)) <= backlog-held
	})
	for _, line := range javaLines {
		javaReads(t, line, c.nameServers(), "Pairs", brokerB, held)
	}

	b.start(t)
	c.namesrvs[1].start(t)
	tr.awaitAcked(t, brokerB, 200)
	tr.finish(t)
	endA, endB := caughtUp(t, a, aSlave), caughtUp(t, b, bSlave)
	closeClient(t, cl)
	for _, n := range []*node{aSlave, bSlave, a, b} {
		n.terminate(t)
	}
	sameLogs(t, []*node{a, aSlave}, endA)
	sameLogs(t, []*node{b, bSlave}, endB)
}

// caughtUpWithin waits until a slave has what its master had when this was called.
func caughtUpWithin(t *testing.T, master, slave *node) {
	t.Helper()
	want := master.positions(t)["written"]
	labtest.Eventually(t, time.Minute, "the slave follows", func() bool { return slave.positions(t)["written"] >= want })
}

// startGroup starts a group of three with its name servers, and connects with them.
func startGroup(t *testing.T, namesrvs int, flags ...string) (*deployment, []*node, *client.Client) {
	t.Helper()
	c := newCluster(t, namesrvs, nil)
	nodes := group(t, c, 0, "conf/dledger/broker-n0.conf", "conf/dledger/broker-n1.conf", "conf/dledger/broker-n2.conf")
	for _, n := range nodes {
		n.Args = append(n.Args, flags...)
	}
	c.start(t)
	return c, nodes, c.connect(t)
}

// group lays out a group of three on three hosts, from the files of a directory.
func group(t testing.TB, c *deployment, off int, files ...string) []*node {
	t.Helper()
	hosts := []string{hostA, hostB, hostC}
	var nodes []*node
	var peers []string
	for i, file := range files {
		n := c.add(t, hosts[i], off, file)
		n.ID, n.Raft = fmt.Sprintf("n%d", i), true
		peers = append(peers, n.ID+"-"+at(hosts[i], c.ports.raft+off))
		nodes = append(nodes, n)
	}
	for _, n := range nodes {
		n.Args = append(n.Args, "--dLegerPeers="+strings.Join(peers, ";"), "--dLegerSelfId="+n.ID)
	}
	return nodes
}

// leads returns the one of some nodes that takes messages, by the name server; nil if there is none.
func leads(t testing.TB, cl *client.Client, nodes []*node) *node {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	info, err := cl.Admin().Cluster(ctx)
	if err != nil {
		return nil
	}
	for _, d := range info.BrokerAddrTable {
		for _, n := range nodes {
			if d.BrokerAddrs[0] == n.addr() {
				return n
			}
		}
	}
	return nil
}

func awaitLeads(t testing.TB, cl *client.Client, nodes []*node, but *node) *node {
	t.Helper()
	var leader *node
	labtest.Eventually(t, time.Minute, "the group has a leader", func() bool {
		leader = leads(t, cl, nodes)
		return leader != nil && leader != but
	})
	return leader
}

// Proves, for a group of three: kill -9 of the leader loses no acknowledged message, another node leads
// and writes go on without an operator; the dead one comes back and cuts what diverges; all
// three are equal byte by byte; clients do not notice the death of a name server.
func TestDrillGroup(t *testing.T) {
	t.Parallel()
	c, nodes, cl := startGroup(t, 2)
	leader := awaitLeads(t, cl, nodes, nil)
	createTopic(t, cl, leader, "Group", 4)
	awaitRoutes(t, c.namesrvs[0], "Group", 1)
	t.Log("\n" + clusterList(t, c.namesrvs[0]))
	tr := newTraffic(t, cl, "Group")
	tr.consume(t)
	tr.produce(t)
	tr.awaitAcked(t, "", 500)
	c.namesrvs[1].Kill()
	for range rounds(t) {
		leader := awaitLeads(t, cl, nodes, nil)
		leader.Kill()
		began := time.Now()
		next := awaitLeads(t, cl, nodes, leader)
		tr.awaitAcked(t, "", 200)
		t.Logf("%s was killed, %s leads; 200 messages more after %v", leader.addr(), next.addr(), time.Since(began))
		leader.start(t)
		caughtUpWithin(t, next, leader)
	}
	c.namesrvs[1].start(t)
	tr.finish(t)
	end := caughtUp(t, nodes...)
	closeClient(t, cl)
	stopAndCompare(t, nodes, end)
}

// stopAndCompare stops a group and compares its logs up to an end.
func stopAndCompare(t *testing.T, nodes []*node, end int64) {
	t.Helper()
	for _, n := range nodes {
		n.terminate(t)
	}
	sameLogs(t, nodes, end)
}

// Proves, for three groups of three over three hosts: the leaders are spread; when everything on one host
// is killed, every group goes on; when it is back, all are equal and every acknowledged message is there.
func TestDrillThreeGroups(t *testing.T) {
	files, err := filepath.Glob("../../conf/dledger-3x3/*")
	require.NoError(t, err)
	require.Len(t, files, 9, "conf/dledger-3x3 has nine files: %v", files)
	c := newCluster(t, 2, nil)
	var groups [][]*node
	for g := range 3 {
		var of []string
		for _, f := range files[3*g : 3*g+3] {
			of = append(of, strings.TrimPrefix(f, "../../"))
		}
		groups = append(groups, group(t, c, g*portsEach, of...))
	}
	c.start(t)
	cl := c.connect(t)
	var leaders []*node
	for _, nodes := range groups {
		leader := awaitLeads(t, cl, nodes, nil)
		leaders = append(leaders, leader)
		createTopic(t, cl, leader, "Groups", 2)
	}
	labtest.Eventually(t, time.Minute, "the leaders are on three hosts", func() bool {
		hosts := map[string]bool{}
		for _, nodes := range groups {
			if n := leads(t, cl, nodes); n != nil {
				hosts[n.host] = true
			}
		}
		return len(hosts) == 3
	})
	awaitRoutes(t, c.namesrvs[0], "Groups", 3)
	t.Log("\n" + clusterList(t, c.namesrvs[0]))
	tr := newTraffic(t, cl, "Groups")
	tr.produce(t)
	tr.awaitAcked(t, "", 500)
	for _, nodes := range groups {
		nodes[0].Kill() // all of one host
	}
	c.namesrvs[0].Kill()
	for g, nodes := range groups {
		awaitLeads(t, cl, nodes[1:], nil)
		t.Logf("group %d goes on", g)
	}
	tr.awaitAcked(t, "", 500)
	c.namesrvs[0].start(t)
	for _, nodes := range groups {
		nodes[0].start(t)
	}
	tr.awaitAcked(t, "", 200)
	tr.stopProducing(t)
	tr.readBack(t)
	closeClient(t, cl)
	for _, nodes := range groups {
		stopAndCompare(t, nodes, caughtUp(t, nodes...))
	}
}
