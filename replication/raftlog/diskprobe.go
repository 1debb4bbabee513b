package raftlog

import (
	"context"
	"errors"
	"sync"
	"time"
)

// A node whose disk stalls gives up the lead only if another disk is much faster. The others may have nothing to write
// meanwhile, because the stall holds the entries back. So the node asks them for a sync, and times it.

const (
	// diskPing is the body of a ping whose response waits for a sync. Older releases respond at once.
	diskPing = "disk"

	diskProbePause   = time.Second
	diskProbeTimeout = time.Minute
)

// diskProbe is the time of a sync at one peer.
type diskProbe struct {
	mu           sync.Mutex
	began, ended time.Time // of the newest probe; it is running if it has not ended since
	took         time.Duration
}

// syncTime returns the time of the last probe, or of the running one if that is longer. It starts one if it is due.
func (p *peer) syncTime(now time.Time) time.Duration {
	d := &p.disk
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case d.began.After(d.ended):
		return max(d.took, now.Sub(d.began))
	case now.Sub(d.ended) < diskProbePause:
		return d.took
	case now.Sub(d.ended) > 2*diskProbePause:
		d.took = 0 // of an earlier stall
	}

	d.began = now
	p.net.group.TryGo("disk probe", func(context.Context) error {
		var pong []byte
		_ = p.askWithin(diskProbeTimeout, kindPing, []byte(diskPing), &pong) // only the time counts
		d.mu.Lock()
		defer d.mu.Unlock()
		d.ended = time.Now()
		d.took = d.ended.Sub(d.began)
		return nil
	})
	return d.took
}

// syncForProbe makes the disk write something, and changes no file. One probe at a time waits for the disk.
func (n *Node) syncForProbe(ctx context.Context) error {
	select {
	case n.probed <- struct{}{}:
		defer func() { <-n.probed }()
	case <-ctx.Done():
		return ctx.Err()
	}
	fsys, dir := n.o.Engine.FS, n.o.ownDir()
	return errors.Join(fsys.Chtimes(dir, time.Now()), fsys.SyncDir(dir))
}

// stalledTooLong reports whether this node should give up the lead after a stall of its disk of this length.
func (n *Node) stalledTooLong(stalled time.Duration, now time.Time) bool {
	// Probes begin early, so that they do not delay the verdict.
	if stalled < n.o.times.stall/2 {
		return false
	}
	if n.hangs.Load() != nil {
		return true // the verdict lasts as long as the stall
	}
	others, _ := n.otherVoters()
	fastest := n.disk.newest() // a node that is alone has only its past to compare with
	for i, v := range others {
		if theirs := max(v.Stalled, v.peer.syncTime(now)); i == 0 || theirs < fastest {
			fastest = theirs
		}
	}
	return stalled > max(n.o.times.stall, slowFactor*fastest)
}
