package acl

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/wire/codec"
)

// Proves that CHECK_ACL names the policy or the other reason that decides.
func TestExplain(t *testing.T) {
	users := storedUsers(t, entryOf("Topic:*", "Pub", "Allow"), entryOf("Topic:t", "All", "Deny"),
		entryOf("Group:g", "Sub", "Allow", "10.0.0.0/8"), entryOf("Cluster:c", "Get", "Allow"))
	var g Guard
	g.Set(&Rules{Authorize: true, Cluster: "c", Table: users.table})
	for _, c := range []struct {
		user, resource, action, from string
		allowed                      bool
		reason                       string
	}{
		{"a", "Topic:u", "Pub", "", true, "Allow Pub on Topic:*"},
		{"a", "Topic:t", "Pub", "", false, "Deny All on Topic:t"},
		{"a", "Topic:u", "Sub", "", false, "no policy matches"},
		{"a", "Topic:%RETRY%g", "Sub", "10.1.1.1", true, "Group:g from 10.0.0.0/8"},
		{"a", "Group:g", "Sub", "", false, "the client's address"},
		{"a", "Cluster:*", "Get", "", true, "Cluster:c"},
		{"admin", "Topic:t", "Pub", "", true, "super user"},
		{"nobody", "Topic:u", "Pub", "", false, "no such user"},
	} {
		req := codec.NewRequest(codec.RequestCheckACL)
		codec.EncodeExt(req, codec.CheckACLHeader{Username: c.user, Resource: c.resource, Action: c.action, SourceIP: c.from})
		var v codec.ACLVerdict
		require.NoError(t, codec.DecodeBody(g.Explain(req).Body, &v))
		require.Equal(t, c.allowed, v.Allowed, c)
		require.Contains(t, v.Reason, c.reason)
	}
}
