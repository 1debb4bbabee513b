package ha

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/lab/labtest"
	"rmq/replication"
)

func patient(o *Options) { o.HoldOff = 5 * time.Second }

// Proves that a former master follows its successor, although its directory does not record that node.
func TestMasterGreetsBeforeItLeads(t *testing.T) {
	t.Parallel()
	for _, how := range []string{"emptied", "restored"} {
		t.Run(how, func(t *testing.T) {
			t.Parallel()
			_, a, b := newSite(t, both(syncMode, patient))
			x := newSender(1)
			inSync(t, a.node, 1)
			require.NoError(t, x.send(a.node, 5))
			disk := vfstest.NewHeap()
			if how == "restored" {
				disk = a.heap.KillImage()
			}
			require.NoError(t, a.s.Transfer(t.Context(), ""))
			a.close()
			a.heap = disk
			require.Equal(t, replication.Follower, a.start().s.Role())
			caughtUp(t, b.node, a.node)
			x.audit(a.node)
		})
	}
}

// Proves that a master that is restored within its epoch fetches what its synchronous slave has, and truncates nothing there.
func TestRestoredMasterCatchesUp(t *testing.T) {
	t.Parallel()
	_, a, _ := newSite(t, both(syncMode, syncFlush, patient))
	x := newSender(1)
	inSync(t, a.node, 1)
	require.NoError(t, x.send(a.node, 5))
	backup := a.heap.KillImage()
	require.NoError(t, x.send(a.node, 5))
	a.crash(0)
	a.heap = backup
	a.start()
	inSync(t, a.node, 1)
	x.audit(a.node)
}

// Proves the same without a name server: the slave's own call is the evidence.
func TestRestoredMasterHearsSlave(t *testing.T) {
	t.Parallel()
	m := master(t, both(syncMode, syncFlush, patient))
	slave(t, m, "a:1", syncFlush)
	x := newSender(1)
	inSync(t, m, 1)
	require.NoError(t, x.send(m, 5))
	backup := m.heap.KillImage()
	require.NoError(t, x.send(m, 5))
	m.kill(0)
	m.heap = backup
	m.open()
	inSync(t, m, 1)
	x.audit(m)
}

// Proves that a node that is alone finds a successor which it could not reach at its start.
func TestAloneNodeFindsSuccessor(t *testing.T) {
	t.Parallel()
	w, _, _ := newSite(t, withFailover)
	m, s := w.paired()
	s.close()
	m.await("alone")
	backup := m.heap.KillImage()
	s.start()
	w.paired()
	m.close()
	s.await("alone")

	w.cut(m, s, true)
	m.heap = backup
	m.start().await("alone")
	w.cut(m, s, false)
	m.await("slave")
}

// Proves that one empty node begins a log, or one of three, and that a node whose disk was lost does not begin another.
func TestFounding(t *testing.T) {
	t.Parallel()
	for name, nodes := range map[string]int{"one": 1, "three": 3} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newEmptySite(t, both(withFailover, func(o *Options) {
				o.Slave = true
				o.Symmetric = true
			}))
			w.known.Store(int32(nodes))
			for _, m := range w.members[:nodes] {
				m.start()
			}
			if nodes == 3 {
				w.paired()
				return
			}
			first := w.members[0]
			first.await("alone")
			first.crash(0)
			first.heap = vfstest.NewHeap()
			claims := w.claims.Load()
			first.start()
			eventually(t, func() bool { return w.claims.Load() > claims }, "it asks for the right")
			labtest.Never(t, 300*time.Millisecond, "it leads", func() bool { return first.s.Role() == replication.Leader })
		})
	}
}
