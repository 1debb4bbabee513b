package raftlog

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/replica/raftlog/internal/identity"
	"rmq/internal/replica/raftlog/internal/leadership"
	"rmq/internal/replica/raftlog/internal/serverid"
	"rmq/internal/replica/raftlog/internal/storage"
	"rmq/internal/replica/raftlog/internal/transport"
	"rmq/replication"
)

// Proves that a follower takes over as soon as the leader's process is gone, long before any heartbeat
// would be missed, that everything acked is there, and that the old leader comes back.
func TestTakeOver(t *testing.T) {
	t.Parallel()
	c := newCluster(t, engine.SyncFlush, 3)
	c.adapt = calmly // a missed heartbeat is found so late that it is told from a take-over
	c.startAll()
	acked := []engine.Result{c.send("t", 0, "0")}
	quickest := patience
	for i := range 3 {
		lead := c.leader()
		c.caughtUp()
		began := time.Now()
		c.kill(lead.o.SelfID, false, 0)
		acked = append(acked, c.send("t", 0, fmt.Sprint(i)))
		quickest = min(quickest, time.Since(began))
		t.Logf("next ack after %v", time.Since(began))
		c.start(lead.o.SelfID)
	}
	require.Less(t, quickest, calm)
	for i, res := range acked {
		require.GreaterOrEqual(t, res.QueueOffset, int64(i)) // more where the outcome of an attempt was unknown
		require.True(t, i == 0 || res.QueueOffset > acked[i-1].QueueOffset)
	}
	c.same()
}

// Proves that while the first of two survivors waits for its disk to take its own vote, the other one lets it: it would
// split the vote, and both would wait for an election timeout.
//
// It does not run beside others: the survivors give each other 50 ms to answer. A busy machine may miss that, but not each time.
func TestTakeOverSlowVote(t *testing.T) {
	for range 4 {
		if letsSlowVote(t) {
			return
		}
	}
	t.Fatal("the second one did not wait")
}

// letsSlowVote reports whether the second survivor stayed a follower while the first one waited for its disk.
func letsSlowVote(t *testing.T) bool {
	c := startCluster(t, engine.SyncFlush, 3, calmly) // a vote that a very busy machine splits after all is made good in time
	lead, fs := c.leader(), c.followers()
	slices.SortFunc(fs, func(a, b *Node) int { return strings.Compare(a.net.Self(), b.net.Self()) })
	term := lead.instance.Load().raft.CurrentTerm()
	g := vfstest.NewGate()
	defer g.Open()
	c.fault[fs[0].o.SelfID].Add(vfstest.Rule{Op: vfs.OpSync, Match: "*/vote", Stall: g})
	first, second := fs[0].instance.Load().raft, fs[1].instance.Load().raft
	end := time.Now().Add(2*leadership.Stagger + leadership.PollTimeout) // it does not wait for ever
	c.kill(lead.o.SelfID, false, 0)
	for before := true; before; time.Sleep(time.Millisecond) {
		state, at := second.State(), second.CurrentTerm()
		if before = time.Now().Before(end); before && (state != raft.Follower || at != term) {
			return false
		}
	}
	require.Eventually(t, func() bool { return first.State() == raft.Candidate }, patience, time.Millisecond)
	g.Open()
	c.send("t", 0, "1")
	c.start(lead.o.SelfID)
	c.same()
	return true
}

// Proves that a node answers for no term that its disk does not have, whether it votes in it or not, and stores nothing of it.
func TestTermBeforeAnswer(t *testing.T) {
	t.Parallel()
	c := startCluster(t, engine.SyncFlush, 3, func(_ string, o *Options) { o.HeartbeatTimeout = patience }) // no other node raises the term
	lead, f := c.leader(), c.followers()[0]
	p := lead.net.Peer(raft.ServerID(f.net.Self()), raft.ServerAddress(c.peers[f.o.SelfID]))
	g := vfstest.NewGate()
	t.Cleanup(g.Open)
	c.fault[f.o.SelfID].Add(vfstest.Rule{Op: vfs.OpSync, Match: "*/vote", Stall: g})
	ask := transport.VoteRequest{Term: f.instance.Load().raft.CurrentTerm() + 5, Transfer: true} // of a candidate with an empty log
	var reply transport.VoteReply
	require.Error(t, p.AskWithin(moment, transport.KindVote, ask, &reply))
	require.Equal(t, ask.Term, f.instance.Load().raft.CurrentTerm())
	end := f.Appended()
	stored := make(chan error, 1)
	f.group.Go("store", func(context.Context) error {
		_, err := f.logs.LastIndex()
		if err == nil {
			err = patientLog{f.logs, f}.StoreLogs(nil)
		}
		stored <- err
		return nil
	})
	select {
	case <-stored:
		t.Fatal("stored before the term")
	case <-time.After(moment):
	}
	require.Equal(t, end, f.Appended())
	g.Open()
	require.NoError(t, <-stored)
	require.NoError(t, p.AskWithin(patience, transport.KindVote, ask, &reply))
	require.Equal(t, transport.VoteReply{Term: ask.Term}, reply)
	again, err := storage.OpenStable(c.disks[f.o.SelfID].CrashImage(1), f.o.dir()+"/rmq/raft")
	require.NoError(t, err)
	require.Equal(t, ask.Term, storage.Term(again))
	require.NoError(t, again.Close())
}

// Proves that a hand-over loses no append that was accepted, and that none is stored twice.
func TestHandover(t *testing.T) {
	t.Parallel()
	c := startCluster(t, engine.SyncFlush, 3, calmly)
	for range 5 {
		lead := c.leader()
		done := make(chan *engine.Append, 2000)
		as := make([]*engine.Append, 500)
		for i := range as {
			as[i] = &engine.Append{Record: record("t", 1, []byte(fmt.Sprint(i))), Done: func(a *engine.Append) { done <- a }}
		}
		n, err := lead.SubmitFront(t.Context(), as)
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		began := time.Now()
		require.NoError(t, lead.Handover(ctx))
		t.Logf("handed over in %v", time.Since(began))
		cancel()
		seen := map[*engine.Append]bool{}
		for range n {
			a := <-done
			require.False(t, seen[a], "completed twice")
			seen[a] = true
			require.NoError(t, a.Err)
		}
		require.NotSame(t, lead, c.leader())
	}
	c.same()
	high := c.high(c.leader(), "t", 1)
	require.EqualValues(t, 2500, high)
}

// Proves that a leader without a majority acks nothing, tells those who wait that the outcome is unknown,
// and that its tail is cut when it comes back.
func TestPartitionedLeader(t *testing.T) {
	t.Parallel()
	c := startCluster(t, engine.SyncFlush, 3, nil)
	old := c.leader()
	c.isolate(old.o.SelfID, true)
	done := make(chan *engine.Append, 100)
	as := make([]*engine.Append, 100)
	for i := range as {
		as[i] = &engine.Append{Record: record("t", 0, []byte("lost")), Done: func(a *engine.Append) { done <- a }}
	}
	n, err := old.SubmitFront(t.Context(), as)
	if err != nil {
		require.ErrorIs(t, err, replication.ErrNotLeader)
	}
	c.mu.Lock()
	delete(c.nodes, old.o.SelfID) // the others' leader is looked for
	c.mu.Unlock()
	c.send("t", 0, "second")
	for range n {
		a := <-done
		require.Error(t, a.Err)
		require.True(t, errors.Is(a.Err, engine.ErrIndeterminate) || errors.Is(a.Err, replication.ErrNotLeader), "%v", a.Err)
	}
	c.mu.Lock()
	c.nodes[old.o.SelfID] = old
	c.mu.Unlock()
	c.isolate(old.o.SelfID, false)
	c.send("t", 0, "third")
	c.same()
	c.everything(old, []string{"first", "second", "third"})
}

// errorCount is a log that counts errors.
type errorCount struct{ atomic.Int64 }

func (*errorCount) Enabled(context.Context, slog.Level) bool { return true }
func (h *errorCount) WithAttrs([]slog.Attr) slog.Handler     { return h }
func (h *errorCount) WithGroup(string) slog.Handler          { return h }
func (h *errorCount) Handle(_ context.Context, r slog.Record) error {
	if r.Level >= slog.LevelError {
		h.Add(1)
	}
	return nil
}

// Proves that a node whose directory is lost comes back under a new incarnation, is let in by the leader,
// gets the whole log and votes again; and that it cannot vote under its old name.
func TestWiped(t *testing.T) {
	t.Parallel()
	c := newCluster(t, engine.SyncFlush, 3)
	c.adapt = quick
	c.startAll()
	for i := range 20 {
		c.send("t", 0, fmt.Sprint(i))
	}
	f := c.followers()[0]
	id := f.o.SelfID
	old := f.net.Self()
	c.stop(id)
	c.wipe(id)
	c.send("t", 0, "meanwhile")
	var complaints errorCount
	c.adapt = func(id string, o *Options) {
		quick(id, o)
		o.Logger = slog.New(&complaints)
	}
	c.isolate(id, true)
	n := c.start(id)
	gate := vfstest.NewGate()
	defer gate.Open()
	c.fault[id].Add(vfstest.Rule{Op: vfs.OpWrite, Match: "*/commitlog/*", Stall: gate})
	c.isolate(id, false)
	require.Eventually(t, func() bool { return n.Status().Refilling }, patience, 5*time.Millisecond)
	gate.Open()
	require.Eventually(t, func() bool { return n.net.Self() != "" && n.net.Self() != old && n.mayVote() }, patience, 5*time.Millisecond)
	require.Equal(t, serverid.New(id, serverid.Incarnation(old)+1), n.net.Self())
	c.send("t", 0, "last")
	c.same()
	require.Eventually(t, func() bool { return !n.Status().Refilling }, patience, 5*time.Millisecond)
	require.Zero(t, complaints.Load(), "to start it empty is what the manual says")
	lead := c.leader()
	p := lead.net.Peer(raft.ServerID(old), raft.ServerAddress(c.peers[id]))
	var reply transport.VoteReply
	require.Error(t, p.Ask(transport.KindVote, transport.VoteRequest{Term: 99, LastIndex: 1 << 40, LastTerm: 98}, &reply))
	lead.net.Retain(map[raft.ServerID]bool{})
}

// Proves that a node which acked from the page cache and lost power is let in as a new member, keeping what it has,
// and that after a restart in order, or under sync flush, it is who it was.
func TestAmnesia(t *testing.T) {
	t.Parallel()
	for _, flush := range []engine.FlushMode{engine.AsyncFlush, engine.SyncFlush} {
		t.Run(flush.String(), func(t *testing.T) {
			c := newCluster(t, flush, 3)
			c.adapt = quick
			c.startAll()
			for i := range 20 {
				c.send("t", 0, fmt.Sprint(i))
			}
			f := c.followers()[0]
			id, old := f.o.SelfID, f.net.Self()
			c.boot = "boot-2"
			c.stop(id)
			require.Equal(t, old, c.start(id).net.Self(), "it was closed in order")
			c.boot = "boot-3"
			c.kill(id, true, 7)
			n := c.start(id)
			want := old
			if flush == engine.AsyncFlush {
				want = serverid.New(id, serverid.Incarnation(old)+1)
			}
			require.Eventually(t, func() bool { return n.net.Self() == want && n.mayVote() }, patience, 5*time.Millisecond)
			c.send("t", 0, "last")
			c.same()
		})
	}
}

// Proves that a node which was let in again after a power cut can lead, also if it could not reach the others when it
// started: it has the only other copy of what was acked, and the leader dies.
func TestAmnesiaThenLeads(t *testing.T) {
	t.Parallel()
	for _, late := range []bool{false, true} {
		t.Run(fmt.Sprintf("network late %v", late), func(t *testing.T) {
			c := startCluster(t, engine.AsyncFlush, 3, func(id string, o *Options) {
				quick(id, o)
				o.HeartbeatTimeout = calm
			})
			fs := c.followers()
			id, other := fs[0].o.SelfID, fs[1].o.SelfID
			c.boot = "boot-2"
			c.kill(id, true, 7)
			c.isolate(id, late)
			n := c.start(id)
			if late {
				require.Eventually(t, func() bool { return strings.Contains(n.Status().Why, "waits for a leader") }, patience, 5*time.Millisecond)
				c.isolate(id, false)
			}
			require.Eventually(t, func() bool { return n.net.Self() == serverid.New(id, 2) && n.mayVote() }, patience, 5*time.Millisecond)
			c.caughtUp()
			lead := c.leader().o.SelfID
			require.NotEqual(t, other, lead)
			c.isolate(other, true)
			acked := c.send("t", 0, "acked by two")
			c.kill(lead, false, 0)
			c.isolate(other, false)
			c.send("t", 0, "last")
			require.Same(t, n, c.leader(), "the other one lacks what was acked")
			r, err := n.Lookup(acked.Pos)
			require.NoError(t, err)
			r.Release()
		})
	}
}

// Proves that after a loss of power on all nodes that acked from the page cache no node leads, unless the
// policy says that the longest log does.
func TestTotalPowerLoss(t *testing.T) {
	t.Parallel()
	c := newCluster(t, engine.AsyncFlush, 3)
	policy := Wait
	c.adapt = func(id string, o *Options) {
		quick(id, o)
		o.AfterTotalPowerLoss = policy
	}
	c.startAll()
	c.send("t", 0, "first")
	c.caughtUp()
	for _, id := range c.ids {
		require.NoError(t, c.node(id).Flush(t.Context()))
	}
	c.send("t", 0, "second")
	down := func() {
		for i, id := range c.ids {
			c.kill(id, true, uint64(i))
		}
	}
	c.boot = "boot-2"
	down()
	c.startAll()
	for _, id := range c.ids {
		require.Eventually(t, func() bool {
			st := c.node(id).Status()
			return st.Role == replication.ReadOnly && strings.Contains(st.Why, "longest-log")
		}, patience, 5*time.Millisecond)
	}
	policy = LongestLog
	down()
	c.startAll()
	c.send("t", 0, "third")
	c.same()
	high := c.high(c.leader(), "t", 0)
	require.GreaterOrEqual(t, high, int64(2))

	// One has all of it on disk: it leads, and there is no decision before it is there.
	c.send("t", 0, "fourth")
	c.caughtUp()
	longest := c.ids[2]
	require.NoError(t, c.node(longest).Flush(t.Context()))
	c.boot = "boot-3"
	down()
	for _, id := range c.ids[:2] {
		n := c.start(id)
		require.Eventually(t, func() bool { return strings.Contains(n.Status().Why, "waits for a leader") }, patience, 5*time.Millisecond)
		require.False(t, n.self.Resolved())
	}
	c.start(longest)
	c.send("t", 0, "fifth")
	c.same()
	require.GreaterOrEqual(t, c.high(c.leader(), "t", 0), high+2)
}

// Proves that members are added, promoted and removed while the group runs, and that a file which differs
// from the membership does not matter then.
func TestMembership(t *testing.T) {
	t.Parallel()
	c := startCluster(t, engine.SyncFlush, 3, func(id string, o *Options) {
		quick(id, o)
		o.HeartbeatTimeout = calm
	})
	c.addID("n3")
	n := c.start("n3")
	require.Eventually(t, func() bool { return n.Status().Why != "" }, patience, time.Millisecond)
	lead := c.leader()
	require.NoError(t, lead.AddPeer(t.Context(), "n3", c.peers["n3"]))
	require.ErrorContains(t, lead.AddPeer(t.Context(), "n3", "127.0.0.1:1"), "already")
	c.send("t", 0, "second")
	c.caughtUp()
	require.Eventually(t, func() bool { return c.leader().PromotePeer(t.Context(), "n3") == nil }, patience, 10*time.Millisecond)
	require.Eventually(t, n.mayVote, patience, 5*time.Millisecond)
	gone := c.followers()[0]
	require.NoError(t, c.leader().RemovePeer(t.Context(), gone.o.SelfID))
	c.stop(gone.o.SelfID)
	c.send("t", 0, "third")
	require.NoError(t, c.leader().Transfer(t.Context(), "n3"))
	c.send("t", 0, "fourth")
	require.Same(t, n, c.leader())
	c.same()
}

// Proves that the preferred node leads once it has caught up.
func TestPreferred(t *testing.T) {
	t.Parallel()
	c := startCluster(t, engine.AsyncFlush, 3, func(id string, o *Options) {
		quick(id, o)
		o.Preferred = "n1"
	})
	require.Eventually(t, func() bool { return c.leader().o.SelfID == "n1" }, patience, 5*time.Millisecond)
}

// quick shortens the waits of a node.
func quick(_ string, o *Options) {
	x := defaultTimes
	x.Review, x.snapshot = 20*time.Millisecond, 50*time.Millisecond
	o.times = &x
}

// mayVote reports whether this node is a voter.
func (n *Node) mayVote() bool {
	return identity.HasVoter(n.members.Servers(), n.net.Self())
}
