package acl

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/wire/codec"
)

// Proves from where requests that change something are answered while there are no users.
func TestAnonymousAdmins(t *testing.T) {
	req := codec.NewRequest(codec.RequestDeleteTopicInBroker)
	req.Add("topic", "T")
	right := Topic("topic", Delete)
	a := AnonymousAdmins{From: []string{"10.1.0.0/16", "10.2.0.7"}, Nodes: func() []string { return []string{"10.3.0.1:10911", "broker-b:10911", ""} }}
	for from, want := range map[string]bool{
		"127.0.0.1": true, "127.0.0.3": true, "::1": true, "10.1.2.3": true, "10.2.0.7": true, "10.3.0.1": true,
		"10.2.0.8": false, "10.3.0.2": false, "192.0.2.1": false, "2001:db8::1": false,
	} {
		require.Equal(t, want, a.Check(&right, req, netip.MustParseAddr(from)) == nil, from)
	}
	require.Nil(t, a.Check(&right, req, netip.Addr{}), "the same process")
	all := AnonymousAdmins{From: []string{"*"}}
	require.Nil(t, all.Check(&right, req, netip.MustParseAddr("2001:db8::1")))
	nothing := codec.NewRequest(codec.RequestDeleteTopicInBroker)
	require.NotNil(t, a.Check(&right, nothing, netip.MustParseAddr("192.0.2.1")), "what cannot be read is no question")
	for _, bad := range []string{"10.0.0.0/33", "broker-b", "10.0.0.1:9876"} {
		_, err := ParseNetworks([]string{bad})
		require.ErrorContains(t, err, bad)
	}
}
