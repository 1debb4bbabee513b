package raftlog

import (
	"bytes"
	"fmt"
	"path"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/disk/format"
	"rmq/internal/lab/labtest"
	"rmq/internal/replica/raftlog/internal/identity"
	"rmq/internal/replica/raftlog/internal/serverid"
	"rmq/internal/replica/raftlog/internal/storage"
	"rmq/replication"
)

// These tests start a member twice, or end it in the middle, while it still has to keep a promise of before: see "Obligations that a
// restart must not erase" in replication/DESIGN.md.

// unsynced is for groups whose logs stay in the page cache until a test asks for a sync.
func unsynced(_ string, o *Options) {
	o.HeartbeatTimeout = steady
	o.Engine.FlushInterval, o.Engine.FlushThorough = time.Hour, time.Hour
}

// losePower cuts a member from power and lets its machine start again, but not the member.
func (c *cluster) losePower(id string, seed uint64) {
	c.tb.Helper()
	c.kill(id, true, seed)
	c.boots[id] = fmt.Sprint("after power cut ", seed)
}

// loseTail is losePower with a cut that takes the last message, which has this text.
func (c *cluster) loseTail(id, text string) {
	c.tb.Helper()
	c.kill(id, false, 0)
	c.boots[id] = "after a power cut"
	for seed := range uint64(100) {
		disk := c.disks[id].CrashImage(seed)
		log, err := vfs.ReadFile(disk, path.Join("store", "raft-"+id, "commitlog", format.FileName(0)))
		if err == nil && !bytes.Contains(log, []byte(text)) {
			c.disks[id] = disk
			return
		}
	}
	require.FailNow(c.tb, "no power cut takes "+text)
}

// addMember adds a member that the files of the others do not name.
func (c *cluster) addMember(id string, vote bool) *Node {
	c.tb.Helper()
	if c.peers[id] == "" {
		c.addID(id)
	}
	require.NoError(c.tb, c.leader().AddPeer(c.tb.Context(), id, c.peers[id]))
	n := c.start(id)
	c.send("t", 0, "for "+id)
	c.caughtUp()
	if vote {
		require.Eventually(c.tb, func() bool { return c.leader().PromotePeer(c.tb.Context(), id) == nil }, patience, 10*time.Millisecond)
		require.Eventually(c.tb, n.mayVote, patience, time.Millisecond)
	}
	return n
}

// Proves that a member which may have forgotten what it acked does not vote as who it was, however often it is stopped or killed
// before the group lets it in again.
func TestAmnesiaOutlivesRestarts(t *testing.T) {
	labtest.Long(t)
	t.Parallel()
	for name, end := range map[string]func(c *cluster, id string){
		"stopped in order": (*cluster).stop,
		"killed":           func(c *cluster, id string) { c.kill(id, false, 0) },
	} {
		t.Run(name, func(t *testing.T) {
			c := startCluster(t, engine.AsyncFlush, 3, unsynced)
			lead, cut, away := c.leader().o.SelfID, c.followers()[0].o.SelfID, c.followers()[1].o.SelfID
			c.stop(away)
			acked := c.send("t", 0, "acked by two")
			before := c.node(cut).Written()
			c.loseTail(cut, "acked by two")
			c.kill(lead, false, 0)
			require.Less(t, c.start(cut).Written(), before, "the power cut has taken nothing")
			end(c, cut)
			require.True(t, c.start(cut).self.Forgetful())
			// The member that was away and the one that has forgotten are two of three. They must not elect a leader.
			c.start(away)
			labtest.Never(t, 3*steady, "one of them leads", func() bool {
				return c.node(cut).Status().Role == replication.Leader || c.node(away).Status().Role == replication.Leader
			})
			c.start(lead)
			c.caughtUp()
			require.Greater(t, c.high(c.leader(), "t", 0), acked.QueueOffset)
		})
	}
}

// Proves that after a loss of power of all members the longest log leads, also if those that had agreed to that were started again
// before the one that has it.
func TestLongestLogAfterRestarts(t *testing.T) {
	t.Parallel()
	c := startCluster(t, engine.AsyncFlush, 3, unsynced)
	longest := c.ids[2]
	acked := c.send("t", 0, "on the disk of one")
	c.caughtUp()
	require.NoError(t, c.node(longest).Flush(t.Context()))
	c.losePower(longest, 3)
	for _, id := range c.ids[:2] {
		c.loseTail(id, "on the disk of one")
	}
	policies := map[string]LossPolicy{c.ids[0]: LongestLog, c.ids[1]: LongestLog}
	c.adapt = func(id string, o *Options) {
		unsynced(id, o)
		o.AfterTotalPowerLoss = policies[id]
	}
	for _, id := range c.ids {
		c.start(id)
	}
	for _, id := range c.ids[:2] {
		n := c.node(id)
		require.Less(t, n.Written(), c.node(longest).Written())
		require.Eventually(t, n.self.Resolved, patience, time.Millisecond)
	}
	for _, id := range c.ids {
		c.stop(id)
	}
	policies[longest] = LongestLog
	for _, id := range c.ids {
		c.start(id)
	}
	c.send("t", 0, "last")
	require.Greater(t, c.high(c.leader(), "t", 0), acked.QueueOffset+1)
	c.caughtUp()
	for _, id := range c.ids {
		require.Eventually(t, func() bool { return !c.node(id).self.Resolved() }, patience, time.Millisecond, "the group has a leader")
	}
}

// Proves that the longest log leads also if the majority that lost power, one after the other, is not all of the group: a member that
// remembers, but was away when the last messages were acked, and one that has forgotten them do not elect one of themselves.
func TestLongestLogAmongNodesThatRemember(t *testing.T) {
	t.Parallel()
	c := startCluster(t, engine.AsyncFlush, 3, func(id string, o *Options) {
		unsynced(id, o)
		o.AfterTotalPowerLoss = LongestLog
	})
	full, cut, away := c.leader().o.SelfID, c.followers()[0].o.SelfID, c.followers()[1].o.SelfID
	c.kill(away, false, 0)
	acked := c.send("t", 0, "acked by two")
	require.NoError(t, c.node(full).Flush(t.Context()))
	c.loseTail(cut, "acked by two")
	c.losePower(full, 4)
	for _, id := range []string{away, cut, full} {
		c.start(id)
	}
	c.send("t", 0, "last")
	require.Greater(t, c.high(c.leader(), "t", 0), acked.QueueOffset+1)
	c.caughtUp()
}

// Proves that a member without a vote has none after a power cut either, nor if it comes with a directory in which it once had one;
// and that one which votes does so again.
func TestNoVoteAfterPowerCut(t *testing.T) {
	t.Parallel()
	c := startCluster(t, engine.AsyncFlush, 3, func(id string, o *Options) {
		quick(id, o)
		unsynced(id, o)
	})
	none := func(n *Node, id string) {
		require.Eventually(t, func() bool { return n.net.Self() == id && n.members.HasSelf() && !n.self.Forgetful() }, patience, time.Millisecond)
		c.send("t", 0, "after a power cut")
		c.caughtUp()
		labtest.Never(t, 20*n.o.times.Review, "it may vote", n.mayVote)
	}
	c.addMember("n3", false)
	c.losePower("n3", 1)
	none(c.start("n3"), "n3#1")

	// Once it votes, it votes again after a power cut.
	require.Eventually(t, func() bool { return c.leader().PromotePeer(t.Context(), "n3") == nil }, patience, 10*time.Millisecond)
	require.Eventually(t, c.node("n3").mayVote, patience, time.Millisecond)
	c.losePower("n3", 2)
	n := c.start("n3")
	require.Eventually(t, func() bool { return n.net.Self() == "n3#2" && n.mayVote() }, patience, time.Millisecond)

	// It is stopped first, so its own log does not have the removal.
	c.stop("n3")
	require.Eventually(t, func() bool { return c.leader().RemovePeer(t.Context(), "n3") == nil }, patience, 10*time.Millisecond)
	none(c.addMember("n3", false), "n3#2")

	// A member that was removed comes back without a vote, as the files of the others name it.
	gone := c.ids[0]
	if c.leader().o.SelfID == gone {
		gone = c.ids[1]
	}
	require.NoError(t, c.leader().RemovePeer(t.Context(), gone))
	c.losePower(gone, 3)
	none(c.start(gone), gone+"#2")
}

// Proves that a member which was added while the group ran is let in again though the leader dies between any two changes by which
// it does that; and that one which an operator has removed stays outside.
func TestLeaderDiesWhileItLetsIn(t *testing.T) {
	t.Parallel()
	for name, done := range map[string]func(c raft.Configuration) bool{
		"it has lost its vote": func(c raft.Configuration) bool {
			s, ok := named(c, "n3")
			return ok && s.Suffrage != raft.Voter
		},
		"it is removed": func(c raft.Configuration) bool {
			_, ok := named(c, "n3")
			return !ok
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, engine.AsyncFlush, 3, unsynced)
			c.addMember("n3", true)
			c.losePower("n3", 1)
			lead := c.leader()
			others := c.followers()
			// Each change of the membership is synced before the next one begins. The leader's disk hangs from the change on that
			// follows the one of this case.
			gate := vfstest.NewGate()
			defer gate.Open()
			nth := 2
			if name == "it is removed" {
				nth = 3
			}
			c.fault[lead.o.SelfID].Add(vfstest.Rule{Op: vfs.OpSync, Match: "*/prepared/*", Nth: nth, Onward: true, Stall: gate})
			n := c.start("n3")
			select {
			case <-gate.Arrived():
			case <-time.After(patience):
				t.Fatal("it is not let in")
			}
			require.Eventually(t, func() bool {
				for _, o := range others {
					if !done(o.instance.Load().raft.GetConfiguration().Configuration()) {
						return false
					}
				}
				return true
			}, patience, time.Millisecond)
			lead.net.Muted.Store(true)
			gate.Open()
			c.kill(lead.o.SelfID, false, 0)
			c.send("t", 0, "third")
			require.Eventually(t, n.mayVote, patience, time.Millisecond)

			if lead = c.leader(); lead != n {
				require.NoError(t, lead.RemovePeer(t.Context(), "n3"))
				require.ErrorContains(t, lead.letIn(identity.Join{ID: "n3#9", Addr: c.peers["n3"]}), "raftPeer add")
			}
		})
	}
}

func named(c raft.Configuration, name string) (raft.Server, bool) {
	return serverid.Find(c.Servers, name)
}

// Proves that a table of any size leaves the group its leader: one that fits into a segment is kept, a longer one is refused.
func TestTablesOfAnySize(t *testing.T) {
	t.Parallel()
	c := startCluster(t, engine.AsyncFlush, 3, calmly)
	lead := c.leader()
	term := lead.Status().Epoch
	limit := int(storage.BodyLimit(lead.Store)) - len(storage.MetaMagic) - storage.MetaHeadBytes - len("offsets")
	for _, size := range []int{0, limit - 1, limit, limit + 1, limit + storage.HeaderBytes, limit + 1000, 3 * limit, 100 << 20} {
		err := lead.SaveMeta(t.Context(), "offsets", make([]byte, size))
		if size <= limit {
			require.NoError(t, err, "%d of %d bytes", size, limit)
		} else {
			require.ErrorContains(t, err, "mappedFileSizeCommitLog", "%d of %d bytes", size, limit)
			require.NotErrorIs(t, err, replication.ErrNotLeader)
		}
	}
	c.send("t", 0, "after")
	c.same()
	require.Equal(t, term, c.leader().Status().Epoch)
}

// Proves that a member whose disk has failed does not vote as who it was at its next start: the kernel drops what a failed sync has not
// written, and the next process cannot tell.
func TestFailedSyncOutlivesRestarts(t *testing.T) {
	t.Parallel()
	c := startCluster(t, engine.AsyncFlush, 3, unsynced)
	id := c.followers()[0].o.SelfID
	for _, dir := range []string{"prepared", "commitlog"} {
		c.fault[id].Add(vfstest.Rule{Op: vfs.OpSync, Match: "*/" + dir + "/*", Err: syscall.EIO})
	}
	require.ErrorIs(t, c.node(id).Flush(t.Context()), engine.ErrPoisoned)
	c.stop(id)
	c.disks[id].ForgetDirtyBelow("store/raft-" + id + "/commitlog")
	n := c.start(id)
	require.Eventually(t, func() bool { return n.net.Self() == serverid.New(id, 2) && n.mayVote() }, patience, time.Millisecond)
	c.same()
}

// Proves that a running member without a vote follows a group whose voters have lost entries that it has applied, and
// has a snapshot of.
func TestLearnerFollowsAcrossGap(t *testing.T) {
	t.Parallel()
	c := startCluster(t, engine.AsyncFlush, 1, func(id string, o *Options) {
		quick(id, o)
		o.AfterTotalPowerLoss = LongestLog
	})
	learner := c.addMember("n1", false)
	require.NoError(t, c.node("n0").Flush(t.Context()))
	c.mu.Lock()
	synced := c.disks["n0"].KillImage()
	c.mu.Unlock()
	for range 5 {
		c.send("t", 0, "lost")
	}
	c.caughtUp()
	require.Eventually(t, func() bool { return storage.Covered(learner.snaps) >= learner.logs.Committed() }, patience, time.Millisecond)

	c.kill("n0", true, 0)
	c.mu.Lock()
	c.disks["n0"] = synced
	c.boots["n0"] = "boot-2"
	c.mu.Unlock()
	c.start("n0")
	for range 8 {
		c.send("t", 0, "after the gap")
	}
	c.same()
}
