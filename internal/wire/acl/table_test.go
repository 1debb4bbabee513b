package acl

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/wire/codec"
)

func entryOf(resource, actions, decision string, from ...string) codec.PolicyEntryInfo {
	return codec.PolicyEntryInfo{Resource: resource, Actions: strings.Split(actions, ","), Decision: decision, SourceIPs: from}
}

func policies(name, kind string, entries ...codec.PolicyEntryInfo) codec.ACLInfo {
	return codec.ACLInfo{Subject: "User:" + name, Policies: []codec.PolicyInfo{{PolicyType: kind, Entries: entries}}}
}

// Proves which of several policies decides: the one with the most exact resource, Deny among equals, a default one only where no
// custom one is about the request, and none that is for other addresses or actions.
func TestPolicies(t *testing.T) {
	table, err := (&Table{}).CreateUser(codec.UserInfo{Username: "a", Password: "p"})
	require.NoError(t, err)
	table, err = table.PutACL(policies("a", "custom",
		entryOf("*", "Get", "Allow"), entryOf("Topic:*", "Pub,Sub", "Deny"), entryOf("Topic:or*", "Pub", "Allow"), entryOf("Topic:order*", "pub", "deny"),
		entryOf("Topic:orders", "Pub", "Allow", "::ffff:10.0.0.0/104", "::1"), entryOf("Group:*", "Sub", "Allow", "192.168.1.1"), entryOf("Cluster:c", "All", "Allow")))
	require.NoError(t, err)
	table, err = table.PutACL(policies("a", "Default", entryOf("Group:*", "Sub,Update", "Deny"), entryOf("Group:g", "Update", "Allow"), entryOf("Topic:*", "All", "Allow")))
	require.NoError(t, err)
	table, err = ParseTable(table.Encode())
	require.NoError(t, err)
	for _, c := range []struct {
		kind    ResourceType
		name    string
		actions Actions
		from    string
		want    bool
	}{
		{TopicResource, "other", Pub, "10.1.1.1", false},
		{TopicResource, "other", Get, "10.1.1.1", true},
		{TopicResource, "other", Create, "10.1.1.1", true}, // by default
		{TopicResource, "ordinary", Pub, "10.1.1.1", true},
		{TopicResource, "ordinary", Sub, "10.1.1.1", false},
		{TopicResource, "order2", Pub, "10.1.1.1", false},
		{TopicResource, "orders", Pub, "10.1.1.1", true},
		{TopicResource, "orders", Pub, "::1", true},
		{TopicResource, "orders", Pub, "11.1.1.1", false}, // Topic:order* decides there
		{TopicResource, "order2", Pub | Get, "10.1.1.1", false},
		{GroupResource, "g", Sub, "192.168.1.1", true},
		{GroupResource, "g", Sub, "192.168.1.2", false},
		{GroupResource, "g", Update, "192.168.1.2", true},
		{GroupResource, "h", Update, "192.168.1.2", false},
		{ClusterResource, "c", Update, "1.1.1.1", true},
		{ClusterResource, "d", Update, "1.1.1.1", false},
		{ClusterResource, "d", Get | List, "1.1.1.1", true},
	} {
		got := table.users["a"].allows(Need{c.kind, []byte(c.name), c.actions}, netip.MustParseAddr(c.from))
		require.Equal(t, c.want, got, "%v", c)
	}
}

// Proves what tools see of users and policies: an update changes what it names, an entry replaces the one of its resource, a
// password is never told, and a document that was stored comes back as it was.
func TestUsersAndACLs(t *testing.T) {
	table := &Table{}
	must := func(next *Table, err error) {
		t.Helper()
		require.NoError(t, err)
		table = next
	}
	must(table.CreateUser(codec.UserInfo{Username: "bob", Password: "secret1"}))
	must(table.CreateUser(codec.UserInfo{Username: "alice", Password: "secret2", UserType: "super"}))
	must(table.CreateUser(codec.UserInfo{Username: "bob", Password: "secret1"})) // asked twice
	_, err := table.CreateUser(codec.UserInfo{Username: "bob", Password: "other"})
	require.ErrorContains(t, err, "use updateUser")
	must(table.UpdateUser(codec.UserInfo{Username: "bob", UserStatus: "Disable"}))
	require.Equal(t, []codec.UserInfo{
		{Username: "alice", UserType: "Super", UserStatus: "enable"}, {Username: "bob", UserType: "Normal", UserStatus: "disable"},
	}, table.ListUsers(""))
	require.Len(t, table.ListUsers("ali"), 1)
	require.Equal(t, "secret1", table.users["bob"].password)

	must(table.PutACL(policies("bob", "", entryOf("Topic:a", "Pub", "Allow"), entryOf("Topic:b*", "Sub", "Allow", "10.0.0.0/8", "10.1.1.1"))))
	must(table.PutACL(policies("bob", "", entryOf("Topic:a", "Sub,Pub", "Deny"))))
	a, ok, err := table.ACL("User:bob")
	require.NoError(t, err)
	require.True(t, ok)
	require.Equal(t, policies("bob", "Custom", entryOf("Topic:a", "Pub,Sub", "Deny"), entryOf("Topic:b*", "Sub", "Allow", "10.0.0.0/8", "10.1.1.1")), a)
	require.Empty(t, table.ListACLs("alice", ""))
	require.Len(t, table.ListACLs("bob", "b*")[0].Policies[0].Entries, 1)
	stored, err := ParseTable(table.Encode())
	require.NoError(t, err)
	require.Equal(t, table, stored)

	must(table.DeleteACL("User:bob", "", "Topic:a"))
	require.Len(t, table.ListACLs("", "")[0].Policies[0].Entries, 1)
	must(table.DeleteACL("User:bob", "", ""))
	_, ok, err = table.ACL("User:bob")
	require.NoError(t, err)
	require.False(t, ok)
	must(table.DeleteUser("bob"))
	_, ok = table.User("bob")
	require.False(t, ok)

	for want, f := range map[string]func() (*Table, error){
		`user type "root": want Super or Normal`: func() (*Table, error) {
			return table.UpdateUser(codec.UserInfo{Username: "alice", UserType: "root"})
		},
		`user status "off": want`: func() (*Table, error) {
			return table.UpdateUser(codec.UserInfo{Username: "alice", UserStatus: "off"})
		},
		`there is no user "bob"`:      func() (*Table, error) { return table.PutACL(policies("bob", "", entryOf("*", "All", "Allow"))) },
		`needs a password`:            func() (*Table, error) { return table.CreateUser(codec.UserInfo{Username: "x"}) },
		`cannot be the name`:          func() (*Table, error) { return table.CreateUser(codec.UserInfo{Username: " x", Password: "p"}) },
		`action "Pbu": want All, Pub`: func() (*Table, error) { return table.PutACL(policies("alice", "", entryOf("*", "Pbu", "Allow"))) },
		`source address "10.0.0": want`: func() (*Table, error) {
			return table.PutACL(policies("alice", "", entryOf("*", "Pub", "Allow", "10.0.0")))
		},
		`policy type "Mine": want`:    func() (*Table, error) { return table.PutACL(policies("alice", "Mine", entryOf("*", "Pub", "Allow"))) },
		`no policy entry`:             func() (*Table, error) { return table.PutACL(policies("alice", "")) },
		`subject "alice": want User:`: func() (*Table, error) { return table.PutACL(codec.ACLInfo{Subject: "alice"}) },
		`users of format 9`:           func() (*Table, error) { return ParseTable([]byte(`{"formatVersion":9}`)) },
	} {
		_, err := f()
		require.ErrorContains(t, err, want)
	}
}

// Proves what becomes of accounts of 4.9, from a file and by requests of its tools, and that nothing is made of what there is no match for.
func TestPlainAccounts(t *testing.T) {
	a := PlainAccount{AccessKey: "old", SecretKey: "p", White: "10.0.*", DefaultTopicPerm: "DENY", DefaultGroupPerm: "SUB",
		TopicPerms: []string{"a=DENY", "b = PUB|SUB", "%RETRY%g=SUB", "c=ALL"}, GroupPerms: []string{"h=PUB"}}
	u, acl, left := a.Convert()
	require.Equal(t, codec.UserInfo{Username: "old", Password: "p", UserType: "Normal", UserStatus: "enable"}, u)
	require.Equal(t, codec.ACLInfo{Subject: "User:old", Policies: []codec.PolicyInfo{
		{PolicyType: "Custom", Entries: []codec.PolicyEntryInfo{
			entryOf("Topic:a", "All", "Deny"), entryOf("Topic:b", "Pub,Sub", "Allow"), entryOf("Group:g", "Sub", "Allow"), entryOf("Topic:c", "All", "Deny"), entryOf("Group:h", "Pub", "Allow"),
		}},
		{PolicyType: "Default", Entries: []codec.PolicyEntryInfo{entryOf("Topic:*", "All", "Deny"), entryOf("Group:h", "Sub", "Deny"), entryOf("Group:*", "Sub", "Allow")}},
	}}, acl)
	require.Len(t, left, 2)

	users := &memoryUsers{table: &Table{}}
	ask := func(code codec.RequestCode, fields ...string) string {
		t.Helper()
		req := codec.NewRequest(code)
		for i := 0; i < len(fields); i += 2 {
			req.Add(fields[i], fields[i+1])
		}
		resp, err := Answer(req, users)
		require.NoError(t, err)
		return string(resp.Remark)
	}
	update := codec.RequestUpdateAndCreateACLConfig
	require.Empty(t, ask(update, "accessKey", "x", "secretKey", "12345678", "topicPerms", "a=PUB,b=SUB", "admin", "false"))
	require.Empty(t, ask(update, "accessKey", "x", "secretKey", "87654321", "topicPerms", "a=DENY"))
	require.Equal(t, "87654321", users.table.users["x"].password)
	require.Len(t, users.table.ListACLs("x", "")[0].Policies[0].Entries, 1, "a list replaces the old one")
	require.Contains(t, ask(update, "accessKey", "x", "secretKey", "1", "whiteRemoteAddress", "*"), "nothing is changed")
	require.Contains(t, ask(update, "accessKey", "x", "topicPerms", "a=PBU"), "nothing is changed")
	require.Equal(t, "87654321", users.table.users["x"].password)
	require.Empty(t, ask(codec.RequestDeleteACLConfig, "accessKey", "x"))
	require.Zero(t, users.table.Len())
}

// Proves that the first user of the configuration is made only where there is no super user, so that one who was deleted stays away; that it is
// the way back in where it was disabled; and that no request takes the last super user away while users are required.
func TestSomebodyIsSuper(t *testing.T) {
	c := AccessConfig{FirstUser: `{"username":"root","password":"first"}`}
	first := c.WithFirstUser(&Table{})
	require.Equal(t, []codec.UserInfo{{Username: "root", UserType: "Super", UserStatus: "enable"}}, first.ListUsers(""))
	require.Same(t, first, c.WithFirstUser(first))

	users := &memoryUsers{table: first}
	ask := func(code codec.RequestCode, name, body string) string {
		t.Helper()
		req := codec.NewRequest(code)
		req.Add("username", name)
		req.Add("accessKey", name)
		req.Add("secretKey", "12345678")
		req.Add("admin", "false")
		req.Body = []byte(body)
		resp, err := Answer(req, users)
		require.NoError(t, err)
		return string(resp.Remark)
	}
	last := func() {
		t.Helper()
		for code, body := range map[codec.RequestCode]string{
			codec.RequestAuthDeleteUser: "", codec.RequestDeleteACLConfig: "", codec.RequestUpdateAndCreateACLConfig: "",
		} {
			require.Contains(t, ask(code, "root", body), "mqadmin createUser -t Super", code)
		}
		for _, body := range []string{`{"userStatus":"disable"}`, `{"userType":"Normal"}`} {
			require.Contains(t, ask(codec.RequestAuthUpdateUser, "root", body), "mqadmin createUser -t Super")
		}
	}
	last()
	require.Empty(t, ask(codec.RequestAuthUpdateUser, "root", `{"password":"second"}`))
	require.Empty(t, ask(codec.RequestAuthCreateUser, "other", `{"password":"p","userType":"Super","userStatus":"disable"}`))
	last()
	require.Empty(t, ask(codec.RequestAuthUpdateUser, "other", `{"userStatus":"enable"}`))
	require.Empty(t, ask(codec.RequestAuthDeleteUser, "root", ""))
	require.Same(t, users.table, c.WithFirstUser(users.table), "it was deleted")

	users.open = true
	require.Empty(t, ask(codec.RequestAuthUpdateUser, "other", `{"userStatus":"disable"}`))
	c.FirstUser = `{"username":"other","password":"new"}`
	back := c.WithFirstUser(users.table)
	require.True(t, back.HasSuper())
	require.Equal(t, "new", back.users["other"].password)
}

type memoryUsers struct {
	table *Table
	open  bool // requests need no user
}

func (m *memoryUsers) Required() bool { return !m.open }

func (m *memoryUsers) Table() *Table { return m.table }

func (m *memoryUsers) Change(f func(t *Table) (*Table, error)) error {
	next, err := f(m.table)
	if err == nil {
		m.table = next
	}
	return err
}

// Proves for all permissions of 4.9, of a topic and by default, that the converted account may do the same: what is named has nothing of
// the default.
func TestPlainPermissions(t *testing.T) {
	perms := map[string]Actions{"DENY": 0, "PUB": Pub, "SUB": Sub, "PUB|SUB": Pub | Sub}
	for named, own := range perms {
		for rest, others := range perms {
			a := PlainAccount{AccessKey: "a", SecretKey: "p", DefaultTopicPerm: rest, TopicPerms: []string{"named=" + named}}
			u, acl, left := a.Convert()
			require.Empty(t, left)
			table, err := (&Table{}).CreateUser(u)
			require.NoError(t, err)
			table, err = table.PutACL(acl)
			require.NoError(t, err)
			for topic, may := range map[string]Actions{"named": own, "other": others} {
				for _, action := range []Actions{Pub, Sub} {
					got := table.users["a"].allows(Need{TopicResource, []byte(topic), action}, netip.Addr{})
					require.Equal(t, may&action != 0, got, "%s, default %s: %s of %s", named, rest, action, topic)
				}
			}
		}
	}
}
