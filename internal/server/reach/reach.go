// Package reach decides which addresses a server serves while no user or secret identifies its peers.
package reach

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"
)

// Key is the live key that admits further networks.
const Key = "anonymousClientsFrom"

// Words in the value of [Key], beside addresses and networks.
const (
	Local    = "local"   // leaves out the private networks
	Private  = "private" // the default, for a list that has nothing else
	Everyone = "*"
)

// Private networks that package netip has no test for: those of carriers' NAT, which overlay networks use too.
var sharedSpace = netip.MustParsePrefix("100.64.0.0/10")

// IsPrivate reports whether no host on the internet can have an address.
func IsPrivate(a netip.Addr) bool {
	return a.IsLoopback() || a.IsPrivate() || a.IsLinkLocalUnicast() || sharedSpace.Contains(a)
}

// Policy admits this host, private networks, and what its fields add.
type Policy struct {
	NoPrivate bool
	Networks  []netip.Prefix
	// Hosts are names or addresses, with or without a port.
	Hosts []string
	// Subnets admits the networks of this host's interfaces, whatever their numbers.
	Subnets bool
}

// Admits reports whether from is served. An address that is not valid means this process. For an address outside the private
// networks it may wait for a name to resolve.
func (p *Policy) Admits(from netip.Addr) bool {
	from = from.Unmap().WithZone("")
	has := func(n netip.Prefix) bool { return n.Contains(from) }
	switch {
	case !from.IsValid(), from.IsLoopback(), !p.NoPrivate && IsPrivate(from), slices.ContainsFunc(p.Networks, has):
		return true
	}
	for _, own := range lookUp(thisHost) {
		if own.Addr() == from || p.Subnets && !p.NoPrivate && has(own) {
			return true
		}
	}
	return slices.ContainsFunc(p.Hosts, func(host string) bool { return slices.ContainsFunc(addressesOf(host), has) })
}

// Check is Admits with the line for a peer that is rejected.
func (p *Policy) Check(from netip.Addr) error {
	if p.Admits(from) {
		return nil
	}
	served := "private networks"
	if p.NoPrivate {
		served = "its own host"
	}
	return fmt.Errorf("access denied: without users this server serves only %s: set up users, or admit this address with %s=%s",
		served, Key, from.Unmap().WithZone(""))
}

// IsPublic reports whether a name or address leads outside the private networks.
func IsPublic(host string) bool {
	return slices.ContainsFunc(addressesOf(host), func(p netip.Prefix) bool { return p.Addr().IsGlobalUnicast() && !IsPrivate(p.Addr()) })
}

// HostOf returns the IP address of a peer. That of another kind of connection is not valid.
func HostOf(peer net.Addr) netip.Addr {
	at, _ := netip.ParseAddrPort(peer.String())
	return at.Addr()
}

func addressesOf(host string) []netip.Prefix {
	if bare, _, err := net.SplitHostPort(host); err == nil {
		host = bare
	}
	if a, err := netip.ParseAddr(host); err == nil {
		return []netip.Prefix{alone(a)}
	}
	if host == thisHost {
		return nil
	}
	return lookUp(host)
}

func alone(a netip.Addr) netip.Prefix {
	return netip.PrefixFrom(a.Unmap(), a.Unmap().BitLen())
}

const (
	// thisHost is the name under which lookUp has the interfaces.
	thisHost = ""
	// Strangers must not cause a query each, and a host that has moved must soon be found.
	lookUpLife = 10 * time.Second
	lookUpWait = 2 * time.Second
)

// recent has a *lookedUp for each name, all of which are from a configuration.
var recent sync.Map

type lookedUp struct {
	at     time.Time
	result func() []netip.Prefix
}

// lookUp returns the addresses of a name. After an error there are none, so that the peer is rejected and tries again.
func lookUp(name string) []netip.Prefix {
	if known, ok := recent.Load(name); ok && time.Since(known.(*lookedUp).at) < lookUpLife {
		return known.(*lookedUp).result()
	}
	l := &lookedUp{time.Now(), sync.OnceValue(func() (all []netip.Prefix) {
		if name == thisHost {
			own, _ := net.InterfaceAddrs()
			for _, a := range own {
				if p, err := netip.ParsePrefix(a.String()); err == nil {
					all = append(all, p)
				}
			}
			return all
		}
		ctx, cancel := context.WithTimeout(context.Background(), lookUpWait)
		defer cancel()
		addrs, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", name)
		for _, a := range addrs {
			all = append(all, alone(a))
		}
		return all
	})}
	recent.Store(name, l)
	return l.result()
}
