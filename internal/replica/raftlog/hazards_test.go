package raftlog

import (
	"context"
	"encoding/binary"
	"fmt"
	"reflect"
	"slices"
	"sync/atomic"
	"testing"
	"time"
	"unsafe"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/replica/raftlog/internal/gate"
	"rmq/internal/replica/raftlog/internal/transport"
	"rmq/replication"
)

// Hazard H5: proves that a node with more entries behind its snapshot than the library's channel holds
// batches of starts, and leads.
func TestManyEntriesAtStart(t *testing.T) {
	t.Parallel()
	c := newCluster(t, engine.AsyncFlush, 1)
	c.startAll()
	n := c.leader()
	const entries = 128*64 + 200
	var last raft.ApplyFuture
	in := n.instance.Load()
	for range entries {
		b := n.logs.Batch()
		require.NoError(t, b.Add(&engine.Append{Record: record("t", 0, nil), Done: func(*engine.Append) {}}))
		last = in.raft.ApplyLog(raft.Log{Data: b.Token()}, 0)
	}
	require.NoError(t, last.Error())
	require.False(t, n.raftConfig(n.net.Self()).RestoreCommittedLogs)
	c.stop("n0")
	c.start("n0")
	c.send("t", 0, "last")
	high := c.high(c.leader(), "t", 0)
	require.EqualValues(t, entries+1, high)
}

// Hazard H7: proves that a node whose library goes on refusing to apply after a transfer that failed is
// started again, and that it would refuse for good otherwise.
func TestStuckTransfer(t *testing.T) {
	t.Parallel()
	for _, off := range []gate.Gate{0, gate.RestartStuck} {
		t.Run(fmt.Sprint(off), func(t *testing.T) {
			g := &gate.Set{}
			g.SwitchOff(off)
			c := startCluster(t, engine.AsyncFlush, 1, func(_ string, o *Options) { o.gates, o.HeartbeatTimeout = g, 50*time.Millisecond })
			n := c.leader()
			old := n.instance.Load()
			atomic.StoreInt32(transferring(old), 1) // as the library's defect leaves it
			_, err := n.Append(t.Context(), record("t", 0, nil))
			require.ErrorIs(t, err, replication.ErrNotLeader)
			n.unstick(n.prop.current())
			if off == 0 {
				require.Eventually(t, func() bool { in := n.instance.Load(); return in != nil && in != old }, patience, time.Millisecond)
				c.send("t", 0, "second")
				return
			}
			time.Sleep(4 * n.o.HeartbeatTimeout)
			_, err = n.Append(t.Context(), record("t", 0, nil))
			require.ErrorIs(t, err, replication.ErrNotLeader)
			atomic.StoreInt32(transferring(old), 0)
		})
	}
}

// transferring is where the library notes that leadership is being handed over.
func transferring(in *instance) *int32 {
	state := reflect.ValueOf(in.raft).Elem().FieldByName("leaderState").FieldByName("leadershipTransferInProgress")
	return (*int32)(unsafe.Pointer(state.UnsafeAddr()))
}

// Hazard H7 again: proves that a node which is elected before the library has seen the end of its last hand-over takes
// office once it has, and that it is started again if the library never does.
func TestElectedAfterTransfer(t *testing.T) {
	t.Parallel()
	c := startCluster(t, engine.AsyncFlush, 1, func(_ string, o *Options) { o.HeartbeatTimeout = time.Second })
	n := c.leader()
	in := n.instance.Load()
	term := in.raft.CurrentTerm()
	atomic.StoreInt32(transferring(in), 1)
	settled := make(chan error, 1)
	begin := func() {
		n.group.Go("settle in", func(ctx context.Context) error {
			settled <- n.settleIn(ctx, in, term)
			return nil
		})
	}
	begin()
	select {
	case err := <-settled:
		t.Fatal("given up at once: ", err)
	case <-time.After(moment):
	}
	atomic.StoreInt32(transferring(in), 0)
	require.NoError(t, <-settled)
	require.Same(t, in, n.instance.Load())

	atomic.StoreInt32(transferring(in), 1)
	begin()
	require.ErrorIs(t, <-settled, raft.ErrLeadershipTransferInProgress)
	require.Eventually(t, func() bool { now := n.instance.Load(); return now != nil && now != in }, patience, time.Millisecond)
	c.send("t", 0, "second")
}

// Hazard H18: proves that repeated transfers to a member that takes no entries leave none of them stuck in the library and
// cost no restart of it, and that the member can lead once it has caught up.
func TestRepeatedTransfer(t *testing.T) {
	t.Parallel()
	c := startCluster(t, engine.AsyncFlush, 3, steadily)
	lead, cut := c.leader(), c.followers()[0].o.SelfID
	in := lead.instance.Load()
	c.isolate(cut, true)
	require.Eventually(t, func() bool { // until the replication to it hangs
		c.send("t", 0, "more")
		return slices.ContainsFunc(lead.Status().Peers, func(p replication.Peer) bool { return p.Quiet < 0 })
	}, patience, time.Millisecond)

	for range 8 {
		require.Error(t, lead.Transfer(t.Context(), cut))
		require.Eventually(t, func() bool { return atomic.LoadInt32(transferring(in)) == 0 }, 10*steady, time.Millisecond)
	}
	require.Same(t, in, lead.instance.Load(), "raft was restarted")
	c.isolate(cut, false)
	require.Eventually(t, func() bool { return c.leader().Transfer(t.Context(), cut) == nil }, patience, time.Millisecond)
}

// Hazard H13: proves that a heartbeat with a newer term does not change the term of a leader whose main goroutine is storing
// entries: they would be stored under the term of its successor.
func TestTermChangesInTurn(t *testing.T) {
	t.Parallel()
	c := startCluster(t, engine.SyncFlush, 3, calmly)
	lead, f := c.leader(), c.followers()[0]
	in := lead.instance.Load()
	term, begin := in.raft.CurrentTerm(), lead.Appended()
	g := c.stall(lead.o.SelfID)
	saved := make(chan error, 1)
	lead.group.Go("save", func(ctx context.Context) error {
		saved <- lead.SaveMeta(ctx, "doc", []byte("x"))
		return nil
	})
	require.Eventually(t, func() bool { return lead.Appended() > begin }, patience, time.Millisecond)
	p := f.net.Peer(raft.ServerID(lead.net.Self()), raft.ServerAddress(c.peers[lead.o.SelfID]))
	heartbeat := make([]byte, 36) // an append with nothing but a term
	binary.BigEndian.PutUint64(heartbeat, term+5)
	var b []byte
	require.Error(t, p.AskWithin(moment, transport.KindAppend, heartbeat, &b))
	require.Equal(t, term, in.raft.CurrentTerm())
	g.Open()
	<-saved
	require.Eventually(t, func() bool { return in.raft.CurrentTerm() >= term+5 }, patience, time.Millisecond)
	c.send("t", 0, "1")
	c.same()
}
