package ha

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/replication"
)

// Proves that under synchronous flush an append is not acked, nor shown, while the only slave has its bytes written and
// not synced, though the master knows that they are written and has them on its own disk; and that it is once the sync
// returns.
func TestAckAfterSlavesDisk(t *testing.T) {
	m := master(t, both(syncMode, syncFlush))
	s := newNode(t, "a:1", both(syncFlush, func(o *Options) { o.Slave, o.Master, o.MasterClient = true, m.s.Addr(), m.o.Client }))
	var disk *vfstest.Faulty
	s.wrap = func(heap vfs.FS) vfs.FS { disk = vfstest.NewFaulty(heap); return disk }
	s.open()
	inSync(t, m, 1)
	x := newSender(21)
	require.NoError(t, x.send(m, 3))

	gate := vfstest.NewGate()
	for _, dir := range []string{"commitlog", "prepared"} { // a file keeps the name that it was prepared under
		disk.Add(vfstest.Rule{Op: vfs.OpSync, Match: "*/" + dir + "/*", Stall: gate})
	}
	acked := make(chan error, 1)
	before, visible := m.s.Written(), m.s.Visible()
	var sending sync.WaitGroup
	t.Cleanup(func() { gate.Open(); sending.Wait() })
	sending.Go(func() { acked <- x.one(context.Background(), m) })
	<-gate.Arrived()
	eventually(t, func() bool {
		end := m.s.Written()
		return end > before && m.s.Flushed() == end && m.s.Status().Peers[0].Written == end
	}, "the master hears that the slave has written")
	require.Equal(t, before, m.s.Status().Peers[0].Durable, "the slave says to have synced what it has not")
	require.Equal(t, before, m.s.transfer.log.mark.Load(), "counted before it is on the slave's disk")
	require.Equal(t, visible, m.s.Visible())
	require.Empty(t, acked)

	gate.Open()
	require.NoError(t, <-acked)
	caughtUp(t, m, s)
	x.audit(s)
}

// Proves that a record which the master's own disk lacks does not count as stored with a late slave.
func TestLateDiskIsNoLateSlave(t *testing.T) {
	m := newNode(t, "a:0", both(syncMode, syncFlush))
	var disk *vfstest.Faulty
	m.wrap = func(heap vfs.FS) vfs.FS { disk = vfstest.NewFaulty(heap); return disk }
	m.open()
	x := newSender(22)
	require.ErrorIs(t, x.one(t.Context(), m), replication.ErrNoReplica)

	gate := vfstest.NewGate()
	disk.Add(vfstest.Rule{Op: vfs.OpSync, Stall: gate})
	before := m.s.Appended()
	var sending sync.WaitGroup
	defer func() { gate.Open(); sending.Wait() }()
	sending.Go(func() { _ = x.one(context.Background(), m) })
	eventually(t, func() bool { return m.s.Appended() > before }, "the record has a position")
	require.ErrorIs(t, m.s.Late(m.s.Appended()), engine.ErrIndeterminate)
}

// Proves that a slave does not contact its master before its owner is ready.
func TestSlaveWaitsForOwner(t *testing.T) {
	m := master(t, func(*Options) {})
	ready := make(chan struct{})
	var early atomic.Bool
	s := newNode(t, "a:1", func(o *Options) {
		o.Slave, o.Master, o.Ready = true, m.s.Addr(), ready
		o.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			select {
			case <-ready:
			default:
				early.Store(true)
			}
			return new(net.Dialer).DialContext(ctx, "tcp", addr)
		}
	})
	s.open()
	require.NoError(t, newSender(23).send(m, 50))
	close(ready)
	caughtUp(t, m, s)
	require.False(t, early.Load())
}
