package namesrv

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/auth"
	"rmq/internal/server/reach"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

const publicHost = "203.0.113.7"

// Proves that a name server without users answers no request of a public address, names the key, and applies it at once.
func TestPublicAddressIsRejected(t *testing.T) {
	f := newFixture(t, "", nil)
	require.NoError(t, call(t, f.dialFrom("10.0.0.1"), register("a", "10.0.0.1:10911", reach.Key, reach.Private)).Err())
	far := f.dialFrom(publicHost)
	for _, code := range SupportedCodes() {
		if code != codec.RequestGetNonce {
			require.ErrorContains(t, call(t, far, request(code, "", "topic", "A")).Err(), "anonymousClientsFrom="+publicHost, code)
		}
	}
	require.Equal(t, protocol.ResponseSuccess, f.route(f.dialFrom("172.17.0.1"), "A"))

	require.NoError(t, call(t, f.dial(), request(codec.RequestUpdateNameServerConfig, "anonymousClientsFrom=203.0.113.0/24")).Err())
	require.Equal(t, protocol.ResponseSuccess, f.route(far, "A"))
	require.NoError(t, call(t, far, register("b", publicHost+":10911")).Err())
}

// Proves that the clients of a broker that was offered to all find it at a name server without a file, and register nothing there.
func TestRoutesOfPublishedBroker(t *testing.T) {
	for name, req := range map[string]*codec.Command{
		"by its keys":                      register("a", "10.0.0.1:10911", reach.Key, reach.Everyone),
		"for this client":                  register("a", "10.0.0.1:10911", reach.Key, "private;203.0.113.0/24"),
		"Apache's, at a public address":    register("a", "198.51.100.1:10911"),
		"of 1.0, with an external address": register("a", "10.0.0.1:10911", "externalAddress", "mq.example:20911"),
	} {
		f := newFixture(t, "", nil)
		far := f.dialFrom(publicHost)
		require.NoError(t, call(t, f.dialFrom("10.0.0.1"), req).Err(), name)
		require.Equal(t, protocol.ResponseSuccess, f.route(far, "A"), name)
		require.Equal(t, protocol.ResponseTopicNotExist, f.route(far, "New"), name)
		require.ErrorContains(t, call(t, far, register("b", publicHost+":10911")).Err(), reach.Key, name)
	}
}

// Proves who registers from a public address.
func TestPublicBrokerRegisters(t *testing.T) {
	for _, text := range []string{"bindAddress=0.0.0.0", "anonymousAdminFrom=" + publicHost} {
		require.NoError(t, call(t, newFixture(t, text, nil).dialFrom(publicHost), register("a", publicHost+":10911")).Err(), text)
	}
	f := newFixture(t, `innerClientAuthenticationCredentials={"accessKey":"nodes","secretKey":"s3cret"}`, nil)
	req := register("a", publicHost+":10911")
	acl.NewSigner(auth.Credentials{AccessKey: "nodes", SecretKey: "s3cret"}).Sign(req)
	require.NoError(t, call(t, f.dialFrom(publicHost), req).Err())
}

// Proves that a name server in a broker's process follows that broker: its audience, and its demand for users.
func TestBesideBroker(t *testing.T) {
	f := newFixture(t, "anonymousClientsFrom=local", nil)
	join := func(host string) error { return call(t, f.dialFrom(host), register("b", host+":10911")).Err() }
	require.ErrorContains(t, join("10.0.0.2"), "only its own host")
	f.n.audience = func() *reach.Policy { return &reach.Policy{} }
	require.NoError(t, join("10.0.0.2"))
	f.n.guarded = func() bool { return true }
	require.ErrorContains(t, join("10.0.0.2"), "innerClientAuthenticationCredentials")
	require.NoError(t, join("127.0.0.1"))
}
