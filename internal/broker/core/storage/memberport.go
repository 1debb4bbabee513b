package storage

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"time"

	"rmq/internal/base/config"
)

// hostNet has the facts about this host's network that memberAddress needs.
type hostNet struct {
	own    func() []netip.Addr
	lookup func(host string) []netip.Addr
}

// memberAddress returns the address at which a member of a group listens to the others. entry is its own in dLegerPeers.
//
// An entry is for the others, and need not lead here: DNS may have the address of a pod that this one replaces, or that of a
// Service or a NAT. So the member listens on bind, except where the entry selects an address of this host, as for
// replication over a second network.
func (h hostNet) memberAddress(entry, bind string) string {
	name, port, _ := net.SplitHostPort(entry) // the review has checked it
	isOwn := func(ip netip.Addr) bool {
		return slices.Contains(h.own(), ip.Unmap())
	}

	var selects bool
	ip, err := netip.ParseAddr(name)
	switch {
	case err == nil:
		// Without bindAddress, a foreign address is most likely a wrong dLegerSelfId, and listening reports that.
		selects = bind == "" || ip.IsLoopback() || isOwn(ip)
	case name == "localhost":
		selects = true
	case !config.IsWildcard(bind):
		selects = slices.ContainsFunc(h.lookup(name), isOwn)
	}
	if selects {
		return entry
	}
	return net.JoinHostPort(bind, port)
}

// thisHost returns the network of this host. A query that fails finds no address.
func thisHost(ctx context.Context) hostNet {
	return hostNet{
		own: func() (all []netip.Addr) {
			addrs, _ := net.InterfaceAddrs()
			for _, a := range addrs {
				if p, err := netip.ParsePrefix(a.String()); err == nil {
					all = append(all, p.Addr())
				}
			}
			return all
		},
		lookup: func(host string) []netip.Addr {
			ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
			defer cancel()
			all, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
			return all
		},
	}
}
