package raftlog

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"rmq/replication"
	"rmq/replication/raftlog/internal/gate"
	"rmq/replication/raftlog/internal/identity"
	"rmq/replication/raftlog/internal/storage"
	"rmq/replication/raftlog/internal/transport"
)

const (
	takeOverStagger = 100 * time.Millisecond // between two candidates: a vote waits for a disk that may be busy
	takeOverAsk     = 50 * time.Millisecond  // for the answers of the other nodes
	takeOverRounds  = 6                      // while another node is a candidate
	takeOverPause   = time.Second            // between two attempts for the same leader
)

// lostPeer starts an election if the process of the leader has ended: its connection is closed, and its machine
// refuses a new one. This is a hundred times faster than the heartbeat timeout. A wrong guess costs an election, never
// safety.
func (n *Node) lostPeer(id raft.ServerID) {
	in := n.instance.Load()
	if in == nil || !n.mayVote() {
		return
	}
	if _, leader := in.raft.LeaderWithID(); leader != id {
		return
	}

	n.mu.Lock()
	again := time.Since(n.struck[string(id)]) < takeOverPause
	if !again {
		n.struck[string(id)] = time.Now()
	}
	n.mu.Unlock()
	if again {
		return
	}

	n.group.Go("take over", func(ctx context.Context) error {
		n.takeOver(ctx, in, id)
		return nil
	})
}

// mayVote reports whether this node is a voter.
func (n *Node) mayVote() bool {
	for _, s := range n.members.Servers() {
		if string(s.ID) == n.net.Self() {
			return s.Suffrage == raft.Voter
		}
	}
	return false
}

// takeOver makes this node a candidate: at once if its log is the longest, a little later for each longer one. Two
// candidates in one term refuse each other's votes, and both then wait for an election timeout. So a node waits while
// another one is a candidate, and does not become one itself once it has given its vote.
func (n *Node) takeOver(ctx context.Context, in *instance, dead raft.ServerID) {
	term := in.raft.CurrentTerm()
	for round := range takeOverRounds {
		q := n.rank(dead)
		if round > 0 && !q.busy {
			break // the node that should have been first has not become a candidate
		}
		wait := q.wait()
		if wait == 0 {
			break
		}

		limited, cancel := context.WithTimeout(ctx, wait)
		err := n.await(limited, func(st replication.Status) bool {
			return st.Leader != "" && st.Leader != string(dead)
		})
		cancel()
		if err == nil || ctx.Err() != nil {
			return
		}
		if in.raft.CurrentTerm() > term {
			break // a candidate has requested this node's vote
		}
	}

	// An election may have ended, or this node may have become a candidate, during the wait.
	_, leader := in.raft.LeaderWithID()
	replaced := leader != dead && leader != ""
	if replaced || in.raft.State() != raft.Follower {
		return
	}
	voted, err := n.votes.GetUint64([]byte(storage.KeyLastVoteTerm))
	if err == nil && voted > term {
		return // this node has voted in a newer term
	}

	n.o.Logger.Info("the leader's process is gone: this node takes over", "leader", dead)
	if err := in.t.Campaign(ctx); err != nil {
		n.o.Logger.Warn("this node cannot take over from the leader whose process is gone", "error", err)
	}
}

// candidateRank is this node's position among the possible successors of a leader.
type candidateRank struct {
	ahead  int  // nodes that should become candidates before it
	silent int  // nodes that did not answer in time
	below  int  // silent nodes with a smaller id
	busy   bool // another node is a candidate already
}

// wait returns how long this node lets the others go first. If two nodes do not reach each other in time, the one with
// the smaller id is first. Both wait longer than a node that received all answers, so that they do not collide with it.
func (q candidateRank) wait() time.Duration {
	wait := time.Duration(q.ahead) * takeOverStagger
	if q.busy {
		wait = max(wait, takeOverStagger)
	}
	if q.silent > 0 {
		wait += 3*takeOverStagger/2 + time.Duration(q.below)*takeOverStagger
	}
	return wait
}

// rank queries the length of the other voters' logs, all at once, and returns this node's position.
func (n *Node) rank(dead raft.ServerID) (q candidateRank) {
	index, term, err := n.snaps.Last()
	if err != nil {
		return q
	}
	mine, err := n.look()
	if err != nil {
		return q
	}
	servers := n.members.Servers()

	type answer struct {
		id string
		*identity.PeerInfo
	}
	answers := make(chan answer, len(servers))
	asked := 0
	for _, s := range servers {
		if s.ID == dead || string(s.ID) == mine.ID || s.Suffrage != raft.Voter {
			continue
		}
		p := n.net.Peer(s.ID, s.Address)
		if !p.Online() { // it cannot become a candidate either
			continue
		}
		asked++
		n.group.Go("rank", func(context.Context) error {
			var o identity.PeerInfo
			if err := p.AskWithin(takeOverAsk, transport.KindPeek, mine, &o); err != nil {
				answers <- answer{string(s.ID), nil}
			} else {
				answers <- answer{string(s.ID), &o}
			}
			return nil
		})
	}

	for range asked {
		a := <-answers
		if a.PeerInfo == nil {
			q.silent++
			if a.id < mine.ID {
				q.below++
			}
			continue
		}
		q.busy = q.busy || a.Candidate
		// Of equal logs that of the fit node counts as longer, then that of the smaller id, so that only one becomes a
		// candidate.
		first := a.id < mine.ID
		if a.Unfit != mine.Unfit {
			first = mine.Unfit
		}
		winsTie := a.LastIndex == index && first
		longerInTerm := a.LastTerm == term && (a.LastIndex > index || winsTie)
		if a.LastTerm > term || longerInTerm {
			q.ahead++
		}
	}
	return q
}

// Handover implements [replication.Log].
func (n *Node) Handover(ctx context.Context) error {
	return n.Transfer(ctx, "")
}

// Transfer implements [replication.Group]. This node stops taking appends, waits for those under way, and has the
// other node start an election. If that fails, this node continues to lead.
func (n *Node) Transfer(ctx context.Context, id string) error {
	t := n.prop.current()
	if t == nil {
		return n.notLeader()
	}
	to, err := n.successor(t, id)
	if err != nil {
		return err
	}
	if string(to.ID) == n.net.Self() {
		return nil
	}
	return n.o.Events.HandOver(func() error {
		return n.transfer(ctx, t, to)
	})
}

// transfer hands the leadership t to the member to. If that fails, this node takes appends again.
func (n *Node) transfer(ctx context.Context, t *leadership, to raft.Server) error {
	// The library refuses entries during a transfer. Wait for the appends under way, so that their producers see no
	// error.
	n.prop.shut(true)
	drain, cancel := context.WithTimeout(ctx, n.o.times.drain)
	err := n.prop.drained(drain)
	cancel()
	if err != nil {
		n.o.Logger.Warn("leadership is handed over while appends are on their way", "error", err)
	}

	err = t.in.do(func(r *raft.Raft) raft.Future {
		return r.LeadershipTransferToServer(to.ID, to.Address)
	})
	if err == nil {
		err = n.await(ctx, func(st replication.Status) bool {
			return st.Leader != "" && st.Leader != n.net.Self()
		})
	}

	if err != nil {
		n.prop.shut(false)
		n.unstick(t)
		return fmt.Errorf("hand leadership to %s: %w", to.ID, err)
	}
	return nil
}

// successor returns the member with this id, or without an id the voter whose log is longest, a fit one if possible.
func (n *Node) successor(t *leadership, id string) (raft.Server, error) {
	if id != "" {
		s, err := t.member(id)
		if err == nil && s.Suffrage != raft.Voter {
			err = fmt.Errorf("%s does not vote: promote it first", s.ID)
		}
		return s, err
	}

	var best raft.Server
	least := int64(-1)
	for _, s := range t.in.servers() {
		if s.Suffrage != raft.Voter || string(s.ID) == n.net.Self() {
			continue
		}
		lag, ok := n.lag(s)
		if v, _ := n.net.Peer(s.ID, s.Address).LastVitals(); v.Unfit {
			lag += n.o.Window // behind every member that is in sync
		}
		if ok && (least < 0 || lag < least) {
			best = s
			least = lag
		}
	}
	if least < 0 {
		return best, errors.New("no other voter of the raft group responds: none can lead instead")
	}
	return best, nil
}

// unstick restarts the library if it still refuses entries some time after a transfer has failed (hazard H7).
func (n *Node) unstick(t *leadership) {
	n.group.TryGo("unstick", func(ctx context.Context) error {
		select {
		case <-ctx.Done():
			return nil
		case <-t.ctx.Done():
			return nil
		case <-time.After(2 * n.heartbeat()):
		}
		err := t.in.do(func(r *raft.Raft) raft.Future {
			return r.Barrier(0)
		})
		if errors.Is(err, raft.ErrLeadershipTransferInProgress) {
			n.restartStuck()
		}
		return nil
	})
}

// gate.RestartStuck replaces an instance that refuses to apply though no transfer is under way.
func (n *Node) restartStuck() {
	if n.o.gates.Off(gate.RestartStuck) {
		return
	}
	n.group.Go("restart raft", func(ctx context.Context) error {
		n.o.Logger.Warn("raft still refuses to apply after a transfer that has ended: it is restarted")
		err := n.restartRaft(nil)
		if err != nil && ctx.Err() == nil {
			n.fatal(err)
		}
		return nil
	})
}
