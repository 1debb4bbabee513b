package acl

import (
	"bytes"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/auth"
	"rmq/internal/server/sharedkey"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// signedRequest is a send as it arrives.
func signedRequest(t *testing.T, c auth.Credentials, s protocol.Serialize) *codec.Command {
	t.Helper()
	req := codec.NewRequest(codec.RequestSendMessageV2)
	req.Serialize = s
	req.Add("b", "orders")
	req.Add("a", "producers")
	req.Add("i", "KEYS\x01é \"x\"\x02")
	req.Add("empty", "")
	req.Body = []byte("a body")
	frame, err := NewSigner(c).SignFrame(append([]byte("before"), codec.AppendCommand(nil, req)...), len("before"))
	require.NoError(t, err)
	var back codec.Command
	require.NoError(t, codec.ParseCommand(frame[len("before")+4:], &back))
	return back.Clone()
}

// Proves that a signature is right in both header encodings, whatever order the fields come in and if they come twice, and wrong as
// soon as anything differs that it covers.
func TestSignatures(t *testing.T) {
	keys := auth.Credentials{AccessKey: "alice", SecretKey: "12345678"}
	// HMAC-SHA1 of "abcd": the values in the order of their keys, then the body.
	fixed := codec.NewRequest(codec.RequestSendMessage)
	fixed.Add("k3", "c")
	fixed.Add("k1", "a")
	fixed.Add("k2", "b")
	fixed.Body = []byte("d")
	require.Equal(t, "sE80Oh3EoVzvllgRnFRBHy5As0U=", string(newSigner("secret").sign(fixed, func([]byte) bool { return false })))
	for _, s := range []protocol.Serialize{protocol.JSON, protocol.Binary} {
		req := signedRequest(t, keys, s)
		right := newSigner(keys.SecretKey)
		require.True(t, right.verify(req))
		require.False(t, newSigner("12345679").verify(req))

		twice := req.Clone()
		for i := range req.Ext { // as Java writes the binary header of a signed send
			f := req.Ext[(i*3+1)%len(req.Ext)]
			twice.AddBytes(string(f.Key), f.Value)
		}
		require.True(t, right.verify(twice))

		for change, f := range map[string]func(c *codec.Command){
			"body":      func(c *codec.Command) { c.Body[0]++ },
			"field":     func(c *codec.Command) { c.Add("b", "other") },
			"new field": func(c *codec.Command) { c.Add("z", "1") },
			"signature": func(c *codec.Command) { c.Add("Signature", "") },
		} {
			other := req.Clone()
			f(other)
			require.False(t, right.verify(other), change)
		}
	}
}

// Proves that a frame is signed as its request is: with fields, without any, and where it had another signature.
func TestSignFrame(t *testing.T) {
	keys := auth.Credentials{AccessKey: `al"ice`, SecretKey: "12345678", SecurityToken: "token"}
	for _, encoding := range []protocol.Serialize{protocol.JSON, protocol.Binary} {
		for _, fields := range [][]string{nil, {"b", "orders"}, {"b", "orders", "AccessKey", "bob", "Signature", "old"}} {
			req := codec.NewRequest(codec.RequestSendMessageV2)
			req.Serialize, req.Opaque, req.Body = encoding, 7, []byte("a body")
			req.SetRemark("a remark")
			for i := 0; i < len(fields); i += 2 {
				req.Add(fields[i], fields[i+1])
			}
			s := NewSigner(keys)
			frame, err := s.SignFrame(codec.AppendCommand([]byte("before"), req), len("before"))
			require.NoError(t, err)
			var got codec.Command
			require.NoError(t, codec.ParseCommand(frame[len("before")+4:], &got))
			n, err := codec.FrameBytes(frame[len("before"):])
			require.NoError(t, err)
			require.Len(t, frame, len("before")+n)
			s.Sign(req)
			byKey := func(a, b codec.Field) int { return bytes.Compare(a.Key, b.Key) }
			slices.SortFunc(req.Ext, byKey)
			slices.SortFunc(got.Ext, byKey)
			require.Equal(t, codec.AppendCommand(nil, req), codec.AppendCommand(nil, &got), "%v %v: %s", encoding, fields, frame)
		}
	}
}

// Proves the exceptions that clients need: what 4.9.3 adds after it has signed, and the token that the Go client adds so.
func TestSignaturesOfOldAndOtherClients(t *testing.T) {
	keys := auth.Credentials{AccessKey: "alice", SecretKey: "12345678"}
	s := newSigner(keys.SecretKey)
	req := signedRequest(t, keys, protocol.JSON)
	req.Add("_UNIQUE_KEY_QUERY", "true")
	req.Version = version493
	require.True(t, s.verify(req))
	req.Version++
	require.False(t, s.verify(req))

	req = signedRequest(t, keys, protocol.JSON)
	req.Add("SecurityToken", "token")
	require.True(t, s.verify(req))
	keys.SecurityToken = "token"
	require.True(t, s.verify(signedRequest(t, keys, protocol.JSON)))
}

// Proves what a guard lets pass, by who asks and what for, that a changed table counts for the next request of an open connection,
// and that no refusal tells a stranger which users there are.
func TestGuard(t *testing.T) {
	table, err := (&Table{}).CreateUser(codec.UserInfo{Username: "alice", Password: "pa"})
	require.NoError(t, err)
	table, err = table.CreateUser(codec.UserInfo{Username: "root", Password: "pr", UserType: "Super"})
	require.NoError(t, err)
	table, err = table.PutACL(policies("alice", "", entryOf("Topic:orders", "Pub", "Allow")))
	require.NoError(t, err)
	node := auth.Credentials{AccessKey: "node", SecretKey: "pn"}
	rules := Rules{Authorize: true, Cluster: "c", Table: table,
		Nodes: &sharedkey.Ring{Keys: []sharedkey.Key{{Name: node.AccessKey, Secret: node.SecretKey}, {Name: node.AccessKey, Secret: "former"}}}}
	var g Guard
	from := netip.MustParseAddr("10.0.0.1")
	ask := func(s *Session, key, secret string, right Right, message bool) *Refusal {
		t.Helper()
		return g.Check(s, &right, signedRequest(t, auth.Credentials{AccessKey: key, SecretKey: secret}, protocol.JSON), message)
	}
	strangers := map[string]bool{}
	check := func(key, secret string, right Right, want string) {
		t.Helper()
		no := ask(&Session{From: from}, key, secret, right, false)
		if want == "" {
			require.Nil(t, no)
			return
		}
		require.NotNil(t, no)
		require.Contains(t, no.Why, want)
		require.NotContains(t, no.Why+no.Remark, secret)
		if no.Remark == badKeys {
			strangers[want] = true
		}
	}
	check("nobody", "x", Node, "") // nothing is in force
	g.Set(&rules)
	change, other := Cluster(Update), Topic("a", Pub)
	for _, right := range []Right{Send, other, change, User, Anyone, Node} {
		check("node", "pn", right, "")
		check("node", "former", right, "")
	}
	for _, right := range []Right{Send, other, change, User, Anyone} {
		check("root", "pr", right, "")
	}
	for _, right := range []Right{Send, User, Anyone} {
		check("alice", "pa", right, "")
	}
	check("alice", "pa", other, "user alice has no right to Pub Topic:producers from 10.0.0.1. A super user grants it with: mqadmin createAcl -c c -s User:alice -r 'Topic:producers' -a Pub -d Allow")
	alice := &Session{rules: &rules, key: "alice", who: table.users["alice"]}
	require.Empty(t, alice.grant(Need{TopicResource, []byte("a'; reboot"), Pub}), "somebody copies it")
	require.Contains(t, alice.grant(Need{TopicResource, []byte("orders"), Sub | Get}), "-r 'Topic:orders' -a Pub,Sub -d Allow", "it replaces the policy that alice has")
	check("alice", "pa", change, "user alice has no right to Update Cluster:c")
	check("alice", "pa", Node, "user alice is no node")
	check("root", "pr", Node, "user root is no node")
	check("alice", "pa", Topic("none", Pub), "the request names no none")
	check("alice", "pX", Send, "wrong signature of user alice")
	check("node", "pX", Send, "wrong signature of user node")
	check("carol", "pa", Send, `there is no user "carol"`)
	require.Len(t, strangers, 3)
	require.Nil(t, g.Check(&Session{}, &Anyone, codec.NewRequest(0), false))
	require.Equal(t, unsigned, g.Check(&Session{}, &User, codec.NewRequest(0), false))

	open := rules
	open.Unsigned, open.Unchecked = []codec.RequestCode{codec.RequestGetKVConfig}, []codec.RequestCode{codec.RequestSendMessageV2}
	g.Set(&open)
	check("alice", "pa", other, "")
	require.Nil(t, g.Check(&Session{}, &change, codec.NewRequest(codec.RequestGetKVConfig), false))
	g.Set(&rules)

	// Who was refused counts neither as the user nor as the node that he has named.
	claims := &Session{From: from}
	for key, password := range map[string]string{"alice": "pa", "node": "pn"} {
		require.NotNil(t, ask(claims, key, "pX", Send, false))
		require.Nil(t, g.Check(claims, &Anyone, codec.NewRequest(0), false))
		require.Equal(t, []any{"", false}, []any{claims.User(), claims.Node()})
		require.Nil(t, ask(claims, key, password, Send, false))
		require.Equal(t, []any{key, key == "node"}, []any{claims.User(), claims.Node()})
	}

	// A connection that has shown a signature sends messages for a moment without a check of each, and nothing else.
	s := &Session{From: from}
	require.Nil(t, ask(s, "alice", "pa", Send, true))
	require.Nil(t, ask(s, "alice", "pX", Send, true))
	require.NotNil(t, ask(s, "alice", "pX", Send, false))
	require.NotNil(t, ask(s, "alice", "pX", Send, true), "a wrong signature ends it")
	require.Nil(t, ask(s, "alice", "pa", Send, true))
	require.NotNil(t, ask(s, "root", "pX", Send, true), "it is for one user")
	require.Nil(t, ask(s, "alice", "pa", Send, true))
	s.until = time.Since(began)
	require.NotNil(t, ask(s, "alice", "pX", Send, true))

	require.Nil(t, ask(s, "alice", "pa", Send, true))
	changed := rules
	changed.Table, err = table.UpdateUser(codec.UserInfo{Username: "alice", UserStatus: "disable"})
	require.NoError(t, err)
	g.Set(&changed)
	require.Equal(t, "user alice is disabled", ask(s, "alice", "pa", Send, true).Why)
	changed.Table, err = table.DeleteUser("alice")
	require.NoError(t, err)
	g.Set(&changed)
	require.NotNil(t, ask(s, "alice", "pa", Send, true))
}
