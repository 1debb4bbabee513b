package ha

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/lab/labtest"
	"rmq/internal/server/witness"
	"rmq/replication"
)

// caughtUpPair returns a master with some messages, and its slave.
func caughtUpPair(t *testing.T) (w *site, a, b *member) {
	w, a, b = newSite(t, nil)
	require.NoError(t, newSender(1).send(a.node, 5))
	caughtUp(t, a.node, b.node)
	return w, a, b
}

// Proves that a promotion whose caller has gone before its commit never happens, and that one after it is reported as a success.
func TestPromotionOnHangingDisk(t *testing.T) {
	t.Parallel()
	for file, committed := range map[string]bool{"*/epochs.probe": false, "*/epochs.tmp": true} {
		_, a, b := caughtUpPair(t)
		a.crash(0)
		gate := vfstest.NewGate()
		t.Cleanup(gate.Open)
		b.disk.Add(vfstest.Rule{Op: vfs.OpSync, Match: file, Stall: gate})
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		r, err := b.s.Promote(ctx, true)
		cancel()
		gate.Open()
		if committed {
			require.ErrorIs(t, err, ErrSaving)
			b.awaitRole(replication.Leader)
			require.Equal(t, r.Epoch, b.s.Status().Epoch)
			continue
		}
		require.ErrorContains(t, err, "not promoted")
		labtest.Never(t, 300*time.Millisecond, "it leads", func() bool { return b.s.Role() == replication.Leader })
	}
}

// Proves that a promotion replaces neither a master that runs, nor one that has come and gone since the command began.
func TestPromotionNamesItsEpoch(t *testing.T) {
	t.Parallel()
	_, a, b := caughtUpPair(t)
	order := Order{AcceptLoss: true, Replaces: b.s.NewestEpoch()}
	_, err := b.s.Obey(t.Context(), order)
	require.Equal(t, witness.RunningMaster(a.o.Client), err)

	a.crash(0)
	a.start()
	eventually(t, func() bool { return b.s.NewestEpoch() > order.Replaces }, "the slave follows again")
	a.crash(0)
	_, err = b.s.Obey(t.Context(), order)
	require.ErrorContains(t, err, "another master has led meanwhile")
}

// Proves that a slave is promoted beside a master that is silent, or whose disk has failed.
func TestPromotionBesideSickMaster(t *testing.T) {
	t.Parallel()
	w, a, b := caughtUpPair(t)
	w.cut(a, b, true)
	_, err := b.s.Promote(t.Context(), true)
	require.NoError(t, err)

	_, a, b = caughtUpPair(t)
	a.disk.Add(vfstest.Rule{Op: vfs.OpSync, Err: vfs.ErrIO})
	_ = newSender(2).send(a.node, 1) // the sync may have failed by then
	require.Error(t, a.s.Flush(t.Context()))
	_, err = b.s.Promote(t.Context(), true)
	require.NoError(t, err)
}

// Proves that a slave which is being filled needs a flag of its own, also after a restart, and one that merely lags does not.
func TestIncompleteSlave(t *testing.T) {
	t.Parallel()
	w := newEmptySite(t, func(o *Options) { o.RateLimit = 1 << 10 })
	a, b := w.members[0], w.members[1]
	b.start()
	_, err := b.s.Promote(t.Context(), true)
	require.ErrorContains(t, err, "never reached its master")
	b.close()

	require.NoError(t, newSender(1).send(a.start().node, 1000))
	end := a.s.Written()
	b.start()
	eventually(t, func() bool { return b.s.Written() > 0 }, "it is being filled")
	a.crash(0)
	b.close()
	_, err = b.start().s.Promote(t.Context(), true)
	require.ErrorContains(t, err, fmt.Sprintf("lacks at least %d of the %d bytes", end-b.s.Written(), end))
	_, err = b.s.Obey(t.Context(), Order{AcceptIncomplete: true, Replaces: b.s.NewestEpoch()})
	require.NoError(t, err)

	w, a, b = caughtUpPair(t)
	w.cut(a, b, true)
	require.NoError(t, newSender(2).send(a.node, 1000))
	a.crash(0)
	b.close()
	_, err = b.start().s.Promote(t.Context(), true)
	require.NoError(t, err)
}

// Proves that a slave which has lost its log, and has kept its epoch file, is incomplete too.
func TestSlaveWithoutItsLog(t *testing.T) {
	t.Parallel()
	_, a, b := caughtUpPair(t)
	a.crash(0)
	b.close()
	require.NoError(t, b.heap.RemoveAll("/s/commitlog"))
	_, err := b.start().s.Promote(t.Context(), true)
	require.ErrorContains(t, err, "--accept-incomplete")
}
