package raftlog

import (
	"fmt"
	"os"
	"path"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/disk/format"
	"rmq/internal/replica/raftlog/internal/repair"
	"rmq/internal/replica/raftlog/internal/storage"
)

// rewrite gives a member another frame in the place of a committed one, with checksums that hold.
func (c *cluster) rewrite(n *Node, index uint64) {
	c.tb.Helper()
	e, err := storage.EntryAt(n.logs, index)
	require.NoError(c.tb, err)
	seg := n.Store.Options().SegmentBytes
	f, err := c.disks[n.o.SelfID].OpenFile(path.Join("store", "raft-"+n.o.SelfID, "commitlog", format.FileName(e.Pos-e.Pos%seg)), os.O_RDWR, 0)
	require.NoError(c.tb, err)
	b := make([]byte, e.Len)
	_, err = f.ReadAt(b, e.Pos%seg)
	require.NoError(c.tb, err)
	h, err := storage.ParseHeader(b)
	require.NoError(c.tb, err)
	h.Hint++
	storage.Seal(&h, b)
	_, err = f.WriteAt(b, e.Pos%seg)
	require.NoError(c.tb, err)
	require.NoError(c.tb, f.Close())
}

// Proves that a leader whose log no longer begins with the first entry compares it with members whose logs begin
// elsewhere, and that a difference stops it, also at its next start; and that it reads the newest entries only, however long the log is.
func TestAgreeAfterRetention(t *testing.T) {
	t.Parallel()
	const agreeEntries = 1024 // compared at a time
	var differs atomic.Pointer[string]
	c := newCluster(t, engine.AsyncFlush, 3)
	c.adapt = func(_ string, o *Options) {
		x := defaultTimes
		x.Review, x.snapshot = time.Hour, 50*time.Millisecond // the test calls audit
		o.times, o.HeartbeatTimeout = &x, calm
		o.Engine.SegmentBytes, o.Engine.MaxMessageBytes, o.Engine.TailCache = 64<<10, 4<<10, 1
		o.Engine.Retention.Pause = time.Millisecond
		o.Engine.Clock = func() time.Time { return time.Now().Add(1000 * time.Hour) } // every segment has expired
		o.Fatal = func(err error) { s := err.Error(); differs.Store(&s) }
	}
	c.startAll()
	for i := range 3 * agreeEntries {
		c.send("t", 0, fmt.Sprint(i))
	}
	c.caughtUp()
	lead := c.leader()
	for i, n := range []*Node{c.followers()[0], lead, c.followers()[1]} { // the leader's log begins between those of the others
		n.Hold(int64(i+1) * 64 << 10)
		require.Eventually(t, func() bool { n.DeleteExpired(); return n.Min() == int64(i+1)*64<<10 }, patience, 5*time.Millisecond)
	}
	// A leader repeats a comparison whose response was late.
	agreeUntil := func(done func() bool) {
		require.Eventually(t, func() bool {
			lead.audit(lead.instance.Load())
			return done()
		}, patience, 5*time.Millisecond)
	}
	for _, f := range c.followers() {
		agreeUntil(func() bool {
			return lead.auditor.Agreed(raft.ServerID(f.net.Self())) >= max(lead.logs.Start().Index, f.logs.Start().Index)+agreeEntries
		})
	}
	require.Nil(t, differs.Load())

	lead.auditor = repair.NewAuditor(lead.logs, lead.net, lead.o.ownDir())
	f := c.followers()[0]
	c.rewrite(f, max(lead.logs.Start().Index, f.logs.Start().Index)+agreeEntries/2)
	agreeUntil(func() bool { return differs.Load() != nil })
	require.Contains(t, *differs.Load(), "differ between")

	id := lead.o.SelfID
	c.stop(id)
	_, err := Open(t.Context(), c.options(id))
	require.ErrorContains(t, err, "differ between")
	file := "store/raft-" + id + "/rmq/raft/differs"
	require.ErrorContains(t, err, "remove "+file)
	require.NoError(t, c.disks[id].Remove(file))
	c.start(id)
}
