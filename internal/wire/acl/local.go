package acl

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"rmq/internal/base/config"
	"rmq/internal/wire/codec"
)

// Hidden replaces the address of a peer that may have come through a forwarder, such as NAT or a port mapping. The client
// could then be anywhere: a rule that admits some addresses does not admit it, and a rule that denies some denies it.
var Hidden = netip.IPv4Unspecified()

// isEverywhere reports whether p has all addresses of its family.
func isEverywhere(p netip.Prefix) bool {
	return p.Bits() == 0
}

// AnonymousAdmins are the hosts that may change something while there are no users: this host, the other nodes of the
// cluster, and the hosts that the configuration names.
type AnonymousAdmins struct {
	From  []string        // anonymousAdminFrom
	Nodes func() []string // addresses with ports; nil: there are none
}

// ParseNetworks reads addresses, networks such as 10.0.0.0/8, and * for all addresses.
func ParseNetworks(texts []string) ([]netip.Prefix, error) {
	var all []netip.Prefix
	for _, text := range texts {
		if text == "*" {
			all = append(all,
				netip.PrefixFrom(netip.IPv4Unspecified(), 0),
				netip.PrefixFrom(netip.IPv6Unspecified(), 0),
			)
			continue
		}
		p, err := config.ParseNetwork(text)
		if err != nil {
			return nil, fmt.Errorf(
				"use addresses such as 10.0.0.7, networks such as 10.0.0.0/24, or * for all, not %q", text)
		}
		all = append(all, p)
	}
	return all, nil
}

// Check returns nil if a request that needs right may come from this address. Everybody may send queries, and the
// requests of producers and consumers.
func (a *AnonymousAdmins) Check(right *Right, req *codec.Command, from netip.Addr) *Refusal {
	if !from.IsValid() || from.IsLoopback() {
		return nil
	}
	needs, err := right.Needs(nil, req)
	harmless := err == nil && !slices.ContainsFunc(needs, Need.Changes)
	if harmless || a.Admits(from) {
		return nil
	}
	if from == Hidden {
		return &Refusal{
			Remark: fmt.Sprintf("%s changes something, and with externalAddress any client may have come through a forwarder, "+
				"so its address gives no rights. Sign the request with the node secret or as a user, "+
				"or list the addresses that no forwarder has in directClientsFrom", codec.RequestCode(req.Code)),
			Why: "it changes something, there are no users, externalAddress is set, and directClientsFrom does not name that host",
		}
	}
	return &Refusal{
		Remark: fmt.Sprintf("%s changes something. "+
			"While there are no users, only the host of this server may do that, "+
			"and %s is another one. Make a user: "+
			`authenticationEnabled=true, authorizationEnabled=true `+
			`and initAuthenticationUser={"username":"NAME","password":"PASSWORD"} `+
			`in the configuration of the server. `+
			"Or let everybody there do it: anonymousAdminFrom=%s", codec.RequestCode(req.Code), from, from),
		Why: "it changes something, there are no users, and anonymousAdminFrom does not name that host",
	}
}

// Admits reports whether from is in a configured network, an address of this host, or the address of a node.
func (a *AnonymousAdmins) Admits(from netip.Addr) bool {
	networks, _ := ParseNetworks(a.From) // they were reviewed
	if from == Hidden {
		return slices.ContainsFunc(networks, isEverywhere)
	}
	hasFrom := func(p netip.Prefix) bool {
		return p.Contains(from)
	}
	if slices.ContainsFunc(networks, hasFrom) {
		return true
	}

	own, _ := net.InterfaceAddrs() // after an error, from counts as another host
	isFrom := func(at net.Addr) bool {
		return strings.HasPrefix(at.String(), from.String()+"/")
	}
	if slices.ContainsFunc(own, isFrom) {
		return true
	}

	return a.Nodes != nil && slices.ContainsFunc(a.Nodes(), func(node string) bool {
		return AtHostOf(from, node)
	})
}

// AtHostOf reports whether from is the host of node, which is an address with a port.
func AtHostOf(from netip.Addr, node string) bool {
	at, err := netip.ParseAddrPort(node)
	return err == nil && at.Addr().Unmap() == from
}
