package acl

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/auth"
	"rmq/internal/wire/codec"
)

// Proves that a permit has the rights of its user and no password, and none if the signature was not checked.
func TestPermit(t *testing.T) {
	table, err := ParseTable([]byte(`{"formatVersion":1,"users":[{"username":"ann","password":"ann-secret"}],
		"acls":[{"subject":"User:ann","policies":[{"entries":[
		{"resource":"Topic:a*","actions":["Pub","Sub"],"decision":"Allow"},
		{"resource":"Topic:a1","actions":["Pub"],"decision":"Deny"}]}]}]}`))
	require.NoError(t, err)
	permit := func(r *Rules) *Permit {
		var g Guard
		g.Set(r)
		s := Session{From: netip.MustParseAddr("192.0.2.1")}
		req := codec.NewRequest(codec.RequestGetPermit)
		NewSigner(auth.Credentials{AccessKey: "ann", SecretKey: "ann-secret"}).Sign(req)
		require.Nil(t, g.Check(&s, &User, req, false))
		body, err := s.Permit()
		require.NoError(t, err)
		require.NotContains(t, string(body), "ann-secret")
		p, err := ParsePermit(body)
		require.NoError(t, err)
		return p
	}

	p := permit(&Rules{Authorize: true, Table: table})
	require.True(t, p.Allows(TopicResource, "a1", All))
	require.False(t, p.Allows(TopicResource, "a1", Pub))
	require.False(t, p.Allows(TopicResource, "b", All))
	require.True(t, permit(&Rules{Table: table}).Allows(TopicResource, "b", All))
	for _, r := range []*Rules{nil, {Table: table, Unsigned: []codec.RequestCode{codec.RequestGetPermit}}} {
		require.Empty(t, permit(r).User)
		require.False(t, permit(r).Allows(TopicResource, "a1", All))
	}
}
