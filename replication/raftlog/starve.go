package raftlog

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"rmq/replication/raftlog/internal/serverid"
	"rmq/replication/raftlog/internal/transport"
)

// Commits also stop while the library waits for a disk at one of the nodes. So a link is blamed only if a large message
// that needs no sync does not get through either.

// commitWatch measures for how long a leader has committed nothing, and each follower has received nothing.
type commitWatch struct {
	commit    *stall
	awaited   int64 // the end of the log when the commit index last moved, or something began to wait
	followers map[raft.ServerID]*followerWatch
}

// followerWatch lasts until the next commit.
type followerWatch struct {
	received *stall
	probed   time.Time // when the probe of its link began; zero: not yet
	passed   atomic.Bool
	redialed bool
}

// starved returns the followers whose links do not deliver the waiting entries.
func (w *commitWatch) starved(n *Node, in *instance, others []voter, now time.Time) (starved []voter) {
	if w.commit == nil {
		w.commit = newStall(n.o.times.measure, now)
		w.followers = map[raft.ServerID]*followerWatch{}
	}
	stuck := w.commit.look(now, int64(in.raft.CommitIndex()), int64(in.raft.LastIndex()), 0)
	if stuck == 0 {
		w.awaited = n.Written()
		clear(w.followers)
		return nil
	}

	for _, v := range others {
		f := w.followers[v.ID]
		if f == nil {
			f = &followerWatch{received: newStall(n.o.times.measure, now)}
			w.followers[v.ID] = f
		}
		// A large entry on a slow link is under way for long. If the follower has it, its responses are missing.
		waited := stuck
		if written := v.peer.Written.Load(); written < w.awaited {
			waited = min(stuck, f.received.look(now, v.Received+written, math.MaxInt64, 0))
		}
		if f.starved(n, &v, waited, now) {
			starved = append(starved, v)
		}
	}
	return starved
}

// starved probes the link to a follower that has waited for some time, and reports whether the probe does not pass.
func (f *followerWatch) starved(n *Node, v *voter, waited time.Duration, now time.Time) bool {
	limit := max(n.o.times.stuck, 2*n.heartbeat())
	switch {
	case waited < limit/3:
	case f.probed.IsZero():
		f.probed = now
		n.group.TryGo("link probe", func(ctx context.Context) error {
			f.passed.Store(v.peer.Probe(ctx) == nil)
			return nil
		})
	case !f.passed.Load():
		return waited >= limit && now.Sub(f.probed) >= limit/2
	case waited > 2*limit && !f.redialed && v.Stalled == 0 && n.disk.stalled.Load() == 0:
		// The link works. A firewall may have forgotten this one connection.
		f.redialed = true
		v.peer.BreakData()
	}
	return false
}

// linksCarry reports whether large messages reach a majority.
func (n *Node) linksCarry(ctx context.Context) bool {
	others, majority := n.otherVoters()
	reached := 1
	for _, v := range others {
		if reached < majority && v.peer.Probe(ctx) == nil {
			reached++
		}
	}
	return reached >= majority
}

// giveWay ends a leadership that commits nothing, if the starved followers can elect a leader by themselves. The library's
// hand-over would wait for the entries that do not arrive. So this node falls silent until the library has stepped down.
func (n *Node) giveWay(starved []voter, majority int) {
	var names []string
	for _, v := range starved {
		names = append(names, fmt.Sprintf("%s at %s", serverid.Name(string(v.ID)), v.Address))
	}
	n.impair(&impairment{part: partLink, cut: true, why: "the link to " + strings.Join(names, " and to ") +
		" passes heartbeats but no entries: check its MTU and firewall; this node resumes by itself"})
	if len(starved) < majority || n.net.Yields.Swap(true) {
		return
	}
	n.net.Abstains.Store(true)
	for _, v := range starved {
		v.peer.BreakData()
	}
	longest := slices.MaxFunc(starved, func(a, b voter) int { return cmp.Compare(a.peer.Written.Load(), b.peer.Written.Load()) })
	_ = longest.peer.Ask(transport.KindTimeoutNow, struct{}{}, &struct{}{}) // without it the election begins after the heartbeat timeout
}
