package leadership

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"time"
)

// Commits also stop while the library waits for a disk at one of the members. So a link is blamed only if a large message
// that needs no sync does not get through either.

// commitWatch measures for how long a leader has committed nothing, and each follower has received nothing.
type commitWatch struct {
	commit    progress
	awaited   int64 // the end of the log when the commit index last moved, or something began to wait
	followers map[string]*followerWatch
}

// followerWatch lasts until the next commit.
type followerWatch struct {
	received progress
	probe    int // the serial of the probe of its link; 0: none yet
	probedAt time.Time
	passed   bool
	redialed bool
}

// linkCheck is one round of probes by a member whose links were cut.
type linkCheck struct {
	serial  int
	running int
	passed  int
}

// watchCommits finds the followers whose links do not deliver a leader's entries.
func (m *Machine) watchCommits() {
	if m.o.Role != Leader {
		return
	}
	w := &m.term.commits
	m.term.starves = false
	stuck := w.commit.stall(m.o.Now, m.c.Tick, int64(m.o.CommitIndex), int64(m.o.LastIndex), 0)
	if stuck == 0 {
		w.awaited = m.o.Disk.Written
		w.followers = map[string]*followerWatch{}
		return
	}

	var starved []Peer
	for _, v := range m.voters {
		f := w.followers[v.ID]
		if f == nil {
			f = &followerWatch{}
			w.followers[v.ID] = f
		}
		// A large entry on a slow link is under way for long. If the follower has it, its responses are missing.
		waited := stuck
		if v.Written < w.awaited {
			waited = min(stuck, f.received.stall(m.o.Now, m.c.Tick, v.Received+v.Written, math.MaxInt64, 0))
		}
		if m.starved(v, f, waited) {
			starved = append(starved, v)
		}
	}
	if len(starved) > 0 {
		m.giveWay(starved)
	}
}

// starved probes the link to a follower that has waited for some time, and reports whether the probe does not pass.
func (m *Machine) starved(v Peer, f *followerWatch, waited time.Duration) bool {
	limit := max(m.c.Stuck, 2*m.o.Heartbeat)
	switch {
	case waited < limit/3:
	case f.probe == 0:
		f.probe = m.nextSerial()
		f.probedAt = m.o.Now
		m.do(ProbeLink{v, f.probe})
	case !f.passed:
		return waited >= limit && m.since(f.probedAt) >= limit/2
	case waited > 2*limit && !f.redialed && v.Stall == 0 && m.disk.stall == 0:
		// The link works. A firewall may have forgotten this one connection.
		f.redialed = true
		m.do(Redial{v})
	}
	return false
}

// giveWay impairs a leader that commits nothing. It yields if the starved followers can elect a leader by themselves.
func (m *Machine) giveWay(starved []Peer) {
	var names []string
	for _, v := range starved {
		names = append(names, v.Name+" at "+v.Addr)
	}
	why := "the link to " + strings.Join(names, " and to ") +
		" passes heartbeats but no entries: check its MTU and firewall; this node resumes by itself"
	m.impaired = Impairment{Part: PartLink, Why: why, Cut: true}
	m.recheck = linkCheck{}
	m.term.starves = true
	if len(starved) < m.majority || m.term.yields {
		return
	}

	m.term.yields = true
	for _, v := range starved {
		m.do(Redial{v})
	}
	// No follower can catch up, so only the longest log is sure to win.
	m.do(Nominate{slices.MinFunc(starved, func(a, b Peer) int {
		return cmp.Or(cmp.Compare(b.Written, a.Written), m.compareSuccessors(a, b))
	})})
}

// recheckLinks probes whether large messages reach a majority again.
func (m *Machine) recheckLinks() {
	switch {
	case m.o.Role == Stopped || m.term.starves || m.recheck.running > 0:
	case m.majority == 1:
		m.endImpairment()
	default:
		m.recheck = linkCheck{serial: m.nextSerial(), running: len(m.voters)}
		for _, v := range m.voters {
			m.do(ProbeLink{v, m.recheck.serial})
		}
	}
}

// LinkProbed takes the result of a.
func (m *Machine) LinkProbed(a ProbeLink, passed bool) {
	if f := m.term.commits.followers[a.ID]; f != nil && f.probe == a.serial {
		f.passed = passed
	}
	if a.serial != m.recheck.serial {
		return
	}
	m.recheck.running--
	if !passed {
		return
	}
	m.recheck.passed++
	if 1+m.recheck.passed >= m.majority {
		m.endImpairment()
	}
}
