package conf

import (
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"rmq/internal/base/config"
)

// reviewAdvertised warns of addresses that the broker hands out and at which others cannot reach it. The broker never dials
// them, so no later error would show that. They do not stop the start, since its other clients may be served well.
func (c *Config) reviewAdvertised(r *config.Review) {
	const fix = ": use an address at which others reach this broker"
	external, port, _ := net.SplitHostPort(c.ExternalAddress)
	hosts := []struct{ key, host string }{
		{"brokerIP1", c.BrokerIP1},
		{"brokerIP2", c.BrokerIP2},
		{"externalAddress", external},
	}
	for _, h := range hosts {
		if r.Set(h.key) && h.host != "" && !isOneHost(h.host) {
			r.Note(h.key, h.host+" is not the address or name of one host"+fix)
		}
	}

	bound, _ := netip.ParseAddr(c.BindAddress)
	advertised, _ := netip.ParseAddr(c.BrokerIP1)
	switch {
	case bound.IsLoopback() && advertised.IsGlobalUnicast(),
		bound.IsGlobalUnicast() && advertised.IsLoopback():
		r.Note("brokerIP1", "the broker listens only at bindAddress="+c.BindAddress+": give both keys the same address")
	case advertised.IsLoopback() && slices.ContainsFunc(c.NamesrvAddr, isBeyondLoopback):
		r.Note("brokerIP1", "clients on other hosts get "+c.BrokerIP1+" from the name server"+fix)
	case advertised.IsLoopback() && !r.Set("brokerIP1") && config.IsWildcard(c.BindAddress):
		r.Note("brokerIP1", "this host has no address yet, so clients get "+c.BrokerIP1+
			": restart the broker when its network is up, or write this key")
	}

	if external == c.BrokerIP1 && port == strconv.Itoa(c.HAListenPort) {
		r.Note("externalAddress", "this is haListenPort, which serves no clients: use a port that leads to listenPort")
	}
}

var hostName = regexp.MustCompile(`^(\w[\w-]*\.)*\w[\w-]*\.?$`)

// isOneHost reports whether host is a unicast address, or has the form of a name.
func isOneHost(host string) bool {
	if ip, err := netip.ParseAddr(host); err == nil {
		return ip.IsGlobalUnicast() || ip.IsLoopback() || ip.IsLinkLocalUnicast()
	}
	mistypedAddress := strings.Trim(host, "0123456789.") == ""
	return hostName.MatchString(host) && !mistypedAddress
}

// isBeyondLoopback reports whether host:port has an IP address that other hosts can use.
func isBeyondLoopback(addr string) bool {
	at, err := netip.ParseAddrPort(addr)
	return err == nil && at.Addr().IsGlobalUnicast()
}
