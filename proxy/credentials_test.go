package proxy

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/auth"
	v2 "rmq/proxy/v2"
	"rmq/remoting/protocol"
)

// Proves that only an enabled user with some right to a topic gets its route, and that Deny Pub leaves it to a consumer.
func TestRoutesNeedARight(t *testing.T) {
	t.Parallel()
	r := newPlace(t, withUsers...).start(t)
	require.NoError(t, r.b.Users.Adopt([]byte(`{"formatVersion":1,"users":[{"username":"shop","password":"p"}],
		"acls":[{"subject":"User:shop","policies":[{"entries":[
			{"resource":"Topic:o*","actions":["Pub","Sub"],"decision":"Allow"},
			{"resource":"Topic:orders","actions":["Pub"],"decision":"Deny"}]}]}]}`)))
	u := r.user(t, "c").signed("shop", "p")
	route := func(topic string) v2.Code {
		resp, err := u.QueryRoute(u.ctx, &v2.QueryRouteRequest{Topic: named(topic)})
		require.NoError(t, err)
		return resp.Status.Code
	}
	require.Equal(t, v2.Code_OK, route("orders"))
	require.Equal(t, v2.Code_UNAUTHORIZED, route("wages"))

	require.NoError(t, r.b.Users.Change(func(t *auth.Table) (*auth.Table, error) {
		return t.UpdateUser(protocol.UserInfo{Username: "shop", UserStatus: protocol.UserDisabled})
	}))
	require.Equal(t, v2.Code_UNAUTHORIZED, route("orders"))
}
