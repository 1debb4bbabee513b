package identity

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/hashicorp/raft"

	"rmq/internal/replica/raftlog/internal/serverid"
	"rmq/internal/replica/raftlog/internal/storage"
	"rmq/internal/replica/raftlog/internal/transport"
)

// Membership is this node's view of the members, to each of which it keeps a connection. Safe for concurrent use.
type Membership struct {
	o       Options
	net     *transport.Network
	changed func()
	saved   []raft.Server // in the members file, before the store was opened

	mu      sync.Mutex
	servers []raft.Server
}

// NewMembership returns an empty view, which calls changed after each Set.
func NewMembership(o Options, network *transport.Network, changed func()) *Membership {
	return &Membership{o: o, net: network, changed: changed, saved: storage.SavedMembers(o.FS, o.Dir)}
}

// Servers returns the members; none until the log has been read. The caller must not change them.
func (m *Membership) Servers() []raft.Server {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.servers
}

// Set replaces the view, and connects to its members. It ignores an empty one.
func (m *Membership) Set(c raft.Configuration) {
	if len(c.Servers) == 0 {
		return
	}

	keep := map[raft.ServerID]bool{}
	self := m.net.Self()
	for _, s := range c.Servers {
		if string(s.ID) != self {
			keep[s.ID] = true
			m.net.Peer(s.ID, s.Address)
		}
	}
	m.net.Retain(keep) // connections to removed members end

	m.mu.Lock()
	m.servers = c.Servers
	m.mu.Unlock()
	m.changed()
}

// Recall sets and returns the membership at the end of the log, before the library has read it.
func (m *Membership) Recall(log *storage.LogStore, last uint64) ([]raft.Server, error) {
	c, _, err := storage.Members(log).AsOf(last)
	if err != nil {
		return nil, err
	}
	m.Set(c)
	return c.Servers, nil
}

// HasSelf reports whether the view has the id of this node.
func (m *Membership) HasSelf() bool {
	return HasMember(m.Servers(), m.net.Self())
}

// Others returns the addresses of the other members by name. Until the log has been read, any configured or saved peer may
// be a member. log is nil while it opens.
func (m *Membership) Others(log *storage.LogStore) map[string]string {
	addrs := addresses(m.Servers())
	if len(addrs) == 0 {
		maps.Copy(addrs, m.o.Peers)
		maps.Copy(addrs, addresses(m.saved))
	}
	// A member that is being readmitted keeps its log, but is missing from one membership, which the view may still show.
	for name, addr := range m.o.Peers {
		if addrs[name] != "" || log == nil {
			continue
		}
		if storage.Members(log).Returns(name) {
			addrs[name] = addr
		} else if listed, _ := Listed(log, name); listed != "" {
			addrs[name] = listed
		}
	}
	delete(addrs, m.o.Name)
	return addrs
}

// notice logs a difference between the peers in the file and those in the log. The log counts.
func (m *Membership) notice() {
	if inLog := addresses(m.Servers()); !maps.Equal(inLog, m.o.Peers) {
		m.o.Logger.Warn("dLegerPeers differs from the membership that the raft group has agreed on, which rules: "+
			"bring the file up to date, unless members are moving to its addresses",
			"file", PeerList(m.o.Peers), "group", PeerList(inLog))
	}
}

// addresses returns those of servers, by name.
func addresses(servers []raft.Server) map[string]string {
	addrs := map[string]string{}
	for _, s := range servers {
		addrs[serverid.Name(string(s.ID))] = string(s.Address)
	}
	return addrs
}

// HasMember reports whether a member with this id is among servers.
func HasMember(servers []raft.Server, id string) bool {
	return slices.ContainsFunc(servers, func(s raft.Server) bool {
		return string(s.ID) == id
	})
}

// HasVoter is HasMember for a member with a vote.
func HasVoter(servers []raft.Server, id string) bool {
	return slices.ContainsFunc(servers, func(s raft.Server) bool {
		return string(s.ID) == id && s.Suffrage == raft.Voter
	})
}

// MemberList returns a membership as a text.
func MemberList(servers []raft.Server) string {
	var all []string
	for _, s := range servers {
		text := fmt.Sprintf("%s at %s", s.ID, s.Address)
		if s.Suffrage != raft.Voter {
			text += " without a vote"
		}
		all = append(all, text)
	}
	return strings.Join(all, ", ")
}

// PeerList formats peers as dLegerPeers has them: id-host:port, sorted and joined by semicolons.
func PeerList(peers map[string]string) string {
	var all []string
	for _, id := range slices.Sorted(maps.Keys(peers)) {
		all = append(all, id+"-"+peers[id])
	}
	return strings.Join(all, ";")
}

// FirstMembership returns the first incarnations of peers, as voters.
func FirstMembership(peers map[string]string) (c raft.Configuration) {
	for name, addr := range peers {
		c.Servers = append(c.Servers, raft.Server{
			ID:      raft.ServerID(serverid.New(name, 1)),
			Address: raft.ServerAddress(addr),
		})
	}
	slices.SortFunc(c.Servers, func(a, b raft.Server) int { return cmp.Compare(a.ID, b.ID) })
	return c
}

// The library changes one member at a time, and rejects a membership with one address twice. So members that swap
// addresses need a second spelling for a moment: the port with a leading zero, which every release can dial.

// Listed returns the address of a name in the newest membership of log, "" if it has none, and the index of that
// membership. log may be nil.
func Listed(log *storage.LogStore, name string) (addr string, index uint64) {
	if log == nil {
		return "", 0
	}
	servers, index := storage.Members(log).Newest()
	s, _ := serverid.Find(servers, name)
	return plainPort(string(s.Address)), index
}

// Readdress returns the address to record for s, one of servers. moved is its new address, or "".
func Readdress(servers []raft.Server, s raft.Server, moved string) raft.ServerAddress {
	addr := plainPort(cmp.Or(moved, string(s.Address)))
	taken := func(other raft.Server) bool {
		return other.ID != s.ID && string(other.Address) == addr
	}
	for slices.ContainsFunc(servers, taken) {
		port := strings.LastIndex(addr, ":") + 1
		addr = addr[:port] + "0" + addr[port:]
	}
	return raft.ServerAddress(addr)
}

func plainPort(addr string) string {
	port := strings.LastIndex(addr, ":") + 1
	return addr[:port] + cmp.Or(strings.TrimLeft(addr[port:], "0"), addr[port:])
}
