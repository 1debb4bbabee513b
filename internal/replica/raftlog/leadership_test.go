package raftlog

import (
	"context"
	"errors"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/replica/raftlog/internal/leadership"
	"rmq/internal/replica/raftlog/internal/transport"
)

// narrowConn loses the first large write and all after it while narrow is set, like a link with a wrong MTU.
type narrowConn struct {
	net.Conn
	narrow *atomic.Bool
	lost   atomic.Bool
}

func (c *narrowConn) Write(b []byte) (int, error) {
	if c.lost.Load() || len(b) > 1400 && c.narrow.Load() {
		c.lost.Store(true)
		return len(b), nil
	}
	return c.Conn.Write(b)
}

// startPreferring starts a group that n0 leads by preference, with short waits.
func startPreferring(t *testing.T, adapt func(id string, o *Options)) *cluster {
	t.Helper()
	c := startCluster(t, engine.SyncFlush, 3, func(id string, o *Options) {
		quick(id, o)
		o.times.Slow, o.times.Rest = 200*time.Millisecond, 200*time.Millisecond
		o.HeartbeatTimeout, o.Preferred = steady, "n0"
		adapt(id, o)
	})
	c.sendUntil(func() bool { return c.leader().o.SelfID == "n0" })
	return c
}

// sendUntil keeps the log busy, so that the members have samples of their disks.
func (c *cluster) sendUntil(done func() bool) {
	c.tb.Helper()
	for end := time.Now().Add(patience); !done(); {
		require.True(c.tb, time.Now().Before(end))
		c.send("t", 0, strings.Repeat("x", 2000))
		time.Sleep(10 * time.Millisecond)
	}
}

// Proves that a preferred leader whose entries do not arrive gives way, names the link, and leads again only once that is mended.
func TestLeaderThatCannotCommit(t *testing.T) {
	t.Parallel()
	var narrow atomic.Bool
	c := startPreferring(t, func(id string, o *Options) {
		o.times.Slow = time.Hour // a busy machine must not count as a slow disk
		if dial := o.Dial; id == "n0" {
			o.Dial = func(ctx context.Context, to, addr string) (net.Conn, error) {
				conn, err := dial(ctx, to, addr)
				return &narrowConn{Conn: conn, narrow: &narrow}, err
			}
		}
	})
	old := c.node("n0")
	narrow.Store(true)
	c.sendUntil(func() bool { return c.leader() != old })
	part, why, cut := old.Impairment()
	require.Equal(t, leadership.PartLink, part)
	require.Contains(t, why, "MTU")
	require.True(t, cut)
	for _, p := range old.others() {
		require.Error(t, old.peer(p).Probe(t.Context()))
	}
	c.caughtUp()
	c.requireUnfit(old)

	narrow.Store(false)
	c.sendUntil(func() bool { return c.leader() == old })
	part, _, _ = old.Impairment()
	require.Empty(t, part)
	c.same()
}

// Proves that a leader whose connections for entries are dead, on links that work, dials again and keeps the lead.
func TestDeadDataConnections(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	var conns []*narrowConn
	c := startPreferring(t, func(id string, o *Options) {
		o.times.Slow = time.Hour // a busy machine must not cause a hand-over
		if dial := o.Dial; id == "n0" {
			o.Dial = func(ctx context.Context, to, addr string) (net.Conn, error) {
				conn, err := dial(ctx, to, addr)
				mu.Lock()
				defer mu.Unlock()
				conns = append(conns, &narrowConn{Conn: conn, narrow: new(atomic.Bool)})
				return conns[len(conns)-1], err
			}
		}
	})
	c.caughtUp()
	mu.Lock()
	for _, conn := range conns {
		conn.narrow.Store(true)
	}
	mu.Unlock()

	ctx, cancel := context.WithTimeout(t.Context(), patience/2)
	defer cancel()
	_, err := c.node("n0").Append(ctx, record("t", 0, make([]byte, 2000)))
	require.NoError(t, err)
}

// requireUnfit requires that the leader would not hand over to n.
func (c *cluster) requireUnfit(n *Node) {
	c.tb.Helper()
	lead := c.leader()
	_, reports := lead.poll(leadership.Poll{Peers: lead.others(), Within: patience})
	unfit := func(r leadership.Report) bool { return r.ID == n.net.Self() && r.Unfit }
	require.True(c.tb, slices.ContainsFunc(reports, unfit), "%+v", reports)
}

// others returns the other members as the state machine observes them.
func (n *Node) others() []leadership.Peer {
	return n.observe(n.instance.Load(), time.Now()).Peers
}

// Proves that a preferred leader with a slow disk hands over, names the disk, and leads again once that is fast,
// though no more messages arrive.
func TestSlowLeader(t *testing.T) {
	t.Parallel()
	c := startPreferring(t, func(string, *Options) {})
	old := c.node("n0")
	c.fault["n0"].Add(vfstest.Rule{Op: vfs.OpSync, Delay: 300 * time.Millisecond})
	c.sendUntil(func() bool {
		part, _, _ := old.Impairment()
		return part == leadership.PartDisk && c.leader() != old
	})
	c.caughtUp()
	c.requireUnfit(old)

	c.fault["n0"].Clear()
	require.Eventually(t, func() bool { return c.leader() == old }, patience, time.Millisecond)
	part, _, _ := old.Impairment()
	require.Empty(t, part)
	c.same()
}

// Hazard H15: proves that a node sends no heartbeat of a term that it does not lead in.
func TestNoHeartbeatOfDeposedLeader(t *testing.T) {
	t.Parallel()
	c := startCluster(t, engine.AsyncFlush, 3, calmly)
	old := c.leader()
	to := old.others()[0]
	q := &raft.AppendEntriesRequest{Term: uint64(old.Status().Epoch)}
	beat := func() error {
		return old.instance.Load().t.AppendEntries(raft.ServerID(to.ID), raft.ServerAddress(to.Addr), q, &raft.AppendEntriesResponse{})
	}
	require.NoError(t, beat())
	require.NoError(t, old.Handover(t.Context()))
	require.ErrorIs(t, beat(), transport.ErrMuted)
}

// Proves that a small batch does not wait for the commit of a larger one before it.
func TestBatchIsNotHeldForCommit(t *testing.T) {
	t.Parallel()
	c := startCluster(t, engine.SyncFlush, 3, calmly)
	lead := c.leader()
	for _, f := range c.followers() {
		c.stall(f.o.SelfID)
	}
	for _, size := range []int{4, 1} {
		before := lead.Appended()
		as := make([]*engine.Append, size)
		for i := range as {
			as[i] = &engine.Append{Record: record("t", 0, nil), Done: func(*engine.Append) {}}
		}
		_, err := lead.SubmitFront(t.Context(), as)
		require.NoError(t, err)
		require.Eventually(t, func() bool { return lead.Appended() > before }, patience, time.Millisecond)
	}
}

// Proves that a follower responds to an append that is durable while a later one still waits for its sync.
func TestResponseDoesNotWaitForLaterSync(t *testing.T) {
	t.Parallel()
	c := startCluster(t, engine.SyncFlush, 3, calmly)
	lead := c.leader()
	fs := c.followers()
	c.stop(fs[1].o.SelfID)
	id := fs[0].o.SelfID
	submit := func(done func(*engine.Append)) {
		before := fs[0].Appended()
		_, err := lead.SubmitFront(t.Context(), []*engine.Append{{Record: record("t", 0, nil), Done: done}})
		require.NoError(t, err)
		require.Eventually(t, func() bool { return fs[0].Appended() > before }, patience, time.Millisecond)
	}

	first := c.stall(id)
	var acked atomic.Bool
	submit(func(a *engine.Append) { acked.Store(a.Err == nil) })
	<-first.Arrived()
	submit(func(*engine.Append) {})
	c.fault[id].Clear()
	c.stall(id)
	first.Open()
	require.Eventually(t, acked.Load, patience/2, time.Millisecond)
}

// Proves that a leader serves again if it gives up the lead only after its log has resumed, and no election follows.
func TestLeadsAgainAfterShortStall(t *testing.T) {
	t.Parallel()
	c := startCluster(t, engine.SyncFlush, 3, calmly)
	c.send("t", 0, "before")
	c.leader().prop.stop()
	c.send("t", 0, "after")
	c.same()
}

// Proves that a leader whose write finds the disk full is replaced, and can be stopped.
func TestLeaderWithFullDiskStops(t *testing.T) {
	t.Parallel()
	c := startCluster(t, engine.SyncFlush, 3, nil)
	c.send("t", 0, "before")
	full := c.leader()
	c.fault[full.o.SelfID].Add(vfstest.Rule{Op: vfs.OpWrite, Match: "*/prepared/*", Err: syscall.ENOSPC})
	full.instance.Load().raft.Barrier(0)
	require.Eventually(t, func() bool { return full.state.Load().Stalled != nil }, patience, time.Millisecond)
	c.send("t", 0, "meanwhile")
	require.ErrorIs(t, full.Close(), syscall.ENOSPC)

	c.mu.Lock()
	delete(c.nodes, full.o.SelfID)
	c.mu.Unlock()
	c.fault[full.o.SelfID].Clear()
	c.start(full.o.SelfID)
	c.send("t", 0, "after")
	c.same()
}

// Proves that a leader which stops passes over a follower with a slow disk, though that has the whole log.
func TestStopAvoidsSlowFollower(t *testing.T) {
	t.Parallel()
	c := startCluster(t, engine.SyncFlush, 3, func(id string, o *Options) {
		quick(id, o)
		calmly(id, o)
	})
	lead, fs := c.leader(), c.followers()
	c.fault[fs[0].o.SelfID].Add(vfstest.Rule{Op: vfs.OpSync, Delay: 150 * time.Millisecond})
	c.sendUntil(func() bool { return lead.others()[0].Unfit })
	c.caughtUp()
	c.stop(lead.o.SelfID)
	require.Same(t, fs[1], c.leader())
}

// TestNearlyFullDisks proves that a group whose disks are all above the warning level refuses producers and nothing
// else: offsets are committed, and when the leader dies another one leads.
func TestNearlyFullDisks(t *testing.T) {
	c := startCluster(t, engine.AsyncFlush, 3, func(id string, o *Options) {
		quick(id, o)
		o.Engine.Retention.Interval = 10 * time.Millisecond
		o.Engine.Retention.ForceDisabled = true
	})
	for _, id := range c.ids {
		ballast, err := c.disks[id].OpenFile("/ballast", os.O_RDWR|os.O_CREATE, 0o644)
		require.NoError(t, err)
		require.NoError(t, ballast.Allocate(0, 64<<20)) // a twentieth of it is room enough for all that follows
		require.NoError(t, ballast.Close())
		u, err := c.disks[id].Usage("/")
		require.NoError(t, err)
		c.disks[id].SetCapacity((u.Total - u.Free) * 100 / 95)
	}
	for _, id := range c.ids {
		require.Eventually(t, func() bool { return c.node(id).Refusal() != nil }, patience, time.Millisecond)
	}
	save := func(text string) {
		t.Helper()
		require.Eventually(t, func() bool { return c.leader().SaveMeta(t.Context(), "offsets", []byte(text)) == nil }, patience, time.Millisecond)
	}
	save("1")
	require.Eventually(t, func() bool {
		_, err := c.leader().Append(t.Context(), record("t", 0, nil))
		return errors.As(err, new(*engine.DiskLevelError))
	}, patience, time.Millisecond)
	lead := c.leader()
	c.kill(lead.o.SelfID, false, 0)
	save("2")
	for _, id := range c.ids {
		c.disks[id].SetCapacity(1 << 40)
	}
	c.start(lead.o.SelfID)
	c.send("t", 0, "second")
	c.same()
}

// Proves that decisions take effect while the locks are taken that others hold over I/O, and that a closed node ignores events.
func TestDecidesWhileLocked(t *testing.T) {
	t.Parallel()
	c := startCluster(t, engine.AsyncFlush, 1, calmly)
	n := c.leader()
	n.raftMu.Lock()
	n.mu.Lock()
	n.DeclineLead(true)
	unfit := n.vitals().Unfit
	n.mu.Unlock()
	n.raftMu.Unlock()
	require.True(t, unfit)

	c.stop(n.o.SelfID)
	n.DeclineLead(false)
}
