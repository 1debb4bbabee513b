package raftlog

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/base/run"
	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/replica/raftlog/internal/gate"
	"rmq/internal/replica/raftlog/internal/raftlogtest"
	"rmq/internal/replica/raftlog/internal/serverid"
	"rmq/internal/replica/raftlog/internal/storage"
	"rmq/internal/replica/raftlog/internal/transport"
	"rmq/replication"
)

// tracked is a log that knows what is committed, all of it, and so lets the library replay it while it starts.
type tracked struct{ raftlogtest.Memory }

func (tracked) StageCommitIndex(uint64) error     { return nil }
func (l tracked) GetCommitIndex() (uint64, error) { return l.LastIndex() }

// restartEnv asks for what happens in a process of its own: a library that hangs cannot be ended.
const restartEnv = "RMQ_TEST_RESTART"

// Hazard H5: proves that an instance with our settings over more committed entries than the library's channel
// holds batches of is made, and that with the library's replay of them it never is, unless there is one entry less.
func TestCommittedLogsAtStart(t *testing.T) {
	if os.Getenv(restartEnv) != "" {
		var entries uint64
		var off gate.Gate
		_, err := fmt.Sscan(os.Getenv(restartEnv), &entries, &off)
		require.NoError(t, err)
		restartOver(t, entries, off)
		return
	}
	const most = 128 * 64 // batches in the channel, entries in a batch
	for _, c := range []struct {
		entries uint64
		off     gate.Gate
		started bool
	}{{most + 200, 0, true}, {most, gate.ReplayCommitted, true}, {most + 1, gate.ReplayCommitted, false}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			defer cancel()
			cmd := exec.CommandContext(ctx, os.Args[0], "-test.run=^TestCommittedLogsAtStart$")
			cmd.Env = append(os.Environ(), fmt.Sprintf("%s=%d %d", restartEnv, c.entries, c.off))
			out, err := cmd.CombinedOutput()
			require.NoError(t, err, string(out))
			require.Contains(t, string(out), fmt.Sprint("started: ", c.started))
		})
	}
}

// restartOver makes an instance over a log, in a bubble, where what can never go on is told from what is slow, says
// whether it was made, and ends the process.
func restartOver(t *testing.T, entries uint64, off gate.Gate) {
	synctest.Test(t, func(t *testing.T) {
		n := &Node{o: Options{gates: &gate.Set{}, Logger: slog.New(slog.DiscardHandler), HeartbeatTimeout: time.Hour}}
		n.o.gates.SwitchOff(off)
		log := tracked{raftlogtest.NewMemory()}
		for i := range entries {
			require.NoError(t, log.StoreLog(&raft.Log{Index: i + 1, Term: 1, Data: []byte("x")}))
		}
		workers := run.New(t.Context(), "test")
		var made atomic.Bool
		workers.Go("start", func(context.Context) error {
			_, tr := raft.NewInmemTransport("")
			_, err := raft.NewRaft(n.raftConfig("n0#1"), &raftlogtest.Applied{}, log, raft.NewInmemStore(), raft.NewInmemSnapshotStore(), tr)
			made.Store(err == nil)
			return err
		})
		synctest.Wait()
		_, _ = fmt.Fprintln(os.Stdout, "started:", made.Load()) // the parent reads it
		os.Exit(0)
	})
}

// counter is a log that counts what the library says.
type counter struct {
	slog.Handler
	text string
	n    *atomic.Int64
}

func (c counter) Enabled(context.Context, slog.Level) bool { return true }
func (c counter) WithAttrs([]slog.Attr) slog.Handler       { return c }
func (c counter) WithGroup(string) slog.Handler            { return c }
func (c counter) Handle(_ context.Context, r slog.Record) error {
	if strings.Contains(r.Message, c.text) {
		c.n.Add(1)
	}
	return nil
}

// Hazard H6: proves that a follower whose log ends behind where its leader's begins, with another tail, has what the
// leader has once it has taken the leader's snapshot; and that an instance which lives on over the log that begins
// again refuses what comes after the snapshot again and again, for it believes that it still has the tail.
func TestSnapshotOntoLongerLog(t *testing.T) {
	t.Parallel()
	for _, off := range []gate.Gate{0, gate.FreshInstance} {
		t.Run(fmt.Sprint(off), func(t *testing.T) {
			g := &gate.Set{}
			g.SwitchOff(off)
			var refused atomic.Int64
			c := startCluster(t, engine.AsyncFlush, 3, func(id string, o *Options) {
				expired(id, o)
				o.gates, o.HeartbeatTimeout = g, steady
				o.Logger = slog.New(counter{slog.DiscardHandler, "failed to get log entry", &refused})
			})
			id := c.longTail(400)
			old, err := c.node(id).logs.LastIndex()
			require.NoError(t, err)
			for range 100 {
				c.send("t", 0, strings.Repeat("x", 2000))
			}
			require.Eventually(t, func() bool {
				for _, id := range c.ids {
					c.node(id).DeleteExpired()
				}
				return c.leader().logs.Start().Index > 20
			}, patience, 20*time.Millisecond)
			require.Less(t, c.leader().logs.Start().Index+100, old)
			c.isolate(id, false)
			n := c.node(id)
			if off != 0 {
				require.Eventually(t, func() bool { return refused.Load() >= 3 }, patience, time.Millisecond)
				last, err := n.logs.LastIndex()
				require.NoError(t, err)
				require.Less(t, last, n.instance.Load().raft.LastIndex(), "the library counts entries that are gone")
				require.Less(t, n.Visible(), c.leader().Visible())
				g.Reset() // the snapshot comes again
			}
			c.send("t", 0, "last")
			c.same()
			require.Equal(t, c.high(c.leader(), "t", 0), c.high(n, "t", 0))
			if off == 0 {
				require.Zero(t, refused.Load())
			}
		})
	}
}

// Hazard H14: proves that a follower which cuts a tail, and cannot store what comes in its place, follows again once it
// can; and that an instance which lives on refuses everything from then on, for it believes that it still has the tail.
func TestRefusedAfterCut(t *testing.T) {
	t.Parallel()
	for _, off := range []gate.Gate{0, gate.FreshInstance} {
		t.Run(fmt.Sprint(off), func(t *testing.T) {
			g := &gate.Set{}
			g.SwitchOff(off)
			var refused atomic.Int64
			c := startCluster(t, engine.AsyncFlush, 3, func(id string, o *Options) {
				expired(id, o)
				o.gates, o.Engine.Retention.Disabled, o.HeartbeatTimeout = g, true, steady
				o.Logger = slog.New(counter{slog.DiscardHandler, "failed to append to logs", &refused})
			})
			id := c.longTail(20)
			for range 40 {
				c.send("t", 0, strings.Repeat("x", 2000))
			}
			n := c.node(id)
			c.fault[id].Add(vfstest.Rule{Op: vfs.OpTruncate, Match: "*/raft/index/*", Err: syscall.ENOSPC}) // comes before the next entry
			c.isolate(id, false)
			require.Eventually(t, func() bool { return refused.Load() > 0 }, patience, time.Millisecond)
			c.fault[id].Clear()
			if off != 0 {
				time.Sleep(moment)
				last, err := n.logs.LastIndex()
				require.NoError(t, err)
				require.Less(t, last, n.instance.Load().raft.LastIndex(), "the library counts entries that are gone")
				return
			}
			c.send("t", 0, "last")
			c.same()
		})
	}
}

// Proves that a member keeps what it has committed when a snapshot of an older entry comes, though its own log begins
// behind that entry. A leader that was just deposed may send one: its log is cut while it still replicates.
func TestOldSnapshot(t *testing.T) {
	t.Parallel()
	c := newCluster(t, engine.AsyncFlush, 3)
	c.adapt = expired
	c.startAll()
	for range 60 {
		c.send("t", 0, strings.Repeat("x", 2000))
	}
	c.caughtUp()
	lead, f := c.leader(), c.followers()[0]
	lead.Hold(20 << 10) // its retention is slower
	require.Eventually(t, func() bool {
		f.DeleteExpired()
		lead.DeleteExpired()
		return f.logs.Start().Index > lead.logs.Start().Index+5 && lead.logs.Start().Index > 0
	}, patience, 20*time.Millisecond)
	served, err := lead.snaps.List()
	require.NoError(t, err)
	x, r, err := lead.snaps.Open(served[0].ID)
	require.NoError(t, err)
	data, err := io.ReadAll(r)
	require.NoError(t, err)
	start, committed := f.logs.Start(), f.logs.Committed()
	reply, err := f.install(t.Context(), transport.Hello{From: lead.net.Self()}, &transport.SnapshotOffer{
		Term: uint64(lead.Status().Epoch), Index: x.Index, IndexTerm: x.Term,
		Configuration: raft.EncodeConfiguration(x.Configuration), ConfigurationIndex: x.ConfigurationIndex, Data: data,
	})
	require.NoError(t, err)
	require.True(t, reply.Success, "it needs no other one")
	require.GreaterOrEqual(t, f.logs.Start().Index, start.Index)
	last, err := f.logs.LastIndex()
	require.NoError(t, err)
	require.GreaterOrEqual(t, last, committed)
	c.send("t", 0, "last")
	c.same()
}

// expired are options with which every full segment has expired.
func expired(id string, o *Options) {
	quick(id, o)
	o.HeartbeatTimeout = calm
	o.Engine.SegmentBytes, o.Engine.MaxMessageBytes = 16<<10, 4<<10
	o.Engine.Retention.Pause = time.Millisecond
	o.Engine.Clock = func() time.Time { return time.Now().Add(1000 * time.Hour) }
}

// expire fills the log until no member holds what is in it now.
func (c *cluster) expire() {
	c.tb.Helper()
	end := c.leader().Appended()
	for c.leader().Appended() < end+2*c.leader().Options().SegmentBytes {
		c.send("filling", 0, strings.Repeat("x", 2000))
	}
	c.caughtUp()
	for _, id := range c.ids {
		n := c.node(id)
		require.Eventually(c.tb, func() bool { n.DeleteExpired(); return n.Min() >= end }, patience, 5*time.Millisecond)
	}
}

// Proves that a queue whose messages have all expired goes on where it ended, whichever member leads: a member that came without its
// directory, one that has lost the journal of its queues, and one that has lived through it all.
func TestExpiredQueueGoesOn(t *testing.T) {
	t.Parallel()
	c := newCluster(t, engine.SyncFlush, 3)
	c.adapt = expired
	c.startAll()
	for _, topic := range []string{"%RETRY%group", "SCHEDULE_TOPIC_XXXX"} {
		for range 5 {
			c.send(topic, 3, "old")
		}
	}
	c.expire()
	wiped, bare := c.ids[0], c.ids[1]
	c.stop(wiped)
	c.wipe(wiped)
	n := c.start(wiped)
	require.Eventually(t, func() bool { return n.net.Self() == serverid.New(wiped, 2) && n.mayVote() }, patience, 5*time.Millisecond)
	c.caughtUp()
	c.stop(bare)
	require.NoError(t, c.disks[bare].Remove("store/raft-"+bare+"/rmq/queues.journal"))
	c.start(bare)
	next := int64(5)
	for _, id := range c.ids {
		c.caughtUp()
		require.Eventually(t, func() bool { return c.leader().Transfer(t.Context(), id) == nil }, patience, 50*time.Millisecond)
		for _, topic := range []string{"%RETRY%group", "SCHEDULE_TOPIC_XXXX"} {
			require.Equal(t, next, c.send(topic, 3, "new").QueueOffset, "%s of %s", topic, id)
		}
		next++
	}
	c.caughtUp()
	for _, id := range c.ids {
		require.Equal(t, next, c.high(c.node(id), "%RETRY%group", 3))
	}
}

// Proves that a member whose log ends before its newest snapshot, because an older copy of the log was put back, takes part again
// as a new incarnation, and does not refuse every entry.
func TestSnapshotAheadOfLog(t *testing.T) {
	t.Parallel()
	c := startCluster(t, engine.SyncFlush, 3, func(id string, o *Options) {
		quick(id, o)
		o.HeartbeatTimeout = calm
	})
	id := c.followers()[0].o.SelfID
	c.stop(id)
	old := c.disks[id].KillImage()
	n := c.start(id)
	c.send("t", 0, "second")
	last := c.send("t", 0, "third")
	require.Eventually(t, func() bool { // a snapshot has them
		end, ok := n.logs.End(storage.Covered(n.snaps))
		return ok && end >= last.Pos
	}, patience, time.Millisecond)
	c.stop(id)
	dir := "store/raft-" + id + "/rmq/raft/snapshots"
	files, err := c.disks[id].ReadDir(dir)
	require.NoError(t, err)
	for _, f := range files {
		b, err := vfs.ReadFile(c.disks[id], dir+"/"+f.Name())
		require.NoError(t, err)
		w, err := old.OpenFile(dir+"/"+f.Name(), os.O_RDWR|os.O_CREATE, 0o644)
		require.NoError(t, err)
		_, err = w.WriteAt(b, 0)
		require.NoError(t, errors.Join(err, w.Close()))
	}
	c.disks[id] = old
	n = c.start(id)
	require.Eventually(t, func() bool { return n.net.Self() == serverid.New(id, 2) && n.mayVote() }, patience, 5*time.Millisecond)
	c.send("t", 0, "last")
	c.same()
}

// Proves that readers see all entries of the newest snapshot after a loss of all power, before anything new is written. The library does
// not apply these entries again, and the engine may have saved an older limit for its readers.
func TestSnapshotAheadOfReaders(t *testing.T) {
	t.Parallel()
	c := startCluster(t, engine.SyncFlush, 3, steadily)
	last := c.send("t", 0, "second")
	c.caughtUp()
	for _, id := range c.ids {
		require.NoError(t, c.node(id).instance.Load().raft.Snapshot().Error())
	}
	for i, id := range c.ids {
		c.kill(id, true, uint64(i))
	}
	c.startAll()
	leader := c.leader()
	require.GreaterOrEqual(t, leader.Visible(), last.Pos+int64(last.Size))
	require.Equal(t, last.QueueOffset+1, c.high(leader, "t", 0))
	low, _, _ := leader.QueueRange("t", 0)
	require.Zero(t, low, "the queue was taken for one whose messages have expired")
}

// longTail isolates the leader once it has about so many entries that the others lack, and gives its id.
func (c *cluster) longTail(entries int) string {
	c.tb.Helper()
	n := c.leader()
	id := n.o.SelfID
	c.isolate(id, true)
	in := n.instance.Load()
	for range entries {
		b := n.logs.Batch()
		require.NoError(c.tb, b.Add(&engine.Append{Record: record("t", 1, []byte("lost")), Done: func(*engine.Append) {}}))
		in.raft.ApplyLog(raft.Log{Data: b.Token()}, 0)
	}
	require.Eventually(c.tb, func() bool { return n.Status().Role != replication.Leader }, patience, time.Millisecond)
	last, err := n.logs.LastIndex()
	require.NoError(c.tb, err)
	require.Greater(c.tb, last, uint64(entries*3/5), "on a busy machine the lease may end before the last entries")
	require.Eventually(c.tb, func() bool { return c.leader() != n }, patience, time.Millisecond)
	return id
}
