package storage

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/assert"
)

// Proves that a member listens on bindAddress whatever DNS has for its name, and that an entry with an address of this
// host still selects that.
func TestMemberAddress(t *testing.T) {
	ip := netip.MustParseAddr
	names := map[string][]netip.Addr{"stale": {ip("10.0.0.6")}, "second": {ip("10.1.0.7")}}
	h := hostNet{
		own:    func() []netip.Addr { return []netip.Addr{ip("127.0.0.1"), ip("10.0.0.7"), ip("10.1.0.7")} },
		lookup: func(host string) []netip.Addr { return names[host] },
	}
	for _, c := range []struct{ entry, bind, want string }{
		{"stale:40911", "", ":40911"},
		{"unknown:40911", "", ":40911"},
		{"second:40911", "0.0.0.0", "0.0.0.0:40911"},
		{"stale:40911", "10.0.0.7", "10.0.0.7:40911"},
		{"unknown:40911", "10.0.0.7", "10.0.0.7:40911"},
		{"second:40911", "10.0.0.7", "second:40911"},
		{"localhost:40911", "", "localhost:40911"},
		{"127.0.0.2:40911", "0.0.0.0", "127.0.0.2:40911"},
		{"10.1.0.7:40911", "10.0.0.7", "10.1.0.7:40911"},
		{"192.0.2.1:40911", "::", "[::]:40911"},
		{"192.0.2.1:40911", "", "192.0.2.1:40911"},
	} {
		assert.Equal(t, c.want, h.memberAddress(c.entry, c.bind), "%+v", c)
	}
}
