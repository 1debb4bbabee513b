package acl

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/wire/codec"
)

// heldUsers is a table in memory, at a broker whose node secret has the name and password of its administrator.
type heldUsers struct{ table *Table }

func (u *heldUsers) Table() *Table  { return u.table }
func (u *heldUsers) Required() bool { return false }

func (u *heldUsers) Change(f func(*Table) (*Table, error)) error {
	next, err := f(u.table)
	if err == nil {
		u.table = next
	}
	return err
}

func (u *heldUsers) ask(code codec.RequestCode, body any, fields ...string) error {
	req := codec.NewRequest(code)
	for i := 0; i < len(fields); i += 2 {
		req.Add(fields[i], fields[i+1])
	}
	if body != nil {
		req.Body = codec.EncodeBody(body)
	}
	server := Server{Cluster: "c", Nodes: &NodeConfig{NodeCredentials: `{"accessKey":"admin","secretKey":"p"}`}}
	resp, err := server.Answer(req, u)
	if err != nil {
		return err
	}
	return resp.Err()
}

// storedUsers returns the users admin and a. The latter has these entries from an earlier release.
func storedUsers(t *testing.T, entries ...codec.PolicyEntryInfo) *heldUsers {
	d := document{FormatVersion: tableFormat, Users: []codec.UserInfo{
		{Username: "admin", Password: "p", UserType: codec.UserSuper},
		{Username: "a", Password: "p"},
	}}
	if len(entries) > 0 {
		d.ACLs = append(d.ACLs, policies("a", "", entries...))
	}
	table, err := ParseTable(codec.EncodeBody(d))
	require.NoError(t, err)
	return &heldUsers{table}
}

// Proves that a denial which can match nothing is rejected with its fix, unless it is part of one that has an effect; that
// such a grant is accepted; and that a stored one loads, does not hinder other changes, and can be deleted.
func TestPoliciesThatMatchNothing(t *testing.T) {
	for _, c := range []struct{ resource, actions, fix string }{
		{"Namespace:ns", "All", "Topic:ns%*,Group:ns%*"},
		{"Topic:%RETRY%g", "All", "Group:g"},
		{"Group:%RETRY%*", "All", "Group:*"},
		{"Topic: t", "All", "letters"},
		{"Topic:t,u", "All", "letters"},
		{"Group:g", "Pub", "use Sub"},
		{"Cluster:*", "Delete", "use Update"},
		{"Cluster:other", "All", "Cluster:*"},
	} {
		put := func(u *heldUsers, e ...codec.PolicyEntryInfo) error {
			return u.ask(codec.RequestAuthCreateACL, policies("a", "", e...), "subject", "User:a")
		}
		e := entryOf(c.resource, c.actions, "Deny")
		require.ErrorContains(t, put(storedUsers(t), e), c.fix)
		require.NoError(t, put(storedUsers(t), e, entryOf("Topic:x", "Pub", "Deny")))
		require.NoError(t, put(storedUsers(t), entryOf(c.resource, c.actions, "Allow")))

		u := storedUsers(t, e)
		require.NoError(t, put(u, entryOf("Cluster:c", "Get", "Allow")))
		require.NoError(t, u.ask(codec.RequestAuthDeleteACL, nil, "subject", "User:a", "resource", c.resource))
		require.Len(t, u.table.users["a"].policies[custom], 1)
	}
}

// Proves that an effective denial does not hide one that leaves its user a right.
func TestDenialThatLeavesRight(t *testing.T) {
	for list, rejected := range map[string]bool{
		"Topic:x,Namespace:ns":                 true,
		"Topic:ns%*,Group:ns%*,Namespace:ns":   false,
		"Topic:x,Topic:%RETRY%g":               true,
		"Group:g,Topic:%RETRY%g,Cluster:other": false,
		"Topic:x,Cluster:C":                    true,
		"Topic:x,Topic: t":                     true,
	} {
		var entries []codec.PolicyEntryInfo
		for resource := range strings.SplitSeq(list, ",") {
			entries = append(entries, entryOf(resource, "Sub", "Deny"))
		}
		u := storedUsers(t, entryOf("*", "All", "Allow"))
		err := u.ask(codec.RequestAuthCreateACL, policies("a", "", entries...), "subject", "User:a")
		require.Equal(t, rejected, err != nil, "%s: %v", list, err)
	}
}

// Proves that nothing pretends to restrict a super user, or a user with the access key of the node secret.
func TestUserNamedAsNode(t *testing.T) {
	u := storedUsers(t)
	for _, change := range []codec.UserInfo{{Password: "new"}, {UserType: "Normal"}, {UserStatus: "disable"}} {
		require.ErrorContains(t, u.ask(codec.RequestAuthUpdateUser, change, "username", "admin"), "node secret")
	}
	require.ErrorContains(t, u.ask(codec.RequestAuthDeleteUser, nil, "username", "admin"), "node secret")
	require.NoError(t, u.ask(codec.RequestAuthUpdateUser, codec.UserInfo{Password: "p"}, "username", "admin"))
	_, err := u.table.PutACL(policies("admin", "", entryOf("Topic:t", "All", "Deny")))
	require.ErrorContains(t, err, "super user")
}

// Proves that the requests of Apache's tools take rights away: a list of 4.9 replaces the old one, and a deletion takes
// lists and defaults.
func TestRevocationsOfApacheTools(t *testing.T) {
	u := storedUsers(t)
	may := func(kind ResourceType, name string, action Actions) bool {
		return u.table.users["a"].allows(Need{kind, []byte(name), action}, netip.IPv6Loopback())
	}
	update := func(fields ...string) {
		require.NoError(t, u.ask(codec.RequestUpdateAndCreateACLConfig, nil, append(fields, "accessKey", "a")...))
	}
	update("defaultTopicPerm", "PUB", "topicPerms", "t=SUB,u=PUB|SUB", "defaultGroupPerm", "PUB|SUB", "groupPerms", "g=SUB,h=PUB")
	update("topicPerms", "u=SUB")
	require.False(t, may(TopicResource, "t", Sub))
	require.False(t, may(TopicResource, "u", Pub), "a listed topic gets nothing from the default")
	require.True(t, may(TopicResource, "t", Pub), "the default stays")
	require.False(t, may(GroupResource, "h", Sub), "the list of groups stays")

	require.NoError(t, u.ask(codec.RequestAuthDeleteACL, nil, "subject", "User:a", "resource", "Topic:u,Group:*"))
	require.False(t, may(TopicResource, "u", Sub))
	require.False(t, may(TopicResource, "u", Pub), "a default Deny stays")
	require.False(t, may(GroupResource, "other", Sub))
}
