package raftlog

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"rmq/internal/replica/raftlog/internal/identity"
	"rmq/internal/replica/raftlog/internal/storage"
)

// A log can lack acknowledged entries only after a member has voted in spite of its amnesia, see [identity.Admission]. Such a
// member flags its votes, so each leader that depends on it is informed.

// gapTime is the time for which a gap concerns further leaders. The broker gives consumers as long to come back.
const gapTime = 2 * time.Minute

// gapFlag is a flag that ends gapTime after the group has a leader again. The zero value is not set.
type gapFlag struct {
	led atomic.Pointer[time.Time] // nil: not set; the zero time: no leader yet
}

func (g *gapFlag) raise() {
	g.led.Store(&time.Time{})
}

// noteLeader starts the time.
func (g *gapFlag) noteLeader() {
	if led := g.led.Load(); led != nil && led.IsZero() {
		g.led.CompareAndSwap(led, new(time.Now()))
	}
}

func (g *gapFlag) isSet() bool {
	return gapLasts(g.led.Load())
}

// take is isSet, and clears the flag.
func (g *gapFlag) take() bool {
	return gapLasts(g.led.Swap(nil))
}

func gapLasts(led *time.Time) bool {
	return led != nil && (led.IsZero() || time.Since(*led) < gapTime)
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

// DeleteRange makes a member without a vote follow the group across a gap. The longest log is chosen among the voters, so this
// member may have committed entries that they have all lost. No commit has relied on its copy of them.
func (l patientLog) DeleteRange(low, high uint64) error {
	err := l.LogStore.DeleteRange(low, high)
	if in := l.n.instance.Load(); errors.Is(err, storage.ErrCommitted) && in != nil && !identity.HasVoter(in.servers(), l.n.net.Self()) {
		l.n.background("retract", func(context.Context) { l.n.retract(in, low) })
	}
	return err
}

// retract truncates the log from index on, unless in has been replaced: the log may have other entries there by now.
func (n *Node) retract(in *instance, index uint64) {
	n.raftMu.Lock()
	defer n.raftMu.Unlock()
	if n.instance.Load() != in || n.closing.Load() {
		return
	}
	n.o.Logger.Warn("the voters have lost entries that this member has: it truncates them too", "from", index)
	err := n.restartRaftLocked(func() error {
		n.committed.Store(0)
		return storage.Retract(n.snaps, index)
	})
	if err != nil && !n.closing.Load() {
		n.fatal(err)
	}
}
