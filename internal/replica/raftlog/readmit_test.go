package raftlog

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/replication"
)

// Proves that the group resumes by itself if its leader loses power while a member is on its way to a vote: before that
// member is let in again, and after a promotion that the third member has missed.
func TestPowerCutDuringReadmission(t *testing.T) {
	t.Parallel()
	adapt := func(id string, o *Options) {
		unsynced(id, o)
		o.AfterTotalPowerLoss = LongestLog
	}

	t.Run("not let in yet", func(t *testing.T) {
		t.Parallel()
		c := startCluster(t, engine.AsyncFlush, 3, adapt)
		c.send("t", 0, "first")
		c.caughtUp()
		first := c.followers()[0].o.SelfID
		c.losePower(first, 1)
		lead := c.leader()
		lead.changing.Lock() // it lets nobody in
		n := c.start(first)
		require.Eventually(t, n.self.Entering, patience, time.Millisecond)
		lead.net.Muted.Store(true)
		disk := c.disks[lead.o.SelfID].CrashImage(2)
		lead.changing.Unlock()
		c.losePower(lead.o.SelfID, 2)
		c.disks[lead.o.SelfID] = disk

		c.start(lead.o.SelfID)
		c.send("t", 0, "last")
		c.caughtUp()
	})

	t.Run("promoted without the third", func(t *testing.T) {
		t.Parallel()
		c := startCluster(t, engine.AsyncFlush, 2, adapt)
		n := c.addMember("n2", false)
		lead := c.leader()
		third := c.ids[0]
		if third == lead.o.SelfID {
			third = c.ids[1]
		}
		require.Eventually(t, func() bool {
			_, answers := lead.lag(raft.Server{ID: "n2#1", Address: raft.ServerAddress(c.peers["n2"])})
			return answers
		}, patience, time.Millisecond)
		c.isolate(third, true)
		if err := lead.PromotePeer(t.Context(), "n2"); err != nil {
			require.NotEqual(t, replication.Leader, lead.Status().Role, "the promotion fails: %v", err)
			t.Skipf("on a busy machine the lease ends before the promotion: %v", err)
		}
		require.Eventually(t, n.mayVote, patience, time.Millisecond)
		c.losePower(lead.o.SelfID, 1)
		c.isolate(third, false)

		c.start(lead.o.SelfID)
		c.send("t", 0, "last")
		c.caughtUp()
	})
}
