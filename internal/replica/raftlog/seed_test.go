package raftlog

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/replication"
)

// seed gives n0 a log of three segments, with the offsets 1000 to 1299 of queue t/0, and an empty queue.
func (c *cluster) seed() {
	s, err := OpenSeed(c.tb.Context(), c.options("n0"), 5<<20+1)
	require.NoError(c.tb, err)
	for i := range int64(300) {
		pos, err := s.Add(record("t", 0, bytes.Repeat([]byte{'x'}, 9000)), 1000+i, 1_700_000_000_000)
		require.NoError(c.tb, err)
		require.Greater(c.tb, pos, int64(6<<20))
	}
	require.NoError(c.tb, s.Finish(c.tb.Context(), []engine.QueueOffset{{Topic: "empty", Next: 7}}))
	require.NoError(c.tb, s.Close())
}

// awaitWhy waits until a node gives a reason for not taking part.
func (c *cluster) awaitWhy(n *Node, why string) {
	require.Eventually(c.tb, func() bool { return strings.Contains(n.Status().Why, why) }, patience, time.Millisecond)
}

// Proves that a seed acknowledges nothing alone, and that members which start empty get its log with all queue offsets and
// go on without it.
func TestSeed(t *testing.T) {
	c := newCluster(t, engine.SyncFlush, 3)
	c.seed()
	first := c.start("n0")
	c.awaitWhy(c.start("n1"), "[n2] not yet")
	_, err := first.Append(t.Context(), record("t", 0, []byte("alone")))
	require.ErrorIs(t, err, replication.ErrNotLeader)

	c.start("n2")
	require.EqualValues(t, 1300, c.send("t", 0, "first").QueueOffset)
	c.same()
	require.Eventually(t, func() bool {
		peers := c.leader().Status().Peers
		return len(peers) == 2 && peers[0].Voter && peers[1].Voter
	}, patience, time.Millisecond)
	c.stop("n0")
	require.EqualValues(t, 1301, c.send("t", 0, "second").QueueOffset)
	require.EqualValues(t, 7, c.send("empty", 0, "third").QueueOffset)
}

// Proves that a member which the seed does not know says so, and does not wait in silence.
func TestSeedForOtherPeers(t *testing.T) {
	c := newCluster(t, engine.SyncFlush, 2)
	c.seed()
	c.addID("n2")
	c.start("n0")
	c.start("n1")
	c.awaitWhy(c.start("n2"), "was converted for a raft group without n2")
}

// Proves that a snapshot does not wait for a message when its entry is the no-op or barrier of a new leader.
func TestSnapshotAfterElection(t *testing.T) {
	c := startCluster(t, engine.SyncFlush, 1, nil)
	in := c.leader().instance.Load()
	require.NoError(t, in.do(func(r *raft.Raft) raft.Future { return r.Barrier(0) }))
	require.NoError(t, in.do(func(r *raft.Raft) raft.Future { return r.Snapshot() }))
}
