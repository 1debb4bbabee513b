package leadership

import (
	"fmt"
	"slices"
	"time"
)

const (
	// A member is much slower than another if it takes slowFactor times as long, and a margin more.
	slowFactor = 4
	diskMargin = 25 * time.Millisecond
	linkMargin = 100 * time.Millisecond

	// slowWrite is reported even if all members are that slow.
	slowWrite = 500 * time.Millisecond
)

// slowerPart returns the part in which a is much slower than b, or "".
func slowerPart(a, b Speed) string {
	switch {
	case b.Write > 0 && a.Write > slowFactor*b.Write+diskMargin:
		return PartDisk
	case b.Trip > 0 && a.Trip > slowFactor*b.Trip+linkMargin:
		return PartLink
	}
	return ""
}

// beats reports whether s is much faster than other in one part, and not much slower in the other.
func (s Speed) beats(other Speed) bool {
	return slowerPart(other, s) != "" && slowerPart(s, other) == ""
}

// outpaced reports whether a fit follower beats a member of speed s. The leader does not count, so that its death does
// not change the result while the survivors compare theirs.
func (m *Machine) outpaced(s Speed) bool {
	return slices.ContainsFunc(m.voters, func(v Peer) bool {
		return v.ID != m.o.Leader && !v.Unfit && v.beats(s)
	})
}

// compareSpeed impairs a leader that a follower has beaten for some time. The impairment ends when no voter beats it.
func (m *Machine) compareSpeed() {
	faster := slices.IndexFunc(m.voters, func(v Peer) bool { return v.beats(m.o.Speed) })
	switch {
	case m.o.Role == Stopped: // it has no members to compare with
	case faster < 0:
		m.term.slowSince = time.Time{}
		if m.impaired.Part != "" {
			m.endImpairment()
		}
	case !m.leads():
	case m.term.slowSince.IsZero():
		m.term.slowSince = m.o.Now
	case m.slowForLong():
		m.impaired = m.slowerThan(m.o.Speed, m.voters[faster])
	}
}

func (m *Machine) slowForLong() bool {
	// Without the tick, a first review that was late would cost a whole one more.
	return !m.term.slowSince.IsZero() && m.since(m.term.slowSince)+m.c.Tick > m.c.Slow
}

// slowerThan describes this member, of speed s, beside a faster one.
func (m *Machine) slowerThan(s Speed, v Peer) Impairment {
	if slowerPart(s, v.Speed) == PartDisk {
		why := fmt.Sprintf("the disk is slow: a write takes %v, and %v at %s: check that of %s",
			rounded(s.Write), rounded(v.Write), v.Name, m.c.Dir)
		return Impairment{Part: PartDisk, Why: why}
	}
	why := fmt.Sprintf("the links are slow: a round trip to a majority takes %v, and %v at %s: check the network of this node",
		rounded(s.Trip), rounded(v.Trip), v.Name)
	return Impairment{Part: PartLink, Why: why}
}

// warning describes, in any role, a disk that is slow by any standard, or links that have become much slower than they
// were and than those of another member. A member that has always been far away has no fault.
func (m *Machine) warning() Impairment {
	if m.o.Write > slowWrite {
		why := fmt.Sprintf("the disk is slow: a write takes %v: check that of %s", rounded(m.o.Write), m.c.Dir)
		return Impairment{Part: PartDisk, Why: why}
	}
	links := Speed{Trip: m.o.Trip}
	slowed := Speed{Trip: m.bestTrip}.beats(links)
	for _, v := range m.voters {
		if slowed && v.beats(links) {
			return m.slowerThan(links, v)
		}
	}
	return Impairment{}
}

func rounded(d time.Duration) time.Duration { return d.Round(100 * time.Microsecond) }

// sampleIdleDisk keeps measuring a slow disk that gets no entries. Its last samples would count against it for ever.
func (m *Machine) sampleIdleDisk() {
	d := &m.o.Disk
	idle := d.Written == m.reviewedEnd && m.disk.stall == 0 && !d.Failed
	m.reviewedEnd = d.Written
	slower := slices.ContainsFunc(m.voters, func(v Peer) bool { return slowerPart(m.o.Speed, v.Speed) == PartDisk })
	if idle && (slower || m.o.Write > slowWrite) {
		m.do(SampleDisk{})
	}
}
