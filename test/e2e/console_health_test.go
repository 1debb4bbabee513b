package e2e

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/front/overview"
	"rmq/internal/lab/labtest"
	"rmq/internal/wire/codec"
)

// Proves that the pages of users compare the masters, and that they and the first page name a master that has gone.
func TestConsoleNamesMissingMaster(t *testing.T) {
	c := startCluster(t, "broker-a", "broker-b")
	v := c.visit()
	a, b := c.brokers["broker-a"].Addr, c.brokers["broker-b"].Addr
	require.NoError(t, overview.Ask(t.Context(), c.Client().Admin(), b, codec.RequestAuthCreateUser,
		&codec.UserHeader{Username: "eve"}, &codec.UserInfo{Password: "eve-secret"}, nil))
	for _, path := range []string{"/users", "/user?cluster=DefaultCluster&name=eve"} {
		require.Contains(t, v.page(path), "user eve exists at "+b+" and not at "+a)
	}

	require.NoError(t, c.brokers["broker-b"].Stop())
	labtest.Eventually(t, patience, "broker-b is missed", func() bool { return strings.Contains(v.page("/users"), "broker broker-b ") })
	require.Contains(t, v.press("/users", "create", "cluster", "DefaultCluster", "user", "ann", "password", "ann-secret"), "repeat it later")
	page := v.page("/")
	require.NotContains(t, page, "All is well")
	require.Contains(t, page, "What to do")
	require.Contains(t, page, "|broker-b DefaultCluster|–|"+b)
}
