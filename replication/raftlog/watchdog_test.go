package raftlog

import (
	"errors"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/vfs"
	"rmq/internal/vfs/vfstest"
)

// Proves that the time for which a disk hangs is counted from the last sync that went on, or from when there was something
// to sync, and that neither a process which was stopped for an hour nor a shorter flush interval makes the disk look stuck.
func TestStall(t *testing.T) {
	now := time.Unix(1000, 0)
	s := newStall(time.Second, now)
	patience := 10 * time.Second
	look := func(after time.Duration, flushed, written int64) time.Duration {
		now = now.Add(after)
		return s.look(now, flushed, written, patience)
	}
	require.Zero(t, look(time.Second, 5, 5))
	require.Equal(t, time.Second, look(time.Second, 5, 9))
	require.Equal(t, 2*time.Second, look(time.Second, 5, 9))
	require.Equal(t, 3*time.Second, look(time.Hour, 5, 9), "it was stopped")
	require.Equal(t, 4*time.Second, look(time.Second, 5, 12))
	require.Zero(t, look(time.Second, 6, 12), "it goes on")
	require.Equal(t, time.Second, look(time.Second, 6, 12))
	require.Zero(t, look(time.Second, 12, 12))
	require.Equal(t, time.Second, look(time.Second, 12, 13))
	require.Equal(t, 2*time.Second, look(time.Second, 12, 13))
	patience = time.Second
	require.Zero(t, look(time.Second, 12, 13), "what was in no hurry has all of the new time")
	require.Equal(t, time.Second, look(time.Second, 12, 13))
}

// Proves that a leader serves again if it gives up the lead only after its log has resumed, and no election follows.
func TestLeadsAgainAfterShortStall(t *testing.T) {
	t.Parallel()
	c := startCluster(t, engine.SyncFlush, 3, calmly)
	c.send("t", 0, "before")
	c.leader().giveUpLead()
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
	require.Eventually(t, func() bool { return full.hangs.Load() != nil }, patience, time.Millisecond)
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
