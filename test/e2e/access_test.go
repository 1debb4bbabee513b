package e2e

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/auth"
	"rmq/client"
	"rmq/internal/broker"
	"rmq/internal/front/console"
	"rmq/internal/lab/labtest"
	"rmq/internal/lab/sim"
	"rmq/internal/namesrv"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/message"
	"rmq/remoting/protocol"
	"rmq/test/internal/access"
)

// Proves for every request that a broker or a name server answers who may send it: strangers, users with and without the right, a super user, nodes.
func TestAccess(t *testing.T) {
	c := startClusterWith(t, access.Keys(), "broker-a")
	addr := c.brokers["broker-a"].Addr
	access.Matrix(t, addr, "DefaultCluster", broker.Rights())
	access.Matrix(t, c.NameServer, "*", namesrv.Rights())
}

// Proves that users outlive the broker, in a file that other users of the machine cannot read.
func TestUsersAreStored(t *testing.T) {
	c := startClusterWith(t, access.Keys(), "broker-a")
	ask := func(code codec.RequestCode, name, body string) *codec.Command {
		t.Helper()
		rpc, err := remoting.NewClient(t.Context(), remoting.ClientOptions{Credentials: access.Root, CallTimeout: patience, DialTimeout: patience})
		require.NoError(t, err)
		defer func() { require.NoError(t, rpc.Close()) }()
		req := codec.NewRequest(code)
		req.Add("username", name)
		req.Body = []byte(body)
		resp, err := rpc.Call(t.Context(), c.brokers["broker-a"].Addr, req)
		require.NoError(t, err)
		require.NoError(t, resp.Err())
		return resp
	}
	ask(codec.RequestAuthCreateUser, "alice", `{"password":"a secret"}`)
	require.NoError(t, c.brokers["broker-a"].Stop())
	files, err := filepath.Glob(filepath.Join(c.brokers["broker-a"].Store, "config", "users.json*"))
	require.NoError(t, err)
	require.NotEmpty(t, files)
	for _, name := range files {
		info, err := os.Stat(name)
		require.NoError(t, err)
		require.Equal(t, os.FileMode(0o600), info.Mode(), name)
	}
	require.NoError(t, c.brokers["broker-a"].Launch(t.Context()))
	require.JSONEq(t, `{"username":"alice","userType":"Normal","userStatus":"enable"}`, string(ask(codec.RequestAuthGetUser, "alice", "").Body))
	require.Contains(t, string(ask(codec.RequestAuthListUser, "", "").Body), `"root"`)
}

// Proves that access control begins while a broker runs, and not before somebody could make users; and that a message which a user may
// not read is reached by no request that names it by its position in the log.
func TestAccessBeginsLater(t *testing.T) {
	c := startClusterWith(t, map[string]string{"innerClientAuthenticationCredentials": access.Keys()["innerClientAuthenticationCredentials"]}, "broker-a")
	b := c.brokers["broker-a"]
	ask := func(keys auth.Credentials, code codec.RequestCode, body string, fields ...string) *codec.Command {
		t.Helper()
		rpc, err := remoting.NewClient(t.Context(), remoting.ClientOptions{Credentials: keys, CallTimeout: patience, DialTimeout: patience})
		require.NoError(t, err)
		defer func() { require.NoError(t, rpc.Close()) }()
		req := codec.NewRequest(code)
		for i := 0; i < len(fields); i += 2 {
			req.Add(fields[i], fields[i+1])
		}
		req.Body = []byte(body)
		resp, err := rpc.Call(t.Context(), b.Addr, req)
		require.NoError(t, err)
		return resp
	}
	p, err := c.Client().NewProducer(client.ProducerOptions{Group: "P", Timeout: patience})
	require.NoError(t, err)
	var sent *client.SendResult
	labtest.Eventually(t, patience, "the broker is registered and takes the message", func() bool {
		sent, err = p.Send(t.Context(), &client.Message{Topic: "Secrets", Body: []byte("s3cret")})
		return err == nil
	})
	id, err := message.ParseID(sent.OffsetID)
	require.NoError(t, err)

	nobody := auth.Credentials{}
	on := "authenticationEnabled=true\nauthorizationEnabled=true"
	require.Contains(t, string(ask(nobody, codec.RequestUpdateBrokerConfig, on).Remark), "no super user")
	require.NoError(t, ask(nobody, codec.RequestAuthCreateUser, `{"password":"root-secret","userType":"Super"}`, "username", "root").Err())
	require.NoError(t, ask(nobody, codec.RequestUpdateBrokerConfig, on).Err())
	require.EqualValues(t, protocol.ResponseNoPermission, ask(nobody, codec.RequestGetBrokerConfig, "").Code)
	config := ask(access.Root, codec.RequestGetBrokerConfig, "")
	require.Contains(t, string(config.Body), "innerClientAuthenticationCredentials=******")
	require.NotContains(t, string(config.Body), access.Node.SecretKey)

	eve := auth.Credentials{AccessKey: "eve", SecretKey: "eve-secret"}
	require.NoError(t, ask(access.Root, codec.RequestAuthCreateUser, `{"password":"eve-secret"}`, "username", "eve").Err())
	require.NoError(t, ask(access.Root, codec.RequestAuthCreateACL,
		`{"policies":[{"entries":[{"resource":"Group:eve","actions":["All"],"decision":"Allow"},{"resource":"Topic:Own","actions":["All"],"decision":"Allow"}]}]}`, "subject", "User:eve").Err())
	at := strconv.FormatInt(id.Pos, 10)
	for _, who := range []struct {
		keys auth.Credentials
		want protocol.ResponseCode
	}{{eve, protocol.ResponseNoPermission}, {access.Root, protocol.ResponseSuccess}} {
		require.Equal(t, int32(who.want), ask(who.keys, codec.RequestViewMessageByID, "", "offset", at, "topic", "Own").Code)
		require.Equal(t, int32(who.want), ask(who.keys, codec.RequestConsumerSendMsgBack, "", "offset", at, "group", "eve", "delayLevel", "0", "originTopic", "Own").Code)
	}
	require.Contains(t, string(ask(eve, codec.RequestAuthUpdateUser, `{"userType":"Super"}`, "username", "eve").Remark), "access denied")
}

// Proves that a console shows a protected cluster to those who know its password, and nothing of it where it needs none.
func TestConsoleOfProtectedCluster(t *testing.T) {
	c := startClusterWith(t, access.Keys(), "broker-a")
	passwords := filepath.Join(t.TempDir(), "passwords")
	require.NoError(t, os.WriteFile(passwords, []byte("ann:long enough\n"), 0o600))
	for file, want := range map[string]string{passwords: "broker-a", "": "Log in"} {
		con, err := console.New(console.Options{NameServers: []string{c.NameServer}, PasswordFile: file, Credentials: access.Node, Logger: c.log})
		require.NoError(t, err)
		s := httptest.NewServer(con)
		labtest.Eventually(t, patience, want, func() bool {
			req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, s.URL, nil)
			require.NoError(t, err)
			if file != "" {
				req.SetBasicAuth("ann", "long enough")
			}
			resp, err := s.Client().Do(req)
			require.NoError(t, err)
			defer resp.Body.Close()
			page, err := io.ReadAll(resp.Body)
			require.NoError(t, err)
			return strings.Contains(string(page), want)
		})
		s.Close()
		require.NoError(t, sim.End(con.Close))
	}
}
