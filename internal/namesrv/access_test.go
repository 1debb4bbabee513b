package namesrv

import (
	"log/slog"
	"net"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/auth"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/lab/labtest"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

func (f *fixture) dialFrom(addr string) *remoting.Conn {
	here, there := net.Pipe()
	require.NoError(f.t, f.n.server.ServeConn(&labtest.ConnFrom{Conn: there, Host: addr}, "pipe"))
	c, err := f.cl.Attach(here)
	require.NoError(f.t, err)
	return c
}

// Proves that a name server with credentials takes registrations from who has signed them, as Apache's brokers do too, and from
// nobody else; and that what a broker of ours has signed cannot be sent again on another connection.
func TestOnlyNodesRegister(t *testing.T) {
	f := newFixture(t, `innerClientAuthenticationCredentials={"accessKey":"nodes","secretKey":"s3cret"}`+"\n"+
		`formerNodeCredentials={"accessKey":"nodes","secretKey":"0ld"}`, nil)
	signed := func(key, secret, nonce string, req *codec.Command) *codec.Command {
		s := acl.NewSigner(auth.Credentials{AccessKey: key, SecretKey: secret})
		s.Nonce = nonce
		s.Sign(req)
		return req
	}
	c := f.dialFrom("192.0.2.7")
	nonce := call(t, c, request(codec.RequestGetNonce, "")).GetString("nonce")
	ours := signed("nodes", "s3cret", nonce, register("a", "a0"))
	for name, tc := range map[string]struct {
		req *codec.Command
		say string // "": it is taken
	}{
		"not signed":             {register("a", "a0"), "it does not prove that it belongs here"},
		"an unknown key":         {signed("others", "s3cret", "", register("a", "a0")), "it has no accessKey that is known here"},
		"a wrong secret":         {signed("nodes", "guess", "", register("a", "a0")), "its proof is wrong"},
		"a broker of Apache":     {signed("nodes", "s3cret", "", register("a", "a0")), ""},
		"a broker of ours":       {ours, ""},
		"the former credentials": {signed("nodes", "0ld", nonce, register("a", "a0")), ""},
	} {
		resp := call(t, c, tc.req)
		require.Contains(t, string(resp.Remark), tc.say, name)
		require.Equal(t, tc.say != "", protocol.ResponseCode(resp.Code) == protocol.ResponseNoPermission, name)
	}
	require.NoError(t, call(t, c, signed("nodes", "s3cret", nonce, register("b", "192.0.2.7:10911"))).Err())
	require.NoError(t, call(t, c, request(codec.RequestUpdateNameServerConfig, "enableTopicList=false")).Err(), "from the host of a broker")
	again := call(t, f.dialFrom("192.0.2.8"), ours)
	require.Equal(t, protocol.ResponseNoPermission.String(), protocol.ResponseCode(again.Code).String())
	for _, gone := range []codec.RequestCode{codec.RequestUnregisterBroker, codec.RequestBrokerHeartbeat} {
		require.Equal(t, int32(protocol.ResponseNoPermission), call(t, c, request(gone, "", "brokerName", "a", "brokerAddr", "a0", "clusterName", "c", "brokerId", "0")).Code)
	}
	require.Equal(t, protocol.ResponseSuccess, f.route(f.dial(), "A"), "who asks for routes needs no credentials")
	require.NotContains(t, string(call(t, c, request(codec.RequestGetNameServerConfig, "")).Body), "s3cret")
}

// Proves that a name server changes nothing for tools on other hosts, but for those of anonymousAdminFrom and of masters; and that a master
// without credentials, which any host may register, opens it for changes of routes alone.
func TestStrangersChangeNothing(t *testing.T) {
	f := newFixture(t, "", nil)
	call(t, f.dialFrom("10.0.0.1"), register("a", "10.0.0.1:10911"))
	changes := func() []*codec.Command {
		return []*codec.Command{
			request(codec.RequestPutKVConfig, "", "namespace", "n", "key", "k", "value", "v"),
			request(codec.RequestWipeWritePermOfBroker, "", "brokerName", "a"),
			request(codec.RequestDeleteTopicInNameServer, "", "topic", "A"),
		}
	}
	guarded := func() []*codec.Command {
		return []*codec.Command{
			request(codec.RequestUpdateNameServerConfig, "enableTopicList=false"),
			request(codec.RequestAuthCreateUser, `{"password":"p","userType":"Super"}`, "username", "mallory"),
		}
	}
	c := f.dialFrom("192.0.2.7")
	for _, req := range append(changes(), guarded()...) {
		resp := call(t, c, req)
		require.Equal(t, int32(protocol.ResponseNoPermission), resp.Code)
		require.Contains(t, string(resp.Remark), "anonymousAdminFrom=192.0.2.7")
	}
	require.Equal(t, protocol.ResponseSuccess, f.route(c, "A"))
	require.Equal(t, int32(protocol.ResponseSuccess), call(t, c, request(codec.RequestGetBrokerClusterInfo, "")).Code)
	call(t, f.dialFrom("10.0.0.2"), register("a", "10.0.0.2:10911", "brokerId", "7"))
	call(t, f.dialFrom("10.0.0.3"), register("r", "10.0.0.3:10911", "brokerId", "2", "writeForwarding", "false"))
	for _, req := range changes() {
		require.Contains(t, string(call(t, f.dialFrom("10.0.0.2"), req).Remark), "anonymousAdminFrom=10.0.0.2", "a slave")
	}
	for _, masterOrMember := range []string{"10.0.0.1", "10.0.0.3"} {
		for _, req := range changes() {
			require.NoError(t, call(t, f.dialFrom(masterOrMember), req).Err())
		}
	}
	for _, req := range guarded() {
		require.Contains(t, string(call(t, f.dialFrom("10.0.0.1"), req).Remark), "anonymousAdminFrom=10.0.0.1")
	}
	for _, req := range guarded() {
		require.NoError(t, call(t, f.dial(), req).Err())
	}
	next, _, err := load("anonymousAdminFrom=192.0.2.7")
	require.NoError(t, err)
	require.NoError(t, f.n.Reload(next))
	require.NoError(t, call(t, c, changes()[0]).Err())
}

// Proves that the node secret lets a tool on another host make changes while there are no users, and another secret does not.
func TestNodeSecretChanges(t *testing.T) {
	f := newFixture(t, `innerClientAuthenticationCredentials={"accessKey":"node","secretKey":"right"}`, nil)
	for secret, want := range map[string]protocol.ResponseCode{"wrong": protocol.ResponseNoPermission, "right": protocol.ResponseSuccess} {
		req := request(codec.RequestDeleteTopicInNameServer, "", "topic", "A")
		acl.NewSigner(auth.Credentials{AccessKey: "node", SecretKey: secret}).Sign(req)
		require.EqualValues(t, want, call(t, f.dialFrom("192.0.2.7"), req).Code, secret)
	}
}

// Proves that access control does not begin while nobody could make users, or while no broker could register; and that it holds from the next
// request on.
func TestAccessBeginsLater(t *testing.T) {
	f := newFixture(t, "", nil)
	on := func() *codec.Command {
		return request(codec.RequestUpdateNameServerConfig, "authenticationEnabled=true")
	}
	require.Contains(t, string(call(t, f.dial(), on()).Remark), "no broker could register")
	f.stop()

	f = newFixture(t, `innerClientAuthenticationCredentials={"accessKey":"nodes","secretKey":"s3cret"}`, nil)
	c := f.dial()
	require.Contains(t, string(call(t, c, on()).Remark), "no super user")
	require.NoError(t, call(t, c, request(codec.RequestAuthCreateUser, `{"password":"r","userType":"Super"}`, "username", "root")).Err())
	require.NoError(t, call(t, c, on()).Err())
	require.Equal(t, int32(protocol.ResponseNoPermission), call(t, c, request(codec.RequestGetBrokerClusterInfo, "")).Code)
}

// Proves that a name server that requires users and has no super user says so when it starts, and when it makes the first one.
func TestNoSuperUser(t *testing.T) {
	fsys := vfstest.NewHeap()
	on := `innerClientAuthenticationCredentials={"accessKey":"nodes","secretKey":"s3cret"}` + "\nauthenticationEnabled=true"
	var log strings.Builder
	start := func(text string) {
		settings, _, err := load(text)
		require.NoError(t, err)
		n, err := build(t.Context(), Options{Settings: settings, FS: fsys, Logger: slog.New(slog.NewTextHandler(&log, nil))})
		require.NoError(t, err)
		require.NoError(t, n.Shutdown(t.Context()))
	}
	start(on)
	require.Contains(t, log.String(), acl.NoSuper)
	log.Reset()
	first := on + "\n" + `initAuthenticationUser={"username":"root","password":"p"}`
	start(first)
	require.Contains(t, log.String(), "take that key out")
	log.Reset()
	start(first)
	require.NotContains(t, log.String(), "super user")
}

// Proves that a broker whose place another one has taken is told to register again, so that it returns when that one has gone.
func TestDisplacedBrokerIsForgotten(t *testing.T) {
	f := newFixture(t, "", nil)
	call(t, f.dial(), register("a", "first:10911"))
	call(t, f.dial(), register("a", "second:10911"))
	_, known := f.n.routes.DataVersion("a", "first:10911", nil)
	require.False(t, known)
}
