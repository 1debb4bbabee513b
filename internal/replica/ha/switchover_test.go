package ha

import (
	"context"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/replication"
)

func strictMode(o *Options) {
	o.Mode = replication.Sync
	o.Strict = true
}

// Proves that no append fails or is lost in switch-overs, and that the roles survive a restart with the old options.
func TestSwitchOver(t *testing.T) {
	t.Parallel()
	calm := func(o *Options) { o.FailoverTimeout = time.Second }
	for name, mode := range map[string]func(*Options){
		"async": nil, "sync": syncMode, "strict": both(strictMode, syncFlush),
		"failover": withFailover, "strict failover": both(withFailover, strictMode, syncFlush),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w, a, b := newSite(t, both(mode, calm))
			x := newSender(1)
			inSync(t, a.node, 1)
			require.ErrorContains(t, a.s.Transfer(t.Context(), "a:7"), "a:7 is not connected")
			require.ErrorIs(t, b.s.Transfer(t.Context(), ""), replication.ErrNotLeader)
			require.Empty(t, w.during(x, func() {
				for range 3 {
					epoch := a.s.Status().Epoch
					require.NoError(t, a.s.Transfer(t.Context(), b.o.ID))
					require.Equal(t, b.o.Client, a.s.Status().Client)
					require.Greater(t, b.s.Status().Epoch/PromotionStep, epoch/PromotionStep)
					require.True(t, b.s.epochs.Load().newest().Lossless)
					a, b = b, a
					inSync(t, a.node, 1)
				}
			}))
			x.audit(a.node)

			b.close()
			a.close()
			b.start()
			a.start()
			inSync(t, a.node, 1)
			require.Equal(t, replication.Follower, b.s.Role())
		})
	}
}

// Proves that a switch-over that cannot be saved changes nothing, and that a saved one survives a kill of both nodes.
func TestSwitchOverInterrupted(t *testing.T) {
	t.Parallel()
	_, a, b := newSite(t, syncMode)
	x := newSender(1)
	inSync(t, a.node, 1)
	a.disk.Add(vfstest.Rule{Op: vfs.OpRename, Match: "*epochs", Nth: 1, Err: syscall.ENOSPC})
	require.ErrorContains(t, a.s.Transfer(t.Context(), ""), "a:0 stays the master")
	inSync(t, a.node, 1)
	require.NoError(t, x.send(a.node, 5))

	c, err := a.s.successor(t.Context(), "")
	require.NoError(t, err)
	require.NoError(t, b.s.listener.Close())
	require.NoError(t, a.s.switchTo(t.Context(), c))
	a.crash(0)
	b.crash(0)
	require.Equal(t, replication.Follower, a.start().s.Role())
	inSync(t, b.start().node, 1)
	x.audit(b.node)
}

// Proves that a master which has stepped down is not promoted beside a successor that has yet to save its lead, and is once that is gone.
func TestPromotionDuringSwitchOver(t *testing.T) {
	t.Parallel()
	_, a, b := newSite(t, syncMode)
	inSync(t, a.node, 1)
	c, err := a.s.successor(t.Context(), "")
	require.NoError(t, err)

	b.s.roles.mu.Lock() // keeps the release waiting, as a slow disk does
	resume := sync.OnceFunc(b.s.roles.mu.Unlock)
	defer resume()
	require.NoError(t, a.s.switchTo(t.Context(), c))
	_, err = a.s.Promote(t.Context(), true)
	require.ErrorContains(t, err, "is about to lead")
	b.s.mu.Lock() // as a save does, which keeps greetings waiting
	_, err = a.s.Promote(t.Context(), true)
	b.s.mu.Unlock()
	require.ErrorContains(t, err, "is about to lead")
	resume()
	inSync(t, b.node, 1)
	require.Equal(t, replication.Follower, a.s.Role())

	b.crash(0)
	_, err = a.s.Promote(t.Context(), true)
	require.NoError(t, err)
}

// Proves that a promotion does not wait for a master that is saving its step down, and then leads beside its successor.
func TestPromotionWhileSteppingDown(t *testing.T) {
	t.Parallel()
	_, a, b := newSite(t, syncMode)
	inSync(t, a.node, 1)
	gate := vfstest.NewGate()
	t.Cleanup(gate.Open)
	a.disk.Add(vfstest.Rule{Op: vfs.OpRename, Match: "*epochs", Stall: gate})
	transferred := make(chan error, 1)
	go func() { transferred <- a.s.Transfer(t.Context(), "") }()
	<-gate.Arrived()

	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	_, err := a.s.Promote(ctx, true)
	require.ErrorContains(t, err, "leads already")
	gate.Open()
	require.NoError(t, <-transferred)
	inSync(t, b.node, 1)
	require.Equal(t, replication.Follower, a.s.Role())
}

// Proves that a master which has stepped down leads again, with all messages, if its successor has lost some in a power cut.
func TestSwitchOverUndone(t *testing.T) {
	t.Parallel()
	_, a, b := newSite(t, syncMode)
	x := newSender(1)
	inSync(t, a.node, 1)
	require.NoError(t, x.send(a.node, 5))
	require.NoError(t, b.s.Flush(t.Context()))
	beforeLast := b.heap.KillImage()
	require.NoError(t, x.send(a.node, 5))

	c, err := a.s.successor(t.Context(), "")
	require.NoError(t, err)
	require.NoError(t, b.s.listener.Close())
	require.NoError(t, a.s.switchTo(t.Context(), c))
	b.crash(0)
	b.heap = beforeLast
	b.start()
	eventually(t, func() bool { return a.s.Role() == replication.Leader }, "the former master leads again")
	inSync(t, a.node, 1)
	x.audit(a.node)
	require.Equal(t, replication.Follower, b.s.Role())
}

// Proves that a promoted slave that is configured as a slave anew does not lead.
func TestPromotedNodeBecomesSlaveAgain(t *testing.T) {
	t.Parallel()
	_, a, b := newSite(t, nil)
	inSync(t, a.node, 1)
	require.NoError(t, a.s.Transfer(t.Context(), ""))
	b.close()
	b.o.ID = "a:3"
	require.Equal(t, replication.Follower, b.start().s.Role())
}

// Proves that a strict master shows no record with one copy, after the loss of its slave or a restart.
func TestStrictHidesOneCopy(t *testing.T) {
	t.Parallel()
	w, a, b := newSite(t, strictMode)
	x := newSender(1)
	inSync(t, a.node, 1)
	require.NoError(t, x.send(a.node, 3))
	w.cut(a, b, true)
	end := a.unconfirmed(x)
	require.ErrorIs(t, a.s.Late(a.s.Written()), replication.ErrUnconfirmed)
	b.crash(0)
	a.s.slaveStreams()[0].close()
	w.cut(a, b, false)
	inSync(t, a.node, 0)
	require.Equal(t, end, a.s.Visible())

	a.close()
	require.ErrorIs(t, x.send(a.start().node, 1), replication.ErrNotEnoughReplicas)
	require.Equal(t, end, a.s.Visible())
	b.start()
	require.NoError(t, a.s.WaitVisible(t.Context(), a.s.Written()))
}

// Proves that a partner that declines the lead gets it only when its master stops.
func TestSwitchOverDeclined(t *testing.T) {
	t.Parallel()
	w, _, _ := newSite(t, withFailover)
	m, s := w.paired()
	s.s.DeclineLead(true)
	c := m.s.state().Session.(*peerConn)
	eventually(t, func() bool { return c.pair.lastBeat().Declines }, "the master knows")
	require.ErrorContains(t, m.s.Handover(t.Context()), "could serve no clients")
	m.close()
	s.await("alone")
}
