package config

import "net/netip"

// ParseNetwork reads an address, such as 10.0.0.7, or a network, such as 10.0.0.0/24. IPv4 written as IPv6 becomes
// IPv4, as the addresses of peers do.
func ParseNetwork(text string) (netip.Prefix, error) {
	if addr, err := netip.ParseAddr(text); err == nil {
		addr = addr.Unmap()
		return netip.PrefixFrom(addr, addr.BitLen()), nil
	}
	p, err := netip.ParsePrefix(text)
	if p.Addr().Is4In6() && p.Bits() >= 96 {
		p = netip.PrefixFrom(p.Addr().Unmap(), p.Bits()-96)
	}
	return p, err
}

// IsWildcard reports whether a bindAddress stands for all addresses of the host.
func IsWildcard(bind string) bool { return bind == "" || bind == "0.0.0.0" || bind == "::" }
