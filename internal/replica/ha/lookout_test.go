package ha

import (
	"context"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
	"rmq/replication"
)

// listing is a name server that lists one master.
type listing struct{ master atomic.Value }

func (l *listing) serve(o *Options) {
	o.Masters = func(context.Context) ([]string, bool) {
		master, _ := l.master.Load().(string)
		return strings.Fields(master), true
	}
}

func (n *node) awaitRole(want replication.Role) {
	n.t.Helper()
	eventually(n.t, func() bool { return n.s.Role() == want }, "%s is %v", n.o.ID, want)
}

// awaitRival requires that a node is read-only for a reason, and stays so.
func (n *node) awaitRival(why string) {
	n.t.Helper()
	eventually(n.t, func() bool { return strings.Contains(n.s.Status().Why, why) }, "%s reports %q", n.o.ID, why)
	labtest.Never(n.t, 500*time.Millisecond, "it leads or follows", func() bool { return n.s.Role() != replication.ReadOnly })
}

// Proves that a former master takes no messages while its successor is listed and silent, or has been, and how that ends.
func TestFormerMasterWaits(t *testing.T) {
	t.Parallel()
	for _, end := range []string{"link", "promotion"} {
		t.Run(end, func(t *testing.T) {
			t.Parallel()
			var ns listing
			w, a, b := newSite(t, ns.serve)
			require.NoError(t, newSender(1).send(a.node, 5))
			caughtUp(t, a.node, b.node)
			a.crash(0)
			_, err := b.s.Promote(t.Context(), true)
			require.NoError(t, err)
			ns.master.Store(b.o.Client)

			w.cut(a, b, true)
			a.start().awaitRival(b.o.Client + " was listed")
			require.Equal(t, b.o.Client, a.s.Status().Rival)
			ns.master.Store("")
			a.awaitRival(b.o.Client + " was listed")

			winner, loser := b, a
			if end == "promotion" {
				_, err = a.s.Promote(t.Context(), true)
				require.NoError(t, err)
				winner, loser = a, b
			}
			x := newSender(2)
			require.NoError(t, x.send(winner.node, 5))
			w.cut(a, b, false)
			loser.awaitRole(replication.Follower)
			caughtUp(t, winner.node, loser.node)
			require.Equal(t, replication.Leader, winner.s.Role())
		})
	}
}

// Proves that a master which has moved does not wait for its former address, and for a stranger only while that is listed.
func TestListedMasterIsNoRival(t *testing.T) {
	t.Parallel()
	var ns listing
	m := master(t, ns.serve)
	ns.master.Store(m.o.Client)
	m.kill(0)
	m.o.Client = "elsewhere:10911"
	require.Equal(t, replication.Leader, m.open().s.Role())

	m.close()
	ns.master.Store("stranger:10911")
	m.open().awaitRival("stranger:10911")
	ns.master.Store("")
	m.awaitRole(replication.Leader)
}

// Proves that a lone master and a copy of its directory do not both acknowledge, and that neither truncates the other.
func TestCopyOfLoneMaster(t *testing.T) {
	t.Parallel()
	copied := func(t *testing.T) (original, twin *member) {
		w := newEmptySite(t, both(withFailover, func(o *Options) { o.Slave, o.Symmetric, o.Master = true, true, "" }))
		w.known.Store(1)
		original, twin = w.members[0], w.members[1]
		original.start().awaitRole(replication.Leader)
		require.NoError(t, newSender(1).send(original.node, 5))
		original.close()
		twin.heap = original.heap.KillImage()
		return original, twin
	}
	t.Run("the witness chooses", func(t *testing.T) {
		t.Parallel()
		original, twin := copied(t)
		twin.start().awaitRole(replication.Leader)
		twin.close()
		original.start().awaitRival("a copy of this directory has led since")
	})
	t.Run("the copy waits without a witness", func(t *testing.T) {
		t.Parallel()
		original, twin := copied(t)
		original.noWitness.Store(true)
		twin.noWitness.Store(true)
		require.Equal(t, replication.ReadOnly, twin.start().s.Role())
		original.start()
		eventually(t, func() bool {
			return original.s.Role() == replication.Leader && twin.s.Role() != replication.Leader && twin.s.Status().Client != ""
		}, "the copy follows")
	})
	t.Run("the shorter log resigns", func(t *testing.T) {
		t.Parallel()
		original, twin := copied(t)
		original.noWitness.Store(true)
		twin.noWitness.Store(true)
		original.w.cut(original, twin, true)
		twin.start().awaitRole(replication.Leader)
		original.start().awaitRole(replication.Leader)
		require.NoError(t, newSender(2).send(twin.node, 50))
		require.NoError(t, newSender(3).send(original.node, 1))
		end := original.s.Written()
		original.w.cut(original, twin, false)
		original.awaitRival("with a copy of this directory")
		require.Equal(t, end, original.s.Written())
		require.Equal(t, replication.Leader, twin.s.Role())
	})
}

// Proves that a master keeps its role and its log beside a promoted node that may not change it, also over a restart, that this
// node resigns, and that the master follows once it may.
func TestMasterYieldsOnlyToAdmins(t *testing.T) {
	t.Parallel()
	var may atomic.Bool
	w := newEmptySite(t, nil)
	a, b := w.members[0], w.members[1]
	a.o.MayReplace = func(netip.Addr) bool { return may.Load() }
	a.start()
	b.start()
	x := newSender(1)
	require.NoError(t, x.send(a.node, 5))
	caughtUp(t, a.node, b.node)
	w.cut(a, b, true)
	_, err := b.s.Promote(t.Context(), true)
	require.NoError(t, err)
	require.NoError(t, x.send(a.node, 5))
	w.cut(a, b, false)

	b.awaitRival("anonymousAdminFrom")
	a.close()
	a.start().awaitRole(replication.Leader)
	b.awaitRival("anonymousAdminFrom")
	x.audit(a.node)

	may.Store(true)
	a.awaitRole(replication.Follower)
	b.awaitRole(replication.Leader)
}
