package identity

import (
	"context"
	"maps"

	"github.com/hashicorp/raft"

	"rmq/internal/run"
	"rmq/replication/raftlog/internal/transport"
)

// Look returns the state of this node.
func (a *Admission) Look() (PeerInfo, error) {
	s := PeerInfo{
		Name:     a.Name,
		ID:       a.Net.Self(),
		Addr:     a.Peers[a.Name],
		Client:   a.Client,
		Amnesia:  a.Self.Forgetful() || a.Self.Entering(),
		Resolved: a.Self.Resolved(),
		Origin:   a.Screen.Origin().ID,
		Peers:    a.Peers,
	}
	var err error
	if s.LastIndex, s.LastTerm, err = a.Snaps.Last(); err != nil {
		return s, err
	}

	// The other node decides by the answer whether to campaign too, so this does not wait for the disk.
	s.Term = a.Votes.Term()
	_, s.Corrupt = a.Log.Engine().Unrepaired()
	s.Fresh = s.LastIndex <= 1 && s.Term <= 1
	s.DroppedTo = a.droppedTo()

	s.SetServers(a.Members.Servers())
	a.Raft.Describe(&s)
	return s, nil
}

// Observe takes note of the state of another node.
func (a *Admission) Observe(p *PeerInfo) {
	if p.Fresh {
		a.fresh.Store(p.Name, true)
	}
	a.Self.disinherit(p)
}

// askAll queries the state of every other peer. Those that do not answer are not among the results.
func (a *Admission) askAll(mine PeerInfo) map[string]*PeerInfo {
	addrs := map[string]string{}
	maps.Copy(addrs, a.Peers)
	// The log may have members that are not in the file yet, or newer addresses.
	maps.Copy(addrs, addresses(a.Members.Servers()))

	type result struct {
		s   PeerInfo
		err error
	}
	results := make(chan result, len(addrs))
	calls := run.New(context.Background(), "raftlog/peek")
	for name, addr := range addrs {
		if name == a.Name {
			continue
		}
		calls.Go("peek", func(context.Context) error {
			var r result
			r.err = a.Net.Named(name, addr).Ask(transport.KindPeek, mine, &r.s)
			if r.err != nil {
				// It may have another incarnation by now.
				p := a.Net.Peer(raft.ServerID(name), raft.ServerAddress(addr))
				r.err = p.Ask(transport.KindPeek, mine, &r.s)
			}
			results <- r
			return nil
		})
	}

	_ = calls.Wait() // the errors are in the results
	close(results)

	all := map[string]*PeerInfo{}
	for r := range results {
		if r.err == nil {
			a.Observe(&r.s)
			all[r.s.Name] = &r.s
		}
	}
	return all
}
