//go:build drills

package drills

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
)

// Proves that the members of a group are changed while messages are sent, as docs/DEPLOY.md says: one is added,
// catches up and votes; the leader is removed, says so of itself, and another one leads; nothing acknowledged is
// lost.
func TestDrillMembers(t *testing.T) {
	c, nodes, cl := startGroup(t, 1)
	labtest.Eventually(t, time.Minute, "the topic is made", func() bool { return tryCreateTopic(t, cl, awaitLeads(t, cl, nodes, nil), "Members", 4) == nil })
	awaitRoutes(t, c.namesrvs[0], "Members", 1)
	tr := newTraffic(t, cl, "Members")
	tr.produce(t)
	tr.awaitAcked(t, "", 200)
	raft := at(hostA, c.ports.raft+portsEach)
	fourth := c.add(t, hostA, portsEach, "conf/dledger/broker-n0.conf")
	fourth.ID, fourth.Raft = "n3", true
	var peers []string
	for _, n := range nodes {
		peers = append(peers, n.ID+"-"+at(n.host, c.ports.raft))
	}
	fourth.Args = append(fourth.Args, "--dLegerSelfId=n3", "--dLegerPeers="+strings.Join(append(peers, "n3-"+raft), ";"))
	change := func(what ...string) (string, error) {
		return mqadmin(t, append(append([]string{"raftPeer"}, what...), "-b", nodes[0].addr(), "-n", c.nameServers())...)
	}

	_, err := change("promote", "-p", "n3")
	require.Error(t, err, "it is no member")
	labtest.Eventually(t, time.Minute, "n3 is added", func() bool { _, err := change("add", "-p", "n3", "-l", raft); return err == nil })
	out, err := change("promote", "-p", "n3")
	require.Error(t, err)
	require.Contains(t, out, "n3#1 at "+raft+" does not respond: start it")
	fourth.start(t)
	labtest.Eventually(t, time.Minute, "n3 is promoted", func() bool { _, err := change("promote", "-p", "n3"); return err == nil })
	tr.awaitAcked(t, "", 100)

	leader := awaitLeads(t, tr.cl, nodes, nil)
	labtest.Eventually(t, time.Minute, "the leader is removed", func() bool {
		out, err := mqadmin(t, "raftPeer", "remove", "-p", leader.ID, "-b", fourth.addr(), "-n", c.nameServers())
		return err == nil || strings.Contains(out, leader.ID+" is not a member")
	})
	left := append(others(nodes, leader), fourth)
	awaitLeads(t, tr.cl, left, nil)
	tr.awaitAcked(t, "", 100)
	labtest.Eventually(t, time.Minute, "the removed one knows it", func() bool {
		out, err := mqadmin(t, "raftStatus", "-b", leader.addr(), "-n", c.nameServers())
		return err == nil && strings.Contains(out, leader.ID+"#1 was removed from raft group RaftNode00")
	})
	leader.terminate(t)
	tr.awaitAcked(t, "", 100)
	tr.stopProducing(t)
	tr.readBack(t)
	end := caughtUp(t, left...)
	closeClient(t, tr.cl)
	stopAndCompare(t, left, end)
}

func others(nodes []*node, but *node) (list []*node) {
	for _, n := range nodes {
		if n != but {
			list = append(list, n)
		}
	}
	return list
}
