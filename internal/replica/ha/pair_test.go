package ha

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/lab/labtest"
	"rmq/internal/server/witness"
	"rmq/replication"
)

// pairEvents befall a paired master m and its slave s. Each ends with both running and connected.
var pairEvents = map[string]func(w *site, m, s *member){
	"master loses power": func(_ *site, m, s *member) {
		m.crash(7)
		s.await("alone")
		m.start()
	},
	"slave is killed": func(_ *site, m, s *member) {
		s.crash(0)
		m.await("alone")
		s.start()
	},
	"master loses its disk": func(w *site, m, s *member) {
		m.crash(0)
		m.heap = vfstest.NewHeap()
		require.Equal(w.t, replication.Follower, m.start().s.Role())
		s.await("master")
	},
	"master is cut off": func(w *site, m, s *member) {
		m.noWitness.Store(true)
		w.cut(m, s, true)
		s.await("alone")
		m.await("waiting")
		require.Contains(w.t, m.s.Status().Why, "waits for its partner "+s.o.Client)
		m.noWitness.Store(false)
		w.cut(m, s, false)
	},
	"slave is cut off": func(w *site, m, s *member) {
		s.noWitness.Store(true)
		w.cut(m, s, true)
		m.await("alone")
		s.await("waiting")
		s.noWitness.Store(false)
		w.cut(m, s, false)
	},
	"all restart": func(w *site, m, s *member) {
		w.witness.Store(witness.New())
		m.crash(3)
		s.crash(0)
		m.start()
		s.start()
	},
	"witness restarts": func(w *site, _, _ *member) { w.witness.Store(witness.New()) },
	"slave stops without a witness": func(_ *site, m, s *member) {
		m.noWitness.Store(true)
		s.close()
		m.await("alone")
		m.noWitness.Store(false)
		s.start()
	},
	"master stops without a witness": func(w *site, m, s *member) {
		s.noWitness.Store(true)
		require.NoError(w.t, m.s.Handover(w.t.Context()))
		m.close()
		s.await("alone")
		s.noWitness.Store(false)
		m.start()
	},
	"off and on": func(w *site, m, s *member) {
		m.s.SetFailover(false)
		m.await("")
		s.s.SetFailover(false)
		s.await("")
		require.Equal(w.t, replication.Leader, m.s.Role())
		s.s.SetFailover(true)
		m.s.SetFailover(true)
	},
}

// Proves that a pair recovers by itself from each event, twice, with all acknowledged messages.
func TestPairRecovers(t *testing.T) {
	t.Parallel()
	for name, event := range pairEvents {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			seed := labtest.Seed(t)
			flush := []func(*Options){nil, syncFlush}[rand.New(rand.NewPCG(seed, 0)).IntN(2)]
			w, _, _ := newSite(t, both(withFailover, flush))
			x := newSender(seed)
			m, s := w.paired()
			for range 2 {
				require.NoError(t, x.send(m.node, 20))
				w.during(x, func() { event(w, m, s) })
				m, s = w.paired()
				require.NoError(t, x.send(m.node, 1))
				x.audit(m.node)
				sameLog(t, m.node, s.node)
			}
		})
	}
}

// Proves rule 1 for the real log, and that only an operator ends the wait of a node that has restarted.
func TestPairWithoutWitnessWaits(t *testing.T) {
	t.Parallel()
	w, _, _ := newSite(t, withFailover)
	m, s := w.paired()
	x := newSender(1)
	require.NoError(t, x.send(m.node, 3))
	m.noWitness.Store(true)
	s.noWitness.Store(true)
	w.cut(m, s, true)
	end := m.unconfirmed(x)
	m.await("waiting")
	require.Equal(t, end, m.s.Visible())

	s.crash(0)
	s.start().await("waiting")
	_, err := s.s.Promote(t.Context(), false)
	require.Error(t, err)
	_, err = s.s.Promote(t.Context(), true)
	require.NoError(t, err)
	require.NoError(t, x.send(s.node, 3))
	w.cut(m, s, false)
	m.await("slave")
	caughtUp(t, s.node, m.node)
	x.audit(m.node)
}

// Proves that a spare's acks do not count, that it becomes the next partner, and that a copy of the partner is rejected.
func TestSpare(t *testing.T) {
	t.Parallel()
	w, _, _ := newSite(t, withFailover)
	m, s := w.paired()
	x := newSender(1)
	require.NoError(t, x.send(m.node, 3))
	spare := w.members[2]
	w.known.Store(3)
	spare.heap = s.heap.KillImage()
	spare.start()
	eventually(t, func() bool { return strings.Contains(spare.log.String(), errCopy.Error()) }, "the copy is rejected")
	spare.close()
	spare.heap = vfstest.NewHeap()
	spare.start().await("spare")
	caughtUp(t, m.node, spare.node)
	require.ErrorContains(t, m.s.Transfer(t.Context(), spare.o.ID), "is a spare")

	m.noWitness.Store(true)
	w.cut(m, s, true)
	end := m.unconfirmed(x)
	m.await("waiting")
	require.Equal(t, end, m.s.Visible())
	m.crash(0)
	spare.await("slave")
	w.paired()
	require.NoError(t, x.send(s.node, 3))
	s.crash(0)
	spare.await("alone")
	x.audit(spare.node)
}

// Proves that the node with a sound disk continues.
func TestPairWithStalledDisk(t *testing.T) {
	t.Parallel()
	for _, who := range []string{"master", "slave"} {
		t.Run(who, func(t *testing.T) {
			t.Parallel()
			w, _, _ := newSite(t, both(withFailover, syncFlush))
			sick, sound := w.paired()
			if who == "slave" {
				sick, sound = sound, sick
			}
			gate := vfstest.NewGate()
			defer gate.Open()
			sick.disk.Add(vfstest.Rule{Op: vfs.OpSync, Stall: gate})
			x := newSender(1)
			w.during(x, func() {
				sound.await("alone")
				gate.Open()
			})
			m, _ := w.paired()
			require.NoError(t, x.send(m.node, 1))
			x.audit(m.node)
		})
	}
}

// Proves that a power cut of both nodes at each write of an epoch file, in a switch-over and the pairing after it, leaves
// one master with all messages.
func TestPairLosesPowerAtEachSave(t *testing.T) {
	t.Parallel()
	// A save has two renames. The successor saves "alone", its slave, and "paired"; the former master saves its master.
	for step := range 8 {
		t.Run(fmt.Sprint(step), func(t *testing.T) {
			t.Parallel()
			w, _, _ := newSite(t, both(withFailover, syncFlush, func(o *Options) { o.FailoverTimeout = time.Second }))
			m, s := w.paired()
			x := newSender(1)
			require.NoError(t, x.send(m.node, 10))
			gate := vfstest.NewGate()
			[]*member{s, m}[step/6].disk.Add(vfstest.Rule{Op: vfs.OpRename, Match: "*epochs*", Nth: step%6 + 1, Stall: gate})
			require.NoError(t, m.s.switchTo(t.Context(), m.s.state().Session.(*peerConn)))
			<-gate.Arrived()

			m.host.Down()
			s.host.Down()
			seed := labtest.Seed(t)
			images := map[*member]*vfstest.Heap{m: m.heap.CrashImage(seed), s: s.heap.CrashImage(seed)}
			gate.Open()
			m.close()
			s.close()
			for n, image := range images {
				n.heap = image
				n.o.Rebooted = true
				n.start()
			}
			m, _ = w.paired()
			require.NoError(t, x.send(m.node, 1))
			x.audit(m.node)
		})
	}
}

// Proves that disks whose syncs take longer than the timeout change no master.
func TestPairWithSlowDisks(t *testing.T) {
	t.Parallel()
	w, _, _ := newSite(t, both(withFailover, syncFlush, func(o *Options) { o.FailoverTimeout = time.Second }))
	m, s := w.paired()
	epoch := m.s.Status().Epoch
	for _, n := range []*member{m, s} {
		n.disk.Add(vfstest.Rule{Op: vfs.OpSync, Match: "*commitlog*", Nth: 1, Delay: 2 * time.Second})
	}
	require.NoError(t, newSender(1).send(m.node, 1))
	w.paired()
	require.Equal(t, epoch, m.s.Status().Epoch)
	require.Equal(t, replication.Leader, m.s.Role())
}

// Proves that a slave that cannot write lets its master continue.
func TestPairWithFullSlave(t *testing.T) {
	t.Parallel()
	w, _, _ := newSite(t, withFailover)
	m, s := w.paired()
	m.noWitness.Store(true)
	s.heap.SetCapacity(1)
	w.during(newSender(1), func() { m.await("alone") })
}

// stranded returns a pair whose nodes both wait with their tickets. The master has a record beyond end that the slave lacks.
func stranded(t *testing.T, change func(*Options)) (m, s *member, end int64) {
	w, _, _ := newSite(t, both(withFailover, change))
	m, s = w.paired()
	x := newSender(1)
	require.NoError(t, x.send(m.node, 3))
	m.noWitness.Store(true)
	s.noWitness.Store(true)
	w.cut(m, s, true)
	end = m.unconfirmed(x)
	m.await("waiting")
	return m, s, end
}

// Proves that a strict master that wins late does not show what only it has.
func TestPairStrictAlone(t *testing.T) {
	t.Parallel()
	m, _, end := stranded(t, strictMode)
	m.noWitness.Store(false)
	m.await("alone")
	require.Equal(t, end, m.s.Visible())
}

// Proves that an operator's promotion outranks a grant to the partner.
func TestPairPromotionBeatsGrant(t *testing.T) {
	t.Parallel()
	m, s, _ := stranded(t, nil)
	_, err := m.s.Promote(t.Context(), true)
	require.NoError(t, err)
	s.noWitness.Store(false)
	s.await("alone")
	m.w.cut(m, s, false)
	s.await("slave")
}

// Proves that dual write continues while only the master has automatic failover on.
func TestPairOnAtMasterFirst(t *testing.T) {
	t.Parallel()
	w, m, s := newSite(t, strictMode)
	inSync(t, m.node, 1)
	m.s.SetFailover(true)
	s.await("spare")
	inSync(t, m.node, 1)
	require.NoError(t, newSender(1).send(m.node, 3))
	require.Equal(t, m.s.Written(), s.s.Written())
	s.s.SetFailover(true)
	w.paired()
}

// Proves that an empty node cannot be promoted beside one that has the messages.
func TestPairPromotesNewerLog(t *testing.T) {
	t.Parallel()
	m, s, _ := stranded(t, nil)
	s.crash(0)
	s.heap = vfstest.NewHeap()
	m.w.cut(m, s, false)
	s.start()
	advice := "promote -b " + m.o.Client
	eventually(t, func() bool { return strings.Contains(s.s.Status().Why, advice) }, "it names the other node")
	_, err := s.s.Promote(t.Context(), true)
	require.ErrorContains(t, err, advice)
	_, err = m.s.Promote(t.Context(), true)
	require.NoError(t, err)
}

// Proves that a strict master keeps no append waiting for a partner that is gone.
func TestPairStrictLosesPartner(t *testing.T) {
	t.Parallel()
	w, _, _ := newSite(t, both(withFailover, strictMode))
	m, s := w.paired()
	s.close()
	m.await("alone")
	require.ErrorIs(t, newSender(1).send(m.node, 1), replication.ErrNotEnoughReplicas)

	s.start()
	w.paired()
	s.noWitness.Store(true)
	w.cut(m, s, true)
	require.Error(t, newSender(1).send(m.node, 1))
	require.Zero(t, m.s.Visible())
}

// Proves that an idle slave keeps getting its master's position, although the heartbeats of the pair are more frequent.
func TestIdlePairStaysInSync(t *testing.T) {
	t.Parallel()
	const inSyncTime = 1500 * time.Millisecond
	w, _, _ := newSite(t, both(withFailover, func(o *Options) {
		o.Heartbeat = o.FailoverTimeout
		o.InSyncTime = inSyncTime
	}))
	m, s := w.paired()
	began := time.Now()
	eventually(t, func() bool {
		quiet := s.s.Status().Quiet
		return quiet >= 0 && time.Since(began)-quiet > inSyncTime
	}, "a position arrives after a long idle time")
	inSync(t, m.node, 1)
}

// Proves that a configured slave does not lead because a master once used its directory.
func TestUsedDirectoryMakesNoMaster(t *testing.T) {
	t.Parallel()
	w, _, _ := newSite(t, withFailover)
	m, s := w.paired()
	x := newSender(1)
	require.NoError(t, x.send(m.node, 3))
	s.close()
	m.await("alone")

	single := master(t, nil)
	require.NoError(t, newSender(2).send(single, 1))
	single.close()
	s.heap = single.heap
	require.Equal(t, replication.Follower, s.start().s.Role())
	s.close()

	s.heap = m.heap.KillImage()
	require.Equal(t, replication.Follower, s.start().s.Role())
	w.paired()
	m.close()
	s.await("alone")
	s.close()
	s.start().await("alone")
	x.audit(s.node)

	single.o.Failover = true
	single.o.Slave = true
	single.o.Symmetric = true
	require.Equal(t, replication.Leader, single.open().s.Role(), "Apache's files for controller mode have SLAVE at every node")
}

// Proves that a node neither offers nor accepts a promotion while the witness has a running master.
func TestNoPromotionBesideMaster(t *testing.T) {
	t.Parallel()
	m, s, _ := stranded(t, nil)
	m.noWitness.Store(false)
	m.await("alone")
	m.w.master.Store(m.o.Client)
	reports := func(why string) {
		eventually(t, func() bool { return strings.Contains(s.s.Status().Why, why) }, "it reports %q", why)
		require.NotContains(t, s.s.Status().Why, "promote")
	}
	reports("reaches no witness")
	s.noWitness.Store(false)
	reports(m.o.Client + " is running")
	_, err := s.s.Promote(t.Context(), true)
	require.ErrorContains(t, err, m.o.Client+" is running")

	m.crash(0)
	m.w.master.Store("")
	_, err = s.s.Promote(t.Context(), true)
	require.NoError(t, err)
}
