package raftlog

import (
	"context"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/vfs"
	"rmq/internal/vfs/vfstest"
	"rmq/replication/raftlog/internal/transport"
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
		o.times.slow, o.times.rest = 200*time.Millisecond, 200*time.Millisecond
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
	require.Equal(t, partLink, part)
	require.Contains(t, why, "MTU")
	require.True(t, cut)
	require.False(t, old.linksCarry(t.Context()))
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
	others, _ := lead.otherVoters()
	for _, v := range others {
		if string(v.ID) == n.net.Self() {
			require.False(c.tb, lead.fitToLead(v.Server))
			return
		}
	}
	require.Fail(c.tb, "not connected", n.o.SelfID)
}

// Proves that a preferred leader with a slow disk hands over, names the disk, and leads again once that is fast.
func TestSlowLeader(t *testing.T) {
	t.Parallel()
	c := startPreferring(t, func(string, *Options) {})
	old := c.node("n0")
	c.fault["n0"].Add(vfstest.Rule{Op: vfs.OpSync, Delay: 300 * time.Millisecond})
	c.sendUntil(func() bool {
		part, _, _ := old.Impairment()
		return part == partDisk && c.leader() != old
	})
	c.caughtUp()
	c.requireUnfit(old)

	c.fault["n0"].Clear()
	c.sendUntil(func() bool { return c.leader() == old })
	c.same()
}

// Proves that only a large difference counts, and none to a member that has sent no measurement.
func TestSlowerPart(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		a, b transport.Vitals
		want string
	}{
		{transport.Vitals{Write: 20 * ms}, transport.Vitals{Write: ms / 10}, ""},
		{transport.Vitals{Write: 900 * ms}, transport.Vitals{Write: 300 * ms}, ""},
		{transport.Vitals{Write: 50 * ms}, transport.Vitals{Write: ms}, partDisk},
		{transport.Vitals{Trip: 60 * ms}, transport.Vitals{Trip: ms}, ""},
		{transport.Vitals{Trip: 200 * ms}, transport.Vitals{Trip: ms}, partLink},
		{transport.Vitals{Write: time.Second, Trip: time.Second}, transport.Vitals{}, ""},
	} {
		require.Equal(t, c.want, slowerPart(&c.a, &c.b), "%+v", c)
	}
}

// Proves that two slow writes leave the median alone, and that a third does not.
func TestDiskMeter(t *testing.T) {
	var m diskMeter
	require.Zero(t, m.median())
	for _, took := range []time.Duration{1, 2, 3, 900, 800} {
		m.add(took)
	}
	require.EqualValues(t, 3, m.median())
	m.add(700)
	require.EqualValues(t, 700, m.median())
}

// Hazard H15: proves that a node sends no heartbeat of a term that it does not lead in.
func TestNoHeartbeatOfDeposedLeader(t *testing.T) {
	t.Parallel()
	c := startCluster(t, engine.AsyncFlush, 3, calmly)
	old := c.leader()
	others, _ := old.otherVoters()
	q := &raft.AppendEntriesRequest{Term: uint64(old.Status().Epoch)}
	beat := func() error {
		return old.instance.Load().t.AppendEntries(others[0].ID, others[0].Address, q, &raft.AppendEntriesResponse{})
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
