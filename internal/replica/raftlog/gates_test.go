package raftlog

import (
	"bytes"
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/replica/raftlog/internal/gate"
	"rmq/internal/replica/raftlog/internal/raftlogtest"
	"rmq/internal/replica/raftlog/internal/storage"
	"rmq/replication"
)

// stall holds every sync of a node's log until the returned gate is opened.
func (c *cluster) stall(id string) *vfstest.Gate {
	g := vfstest.NewGate()
	raftlogtest.StallLog(c.fault[id], g)
	c.tb.Cleanup(g.Open)
	return g
}

// copies is how many nodes have synced the log up to end.
func (c *cluster) copies(end int64) int {
	k := 0
	for _, id := range c.ids {
		if n := c.node(id); n != nil && n.Flushed() >= end {
			k++
		}
	}
	return k
}

// underGate runs a test with a gate on and off; broken says whether the promise is expected to be broken.
func underGate(t *testing.T, off gate.Gate, test func(t *testing.T, c *cluster, broken bool)) {
	for _, broken := range []bool{false, true} {
		t.Run(map[bool]string{false: "on", true: "off"}[broken], func(t *testing.T) {
			g := &gate.Set{}
			c := startCluster(t, engine.SyncFlush, 3, func(_ string, o *Options) {
				o.gates, o.HeartbeatTimeout = g, calm
				x := defaultTimes
				x.Stall = patience
				o.times = &x
			})
			if broken {
				g.SwitchOff(off)
			}
			test(t, c, broken)
		})
	}
}

const moment = 300 * time.Millisecond // long enough for what must not happen to happen

// long is how long to wait for what happens if a promise is broken.
func long(broken bool) time.Duration {
	if broken {
		return patience
	}
	return moment
}

// Rule 1: proves that an ack stands for two synced copies while both followers' disks hang, and that it
// does not when followers answer before they have synced.
func TestGateFollower(t *testing.T) {
	t.Parallel()
	underGate(t, gate.Follower, func(t *testing.T, c *cluster, broken bool) {
		lead := c.leader()
		var stalls []*vfstest.Gate
		for _, f := range c.followers() {
			stalls = append(stalls, c.stall(f.o.SelfID))
		}
		acked := make(chan int, 1)
		a := &engine.Append{Record: record("t", 0, nil)}
		a.Done = func(a *engine.Append) { acked <- c.copies(a.Result.Pos + int64(a.Result.Size)) }
		_, err := lead.SubmitFront(t.Context(), []*engine.Append{a})
		require.NoError(t, err)
		if broken {
			require.Less(t, <-acked, 2)
			require.NoError(t, a.Err)
		} else {
			select {
			case <-acked:
				t.Fatal("acked while two disks hang")
			case <-time.After(moment):
			}
		}
		for _, g := range stalls {
			g.Open()
		}
		if !broken {
			require.GreaterOrEqual(t, <-acked, 2)
			require.NoError(t, a.Err)
		}
	})
}

// Rule 2: proves that a follower shows nothing that only its own disk has while the leader's hangs, and
// that it does when the leader tells the library's commit index as it is.
func TestGateLeader(t *testing.T) {
	t.Parallel()
	underGate(t, gate.Leader, func(t *testing.T, c *cluster, broken bool) {
		lead := c.leader()
		fs := c.followers()
		c.isolate(fs[1].o.SelfID, true)
		g := c.stall(lead.o.SelfID)
		before := fs[0].Visible()
		done := make(chan struct{})
		a := &engine.Append{Record: record("t", 0, nil), Done: func(*engine.Append) { close(done) }}
		_, err := lead.SubmitFront(t.Context(), []*engine.Append{a})
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), long(broken))
		defer cancel()
		err = fs[0].WaitVisible(ctx, before+1)
		if broken {
			require.NoError(t, err)
			require.Less(t, c.copies(fs[0].Visible()), 2)
		} else {
			require.Error(t, err, "shown with one synced copy")
		}
		g.Open()
		c.isolate(fs[1].o.SelfID, false)
		<-done
	})
}

// Rule 3: proves that a document is acked with two synced copies while the leader's disk hangs, and that
// it is not when entries which are no messages are not synced before they count.
func TestGateInline(t *testing.T) {
	t.Parallel()
	underGate(t, gate.Inline, func(t *testing.T, c *cluster, broken bool) {
		lead := c.leader()
		fs := c.followers()
		c.isolate(fs[1].o.SelfID, true)
		g := c.stall(lead.o.SelfID)
		ctx, cancel := context.WithTimeout(t.Context(), long(broken))
		defer cancel()
		err := lead.SaveMeta(ctx, "doc", []byte("x"))
		if broken {
			require.NoError(t, err)
			require.Less(t, c.copies(fs[0].Flushed()), 2)
		} else {
			require.Error(t, err, "acked with one synced copy")
		}
		g.Open()
		c.isolate(fs[1].o.SelfID, false)
	})
}

// Hazard H4: proves that a leader whose disk hangs lets another one lead, and that it stops to speak as a
// leader when no other node can.
func TestHungDisk(t *testing.T) {
	t.Parallel()
	c := startCluster(t, engine.SyncFlush, 3, func(_ string, o *Options) {
		x := defaultTimes
		x.Stall, x.drain = 100*time.Millisecond, 50*time.Millisecond
		o.times, o.HeartbeatTimeout = &x, steady
	})
	old := c.leader()
	g := c.stall(old.o.SelfID)
	done := make(chan struct{})
	_, err := old.SubmitFront(t.Context(), []*engine.Append{{Record: record("t", 0, nil), Done: func(*engine.Append) { close(done) }}})
	require.NoError(t, err)
	require.Eventually(t, func() bool { return c.leader() != old }, patience, 5*time.Millisecond)
	c.send("t", 0, "second")
	<-done
	g.Open()
	c.same()
}

// Proves that a leader whose file system is frozen, so that not even the page cache takes anything, gives up the lead, says why, and follows when
// the disk answers again.
func TestFrozenDisk(t *testing.T) {
	t.Parallel()
	c := startCluster(t, engine.AsyncFlush, 3, steadily)
	old := c.leader()
	disk := vfstest.NewGate()
	c.tb.Cleanup(disk.Open)
	c.fault[old.o.SelfID].Add(vfstest.Rule{Stall: disk})
	done := make(chan struct{})
	_, err := old.SubmitFront(t.Context(), []*engine.Append{{Record: record("t", 0, nil), Done: func(*engine.Append) { close(done) }}})
	require.NoError(t, err)
	require.Eventually(t, func() bool { return c.leader() != old }, patience, 5*time.Millisecond)
	c.send("t", 0, "second")
	require.Equal(t, replication.ReadOnly, old.Status().Role)
	require.NotEmpty(t, old.Status().Why)
	require.Error(t, old.Refusal())
	c.fault[old.o.SelfID].Clear()
	disk.Open()
	<-done
	require.Eventually(t, func() bool { return old.Status().Role == replication.Follower && old.Refusal() == nil }, patience, 5*time.Millisecond)
	c.same()
}

// Proves that a leader closes though the others, whose disks hang, answer it and store nothing of what waits for them.
func TestCloseBesideHungDisks(t *testing.T) {
	t.Parallel()
	c := startCluster(t, engine.SyncFlush, 3, func(_ string, o *Options) {
		x := defaultTimes
		x.drain, x.Stall = 50*time.Millisecond, patience
		o.times, o.HeartbeatTimeout = &x, steady
	})
	lead := c.leader()
	for _, f := range c.followers() {
		c.stall(f.o.SelfID)
	}
	done := make(chan *engine.Append, 1)
	_, err := lead.SubmitFront(t.Context(), []*engine.Append{{Record: record("t", 0, nil), Done: func(a *engine.Append) { done <- a }}})
	require.NoError(t, err)
	c.stop(lead.o.SelfID)
	require.Error(t, (<-done).Err)
}

// Hazard H6: proves that a follower whose log ends before the leader's begins, and one whose tail is
// another besides, starts again after a snapshot and has all that the leader has.
func TestFarBehind(t *testing.T) {
	t.Parallel()
	for _, divergent := range []bool{false, true} {
		t.Run(fmt.Sprint("divergent ", divergent), func(t *testing.T) {
			c := startCluster(t, engine.AsyncFlush, 3, func(id string, o *Options) {
				expired(id, o)
				o.HeartbeatTimeout = steady
			})
			behind := c.followers()[0]
			if divergent {
				require.NoError(t, c.leader().Transfer(t.Context(), behind.o.SelfID))
				c.send("t", 0, "second") // the leader takes appends by now: the rest of its lease is for those below
				behind = c.leader()
				as := make([]*engine.Append, 20)
				for i := range as {
					as[i] = &engine.Append{Record: record("t", 1, []byte("lost")), Done: func(*engine.Append) {}}
				}
				c.isolate(behind.o.SelfID, true)
				_, err := behind.SubmitFront(t.Context(), as)
				require.NoError(t, err)
				require.Eventually(t, func() bool { return behind.Status().Role != replication.Leader }, patience, time.Millisecond)
			}
			id := behind.o.SelfID
			c.stop(id)
			c.isolate(id, false)
			big := make([]byte, 2000)
			for range 100 {
				c.send("t", 0, string(big))
			}
			require.Eventually(t, func() bool { return c.leader().SaveMeta(t.Context(), "doc", []byte("kept")) == nil }, patience, time.Millisecond)
			low := c.leader().Min()
			require.Eventually(t, func() bool {
				for _, n := range append(c.followers(), c.leader()) {
					n.DeleteExpired()
				}
				return c.leader().Min() > low+32<<10 && c.leader().logs.Start().Index > 20
			}, patience, 20*time.Millisecond)
			n := c.start(id)
			c.send("t", 0, "last")
			c.same()
			require.Greater(t, n.Min(), low)
			require.Equal(t, c.high(c.leader(), "t", 0), c.high(n, "t", 0))
			n.fsm.mu.Lock()
			require.Equal(t, "kept", string(n.fsm.docs["doc"]))
			n.fsm.mu.Unlock()
		})
	}
}

// Proves that SaveMeta marks for a shared sync exactly the documents that Options.Gated selects.
func TestSaveMetaMarksGated(t *testing.T) {
	t.Parallel()
	c := startCluster(t, engine.SyncFlush, 1, func(_ string, o *Options) {
		o.HeartbeatTimeout = 50 * time.Millisecond // shortens the election of the only member
		o.Gated = func(name string) bool { return name == "offsets" }
	})
	n := c.leader()
	for _, name := range []string{"offsets", "topics"} {
		require.NoError(t, n.SaveMeta(t.Context(), name, []byte("x")))
		last, err := n.logs.LastIndex()
		require.NoError(t, err)
		var l raft.Log
		require.NoError(t, n.logs.GetLog(last, &l))
		require.Contains(t, string(l.Data), name)
		require.Equal(t, name == "offsets", bytes.HasPrefix(l.Data, []byte(storage.MetaGated)), name)
	}
}

// Proves that an append which reaches the log only after its leader has lost the lead gets an error, though no majority is left
// to commit or truncate it. A broker's duties wait for their appends, and its stop for them.
func TestAppendStoredAfterLostLead(t *testing.T) {
	t.Parallel()
	c := startCluster(t, engine.AsyncFlush, 3, func(_ string, o *Options) {
		x := defaultTimes
		x.Stall = 100 * time.Millisecond // the stall ends the lead long before the library's lease
		o.times, o.HeartbeatTimeout = &x, 2*steady
	})
	old := c.leader()
	disk := vfstest.NewGate()
	c.tb.Cleanup(disk.Open)
	c.fault[old.o.SelfID].Add(vfstest.Rule{Stall: disk})
	c.isolate(old.o.SelfID, true)

	// The library hangs in this entry, or in its sync, so the append waits in its queue.
	old.instance.Load().raft.Barrier(0)
	require.Eventually(t, func() bool { return old.storing.Load() != 0 }, patience, time.Millisecond)
	tenure := old.prop.current()
	done := make(chan error, 1)
	a := &engine.Append{Record: record("t", 0, nil), Done: func(a *engine.Append) { done <- a.Err }}
	_, err := old.SubmitFront(t.Context(), []*engine.Append{a})
	require.NoError(t, err)
	<-tenure.ctx.Done()
	c.fault[old.o.SelfID].Clear()
	disk.Open()

	select {
	case err := <-done:
		require.Error(t, err)
	case <-time.After(patience):
		t.Fatal("the append still waits")
	}
}
