package raftlog

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"rmq/internal/base/run"
	"rmq/internal/replica/raftlog/internal/identity"
	"rmq/internal/replica/raftlog/internal/transport"
	"rmq/replication"
)

// newAdmission assembles the admission of a node whose stores are open.
func (n *Node) newAdmission() *identity.Admission {
	return &identity.Admission{
		Options: n.o.identityOptions(),
		Self:    n.self,
		Screen:  n.screen,
		Members: n.members,
		Log:     n.logs,
		Votes:   n.votes,
		Snaps:   n.snaps,
		Net:     n.net,
		Raft:    library{n},
		Waiting: n.setWhy,
		Gap:     n.gaps.cause,
	}
}

// library implements [identity.Raft].
type library struct{ n *Node }

func (l library) Bootstrap(id string, c raft.Configuration) error {
	return raft.BootstrapCluster(l.n.raftConfig(id), patientLog{l.n.logs, l.n}, l.n.votes, l.n.snaps, nil, c)
}

func (l library) Start() error {
	l.n.raftMu.Lock()
	defer l.n.raftMu.Unlock()
	if l.n.closing.Load() {
		return transport.ErrNotReady
	}
	return l.n.startRaft()
}

func (l library) Stop() error {
	return l.n.stopRaft()
}

func (l library) Describe(p *identity.PeerInfo) {
	p.Unfit = l.n.state.Load().Unfit
	if in := l.n.instance.Load(); in != nil {
		_, id := in.raft.LeaderWithID()
		p.Leader = string(id)
		p.Candidate = in.raft.State() == raft.Candidate
		p.SetServers(in.servers())
	}
}

// seekOrigin runs until this node has an origin: that of another member with the same log, or a new one.
func (n *Node) seekOrigin(ctx context.Context) error {
	takesPart := func(st replication.Status) bool {
		return st.Role != replication.ReadOnly
	}
	for n.await(ctx, takesPart) == nil {
		// A leader in office has applied the origin of any predecessor, so the order of these two reads matters.
		t := n.prop.current()
		if n.screen.Origin().ID != "" {
			break
		}
		in := n.instance.Load()
		needed := in != nil && n.screen.AllLackOrigin(ctx, n.net, in.servers())
		if needed && t != nil && n.prop.current() == t {
			if err := n.SaveMeta(t.ctx, identity.OriginDoc, identity.NewOrigin().Encode()); err != nil {
				n.o.Logger.Debug("raft origin is left to the next leader", "error", err)
			}
		}
		if !run.Sleep(ctx, time.Second, nil) {
			break
		}
	}
	return nil
}
