package raftlog

import (
	"context"

	"github.com/hashicorp/raft"

	"rmq/internal/replica/raftlog/internal/identity"
	"rmq/internal/replica/raftlog/internal/leadership"
	"rmq/internal/replica/raftlog/internal/storage"
	"rmq/internal/replica/raftlog/internal/transport"
)

// perform carries out an action that the state machine has decided for the instance in, and gives it the result.
func (n *Node) perform(ctx context.Context, in *instance, a leadership.Action) {
	switch a := a.(type) {
	case leadership.TakeOffice:
		n.poke()
	case leadership.Resign:
		n.prop.stop() // it waits for a write that is under way
		n.poke()
	case leadership.HandOver:
		ended := n.handOver(a)
		n.withMachine(func(m *leadership.Machine) { m.HandedOver(ended) })
	case leadership.Nominate:
		// After an error the election begins with the heartbeat timeout.
		_ = n.peer(a.Peer).Ask(transport.KindTimeoutNow, struct{}{}, &struct{}{})
	case leadership.Campaign:
		n.campaign(ctx, in, a)
	case leadership.Poll:
		own, peers := n.poll(a)
		n.withMachine(func(m *leadership.Machine) { m.Polled(a, own, peers) })
	case leadership.ProbeLink:
		err := n.peer(a.Peer).Probe(ctx)
		n.withMachine(func(m *leadership.Machine) { m.LinkProbed(a, err == nil) })
	case leadership.ProbeSync:
		n.peer(a.Peer).ProbeDisk()
		n.withMachine(func(m *leadership.Machine) { m.SyncProbed(a) })
	case leadership.SampleDisk:
		n.disk.Probe()
	case leadership.Redial:
		n.peer(a.Peer).BreakData()
	}
}

func (n *Node) peer(p leadership.Peer) *transport.Peer {
	return n.net.Peer(raft.ServerID(p.ID), raft.ServerAddress(p.Addr))
}

var handOverFailures = map[leadership.Reason]string{
	leadership.Corrupt:   "the member does not take over",
	leadership.Full:      "the member with room does not take over",
	leadership.Slow:      "the faster member does not take over",
	leadership.Preferred: "the preferred leader does not take over",
}

// handOver reports whether the leadership that a concerns has ended.
func (n *Node) handOver(a leadership.HandOver) (ended bool) {
	t := n.prop.current()
	if t == nil || t.term != a.Term {
		return true
	}
	if c, ok := n.Unrepaired(); ok && a.Why == leadership.Corrupt {
		n.o.Logger.Warn("this node cannot repair its log and hands over the lead", "to", a.To.ID, "pos", c.Pos, "error", c.Err)
	}
	if a.Why == leadership.Full {
		n.o.Logger.Warn("the disk of this leader is full: it hands over the lead", "to", a.To.ID)
	}

	ctx, cancel := context.WithTimeout(t.ctx, n.o.times.drain+2*n.heartbeat()+n.state.Load().VoteTime)
	defer cancel()
	err := n.o.Events.HandOver(func() error { return n.transfer(ctx, t, a.To) })
	if err != nil && t.ctx.Err() == nil {
		n.o.Logger.Info(handOverFailures[a.Why], "id", a.To.ID, "error", err)
		return false
	}
	return true
}

func (n *Node) campaign(ctx context.Context, in *instance, a leadership.Campaign) {
	// The machine cannot observe the vote: this call waits for one that is being written.
	if voted, err := n.votes.GetUint64([]byte(storage.KeyLastVoteTerm)); err == nil && voted > a.Term {
		return
	}
	n.o.Logger.Info("the leader's process is gone: this node takes over", "leader", a.Dead)
	if err := in.t.Campaign(ctx); err != nil {
		n.o.Logger.Warn("this node cannot take over from the leader whose process is gone", "error", err)
	}
}

// poll queries all peers of a at once. It returns no reports if this node cannot read the end of its own log.
func (n *Node) poll(a leadership.Poll) (own leadership.Report, peers []leadership.Report) {
	mine, err := n.admission.Look()
	if err != nil {
		return own, nil
	}
	reports := make(chan leadership.Report, len(a.Peers))
	for _, p := range a.Peers {
		n.group.Go("poll", func(context.Context) error {
			var theirs identity.PeerInfo
			err := n.peer(p).AskWithin(a.Within, transport.KindPeek, mine, &theirs)
			reports <- reportOf(p.ID, &theirs, err)
			return nil
		})
	}
	for range a.Peers {
		peers = append(peers, <-reports)
	}
	return reportOf(mine.ID, &mine, nil), peers
}

func reportOf(id string, p *identity.PeerInfo, err error) leadership.Report {
	return leadership.Report{
		ID:        id,
		Missing:   err != nil,
		LastTerm:  p.LastTerm,
		LastIndex: p.LastIndex,
		Candidate: p.Candidate,
		Unfit:     p.Unfit,
		Corrupt:   p.Corrupt,
	}
}
