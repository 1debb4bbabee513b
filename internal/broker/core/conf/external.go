package conf

import (
	"net"
	"net/netip"
	"slices"

	"rmq/internal/base/config"
	"rmq/internal/wire/acl"
)

// thisHost is the entry of directClientsFrom for the programs on the broker's host.
const thisHost = "local"

// reviewExternal checks the keys for clients on another network.
func (c *Config) reviewExternal(r *config.Review) {
	networks, err := c.directNetworks()
	if err != nil {
		r.Refuse("directClientsFrom", "use addresses such as 10.0.0.7, networks such as 10.0.0.0/24, "+
			"or local for this host, separated by ;")
	}
	for _, p := range networks {
		if p.IsSingleIP() && !isOneHost(p.Addr().String()) {
			r.Note("directClientsFrom", "no client has the address "+p.Addr().String()+": use a network such as 10.0.0.0/24")
		}
	}
	if c.ExternalAddress == "" {
		if len(c.DirectClientsFrom) > 0 {
			r.Note("directClientsFrom", "it has no effect until externalAddress is set")
		}
		return
	}

	host, _, _ := net.SplitHostPort(c.ExternalAddress)
	if !isHostPort(c.ExternalAddress) || !plainName.MatchString(host) || config.IsWildcard(host) {
		r.Refuse("externalAddress", "use one host:port at which clients on the other network reach this broker")
	}
	if len(c.DirectClientsFrom) > 0 {
		return
	}
	const fix = "list the addresses that no forwarder has in directClientsFrom"
	switch {
	case len(c.HAStockPeers) > 0:
		r.Note("externalAddress", "source addresses give no rights now, so haStockPeers get no metadata without a signature: "+fix)
	case slices.Contains(c.AnonymousAdminFrom, "*"):
	case len(c.AnonymousAdminFrom) > 0:
		r.Note("externalAddress", "source addresses give no rights now, so anonymousAdminFrom has no effect: "+fix)
	case !c.Authentication && c.NodeCredentials == "":
		r.Note("externalAddress", "source addresses give no rights now, so no tool can change this broker: "+
			"set innerClientAuthenticationCredentials, or "+fix)
	}
}

// directNetworks returns the networks in directClientsFrom.
func (c *Config) directNetworks() ([]netip.Prefix, error) {
	texts := slices.DeleteFunc(slices.Clone(c.DirectClientsFrom), func(text string) bool {
		return text == thisHost
	})
	return acl.ParseNetworks(texts)
}

// Source returns the address by which access control judges a connection from peer to the broker's address local.
//
// Forwarded clients arrive at the same port as all others, with an address that the forwarder chooses: loopback, a
// node's, or any other. So a broker with an external address believes only the addresses of directClientsFrom, and
// returns [acl.Hidden] for the rest. A connection within the process has no address, and keeps that.
func (c *Config) Source(peer, local netip.Addr) netip.Addr {
	if c.ExternalAddress == "" || !peer.IsValid() {
		return peer
	}
	isLocal := peer.IsLoopback() || peer == local
	if isLocal && slices.Contains(c.DirectClientsFrom, thisHost) {
		return peer
	}
	networks, _ := c.directNetworks() // reviewExternal has checked them
	for _, p := range networks {
		if p.Contains(peer) {
			return peer
		}
	}
	return acl.Hidden
}
