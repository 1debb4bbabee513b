package acl

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/config"
	"rmq/internal/wire/codec"
)

// Proves that a user who may change the configuration cannot end access control with it.
func TestOnlySuperUsersChangeAccess(t *testing.T) {
	table, err := (&Table{}).CreateUser(codec.UserInfo{Username: "root", Password: "p", UserType: "Super"})
	require.NoError(t, err)
	table, err = table.CreateUser(codec.UserInfo{Username: "bob", Password: "p"})
	require.NoError(t, err)
	var g Guard
	by := func(name string) *codec.Command {
		req := codec.NewRequest(codec.RequestUpdateBrokerConfig)
		req.Add(fieldAccessKey, name)
		return req
	}
	off := []config.Change{{Key: "fileReservedTime"}, {Key: "authenticationEnabled"}}
	require.NoError(t, g.CheckConfig(by("bob"), off), "nothing is in force")
	g.Set(&Rules{Authorize: true, Table: table})
	require.NoError(t, g.CheckConfig(by("root"), off))
	require.NoError(t, g.CheckConfig(by("bob"), off[:1]))
	require.ErrorContains(t, g.CheckConfig(by("bob"), off), "only a super user may change authenticationEnabled")
}
