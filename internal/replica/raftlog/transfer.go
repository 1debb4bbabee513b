package raftlog

import (
	"context"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"rmq/engine"
	"rmq/internal/base/run"
	"rmq/internal/replica/raftlog/internal/gate"
	"rmq/internal/replica/raftlog/internal/leadership"
	"rmq/replication"
)

// Handover implements [replication.Log].
func (n *Node) Handover(ctx context.Context) error {
	return n.Transfer(ctx, "")
}

// Abdicate gives up the lead without a successor, which ends the appends that wait for a majority. It does not block,
// and this node may be elected again.
func (n *Node) Abdicate() {
	if n.prop.current() == nil {
		return
	}
	n.background("abdicate", func(context.Context) {
		n.o.Logger.Warn("this node gives up the lead: its appends are not committed")
		n.renewRaft()
	})
}

// stepDown hands over within a limited time, if this node leads.
func (n *Node) stepDown(ctx context.Context) error {
	if n.prop.current() == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, n.o.times.drain+2*n.heartbeat())
	defer cancel()
	return n.Handover(ctx)
}

// Transfer implements [control.Group]. This node stops taking appends, waits for those under way, and has the
// other node start an election. If that fails, this node continues to lead.
func (n *Node) Transfer(ctx context.Context, id string) error {
	t := n.prop.current()
	if t == nil {
		return n.notLeader()
	}
	if id != "" {
		s, err := t.member(id)
		if err != nil || string(s.ID) == n.net.Self() {
			return err
		}
		id = string(s.ID)
	}

	var to leadership.Peer
	err := engine.ErrClosed
	n.withMachine(func(m *leadership.Machine) { to, err = m.Successor(id) })
	if t.ctx.Err() != nil {
		return n.notLeader()
	}
	if err != nil {
		return err
	}
	return n.o.Events.HandOver(func() error {
		return n.transfer(ctx, t, to)
	})
}

// transfer hands the leadership t to the member to. If that fails, this node takes appends again.
func (n *Node) transfer(ctx context.Context, t *tenure, to leadership.Peer) error {
	// The library's request to catch up from the last attempt may still be queued, and another would hang for good (hazard H18).
	if end, ok := t.offered.Load(to.ID); ok && to.Written < end.(int64) {
		return fmt.Errorf("hand leadership to %s: it has not caught up since the last attempt", to.ID)
	}

	// The library refuses entries during a transfer. Wait for the appends under way, so that their producers see no
	// error.
	n.prop.shut(true)
	drain, cancel := context.WithTimeout(ctx, n.o.times.drain)
	err := n.prop.drained(drain)
	cancel()
	if err != nil {
		n.o.Logger.Warn("leadership is handed over while appends are on their way", "error", err)
	}

	t.offered.Store(to.ID, n.Written())
	err = t.in.do(func(r *raft.Raft) raft.Future {
		return r.LeadershipTransferToServer(raft.ServerID(to.ID), raft.ServerAddress(to.Addr))
	})
	if err == nil {
		err = n.await(ctx, func(st replication.Status) bool {
			return st.Leader != "" && (st.Leader != n.net.Self() || st.Epoch > int64(t.term))
		})
	}
	if err == nil && n.Status().Leader == n.net.Self() {
		err = errors.New("this node has won the election")
	}

	if err != nil {
		n.prop.shut(false)
		n.unstick(t)
		return fmt.Errorf("hand leadership to %s: %w", to.ID, err)
	}
	return nil
}

// unstick restarts the library if it still refuses entries some time after a transfer has failed (hazard H7).
func (n *Node) unstick(t *tenure) {
	n.background("unstick", func(context.Context) {
		if !run.Sleep(t.ctx, 2*n.heartbeat(), nil) {
			return
		}
		if errors.Is(t.in.do(barrier), raft.ErrLeadershipTransferInProgress) {
			n.restartStuck()
		}
	})
}

// restartStuck replaces an instance that refuses to apply though no transfer is under way.
func (n *Node) restartStuck() {
	if n.o.gates.Off(gate.RestartStuck) {
		return
	}
	n.background("restart raft", func(context.Context) {
		n.o.Logger.Warn("raft still refuses to apply after a transfer that has ended: it is restarted")
		n.renewRaft()
	})
}
