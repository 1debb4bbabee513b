package broker

import (
	"log/slog"
	"os"
	"path"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/auth"
	"rmq/client"
	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/slave"
	"rmq/internal/lab/labtest"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/message"
	"rmq/remoting/protocol"
)

// connectAs is connect for a client that signs.
func connectAs(t *testing.T, b *Broker, user, password string) *peer {
	return connectSideAs(t, b, user, password, nil)
}

// connectSideAs is connectAs for a client that is asked something too.
func connectSideAs(t *testing.T, b *Broker, user, password string, h remoting.Handler) *peer {
	t.Helper()
	cl, err := remoting.NewClient(t.Context(), remoting.ClientOptions{Handler: h, CallTimeout: eventually, DialTimeout: eventually, Credentials: auth.Credentials{AccessKey: user, SecretKey: password}})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, cl.Close()) })
	conn, err := cl.Conn(t.Context(), b.env.Conf().ClientAddr())
	require.NoError(t, err)
	return &peer{t, b, conn}
}

// Proves that a change of users ends the wait of a pop, as it does that of a pull: the next request is checked again.
func TestChangeOfUsersEndsLongPolls(t *testing.T) {
	b := startBroker(t, Options{Settings: settings(t, t.TempDir(), "authenticationEnabled=true", "authorizationEnabled=true",
		`initAuthenticationUser={"username":"root","password":"r"}`)})
	p := connectAs(t, b, "root", "r")
	p.require(p.call(topicRequest("T")), protocol.ResponseSuccess)
	pop := make(chan protocol.ResponseCode, 1)
	require.NoError(t, p.conn.Start(&remoting.Call{Request: popRequest("G", "T", time.Minute, time.Hour), Timeout: eventually, Done: func(c *remoting.Call) {
		defer close(pop)
		if c.Err == nil {
			pop <- protocol.ResponseCode(c.Response.Code)
		}
	}}))
	require.Eventually(t, func() bool { return b.receive.PopHolds.Waiting("T", "G", -1) == 1 }, eventually, time.Millisecond)

	create := withBody(request(codec.RequestAuthCreateUser, "username", "other"), `{"password":"p"}`)
	p.require(p.call(create), protocol.ResponseSuccess)
	require.Equal(t, protocol.ResponsePollingTimeout, <-pop)
}

// Proves that a slave has the users of its master, those from before the master's restart too, that it hands changes on, and that the
// nodes prove to each other who they are where everything has to be signed.
func TestUsersReachSlaves(t *testing.T) {
	dir, port := t.TempDir(), ports(t)
	keys := []string{
		"authenticationEnabled=true", "authorizationEnabled=true", "flushConsumerOffsetInterval=50", "haListenPort=" + strconv.Itoa(port+1),
		`initAuthenticationUser={"username":"root","password":"r"}`, `innerClientAuthenticationCredentials={"accessKey":"node","secretKey":"n"}`,
	}
	o := func() Options {
		return Options{Settings: settings(t, path.Join(dir, "m"), append(keys, "brokerRole=ASYNC_MASTER", "listenPort="+strconv.Itoa(port))...)}
	}
	master, err := New(o())
	require.NoError(t, err)
	require.NoError(t, master.Start(t.Context()))
	create := func(b *Broker, name string) *codec.Command {
		t.Helper()
		rpc, err := remoting.NewClient(t.Context(), remoting.ClientOptions{CallTimeout: eventually, DialTimeout: eventually, Credentials: auth.Credentials{AccessKey: "root", SecretKey: "r"}})
		require.NoError(t, err)
		defer func() { require.NoError(t, rpc.Close()) }()
		resp, err := rpc.Call(t.Context(), "127.0.0.1:"+strconv.Itoa(b.env.Conf().ListenPort), withBody(request(codec.RequestAuthCreateUser, "username", name), `{"password":"p"}`))
		require.NoError(t, err)
		return resp
	}
	require.NoError(t, create(master, "early").Err())
	require.NoError(t, stopBroker(master))
	master = startBroker(t, o())

	keys[3] = "haMasterAddress=127.0.0.1:" + strconv.Itoa(port+1)
	replica := startBroker(t, Options{Settings: settings(t, path.Join(dir, "s"), append(keys, "brokerRole=SLAVE", "brokerId=1")...)})
	same := func() bool { return string(replica.meta.Users.Encode()) == string(master.meta.Users.Encode()) }
	require.Eventually(t, same, eventually, 5*time.Millisecond)
	require.Eventually(t, func() bool { return replica.lead.Role().LeaderAddr != "" }, eventually, 5*time.Millisecond)
	require.NoError(t, create(replica, "late").Err())
	require.Eventually(t, same, eventually, 5*time.Millisecond)
	require.Equal(t, 3, replica.meta.Users.Table().Len())
	require.Error(t, replica.meta.Users.Adopt([]byte(`{"formatVersion":1,"users":[{}]}`)))
	require.Equal(t, 3, replica.meta.Users.Table().Len(), "a table that cannot be read changes nothing")
}

// Proves that a master whose clients need users copies nothing to a node that has not proven itself, though no credentials are configured: the
// log has the passwords in it.
func TestUsersAreNotCopiedToStrangers(t *testing.T) {
	var log labtest.Text
	master := startBroker(t, Options{Settings: settings(t, t.TempDir(), protected...), Logger: slog.New(slog.NewTextHandler(&log, nil))})
	stranger := startBroker(t, Options{Settings: settings(t, t.TempDir(), "brokerRole=SLAVE", "brokerId=1", "haMasterAddress=127.0.0.1:"+strconv.Itoa(master.env.Conf().HAListenPort))})
	require.Eventually(t, func() bool {
		return len(lines(&log, "does not prove that it belongs here")) > 0 || stranger.meta.Users.Table().Len() > 0
	}, eventually, time.Millisecond)
	require.Zero(t, stranger.meta.Users.Table().Len())
}

// protected has the keys of a broker that answers users only.
var protected = []string{"authenticationEnabled=true", "authorizationEnabled=true", `initAuthenticationUser={"username":"root","password":"r"}`}

// Proves that a consumer who loses a right gets nothing more by a pull that waits already, that requests of the lists of exceptions are answered
// to the end, and that only a super user ends access control.
func TestChangedRights(t *testing.T) {
	b := startBroker(t, Options{Settings: settings(t, t.TempDir(), append(protected, "authorizationWhitelist=33")...)})
	root := connectAs(t, b, "root", "r")
	id := root.send("T", 0, "x").GetString("msgId")
	root.dispatched()
	grant := func(resource, actions string) {
		root.ask(withBody(request(codec.RequestAuthUpdateACL, "subject", "User:eve"),
			`{"policies":[{"entries":[{"resource":"`+resource+`","actions":["`+actions+`"],"decision":"Allow"}]}]}`), nil)
	}
	root.ask(withBody(request(codec.RequestAuthCreateUser, "username", "eve"), `{"password":"e"}`), nil)
	grant("Group:G", "Sub")
	grant("Cluster:*", "Update")
	eve := connectAs(t, b, "eve", "e")
	pos, err := message.ParseID(id)
	require.NoError(t, err)
	eve.ask(request(codec.RequestViewMessageByID, "offset", strconv.FormatInt(pos.Pos, 10)), nil)
	require.Contains(t, eve.refused(withBody(request(codec.RequestUpdateBrokerConfig), "authorizationEnabled=false"), protocol.ResponseNoPermission), "only a super user")

	grant("Topic:T", "Sub")
	require.Len(t, eve.pull("G", "T", 0, 0, "*", 0).bodies(), 1)
	answer := make(chan *codec.Command, 1)
	go func() {
		resp, err := eve.conn.Call(t.Context(), pullRequest("G", "T", 0, 1, "*", eventually))
		if err == nil {
			answer <- resp
		}
		close(answer)
	}()
	require.Eventually(t, func() bool { return b.heldPulls() == 1 }, eventually, time.Millisecond)
	root.ask(request(codec.RequestAuthDeleteACL, "subject", "User:eve", "resource", "Topic:T"), nil)
	select {
	case resp := <-answer:
		require.NotNil(t, resp)
		eve.require(resp, protocol.ResponsePullNotFound)
	case <-time.After(eventually):
		require.Fail(t, "the pull waits on")
	}
	eve.refused(pullRequest("G", "T", 0, 1, "*", 0), protocol.ResponseNoPermission)
}

// Proves that a user who calls himself a producer of the group of another does not get his transactional messages with the question for their
// outcome, and has none of them checked again.
func TestTransactionsAreNotShownToOthers(t *testing.T) {
	b := startBroker(t, Options{Settings: settings(t, t.TempDir(), append(protected, "transactionTimeOut=50", "transactionCheckInterval=20", "transactionCheckMax=4")...)})
	root := connectAs(t, b, "root", "r")
	sides := map[string]*consumerSide{"shop": {}, "eve": {}}
	peers := map[string]*peer{}
	for name, side := range sides {
		own := "T"
		if name == "eve" {
			own = "Own"
		}
		root.ask(withBody(request(codec.RequestAuthCreateUser, "username", name), `{"password":"p"}`), nil)
		root.ask(withBody(request(codec.RequestAuthCreateACL, "subject", "User:"+name), `{"policies":[{"entries":[{"resource":"Topic:`+own+`","actions":["All"],"decision":"Allow"}]}]}`), nil)
		peers[name] = connectSideAs(t, b, name, "p", side)
		peers[name].beat(name, "")
	}
	sent := peers["shop"].call(half("T", "secret"))
	peers["shop"].require(sent, protocol.ResponseSuccess)
	require.Eventually(t, func() bool { _, high, _ := b.store.QueueRange(names.TopicTransMaxTime, 0); return high == 1 }, eventually, time.Millisecond)
	require.Eventually(t, func() bool { return len(sides["shop"].of(codec.RequestCheckTransactionState)) == 4 }, eventually, time.Millisecond)
	require.Empty(t, sides["eve"].of(codec.RequestCheckTransactionState))

	given := root.pull("G", names.TopicTransMaxTime, 0, 0, "*", 0).records[0]
	again := func(topic string) *codec.Command {
		return request(codec.RequestResumeCheckHalfMessage, "topic", topic, "msgId", given.ID().String())
	}
	peers["eve"].refused(again("Own"), protocol.ResponseNoPermission)

	// A tool names the topic when it has no right to the cluster. Without a name server it uses the address in the id.
	tool, err := client.New(client.Options{
		NameServers: b.env.Conf().ClientAddr(),
		Credentials: auth.Credentials{AccessKey: "shop", SecretKey: "p"},
	})
	require.NoError(t, err)
	defer func() { require.NoError(t, tool.Close(t.Context())) }()
	require.NoError(t, tool.Admin().ResumeTransaction(t.Context(), given.ID().String()))
}

// Proves that the first user of the configuration is made in a group whose log has a table without one, as after all its nodes ran
// without access control.
func TestFirstUserOfGroup(t *testing.T) {
	t.Parallel()
	dir, peers := t.TempDir(), "dLegerPeers=n0-127.0.0.1:"+strconv.Itoa(ports(t))
	start := func(more ...string) *Broker {
		b, err := New(Options{Settings: settings(t, dir, append(more, "enableDLegerCommitLog=true", "dLegerGroup=g", "dLegerSelfId=n0", peers)...)})
		require.NoError(t, err)
		require.NoError(t, b.Start(t.Context()))
		require.Eventually(t, b.lead.Leads, eventually, time.Millisecond)
		return b
	}
	b := start()
	require.NoError(t, b.meta.Users.Change(func(t *acl.Table) (*acl.Table, error) { return t.DeleteUser("nobody") }))
	require.NoError(t, stopBroker(b))
	b = start(append(protected, `innerClientAuthenticationCredentials={"accessKey":"node","secretKey":"n"}`)...)
	require.True(t, b.meta.Users.Table().HasSuper())
	connectAs(t, b, "root", "r").ask(request(codec.RequestGetBrokerConfig), nil)
	info, err := os.Stat(path.Join(dir, "raft-n0"))
	require.NoError(t, err)
	require.Equal(t, os.FileMode(0o700), info.Mode().Perm(), "the log has the passwords in it")
	require.NoError(t, stopBroker(b))
}

// Proves that slaves of Apache 4, which sign nothing, get the tables of a protected master from where haStockPeers admits them, and nothing else.
func TestStockSlavesOfProtectedMaster(t *testing.T) {
	b := startBroker(t, Options{Settings: settings(t, t.TempDir(), append(protected, "haStockPeers=192.0.2.7")...)})
	replica := connectFrom(t, b, "192.0.2.7")
	for _, table := range slave.SlaveTables {
		replica.ask(request(table.Code), nil)
		connectFrom(t, b, "192.0.2.8").refused(request(table.Code), protocol.ResponseNoPermission)
	}
	replica.refused(request(codec.RequestGetBrokerConfig), protocol.ResponseNoPermission)
}

// Proves that a producer with no more rights than it needs ends its transactions by way of any member of a group, also right after the leader has
// acknowledged the message, which that member gets a moment later.
func TestTransactionsOfUsersInGroups(t *testing.T) {
	t.Parallel()
	dir, peers := t.TempDir(), ""
	for i := range 3 {
		peers += ";n" + strconv.Itoa(i) + "-127.0.0.1:" + strconv.Itoa(ports(t))
	}
	nodes := make([]*Broker, 3)
	for i := range nodes {
		id := "n" + strconv.Itoa(i)
		nodes[i] = startBroker(t, Options{Settings: settings(t, path.Join(dir, id), append(protected, `innerClientAuthenticationCredentials={"accessKey":"node","secretKey":"n"}`,
			"raftHeartbeatTimeout=2000", "enableDLegerCommitLog=true", "dLegerGroup=g", "dLegerSelfId="+id, "dLegerPeers="+peers[1:])...)})
	}
	var leader, follower *Broker
	require.Eventually(t, func() bool {
		leader, follower = nil, nil
		for _, b := range nodes {
			if b.lead.Leads() {
				leader = b
			} else if b.lead.Follows() {
				follower = b
			}
		}
		return leader != nil && follower != nil
	}, eventually, time.Millisecond)
	root := connectAs(t, leader, "root", "r")
	root.ask(withBody(request(codec.RequestAuthCreateUser, "username", "eve"), `{"password":"e"}`), nil)
	root.ask(withBody(request(codec.RequestAuthCreateACL, "subject", "User:eve"), `{"policies":[{"entries":[{"resource":"Topic:T","actions":["Pub"],"decision":"Allow"}]}]}`), nil)
	require.Eventually(t, func() bool { return len(follower.meta.Users.Table().ListACLs("", "")) == 1 }, eventually, time.Millisecond)
	eve := connectAs(t, follower, "eve", "e")
	// A new replica rejects all clients until it has compared its users and access settings with its leader's. That comes after the users.
	until(t, "the follower admits clients", func() bool {
		remark := string(eve.call(half("T", "x")).Remark)
		return !strings.Contains(remark, "has just started") && !strings.Contains(remark, "lacks a change of users")
	})
	for range 3 {
		sent := eve.call(half("T", "x"))
		eve.require(sent, protocol.ResponseSuccess)
		eve.ask(with(ended(t, sent, message.FlagCommit), "topic", names.TopicTransHalf), nil) // as Java 5.x answers a check
	}
}
