package conf

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"
)

// link is a kind of network interface. Other hosts are more likely to reach an earlier one.
type link int

const (
	plainLink   link = iota
	virtualLink      // a tunnel, an interface that is down, or a bridge that may well lead to other hosts
	guestLink        // it leads to the containers or virtual machines of this host
)

var guestLinks = regexp.MustCompile(`^(docker|br-[0-9a-f]{12}$|podman|nerdctl|cni|flannel|cilium_|kube-|tunl|virbr|lx[cd]br|incusbr)`)

// hostAddr is an address of this host beyond loopback.
type hostAddr struct {
	ip   netip.Addr
	link link
	// extra is set for an address that is not the first of its kind on its interface, as a floating one is not.
	extra bool
}

func hostAddrs() (all []hostAddr) {
	interfaces, _ := net.Interfaces() // without any, loopback remains
	for _, in := range interfaces {
		kind := plainLink
		switch _, err := os.Stat("/sys/class/net/" + in.Name + "/bridge"); {
		case guestLinks.MatchString(in.Name):
			kind = guestLink
		case err == nil, in.Flags&net.FlagUp == 0, in.Flags&(net.FlagPointToPoint|net.FlagLoopback) != 0:
			kind = virtualLink
		}
		addrs, _ := in.Addrs() // it has just been removed
		seen := map[int]bool{} // by the length of the address
		for _, a := range addrs {
			if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr().IsGlobalUnicast() {
				all = append(all, hostAddr{p.Addr(), kind, seen[p.Addr().BitLen()]})
				seen[p.Addr().BitLen()] = true
			}
		}
	}
	return all
}

// sourceTo returns the source address of the route to host:port, or the zero value. local reports that the route leads to that
// same address. It sends nothing there.
func sourceTo(network, addr string) (ip netip.Addr, local bool) {
	dialer := net.Dialer{Timeout: time.Second} // for DNS
	conn, err := dialer.DialContext(context.Background(), network, addr)
	if err != nil {
		return netip.Addr{}, false
	}
	defer func() { _ = conn.Close() }()
	from := conn.LocalAddr().(*net.UDPAddr)
	return from.AddrPort().Addr().Unmap(), from.IP.Equal(conn.RemoteAddr().(*net.UDPAddr).IP)
}

// chooseAddr returns the default of brokerIP1: the address by which this host reaches a name server. One on loopback or in a
// container of this host shows nothing about other hosts. Nor does one at an extra address of this host, which may float
// to another. IPv4 comes first, because every client has it.
func chooseAddr(own []hostAddr, nameServers []string, source func(network, addr string) (netip.Addr, bool)) netip.Addr {
	routed := func(network string) netip.Addr {
		for _, server := range nameServers {
			ip, local := source(network, server)
			if slices.ContainsFunc(own, func(a hostAddr) bool { return a.ip == ip && a.link != guestLink && (!local || !a.extra) }) {
				return ip
			}
		}
		return netip.Addr{}
	}
	if ip := cmp.Or(routed("udp4"), addrOn(own, plainLink), addrOn(own, virtualLink)); ip.IsValid() {
		return ip
	}
	return cmp.Or(routed("udp6"), addrOn(own, guestLink), netip.AddrFrom4([4]byte{127, 0, 0, 1}))
}

// addrOn returns the first IPv4 address on a kind of link that is not in 192.168, else the last, and no extra one
// (org.apache.rocketmq.common.utils.NetworkUtil.getLocalAddress).
func addrOn(own []hostAddr, kind link) (ip netip.Addr) {
	for _, a := range own {
		if a.link != kind || !a.ip.Is4() || a.extra {
			continue
		}
		if ip = a.ip; !strings.HasPrefix(ip.String(), "192.168.") {
			break
		}
	}
	return ip
}
