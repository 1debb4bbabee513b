package raftlog

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"rmq/engine"
	"rmq/internal/run"
	"rmq/replication/raftlog/internal/identity"
	"rmq/replication/raftlog/internal/transport"
)

// watchdog checks whether the log hangs because of the disk. The library would go on leading, because its heartbeats
// do not depend on the disk (hazard H4).
func (n *Node) watchdog(ctx context.Context) error {
	period := n.o.times.stall / 8
	synced := newStall(period, time.Now())
	stored := newStall(period, time.Now())
	for now := range run.Ticks(ctx, period) {
		refusal := n.Store.Refusal()
		if errors.Is(refusal, engine.ErrPoisoned) {
			n.fatal(refusal)
			return nil
		}

		// The start time of the running StoreLogs serves as a position: it moves with each call, and at 0 nothing
		// waits.
		began := n.storing.Load()
		syncStall := synced.look(now, n.Flushed(), n.Written(), n.patience())
		storeStall := stored.look(now, -began, 0, 0)
		stalled := max(syncStall-synced.patience, storeStall)

		still, standstill := errors.AsType[*engine.StandstillError](refusal)
		if standstill {
			stalled = max(stalled, now.Sub(still.Since))
		}
		n.disk.stalled.Store(int64(stalled))

		switch {
		case !n.stalledTooLong(stalled, now):
			n.hang(nil)
		case standstill:
			n.hang(still)
		default:
			n.hang(fmt.Errorf("the log is stalled: its disk takes nothing, or has no room: "+
				"check that of %s; this node resumes by itself", n.o.dir()))
		}
	}
	return nil
}

// Refusal returns [engine.Store.Refusal], or the reason why the log of this node hangs.
func (n *Node) Refusal() error {
	err := n.Store.Refusal()
	if hangs := n.hangs.Load(); err == nil && hangs != nil {
		return *hangs
	}
	return err
}

// hang makes another member lead while the log here hangs, and takes part again when err is nil. The library may be
// waiting for the disk, so that it can neither hand over nor step down. So this node stops sending: without heartbeats
// the others elect a leader. When the disk answers again, the library finds their newer term.
func (n *Node) hang(err error) {
	was := n.hangs.Load()
	switch {
	case err == nil && was != nil:
		n.fitness.rest(n.o.times.rest)
		n.net.Abstains.Store(true) // until referee has looked
		n.hangs.Store(nil)
		n.net.Hangs.Store(false)
		n.o.Logger.Info("the log resumes: this node takes part again", "group", n.o.Group, "id", n.net.Self())
	case err != nil && was == nil:
		n.hangs.Store(&err)
		n.net.Hangs.Store(true)
		n.o.Logger.Error("this node does not lead for now",
			"group", n.o.Group, "id", n.net.Self(), "error", err)
		n.group.Go("give up the lead", func(context.Context) error {
			n.giveUpLead()
			return nil
		})
	default:
		return
	}
	n.reportRole()
	n.poke()
}

// giveUpLead ends the leadership, which waits for a write that is under way. The log may have resumed by then, with this node
// still elected, so its role is checked again.
func (n *Node) giveUpLead() {
	n.prop.stop()
	n.poke()
}

// stall measures for how long a disk has synced nothing of what waits for it.
type stall struct {
	period   time.Duration // between looks
	moved    time.Time     // the stall is counted from here
	last     time.Time     // of the last look
	at       int64         // synced up to
	patience time.Duration // how long it is normal that nothing is synced
}

func newStall(period time.Duration, now time.Time) *stall {
	return &stall{
		period: period,
		moved:  now,
		last:   now,
		at:     -1,
	}
}

// look returns the length of the stall as of now. Time in which this process was stopped does not count: the disk had
// no work then. Nor does the time before patience became shorter: no sync was due then.
func (s *stall) look(now time.Time, flushed, written int64, patience time.Duration) time.Duration {
	if late := now.Sub(s.last) - s.period; late > 0 {
		s.moved = s.moved.Add(late)
	}
	s.last = now
	if flushed != s.at || flushed >= written || patience < s.patience {
		s.moved = now
		s.at = flushed
	}
	s.patience = patience
	return now.Sub(s.moved)
}

// patience returns the longest normal time without a sync.
func (n *Node) patience() time.Duration {
	o := n.Options()
	if o.Flush == engine.SyncFlush {
		return 0
	}
	return max(o.FlushThorough, o.FlushInterval)
}

// snapshots takes a snapshot now and then. Snapshots keep the scan at start short and let retention drop segments.
func (n *Node) snapshots(ctx context.Context) error {
	last := time.Now()
	at := int64(0)
	for {
		if !run.Sleep(ctx, min(time.Second, n.o.times.snapshot), nil) {
			return nil
		}

		end := n.committed.Load()
		if end == at {
			continue
		}
		if time.Since(last) < n.o.times.snapshot && end-at < n.o.times.snapshotBytes {
			continue
		}

		err := n.instance.Load().do(func(r *raft.Raft) raft.Future {
			return r.Snapshot()
		})
		switch {
		case err == nil, errors.Is(err, raft.ErrNothingNewToSnapshot):
			last = time.Now()
			at = end
		case ctx.Err() == nil && !errors.Is(err, raft.ErrRaftShutdown):
			n.o.Logger.Warn("no snapshot was taken", "error", err)
		}
	}
}

// duties runs the periodic work of a leader: it promotes members that have caught up, and hands over to the preferred
// leader, to a much faster member, or to one that can serve what this node cannot.
func (n *Node) duties(ctx context.Context) error {
	var refused time.Time
	for {
		if !run.Sleep(ctx, n.o.times.prefer, nil) {
			return nil
		}
		n.convalesce(ctx)
		t := n.prop.current()
		if t == nil {
			continue
		}

		n.reinstate(t)
		// Producers wait during a handover. So a member that does not take the lead, because its disk hangs, is tried
		// again only after a pause.
		if time.Since(refused) > preferAgain && (!n.relieve(t) || !n.outpaced(t) || !n.prefer(t)) {
			refused = time.Now()
		}
		n.audit(t.in)
	}
}

// preferAgain is the pause after a member did not take over.
const preferAgain = 30 * time.Second

// prefer hands leadership to the preferred node once that has caught up. False: it does not take over.
func (n *Node) prefer(t *leadership) bool {
	if n.o.Preferred == "" || n.o.Preferred == n.o.SelfID {
		return true
	}
	s, err := t.member(n.o.Preferred)
	if err != nil || !n.fitToLead(s) {
		return true
	}
	return n.handTo(t, s, "the preferred leader does not take over")
}

// relieve hands leadership to a sound member if corruption here has been waiting for its repair for some time. False:
// that member does not take over.
func (n *Node) relieve(t *leadership) bool {
	c, ok := n.Unrepaired()
	if !ok || n.Options().Clock().Sub(c.Since) < n.o.times.unrepaired {
		return true
	}
	for _, s := range t.in.servers() {
		if string(s.ID) != n.net.Self() && n.fitToLead(s) {
			n.o.Logger.Warn("this node cannot repair its log and hands over the lead",
				"to", s.ID, "pos", c.Pos, "error", c.Err)
			return n.handTo(t, s, "the member does not take over")
		}
	}
	return true
}

// fitToLead reports whether s is a voter that has caught up, is neither unfit nor much slower than this node, and knows
// of no corruption in its log. So the lead does not go back and forth between members that all wait for a repair.
func (n *Node) fitToLead(s raft.Server) bool {
	lag, ok := n.lag(s)
	if s.Suffrage != raft.Voter || !ok || lag > n.o.Window/16 {
		return false
	}
	mine, err := n.look()
	if err != nil {
		return false
	}
	p := n.net.Peer(s.ID, s.Address)
	own := n.vitals()
	if v, _ := p.LastVitals(); slowerPart(&v, &own) != "" {
		return false
	}
	var theirs identity.PeerInfo
	return p.Ask(transport.KindPeek, mine, &theirs) == nil && !theirs.Corrupt && !theirs.Unfit
}

// handTo hands leadership to s. If s does not take over, it logs failure and returns false.
func (n *Node) handTo(t *leadership, s raft.Server, failure string) bool {
	election := time.Duration(n.net.VotePatience.Load())
	ctx, cancel := context.WithTimeout(t.ctx, n.o.times.drain+2*n.heartbeat()+election)
	defer cancel()
	err := n.Transfer(ctx, string(s.ID))
	if err != nil && t.ctx.Err() == nil {
		n.o.Logger.Info(failure, "id", s.ID, "error", err)
		return false
	}
	return true
}
