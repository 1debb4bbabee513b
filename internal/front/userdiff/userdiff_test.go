package userdiff

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/wire/codec"
	"rmq/internal/wire/fingerprint"
)

func withUser(addr, status, secret, password string, resources ...string) *master {
	p := codec.PolicyInfo{PolicyType: codec.PolicyCustom}
	for _, r := range resources {
		p.Entries = append(p.Entries, codec.PolicyEntryInfo{Resource: r, Actions: []string{"Pub"}, Decision: "Allow"})
	}
	u := fingerprint.User{UserInfo: codec.UserInfo{Username: "u", UserStatus: status}, Fingerprint: fingerprint.Of(secret, "u", password)}
	return &master{addr, map[string]fingerprint.User{"u": u}, map[string][]codec.PolicyInfo{"u": {p}}, nil}
}

// Proves that whatever a user may do at any master is shown, and that neither order nor node secrets make a difference.
func TestCompare(t *testing.T) {
	a := withUser("a", codec.UserDisabled, "s", "new", "Topic:x", "Topic:y")
	require.Empty(t, compare([]*master{a, withUser("b", codec.UserDisabled, "other", "new", "Topic:y", "Topic:x")}).Differences)

	c := compare([]*master{{addr: "empty"}, a, withUser("b", codec.UserEnabled, "s", "old", "Topic:x", "Topic:z")})
	require.Equal(t, []Difference{
		{"u", "user u exists at a and not at empty"},
		{"u", "user u differs between a and b: password, policies, status"},
	}, c.Differences)
	require.Equal(t, []codec.UserInfo{{Username: "u", UserStatus: codec.UserEnabled}}, c.Users)
	require.Len(t, c.ACLs[0].Policies[0].Entries, 3)
}
