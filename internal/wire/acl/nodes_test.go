package acl

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// Proves what a server says at its start of who can reach it.
func TestListening(t *testing.T) {
	key := `{"accessKey":"nodes","secretKey":"s3cret"}`
	for want, tc := range map[string]struct {
		c       NodeConfig
		address string
		users   bool
		nodes   []int
	}{
		"Listening on 127.0.0.1, for this host only: 10911, 10909, 10912": {address: "127.0.0.1", nodes: []int{10912}},
		"Listening on all addresses: 10911, 10909 for private networks (anonymousClientsFrom admits more), changes from this host only; 10912 for any of them that calls itself a broker, until there are users (innerClientAuthenticationCredentials is not set)": {nodes: []int{10912}},
		"Listening on 10.0.0.1: 10911, 10909 for users only; 10912 for brokers with the same credentials":                                                                                    {c: NodeConfig{NodeCredentials: key}, address: "10.0.0.1", users: true, nodes: []int{10912}},
		"Listening on all addresses: 10911, 10909 for users only; 10912 for no other broker (innerClientAuthenticationCredentials is not set)":                                               {users: true, nodes: []int{10912}},
		"Listening on all addresses: 10911, 10909 for everybody, changes from this host and 10.0.0.0/8; any of them may register a broker (innerClientAuthenticationCredentials is not set)": {c: NodeConfig{AnonymousAdminFrom: []string{"10.0.0.0/8"}, AnonymousClientsFrom: []string{"*"}}},
		"Listening on all addresses: 10911, 10909 for users only; only brokers with the same credentials register":                                                                           {c: NodeConfig{NodeCredentials: key}, users: true},
	} {
		require.Equal(t, want, tc.c.Listening(tc.address, tc.users, []int{10911, 10909}, tc.nodes))
	}
}

// Proves what a server says at its start of what those need who reach it.
func TestProtection(t *testing.T) {
	c := AccessConfig{}
	require.Equal(t, "TLS possible; no users: anyone who is served may send and read", c.Protection("permissive", &Table{}))
	c.Authentication = true
	require.Equal(t, "No TLS; users required, 0 super users; every user may send and read everything", c.Protection("disabled", &Table{}))
	c.Authorization, c.FirstUser = true, `{"username":"root","password":"p"}`
	table := c.WithFirstUser(&Table{})
	require.Equal(t, "TLS required; users required, 1 super user", c.Protection("enforcing", table))
	require.ErrorContains(t, c.CheckStart(&AccessConfig{}, table), "could still copy the log")
	c.NodeCredentials = `{"accessKey":"nodes","secretKey":"s3cret"}`
	require.NoError(t, c.CheckStart(&AccessConfig{}, table))
}
