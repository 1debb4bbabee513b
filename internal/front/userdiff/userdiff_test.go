package userdiff

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/wire/fingerprint"
	"rmq/remoting/protocol"
)

func withUser(addr, status, secret, password string, resources ...string) *master {
	p := protocol.PolicyInfo{PolicyType: protocol.PolicyCustom}
	for _, r := range resources {
		p.Entries = append(p.Entries, protocol.PolicyEntryInfo{Resource: r, Actions: []string{"Pub"}, Decision: "Allow"})
	}
	u := fingerprint.User{UserInfo: protocol.UserInfo{Username: "u", UserStatus: status}, Fingerprint: fingerprint.Of(secret, "u", password)}
	return &master{addr, map[string]fingerprint.User{"u": u}, map[string][]protocol.PolicyInfo{"u": {p}}, nil}
}

// Proves that whatever a user may do at any master is shown, and that neither order nor node secrets make a difference.
func TestCompare(t *testing.T) {
	a := withUser("a", protocol.UserDisabled, "s", "new", "Topic:x", "Topic:y")
	require.Empty(t, compare([]*master{a, withUser("b", protocol.UserDisabled, "other", "new", "Topic:y", "Topic:x")}).Differences)

	c := compare([]*master{{addr: "empty"}, a, withUser("b", protocol.UserEnabled, "s", "old", "Topic:x", "Topic:z")})
	require.Equal(t, []Difference{
		{"u", "user u exists at a and not at empty"},
		{"u", "user u differs between a and b: password, policies, status"},
	}, c.Differences)
	require.Equal(t, []protocol.UserInfo{{Username: "u", UserStatus: protocol.UserEnabled}}, c.Users)
	require.Len(t, c.ACLs[0].Policies[0].Entries, 3)
}
