package reach

import (
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestAdmits(t *testing.T) {
	private := []string{"10.0.0.1", "172.17.0.1", "192.168.1.1", "100.64.0.1", "169.254.1.1", "fd00::1", "fe80::1%eth0", "::ffff:10.0.0.1"}
	for _, addr := range private {
		require.True(t, new(Policy).Admits(netip.MustParseAddr(addr)), addr)
	}
	for _, addr := range []string{"203.0.113.7", "172.32.0.1", "100.128.0.1", "2001:db8::1", "::ffff:203.0.113.7"} {
		from := netip.MustParseAddr(addr)
		require.ErrorContains(t, new(Policy).Check(from), Key+"="+from.Unmap().String())
		require.True(t, (&Policy{Networks: []netip.Prefix{alone(from)}}).Admits(from), addr)
		require.True(t, (&Policy{Hosts: []string{"", net.JoinHostPort(addr, "9876")}}).Admits(from), addr)
		require.True(t, IsPublic(addr))
	}
	local := Policy{NoPrivate: true, Subnets: true}
	require.ErrorContains(t, local.Check(netip.MustParseAddr("10.77.0.2")), "only its own host")
	require.True(t, local.Admits(netip.MustParseAddr("127.0.0.2")))
	require.True(t, local.Admits(netip.Addr{}))
}

// Proves that a LAN with public numbers counts only where it is asked for, and that names are resolved again.
func TestOwnSubnetsAndNames(t *testing.T) {
	know := func(name, network string) {
		recent.Store(name, &lookedUp{time.Now(), func() []netip.Prefix { return []netip.Prefix{netip.MustParsePrefix(network)} }})
		t.Cleanup(func() { recent.Delete(name) })
	}
	know(thisHost, "198.51.100.5/24")
	own, neighbour := netip.MustParseAddr("198.51.100.5"), netip.MustParseAddr("198.51.100.6")
	require.True(t, (&Policy{NoPrivate: true}).Admits(own))
	require.False(t, new(Policy).Admits(neighbour))
	require.True(t, (&Policy{Subnets: true}).Admits(neighbour))
	require.False(t, (&Policy{Subnets: true, NoPrivate: true}).Admits(neighbour))

	know("localhost", "203.0.113.7/32")
	named := Policy{Hosts: []string{"localhost:9876"}}
	require.True(t, named.Admits(netip.MustParseAddr("203.0.113.7")))
	known, _ := recent.Load("localhost")
	known.(*lookedUp).at = time.Now().Add(-lookUpLife)
	require.False(t, named.Admits(netip.MustParseAddr("203.0.113.7")))
}
