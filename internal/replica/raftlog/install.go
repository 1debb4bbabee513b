package raftlog

import (
	"context"
	"fmt"

	"github.com/hashicorp/raft"

	"rmq/internal/replica/raftlog/internal/gate"
	"rmq/internal/replica/raftlog/internal/storage"
	"rmq/internal/replica/raftlog/internal/transport"
)

// install takes the snapshot of a leader whose log begins after the end of this one. The library must not
// do it: a running instance does not forget what it had (hazard H6). It is stopped, the snapshot is put
// where the next instance finds it, the log begins again after it, and that instance is started.
func (n *Node) install(ctx context.Context, from transport.Hello, s *transport.SnapshotOffer) (transport.SnapshotReply, error) {
	term, _ := n.votes.GetUint64([]byte(storage.KeyCurrentTerm)) // 0: none yet
	if s.Term < term {
		return transport.SnapshotReply{Term: term}, nil
	}

	restart := n.restartRaft
	if n.o.gates.Off(gate.FreshInstance) {
		restart = func(change func() error) error {
			return change()
		}
	}
	err := restart(func() error {
		if n.covers(s) {
			// Starting raft again is enough: it may have counted entries that the log does not have.
			return nil
		}

		n.o.Logger.Warn("the leader no longer has the messages that come next here: "+
			"this log is emptied and resumes after a snapshot",
			"leader", from.From, "index", s.Index)

		n.screen.ForgetSearch() // the leader may have lost the documents of its snapshots
		c := raft.DecodeConfiguration(s.Configuration)
		if err := n.snaps.Stage(s.Index, s.IndexTerm, c, s.ConfigurationIndex, s.Data); err != nil {
			return err
		}
		if err := n.logs.Restart(ctx, n.snaps); err != nil {
			return err
		}
		b, err := n.snaps.Newest()
		if err != nil {
			return err
		}
		return n.fsm.load(b)
	})
	if err != nil {
		return transport.SnapshotReply{}, fmt.Errorf("install snapshot of %s: %w", from.From, err)
	}
	return transport.SnapshotReply{Term: s.Term, Success: true}, nil
}

// covers reports whether the log needs nothing of the snapshot. That is so if it has committed the snapshot's entry,
// even if retention has removed it here and not yet at the sender. It is also so if it has that entry: later ones are
// compared as they come. Dropping the log for such a snapshot would drop entries that this node has helped to commit.
func (n *Node) covers(s *transport.SnapshotOffer) bool {
	if s.Index <= n.logs.Committed() {
		return true
	}
	var l raft.Log
	return n.logs.GetLog(s.Index, &l) == nil && l.Term == s.IndexTerm
}
