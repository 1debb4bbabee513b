package conf

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Proves which address a host with several advertises. Each name server is named after the source of the route to it.
func TestChooseAddr(t *testing.T) {
	on := func(kind link, ip string) hostAddr { return hostAddr{netip.MustParseAddr(ip), kind, false} }
	floating := hostAddr{netip.MustParseAddr("10.0.0.100"), plainLink, true}
	lan, second, v6 := on(plainLink, "192.168.1.10"), on(plainLink, "10.0.0.1"), on(plainLink, "fd00::1")
	docker, bridge := on(guestLink, "172.17.0.1"), on(virtualLink, "10.8.0.1")
	source := func(network, addr string) (netip.Addr, bool) {
		addr, remote := strings.CutPrefix(addr, "via:")
		if ip, _ := netip.ParseAddr(addr); ip.Is4() == (network == "udp4") {
			return ip, !remote
		}
		return netip.Addr{}, false
	}
	for _, c := range []struct {
		own           []hostAddr
		servers, want string
	}{
		{[]hostAddr{lan, docker, bridge}, "127.0.0.1", "192.168.1.10"},
		{[]hostAddr{lan, docker}, "172.17.0.1", "192.168.1.10"},
		{[]hostAddr{lan, second}, "unknown 127.0.0.1 192.168.1.10", "192.168.1.10"},
		{[]hostAddr{lan, second}, "", "10.0.0.1"},
		{[]hostAddr{lan, bridge}, "10.8.0.1", "10.8.0.1"},
		{[]hostAddr{docker, bridge}, "", "10.8.0.1"},
		{[]hostAddr{v6, lan}, "fd00::1", "192.168.1.10"},
		{[]hostAddr{v6, docker}, "fd00::1", "fd00::1"},
		{[]hostAddr{lan, floating}, "10.0.0.100", "192.168.1.10"},
		{[]hostAddr{lan, floating}, "via:10.0.0.100", "10.0.0.100"},
		{nil, "127.0.0.1", "127.0.0.1"},
	} {
		require.Equal(t, c.want, chooseAddr(c.own, strings.Fields(c.servers), source).String(), "%v", c)
	}
	ip, local := sourceTo("udp4", "127.0.0.1:9876")
	require.Equal(t, "127.0.0.1", ip.String())
	require.True(t, local)
	require.Regexp(t, guestLinks, "br-0123456789ab")
	require.NotRegexp(t, guestLinks, "br-lan")
}
