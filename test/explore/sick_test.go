//go:build explore

package explore

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/replication"
)

const (
	mtu = 1400
	// progressLimit covers a hand-over and some elections on slow disks.
	progressLimit = 45 * time.Second
)

// large makes a message exceed the MTU.
var large = []string{"PAD", strings.Repeat("x", 2*mtu)}

// narrowLeader lets only small packets pass from the leader to the other nodes.
func (w *world) narrowLeader() error {
	w.setNarrow(w.leader(), true)
	w.send("large", 0, 0, large)
	return nil
}

func (w *world) setNarrow(m *machine, yes bool) {
	size := 0
	w.narrow = nil
	if yes {
		size = mtu
		w.narrow = m
	}
	for _, other := range w.nodes {
		w.cluster.Net.SetMTU(w.cluster.Net.Host(m.IP), w.cluster.Net.Host(other.IP), size)
	}
}

func (w *world) slowLeader() error {
	w.leader().setSyncTime(300 * time.Millisecond)
	return nil
}

func (w *world) slowAll() error {
	for _, m := range w.nodes {
		m.setSyncTime(900 * time.Millisecond)
	}
	return nil
}

// setSyncTime throttles the drive, also for later processes.
func (m *machine) setSyncTime(d time.Duration) {
	m.syncTime = d
	m.throttle.Clear()
	if d > 0 {
		m.throttle.Add(vfstest.Rule{Op: vfs.OpSync, Delay: d})
		m.throttle.Add(vfstest.Rule{Op: vfs.OpSyncDir, Delay: d})
	}
}

func (w *world) sick() bool {
	return w.apart || w.narrow != nil || slices.ContainsFunc(w.nodes, func(m *machine) bool { return m.syncTime > 0 })
}

// heal mends all links and drives.
func (w *world) heal() {
	if w.apart {
		w.setApart(false)
	}
	if w.cutOff != nil {
		w.setCutOff(w.cutOff, false)
	}
	if w.narrow != nil {
		w.setNarrow(w.narrow, false)
	}
	for _, m := range w.nodes {
		if m.syncTime > 0 {
			m.setSyncTime(0)
		}
	}
}

// canWrite reports whether enough sound nodes are connected: a majority of a raft group, otherwise all.
func (w *world) canWrite() bool {
	sound := 0
	for _, m := range w.nodes {
		// A node that may have lost entries votes again only after a leader has readmitted it.
		mayHaveLost := m == w.bad || m.Boots > 0 && !w.set.sync
		if m.Running() && m != w.cutOff && m != w.narrow && !mayHaveLost {
			sound++
		}
	}
	return sound == len(w.nodes) && !w.apart || w.set.topology == raft && sound > len(w.nodes)/2
}

// outrunsSlave reports whether sends need a slave that cannot catch up before its disk is healed: a slow disk takes
// seconds for each segment of 64 KiB, which is slower than the master fills them alone.
func (w *world) outrunsSlave() bool {
	slave := w.other()
	return w.set.topology == dual && (w.set.small || w.set.tier) && slave != nil && slave.syncTime > 0
}

// checkProgress requires that a send succeeds soon while enough nodes can write.
func (w *world) checkProgress() error {
	if !w.canWrite() || w.outrunsSlave() {
		return nil
	}
	for began := time.Now(); w.send("progress", 0, 0, large).told != stored; time.Sleep(100 * time.Millisecond) {
		if time.Since(began) > progressLimit {
			return broken("no progress", "no send has succeeded for %v: %s", progressLimit, w.ill())
		}
	}
	return nil
}

// playSick runs test in a world, and audits it afterwards.
func playSick(t *testing.T, set string, test func(w *world) error) {
	t.Helper()
	s, err := parseStory(set + "/1: wait")
	require.NoError(t, err)
	events := []*event{{name: t.Name(), do: test}}
	_, log, err := play(t, s, func(*world) (e *event) {
		if len(events) > 0 {
			e, events = events[0], nil
		}
		return e
	})
	require.NoError(t, err, log)
}

// replacedWithin requires another leader after limit at the latest, which is still there a minute later, and that the old
// one names the cause.
func (w *world) replacedWithin(old *machine, limit time.Duration, cause string) error {
	time.Sleep(limit)
	next := w.leader()
	if next == nil || next == old {
		return broken("kept", "%s is not replaced after %v", old.ID, limit)
	}
	term := next.Status().Epoch
	time.Sleep(time.Minute)
	if st := next.Status(); st.Role != replication.Leader || st.Epoch != term {
		return broken("restless", "%s has not kept the lead", next.ID)
	}
	if !strings.Contains(w.log.String(), cause) {
		return broken("silent", "no node has logged %q", cause)
	}
	return nil
}

// Proves that a leader whose entries do not arrive gives way within 5 s.
func TestExploreNarrowLinks(t *testing.T) {
	for _, set := range []string{"raft+load", "raft+sync+load"} {
		playSick(t, set, func(w *world) error {
			old := w.leader()
			w.setNarrow(old, true)
			w.sends.Go(func() { w.send("large", 0, 0, large) })
			return w.replacedWithin(old, 5*time.Second, "passes heartbeats but no entries")
		})
	}
}

// Proves that a leader with a much slower disk than its followers gives way within 30 s.
func TestExploreSlowLeader(t *testing.T) {
	for syncTime, cause := range map[time.Duration]string{
		50 * time.Millisecond: "the disk is slow", 300 * time.Millisecond: "the disk is slow", 2 * time.Second: "is stalled",
	} {
		playSick(t, "raft+sync+load", func(w *world) error {
			old := w.leader()
			old.setSyncTime(syncTime)
			return w.replacedWithin(old, 30*time.Second, cause)
		})
	}
}

// Proves that a group with slow disks throughout keeps its leader, and elects another one when that is killed.
func TestExploreSlowGroup(t *testing.T) {
	for _, set := range []string{"raft+load", "raft+sync+load"} {
		// The longer time exceeds the engine's limit for a standstill. Two syncs still fit into the timeout of a send.
		for _, syncTime := range []time.Duration{900 * time.Millisecond, 1300 * time.Millisecond} {
			playSick(t, set, func(w *world) error {
				old := w.leader()
				term := old.Status().Epoch
				for _, m := range w.nodes {
					m.setSyncTime(syncTime)
				}
				time.Sleep(time.Minute)
				if now := old.Status().Epoch; now != term {
					return broken("restless", "%d elections with syncs of %v", now-term, syncTime)
				}
				w.load.stop()
				if err := w.checkProgress(); err != nil {
					return err
				}
				if err := find("kill leader").do(w); err != nil {
					return err
				}
				return w.checkProgress()
			})
		}
	}
}
