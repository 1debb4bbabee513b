package raftlog

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/base/vfs"
	"rmq/internal/replica/raftlog/internal/identity"
	"rmq/internal/replica/raftlog/internal/repair"
	"rmq/internal/replica/raftlog/internal/serverid"
	"rmq/internal/replica/raftlog/internal/storage"
	"rmq/internal/replica/raftlog/internal/transport"
	"rmq/replication"
)

// sameOrigin waits until all nodes that run have one origin, and returns it.
func (c *cluster) sameOrigin() (id string) {
	c.tb.Helper()
	require.Eventually(c.tb, func() bool {
		id = c.leader().screen.Origin().ID
		for _, name := range c.ids {
			if n := c.node(name); n != nil && n.screen.Origin().ID != id {
				return false
			}
		}
		return id != ""
	}, patience, time.Millisecond)
	return id
}

// writeReleased gives a member a directory as older releases leave it: committed entries of one term, and no origin.
// tail is appended and not committed.
func (c *cluster) writeReleased(id, content string, term uint64, entries int, tail ...storage.Document) {
	n := &Node{o: c.options(id)}
	n.o.EnsureDefaults()
	require.NoError(c.tb, n.identify())
	require.NoError(c.tb, n.openStores(c.tb.Context()))
	logs := []*raft.Log{{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(identity.FirstMembership(c.peers))}}
	for i := range entries + len(tail) {
		doc := storage.Document{Name: "topics", Doc: []byte(content)}
		if i >= entries {
			doc = tail[i-entries]
		}
		logs = append(logs, &raft.Log{Index: uint64(i + 2), Term: term, Data: doc.Append(nil, storage.MetaMagic)})
	}
	require.NoError(c.tb, n.logs.StoreLogs(logs))
	n.logs.Commit(uint64(entries + 1))
	require.NoError(c.tb, n.WaitDispatchedPos(c.tb.Context(), storage.CommitMark(n.logs).Load()))
	require.NoError(c.tb, n.votes.SetUint64([]byte(storage.KeyCurrentTerm), term))
	require.NoError(c.tb, n.votes.Settle())
	require.NoError(c.tb, n.self.Become(serverid.New(id, 1)))
	require.NoError(c.tb, n.closeStores())
}

// requireStranger starts n2, and requires that it alone gets advice, keeps its log, and exchanges no repairs.
func (c *cluster) requireStranger() {
	c.send("t", 0, "before")
	stranger := c.start("n2")
	written := stranger.Written()
	c.awaitWhy(stranger, "move this one away")
	c.send("t", 0, "after")
	require.Equal(c.tb, replication.ReadOnly, stranger.Status().Role)
	require.Equal(c.tb, written, stranger.Written())

	for _, pair := range [][2]string{{"n0", "n2"}, {"n2", "n0"}} {
		n := c.node(pair[0])
		require.EventuallyWithT(c.tb, func(t *assert.CollectT) { // once the control lane has compared the logs
			source := (&repair.Replicas{Net: n.net, Log: n.openLog}).Of(map[string]string{pair[1]: c.peers[pair[1]]})[0]
			_, err := source.ReadAt(c.tb.Context(), 0, storage.HeaderBytes)
			assert.ErrorContains(t, err, "different origins")
		}, patience, time.Millisecond)
	}
	c.kill("n1", false, 0)
	require.Empty(c.tb, c.node("n0").screen.Estranged())
	require.False(c.tb, c.node("n0").Status().Foreign)
	require.True(c.tb, stranger.Status().Foreign)
}

// Proves that a member of the former group is rejected, whether the new one was converted or began empty.
func TestMemberOfFormerGroup(t *testing.T) {
	t.Parallel()
	for _, converted := range []bool{false, true} {
		t.Run(fmt.Sprint("converted=", converted), func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, engine.SyncFlush, 3, nil)
			c.close()
			former := c.disks["n2"]
			for _, id := range c.ids {
				c.wipe(id)
			}
			if converted {
				c.seed()
			}
			c.startAll()
			c.sameOrigin()
			require.Eventually(t, c.node("n1").mayVote, patience, time.Millisecond)
			c.stop("n2")
			c.disks["n2"] = former
			c.requireStranger()
		})
	}
}

// Proves that logs without an origin are told apart by their entries, even with equal indexes, terms and positions.
func TestStrangerWithoutOrigin(t *testing.T) {
	t.Parallel()
	for _, entries := range []int{5, 500} {
		t.Run(fmt.Sprint(entries), func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, engine.SyncFlush, 3)
			c.writeReleased("n0", "sound", 2, 20)
			c.writeReleased("n1", "sound", 2, 20)
			c.writeReleased("n2", "other", 2, entries)
			c.start("n0")
			c.start("n1")
			c.requireStranger()
		})
	}
}

// Proves that a released group gains one origin although its leader died with another one in its log, and that members
// regain it after the loss of its file or of everything.
func TestOriginNeverSplitsGroup(t *testing.T) {
	t.Parallel()
	c := newCluster(t, engine.SyncFlush, 3)
	c.writeReleased("n0", "sound", 2, 20)
	c.writeReleased("n1", "sound", 2, 5)
	c.writeReleased("n2", "sound", 2, 20, storage.Document{Name: identity.OriginDoc, Doc: transport.Origin{ID: "uncommitted"}.Encode()})
	c.start("n0")
	c.start("n1")
	c.send("t", 0, "without n2")
	require.Empty(t, c.leader().screen.Origin().ID, "the member that is away may have one")
	c.start("n2")
	want := c.sameOrigin()
	require.NotEqual(t, "uncommitted", want)

	const file = "store/raft-n2/rmq/raft/origin"
	for _, damage := range []func() error{
		func() error { return c.disks["n2"].Remove(file) },
		func() error { return vfs.ReplaceFile(c.disks["n2"], file, []byte("garbage")) },
		func() error { return vfs.ReplaceFile(c.disks["n2"], file, vfs.Seal(identity.NewOrigin().Encode())) },
		func() error { c.wipe("n2"); return nil },
	} {
		c.send("t", 0, "more")
		c.same()
		c.stop("n2")
		require.NoError(t, damage())
		c.start("n2")
		require.Equal(t, want, c.sameOrigin())
	}
}

// Proves that a leader reports a gap after the amnesia of a majority, and not after that of one member.
func TestGapNeedsMajority(t *testing.T) {
	t.Parallel()
	for _, forgetful := range [][]string{{"n2"}, {"n1", "n2"}} {
		t.Run(fmt.Sprint(forgetful), func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, engine.SyncFlush, 3)
			c.adapt = func(_ string, o *Options) { o.AfterTotalPowerLoss = LongestLog }
			for i, id := range c.ids {
				c.writeReleased(id, "sound", 2, 10-i)
			}
			for _, id := range forgetful {
				require.NoError(t, identity.NoteLoss(c.disks[id], "store/raft-"+id, "test"))
			}
			c.start("n0")
			c.awaitWhy(c.start("n2"), "waits for a leader")
			c.start("n1")
			require.Equal(t, len(forgetful) > 1, c.leader().MayLack())
		})
	}
}

// Proves that a gap lasts while there is no leader, and does not concern one that is elected much later.
func TestGapEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g gaps
		g.cause()
		time.Sleep(time.Hour)
		g.noteLeader()
		require.True(t, g.pending.isSet())
		time.Sleep(gapTime)
		g.noteLeader()
		require.False(t, g.pending.take() || g.caused.isSet())
	})
}
