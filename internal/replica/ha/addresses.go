package ha

import (
	"net"
	"slices"
)

// listed returns the replication addresses that the name servers have for this broker name, sorted.
func (s *Service) listed() (addrs []string) {
	for _, w := range s.witnesses.list() {
		addrs = append(addrs, w.Replicas...)
	}
	slices.Sort(addrs)
	return slices.Compact(addrs)
}

// isAddressOf reports whether addr is the replication port of a node. A configuration may give it the host for clients.
func isAddressOf(addr, listen, client string) bool {
	host, _, _ := net.SplitHostPort(client)
	_, port, _ := net.SplitHostPort(listen)
	return addr == listen || addr == net.JoinHostPort(host, port)
}

func (s *Service) isOwn(addr string) bool {
	return isAddressOf(addr, s.o.Advertise, s.o.Client)
}

func (s *Service) listedOthers() []string {
	return slices.DeleteFunc(s.listed(), s.isOwn)
}

// onlyWith reports whether the name servers know no node but this one and peer.
func (s *Service) onlyWith(peer *Hello) bool {
	third := func(addr string) bool { return !isAddressOf(addr, peer.Listen, peer.Client) }
	return len(s.witnesses.list()) > 0 && !slices.ContainsFunc(s.listedOthers(), third)
}

// candidates returns the addresses at which a slave looks for its master, the most likely first. With automatic failover
// any node may be the master.
func (s *Service) candidates() []string {
	s.mu.Lock()
	all := []string{s.master}
	switch {
	case s.rec.Successor != "":
		all = []string{s.rec.Leader, s.master}
	case s.master != "":
		all = append(all, s.rec.Leader)
	}
	if s.state().Rules {
		all = slices.Concat(all, []string{s.rec.Leader, s.o.Master}, s.listedOthers())
	}
	s.mu.Unlock()

	var addrs []string
	for _, addr := range all {
		if addr != "" && addr != s.o.Advertise && !slices.Contains(addrs, addr) {
			addrs = append(addrs, addr)
		}
	}
	return addrs
}
