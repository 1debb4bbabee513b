package ha

import (
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/replica/ha/internal/role"
)

// fillable is a disk that reports itself 95 % full on demand.
type fillable struct {
	vfs.FS
	full *atomic.Bool
}

func (f fillable) Usage(string) (vfs.Usage, error) {
	free := int64(50 << 30)
	if f.full.Load() {
		free = 5 << 30
	}
	return vfs.Usage{Total: 100 << 30, Free: free, Avail: free}, nil
}

func watchesDisk(o *Options) {
	o.Engine.Retention.Disabled = false
	o.Engine.Retention.Interval = 20 * time.Millisecond
}

func (m *member) fill() {
	m.full.Store(true)
	eventually(m.t, func() bool { return m.s.fitness().Has(role.Full) }, "%s is full", m.o.ID)
}

// sees waits until the heartbeats of the partner report a reason not to lead.
func (m *member) sees(reason role.Fitness) {
	eventually(m.t, func() bool {
		c, ok := m.s.state().Session.(*peerConn)
		return ok && m.s.link(c).Fitness.Has(reason)
	}, "%s has the report", m.o.ID)
}

// Proves that the node with room leads: a full master gives way, and a full slave takes over neither from a stop nor a kill.
func TestFullNodeGivesWay(t *testing.T) {
	t.Parallel()
	w, _, _ := newSite(t, both(withFailover, watchesDisk))
	full, sound := w.paired()
	x := newSender(1)
	require.NoError(t, x.send(full.node, 5))
	full.fill()
	sound.await("master")
	w.paired()
	require.Contains(t, full.s.Failover().Unready, "its disk is full")

	sound.sees(role.Full)
	sound.noWitness.Store(true)
	sound.close()
	sound.noWitness.Store(false)
	full.close()
	sound.start().await("alone")
	full.start().fill()
	w.paired()

	sound.crash(0)
	full.await("waiting")
	sound.start().await("master")
	require.NoError(t, x.send(sound.node, 5))
	x.audit(sound.node)
}

// Proves that a slave that cannot save its epoch file does not keep its restarted master waiting.
func TestSlaveCannotSave(t *testing.T) {
	t.Parallel()
	w, _, _ := newSite(t, withFailover)
	m, s := w.paired()
	s.disk.Add(vfstest.Rule{Op: vfs.OpRename, Match: "*epochs*", Err: syscall.ENOSPC})
	m.crash(0)
	m.start().await("alone")
}

// Proves that a master that gets no response leaves the ticket to its slave.
func TestDeafMasterDoesNotClaim(t *testing.T) {
	t.Parallel()
	w, _, _ := newSite(t, withFailover)
	m, s := w.paired()
	m.deaf.Store(true)
	w.cut(m, s, true)
	s.await("alone")
}

// Proves that after each stop one node leads without the other.
func TestStopLeavesMaster(t *testing.T) {
	t.Parallel()
	for name, stops := range map[string]func(w *site, m, s *member) (left *member){
		"beside a slave that drains": func(_ *site, m, s *member) *member {
			s.s.Stopping()
			m.sees(role.Stopping)
			m.close()
			s.close()
			return m.start()
		},
		"before the slave is a partner again": func(w *site, m, s *member) *member {
			s.crash(0)
			m.await("alone")
			eventually(w.t, func() bool { return len(m.s.slaveStreams()) == 0 }, "the old stream has ended")
			s.start()
			eventually(w.t, func() bool { return strings.Contains(s.s.Failover().Unready, "not the partner") }, "it is not ready")
			eventually(w.t, func() bool { return len(m.s.slaveStreams()) > 0 }, "the master has attached it")
			m.close()
			return s
		},
		"just after a switch-over": func(w *site, m, s *member) *member {
			require.NoError(w.t, m.s.switchTo(w.t.Context(), m.s.state().Session.(*peerConn)))
			s.close()
			return m
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w, _, _ := newSite(t, withFailover)
			m, s := w.paired()
			x := newSender(1)
			require.NoError(t, x.send(m.node, 5))
			left := stops(w, m, s)
			left.await("alone")
			require.NoError(t, x.send(left.node, 1))
			x.audit(left.node)
		})
	}
}
