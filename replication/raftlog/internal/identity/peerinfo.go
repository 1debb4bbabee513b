package identity

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"rmq/replication/raftlog/internal/serverid"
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
		p.Servers = append(p.Servers, memberOf(s))
	}
}

// Member is a [raft.Server] as nodes exchange it.
type Member struct {
	ID    string
	Addr  string
	Voter bool
}

func memberOf(s raft.Server) Member {
	return Member{
		ID:    string(s.ID),
		Addr:  string(s.Address),
		Voter: s.Suffrage == raft.Voter,
	}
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
	other := func(m Member) bool {
		return serverid.Name(m.ID) == serverid.Name(id) && m.ID != id
	}
	for _, s := range others {
		if s.Leader == s.ID && slices.ContainsFunc(s.Servers, other) {
			return true
		}
	}
	return false
}

// led reports whether one of the nodes leads.
func led(others map[string]*PeerInfo) bool {
	for _, s := range others {
		if s.Leader != "" && s.Leader == s.ID {
			return true
		}
	}
	return false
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
		if best == nil {
			best = s
			continue
		}
		longerInTerm := s.LastTerm == best.LastTerm && s.LastIndex > best.LastIndex
		if s.LastTerm > best.LastTerm || longerInTerm {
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
