package ha

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/lab/labtest"
	"rmq/replication"
)

// These tests start a node twice, or with other settings, while it still has to keep a promise of before: see "Obligations that a
// restart must not erase" in replication/DESIGN.md.

// unsynced is for nodes whose logs stay in the page cache.
func unsynced(o *Options) { o.Engine.FlushInterval, o.Engine.FlushThorough = time.Hour, time.Hour }

// waits requires that a node has started and does not lead.
func waits(t *testing.T, n *node) {
	t.Helper()
	n.open()
	eventually(t, func() bool { return n.s.awaitStart(t.Context()) == nil }, "the start-up wait ends")
	require.Equal(t, replication.ReadOnly, n.s.Role())
	require.ErrorContains(t, newSender(1).send(n, 1), "waiting to hear of")
}

// Proves that a master which has lost power waits for its slaves until it has heard them, whatever happens to it before: what both had
// acked, and only a slave has now, is not cut there.
func TestPowerCutOutlivesRestarts(t *testing.T) {
	for name, again := range map[string]func(t *testing.T, m *node){
		"stopped in order": func(t *testing.T, m *node) {
			waits(t, m)
			m.close()
		},
		"killed": func(t *testing.T, m *node) {
			waits(t, m)
			m.kill(0)
		},
		"its port was in use": func(t *testing.T, m *node) {
			l, err := net.Listen("tcp", m.o.Listen)
			require.NoError(t, err)
			_, err = Open(t.Context(), m.o)
			require.ErrorContains(t, err, "haListenPort")
			require.NoError(t, l.Close())
		},
		"a slave for a while": func(t *testing.T, m *node) {
			m.o.Slave, m.o.Master = true, "127.0.0.1:1"
			m.open()
			m.close()
			m.o.Slave = false
		},
		"SYNC_FLUSH from now on":   func(_ *testing.T, m *node) { m.o.Engine.Flush = engine.SyncFlush },
		"ASYNC_MASTER from now on": func(_ *testing.T, m *node) { m.o.Mode = replication.Async },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := master(t, both(syncMode, unsynced))
			s := slave(t, m, "a:1", nil)
			inSync(t, m, 1)
			x := newSender(15)
			require.NoError(t, x.send(m, 50))
			caughtUp(t, m, s)
			m.kill(5)
			s.close()
			m.o.Rebooted, m.o.Engine.FS = true, m.heap
			again(t, m)
			m.o.Rebooted = name == "SYNC_FLUSH from now on" || name == "ASYNC_MASTER from now on" // its first start
			waits(t, m)
			s.open()
			eventually(t, func() bool { return m.s.Role() == replication.Leader }, "leads")
			caughtUp(t, m, s)
			x.audit(m)
			eventually(t, func() bool {
				m.s.mu.Lock()
				defer m.s.mu.Unlock()
				return !m.s.rec.Lost
			}, "the promise is kept")
		})
	}
}

// Proves that after a power cut as many slaves are heard as the acks of before need, whatever inSyncReplicas says now.
func TestPowerCutAndMoreCopies(t *testing.T) {
	m := master(t, both(syncMode, unsynced))
	has, lacks := slave(t, m, "a:1", nil), slave(t, m, "a:2", nil)
	inSync(t, m, 2)
	lacks.close()
	x := newSender(15)
	require.NoError(t, x.send(m, 50)) // by the master and one slave
	caughtUp(t, m, has)
	m.kill(5)
	has.close()
	m.o.Rebooted, m.o.InSyncReplicas = true, 3
	m.open()
	lacks.open()
	eventually(t, func() bool {
		m.s.mu.Lock()
		defer m.s.mu.Unlock()
		return m.s.compared["a:2"]
	}, "one slave is heard")
	require.Equal(t, replication.ReadOnly, m.s.Role())
	has.open()
	eventually(t, func() bool { return m.s.Role() == replication.Leader }, "leads")
	caughtUp(t, m, has, lacks)
	x.audit(m)
}

// Proves that a slave in dual write which has lost power, and is then started as the master, waits for the one that it followed: that
// may have the only copy of what both had acked.
func TestSlaveLosesPowerAndBecomesMaster(t *testing.T) {
	m := master(t, syncMode)
	s := slave(t, m, "a:1", unsynced)
	inSync(t, m, 1)
	x := newSender(15)
	require.NoError(t, x.send(m, 50))
	caughtUp(t, m, s)
	s.kill(5)
	m.kill(0)
	s.o.Slave, s.o.Mode, s.o.Rebooted = false, replication.Sync, true
	m.o.Slave, m.o.Master = true, s.o.Listen
	waits(t, s)
	m.open()
	eventually(t, func() bool { return s.s.Role() == replication.Leader }, "leads")
	caughtUp(t, s, m)
	x.audit(s)
}

// Proves that a node goes on in dual write, once its pair is in it, until its configuration asks for another role: though it was started
// as the master of an asynchronous pair, and however often it is started again.
func TestModeOutlivesRestarts(t *testing.T) {
	for _, again := range []string{"", "as a slave", "as the master", "both"} {
		t.Run(again, func(t *testing.T) {
			t.Parallel()
			a := master(t, nil)
			b := slave(t, a, "a:1", nil)
			x := newSender(15)
			require.NoError(t, x.send(a, 5))
			caughtUp(t, a, b)
			_, err := b.promoteUnseen()
			require.NoError(t, err)
			eventually(t, func() bool { return a.s.Role() == replication.Follower }, "a follows")
			b.close()
			b.o.Slave, b.o.Mode = false, replication.Sync // brokerRole=SYNC_MASTER
			b.open()
			eventually(t, func() bool { return b.s.Role() == replication.Leader }, "b leads")
			inSync(t, b, 1)
			require.NoError(t, x.send(b, 5))
			caughtUp(t, b, a)
			b.close()
			if again == "as a slave" || again == "both" {
				a.close()
				a.open()
			}
			_, err = a.promoteUnseen()
			require.NoError(t, err)
			if again == "as the master" || again == "both" {
				a.close()
				a.open()
				eventually(t, func() bool { return a.s.Role() == replication.Leader }, "a leads again")
			}
			require.Equal(t, replication.Sync, a.s.Status().Mode)
			require.ErrorIs(t, x.send(a, 1), replication.ErrNoReplica, "SEND_OK for what one node has")

			for _, mode := range []replication.Mode{replication.Sync, replication.Async} { // the operator decides
				a.close()
				a.o.Mode = mode
				a.open()
				eventually(t, func() bool { return a.s.Role() == replication.Leader }, "a leads again")
				require.Equal(t, mode, a.s.Status().Mode)
			}
			require.NoError(t, x.send(a, 1))
		})
	}
}

// Proves that a node with brokerRole=SYNC_MASTER leads in dual write after a restart, though it has followed an asynchronous master.
func TestSyncMasterFollowsAsyncOne(t *testing.T) {
	a := master(t, syncMode)
	b := slave(t, a, "a:1", nil)
	inSync(t, a, 1)
	_, err := b.promoteUnseen()
	require.NoError(t, err)
	b.close()
	b.o.Slave, b.o.Mode = false, replication.Async // brokerRole=ASYNC_MASTER
	b.open()
	eventually(t, func() bool { return a.s.Role() == replication.Follower && a.s.Status().Mode == replication.Async }, "a follows")
	b.close()
	a.close()
	a.open()
	_, err = a.s.Promote(t.Context(), true)
	require.NoError(t, err)
	require.Equal(t, replication.Sync, a.s.Status().Mode)
	a.close()
	a.open()
	require.Equal(t, replication.Sync, a.s.Status().Mode)
}

// Proves that the master of an empty log follows a slave which was promoted before the two have met.
func TestPromotedBeforeFirstSync(t *testing.T) {
	a := master(t, syncMode)
	var promoted atomic.Bool
	b := slave(t, a, "a:1", func(o *Options) {
		o.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			if !promoted.Load() {
				return nil, syscall.ECONNREFUSED
			}
			return new(net.Dialer).DialContext(ctx, "tcp", addr)
		}
	})
	_, err := b.s.Obey(t.Context(), Order{AcceptIncomplete: true})
	require.NoError(t, err)
	promoted.Store(true)
	eventually(t, func() bool { return a.s.Role() == replication.Follower }, "a follows")
	x := newSender(15)
	require.NoError(t, x.send(b, 5))
	caughtUp(t, b, a)
}

// Proves that a promotion which has failed on a hanging disk does not happen later, and that one which succeeds has all that both
// nodes had acked on its disk.
func TestPowerCutAfterPromotion(t *testing.T) {
	m := master(t, syncMode)
	gate := vfstest.NewGate()
	s := slave(t, m, "a:1", both(unsynced, func(o *Options) { o.Engine.PrepareDisabled = true }))
	inSync(t, m, 1)
	x := newSender(15)
	s.close()
	inSync(t, m, 0)
	t.Cleanup(gate.Open) // a node that waits for its disk cannot be closed
	var disk *vfstest.Faulty
	s.wrap = func(fs vfs.FS) vfs.FS {
		disk = vfstest.NewFaulty(fs)
		return disk
	}
	s.open()
	inSync(t, m, 1)
	require.NoError(t, x.send(m, 50))
	caughtUp(t, m, s)
	for _, dir := range []string{"prepared", "commitlog"} {
		disk.Add(vfstest.Rule{Op: vfs.OpSync, Match: "*/" + dir + "/*", Stall: gate})
	}
	m.kill(0)
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	_, err := s.s.Promote(ctx, true)
	require.ErrorContains(t, err, "not promoted")
	gate.Open()
	labtest.Never(t, 300*time.Millisecond, "it leads", func() bool { return s.s.Role() == replication.Leader })

	_, err = s.s.Promote(t.Context(), true)
	require.NoError(t, err)
	s.kill(5)
	s.wrap, s.o.Rebooted = nil, true
	s.open()
	eventually(t, func() bool { return s.s.Role() == replication.Leader }, "leads")
	x.audit(s)
}

// Proves that a master whose disk has failed waits for its slaves at its next start: the kernel drops what a failed sync has not
// written, and the next process cannot tell.
func TestFailedSyncOutlivesRestarts(t *testing.T) {
	var disk *vfstest.Faulty
	m := newNode(t, "a:0", both(syncMode, unsynced))
	m.wrap = func(fs vfs.FS) vfs.FS {
		disk = vfstest.NewFaulty(fs)
		return disk
	}
	m.open()
	s := slave(t, m, "a:1", nil)
	inSync(t, m, 1)
	x := newSender(15)
	require.NoError(t, x.send(m, 50))
	caughtUp(t, m, s)
	for _, dir := range []string{"prepared", "commitlog"} {
		disk.Add(vfstest.Rule{Op: vfs.OpSync, Match: "*/" + dir + "/*", Err: syscall.EIO})
	}
	require.ErrorIs(t, m.s.Flush(t.Context()), engine.ErrPoisoned)
	s.close()
	m.close()
	m.heap.ForgetDirtyBelow("/s/commitlog")
	m.wrap = nil
	waits(t, m)
	s.open()
	eventually(t, func() bool { return m.s.Role() == replication.Leader }, "leads")
	caughtUp(t, m, s)
	x.audit(m)
}

// Proves that a master which was away during two promotions follows the last promoted node, though the one that took its place is
// gone, and none but that one has followed it.
func TestFormerMasterHearsOfSecondPromotion(t *testing.T) {
	a := master(t, func(o *Options) { o.HoldOff = soon })
	b, c := slave(t, a, "a:1", nil), slave(t, a, "a:2", nil)
	x := newSender(15)
	require.NoError(t, x.send(a, 5))
	caughtUp(t, a, b, c)
	a.kill(0)
	_, err := b.s.Promote(t.Context(), true)
	require.NoError(t, err)
	c.s.Follow(b.o.Listen, b.o.Client)
	require.NoError(t, x.send(b, 5))
	caughtUp(t, b, c)
	c.close()
	c.open() // its configuration names a
	require.NoError(t, x.send(b, 5))
	caughtUp(t, b, c)
	b.kill(0)
	_, err = c.s.Promote(t.Context(), true)
	require.NoError(t, err)
	c.close()
	c.open()
	eventually(t, func() bool { return c.s.Role() == replication.Leader }, "c leads again")
	a.open()
	eventually(t, func() bool { return a.s.Role() == replication.Follower }, "a follows")
	caughtUp(t, c, a)
	x.audit(a)
}

// Proves that a former master hears of the promotion also if an operator promotes the node once more, while that waits after a restart.
func TestFormerMasterHearsAfterRestart(t *testing.T) {
	slow := func(o *Options) { o.HoldOff = soon }
	a := master(t, slow)
	b := slave(t, a, "a:1", slow)
	require.NoError(t, newSender(15).send(a, 5))
	caughtUp(t, a, b)
	_, err := b.promoteUnseen()
	require.NoError(t, err)
	eventually(t, func() bool { return a.s.Role() == replication.Follower && len(b.s.transfer.peers()) == 1 }, "a follows")
	b.kill(0)
	_, err = a.s.Promote(t.Context(), true)
	require.NoError(t, err)
	a.kill(0)
	a.open()
	require.Equal(t, replication.ReadOnly, a.s.Role())
	_, err = a.s.Promote(t.Context(), true)
	require.NoError(t, err)
	b.open()
	eventually(t, func() bool { return b.s.Role() == replication.Follower }, "b follows")
}

// Proves that a slave whose configured master is gone, and which calls the leader of before instead, follows where that one sends it.
func TestLeaderOfBeforeNamesAnother(t *testing.T) {
	a := master(t, func(o *Options) { o.HoldOff = soon })
	b, c := slave(t, a, "a:1", nil), slave(t, a, "a:2", nil)
	x := newSender(15)
	require.NoError(t, x.send(a, 5))
	caughtUp(t, a, b, c)
	c.close()
	a.kill(0)
	_, err := b.s.Promote(t.Context(), true)
	require.NoError(t, err)
	a.open()
	eventually(t, func() bool { return a.s.Role() == replication.Follower }, "a follows")
	gone := newNode(t, "a:3", nil)
	c.o.Master = gone.o.Listen
	c.open()
	require.NoError(t, x.send(b, 5))
	caughtUp(t, b, a, c)
}

// Proves that a master which was put back to an older copy of itself takes no messages after a restart either, and says why.
func TestForgottenEpochOutlivesRestarts(t *testing.T) {
	m := master(t, nil)
	x := newSender(15)
	require.NoError(t, x.send(m, 5))
	old := m.heap.KillImage()
	s := slave(t, m, "a:1", nil)
	for range 2 {
		m.kill(0)
		m.open()
		eventually(t, func() bool { return m.s.Role() == replication.Leader }, "leads again")
		require.NoError(t, x.send(m, 5))
		caughtUp(t, m, s)
	}
	m.close()
	m.heap = old
	for range 3 {
		m.open()
		eventually(t, func() bool { return strings.Contains(m.s.Status().Why, "older copy of its directory") }, "says why")
		require.Equal(t, replication.Follower, m.s.Role())
		m.close()
	}
	_, err := s.s.Promote(t.Context(), true)
	require.NoError(t, err)
	m.open()
	m.s.Follow(s.o.Listen, s.o.Client)
	caughtUp(t, s, m)
	require.Empty(t, m.s.Status().Why)
	x.audit(m)
}
