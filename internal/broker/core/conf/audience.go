package conf

import (
	"net/netip"
	"slices"

	"rmq/internal/base/config"
	"rmq/internal/server/reach"
	"rmq/internal/wire/acl"
)

// reviewAudience notes the keys by which the user has offered this broker to every network.
func (c *Config) reviewAudience(r *config.Review) {
	offered := c.BindAddress != "" || c.ExternalAddress != ""
	if _, err := netip.ParseAddr(c.BrokerIP1); err == nil {
		offered = offered || r.Set("brokerIP1") && reach.IsPublic(c.BrokerIP1)
	} else if !r.Set(reach.Key) {
		c.Advertises = c.BrokerIP1 // it may not resolve yet
	}
	c.ReviewAudience(r, offered)
}

// Audience returns the addresses that are served without a user or the node secret. nodes are those of the other nodes.
func (c *Config) Audience(nodes ...string) *reach.Policy {
	p := c.Reach()
	// The review has checked both lists.
	stock, _ := acl.ParseNetworks(c.HAStockPeers)
	direct, _ := c.directNetworks()
	p.Networks = slices.Concat(p.Networks, stock, direct)
	p.Hosts = slices.Concat(nodes, c.NamesrvAddr, []string{c.HAMasterAddress})
	for _, member := range c.Peers() {
		p.Hosts = append(p.Hosts, member.Addr)
	}
	return p
}
