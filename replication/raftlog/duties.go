package raftlog

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"rmq/internal/run"
)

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

// duties runs the periodic work of a leader: it promotes members that have caught up, and compares the logs.
func (n *Node) duties(ctx context.Context) error {
	for run.Sleep(ctx, n.o.times.prefer, nil) {
		if t := n.prop.current(); t != nil {
			n.reinstate(t)
			n.audit(t.in)
		}
	}
	return nil
}
