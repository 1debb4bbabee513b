package raftlog

import (
	"sync"
	"time"
)

// A log can lack acknowledged entries only after a member has voted in spite of its amnesia, see [identity.Admission]. Such a
// member flags its votes, so each leader that depends on it is informed.

// gapTime is the time for which a gap concerns further leaders. The broker gives consumers as long to come back.
const gapTime = 2 * time.Minute

// gapFlag is a flag that ends gapTime after the group has a leader again. The zero value is not set.
type gapFlag struct {
	mu  sync.Mutex
	set bool
	led time.Time // zero: no leader yet
}

func (g *gapFlag) raise() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.set = true
	g.led = time.Time{}
}

// noteLeader starts the time.
func (g *gapFlag) noteLeader() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.led.IsZero() {
		g.led = time.Now()
	}
}

func (g *gapFlag) isSet() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.isSetLocked()
}

func (g *gapFlag) isSetLocked() bool {
	return g.set && (g.led.IsZero() || time.Since(g.led) < gapTime)
}

// take is isSet, and clears the flag.
func (g *gapFlag) take() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	was := g.isSetLocked()
	g.set = false
	return was
}

// gaps has the flags of one node.
type gaps struct {
	caused  gapFlag // this node votes in spite of its amnesia
	pending gapFlag // this or another node does, and MayLack has not reported it
}

func (g *gaps) cause() {
	g.caused.raise()
	g.pending.raise()
}

func (g *gaps) noteLeader() {
	g.caused.noteLeader()
	g.pending.noteLeader()
}

// MayLack reports, once, whether this log may lack acked messages because too many members have lost power.
func (n *Node) MayLack() bool {
	return n.gaps.pending.take()
}
