package leadership

import (
	"fmt"
	"maps"
	"time"
)

// syncProbePause is the time between two probes of a peer's disk.
const syncProbePause = time.Second

// progress measures for how long a position has not moved towards its goal. The zero value is ready.
type progress struct {
	moved    time.Time // the stall is counted from here
	last     time.Time // of the last look
	at       int64
	patience time.Duration // how long it is normal that it does not move
}

// stall returns the length of the stall as of now. Time in which this process was stopped does not count: the disk had
// no work then. Nor does the time before patience became shorter: no sync was due then.
func (p *progress) stall(now time.Time, tick time.Duration, at, goal int64, patience time.Duration) time.Duration {
	if p.last.IsZero() || at != p.at || at >= goal || patience < p.patience {
		p.moved = now
	} else if late := now.Sub(p.last) - tick; late > 0 {
		p.moved = p.moved.Add(late)
	}
	p.last = now
	p.at = at
	p.patience = patience
	return now.Sub(p.moved)
}

type diskWatch struct {
	synced progress
	stored progress
	stall  time.Duration
	probes map[string]*syncProbe // by the peer's id
}

// syncProbe is the time of a sync at one peer.
type syncProbe struct {
	running bool
	at      time.Time // when it began, if it is running, or else ended
	took    time.Duration
}

// watchDisk judges whether the log is stalled. The library would keep leading, because its heartbeats do not depend on
// the disk (hazard H4).
func (m *Machine) watchDisk() {
	d, w := &m.o.Disk, &m.disk
	if d.Failed {
		return
	}
	synced := w.synced.stall(m.o.Now, m.c.Tick, d.Flushed, d.Written, d.SyncEvery)
	// The running write serves as a position: it moves with each call, and at 0 nothing waits.
	stored := w.stored.stall(m.o.Now, m.c.Tick, -d.Storing, 0, 0)
	w.stall = max(synced-d.SyncEvery, stored, d.Standstill.Age)

	switch {
	case !m.stalls(w.stall):
		if m.stalled != nil {
			m.stalled = nil
			m.rest()
		}
	case m.stalled != nil: // the verdict lasts as long as the stall
	case w.stall <= max(m.c.Stall, slowFactor*m.fastestSync()):
	case d.Standstill.Err != nil:
		m.stalled = d.Standstill.Err
	default:
		m.stalled = fmt.Errorf("the log is stalled: its disk takes nothing, or has no room: "+
			"check that of %s; this node resumes by itself", m.c.Dir)
	}
}

// stalls reports whether a stall is suspect. That is early, so that probes do not delay the verdict.
func (m *Machine) stalls(stall time.Duration) bool {
	return stall >= m.c.Stall/2
}

// fastestSync returns the time of a sync at the fastest other voter. The others may have nothing to write, because the
// stall holds the entries back, so it probes them.
func (m *Machine) fastestSync() time.Duration {
	maps.DeleteFunc(m.disk.probes, func(_ string, p *syncProbe) bool {
		return !p.running && m.since(p.at) > 2*syncProbePause // of an earlier stall
	})
	fastest := m.o.Disk.LastWrite // a member that is alone has only its past to compare with
	for i, v := range m.voters {
		if theirs := max(v.Stall, m.syncTime(v)); i == 0 || theirs < fastest {
			fastest = theirs
		}
	}
	return fastest
}

// syncTime returns the time of the last probe, or of the running one if that is longer. It starts one if it is due.
func (m *Machine) syncTime(v Peer) time.Duration {
	p := m.disk.probes[v.ID]
	switch {
	case p == nil:
		p = &syncProbe{}
		m.disk.probes[v.ID] = p
	case p.running:
		return max(p.took, m.since(p.at))
	case m.since(p.at) < syncProbePause:
		return p.took
	}
	p.running = true
	p.at = m.o.Now
	m.do(ProbeSync{v})
	return p.took
}

// SyncProbed takes the end of a. Only its time counts.
func (m *Machine) SyncProbed(a ProbeSync) {
	p := m.disk.probes[a.ID]
	*p = syncProbe{at: m.o.Now, took: m.since(p.at)}
}
