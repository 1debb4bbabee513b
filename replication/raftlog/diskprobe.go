package raftlog

import (
	"context"
	"errors"
	"time"
)

// A node whose disk stalls gives up the lead only if another disk is much faster. The others may have nothing to write
// meanwhile, because the stall holds the entries back. So the node asks them for a sync, and times it.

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
		if theirs := max(v.Stalled, v.peer.SyncTime(now)); i == 0 || theirs < fastest {
			fastest = theirs
		}
	}
	return stalled > max(n.o.times.stall, slowFactor*fastest)
}
