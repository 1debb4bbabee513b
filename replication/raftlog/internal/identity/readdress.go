package identity

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"rmq/replication/raftlog/internal/serverid"
	"rmq/replication/raftlog/internal/storage"
)

// The library changes one member at a time, and rejects a membership with one address twice. So members that swap
// addresses need a second spelling for a moment: the port with a leading zero, which every release can dial.

// Listed returns the address of a name in the newest membership of log, "" if it has none, and the index of that
// membership. log may be nil.
func Listed(log *storage.LogStore, name string) (addr string, index uint64) {
	if log == nil {
		return "", 0
	}
	c, index, _ := log.Members().AsOf(math.MaxUint64) // empty after an error
	s, _ := serverid.Find(c.Servers, name)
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
