package identity

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"rmq/internal/base/run"
	"rmq/internal/replica/raftlog/internal/serverid"
	"rmq/internal/replica/raftlog/internal/storage"
	"rmq/internal/replica/raftlog/internal/transport"
)

// PeerInfo is the state that nodes exchange outside the raft protocol.
type PeerInfo struct {
	Name        string // without the incarnation
	ID          string // with it
	Addr        string // for other nodes
	Client      string // for clients
	Fresh       bool   // it has an empty log and has taken part in no election
	Amnesia     bool   // it may have lost entries that it acknowledged
	Resolved    bool   // it may, but afterTotalPowerLoss lets it continue
	Term        uint64 // of the newest vote
	LastIndex   uint64
	LastTerm    uint64
	Leader      string
	Origin      string `json:",omitempty"`
	Candidate   bool   // it is requesting votes
	Corrupt     bool   // its log has corruption that waits for a repair
	Unfit       bool   `json:",omitempty"` // it should not lead now
	DroppedTo   int64  `json:",omitempty"` // where its log ended before the start truncated a corrupt end
	Servers     []Member
	ConfigIndex uint64
	Peers       map[string]string // as configured
}

// SetServers replaces the membership in p.
func (p *PeerInfo) SetServers(servers []raft.Server) {
	p.Servers = nil
	for _, s := range servers {
		p.Servers = append(p.Servers, Member{
			ID:    string(s.ID),
			Addr:  string(s.Address),
			Voter: s.Suffrage == raft.Voter,
		})
	}
}

// member returns the incarnation of name in the membership of p. No membership has two.
func (p *PeerInfo) member(name string) (Member, bool) {
	for _, m := range p.Servers {
		if serverid.Name(m.ID) == name {
			return m, true
		}
	}
	return Member{}, false
}

// Member is a [raft.Server] as nodes exchange it.
type Member struct {
	ID    string
	Addr  string
	Voter bool
}

func (m Member) server() raft.Server {
	s := raft.Server{
		ID:       raft.ServerID(m.ID),
		Address:  raft.ServerAddress(m.Addr),
		Suffrage: raft.Nonvoter,
	}
	if m.Voter {
		s.Suffrage = raft.Voter
	}
	return s
}

// listsOther reports whether a leader among others has another incarnation of id as a member.
func listsOther(others map[string]*PeerInfo, id string) bool {
	for _, s := range others {
		if m, ok := s.member(serverid.Name(id)); ok && s.Leader == s.ID && m.ID != id {
			return true
		}
	}
	return false
}

// leaderAmong returns a node that leads, or nil.
func leaderAmong(others map[string]*PeerInfo) *PeerInfo {
	for _, s := range others {
		if s.Leader != "" && s.Leader == s.ID {
			return s
		}
	}
	return nil
}

// found returns the answer with the newest log of those from an existing group, nil if there is none.
func found(others map[string]*PeerInfo) *PeerInfo {
	var best, leader *PeerInfo
	for _, s := range others {
		if s.Fresh || len(s.Servers) == 0 {
			continue
		}
		if s.Leader != "" && s.Leader == s.ID && s.Origin != "" && (leader == nil || s.Term > leader.Term) {
			leader = s
		}
		if best == nil || longer(s.heir(), best.heir()) {
			best = s
		}
	}
	if leader != nil && best.Origin == "" {
		return leader // the newer log may be a stranger's
	}
	return best
}

// heir returns the name of p and the end of its log, for [longer].
func (p *PeerInfo) heir() heir {
	return heir{p.Name, p.LastTerm, p.LastIndex}
}

// SeedTerm is the term of all entries of a converted store. The first leader of any group has a higher one.
const SeedTerm = 1

// seeded reports whether a peer has the log of a seed, or a part of it, and no entry of any leader.
func (p *PeerInfo) seeded() bool {
	return p.LastTerm == SeedTerm && p.LastIndex > 1
}

// oneOrigin returns the peers that a node without an origin may rely on. If their origins differ, these are the
// peers that have a leader.
func oneOrigin(others map[string]*PeerInfo) (map[string]*PeerInfo, error) {
	origins := func(peers map[string]*PeerInfo) int {
		ids := map[string]bool{}
		for _, s := range peers {
			ids[s.Origin] = true
		}
		delete(ids, "")
		return len(ids)
	}
	if origins(others) <= 1 {
		return others, nil
	}
	withLeader := maps.Clone(others)
	maps.DeleteFunc(withLeader, func(_ string, s *PeerInfo) bool {
		return s.Leader == ""
	})
	if origins(withLeader) == 1 {
		return withLeader, nil
	}
	return nil, fmt.Errorf("the logs of %s have different origins, so this member joins none: check storePathRootDir of each",
		strings.Join(slices.Sorted(maps.Keys(others)), ", "))
}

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
	if s.LastIndex, s.LastTerm, err = storage.LastEntry(a.Snaps); err != nil {
		return s, err
	}

	// The other node decides by the answer whether to campaign too, so this does not wait for the disk.
	s.Term = storage.Term(a.Votes)
	_, s.Corrupt = a.Log.Engine().Unrepaired()
	s.Fresh = s.LastIndex <= 1 && s.Term <= 1
	s.DroppedTo = a.droppedTo()

	_, s.ConfigIndex = storage.Members(a.Log).Newest()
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
	delete(addrs, a.Name)

	responses := make(chan *PeerInfo, len(addrs))
	calls := run.New(context.Background(), "raftlog/peek")
	for name, addr := range addrs {
		calls.Go("peek", func(context.Context) error {
			var s PeerInfo
			err := a.Net.Named(name, addr).Ask(transport.KindPeek, mine, &s)
			if err != nil {
				// It may have another incarnation by now.
				p := a.Net.Peer(raft.ServerID(name), raft.ServerAddress(addr))
				err = p.Ask(transport.KindPeek, mine, &s)
			}
			if err == nil {
				responses <- &s
			}
			return nil
		})
	}
	_ = calls.Wait() // no call returns an error
	close(responses)

	all := map[string]*PeerInfo{}
	for s := range responses {
		a.Observe(s)
		all[s.Name] = s
	}
	return all
}
