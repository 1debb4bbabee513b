package broker

import (
	"context"
	"log/slog"
	"net"
	"path"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/auth"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/lab/labtest"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
	"rmq/replication"
)

// connectFrom is connect for a client at another address.
func connectFrom(t *testing.T, b *Broker, addr string) *peer {
	here, there := net.Pipe()
	require.NoError(t, b.mux.Server.ServeConn(&labtest.ConnFrom{Conn: there, Host: addr}, rpc.ListenerMain))
	cl, err := remoting.NewClient(context.Background(), remoting.ClientOptions{CallTimeout: eventually, DialTimeout: eventually})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, cl.Close()) })
	c, err := cl.Attach(here)
	require.NoError(t, err)
	return &peer{t, b, c}
}

// Proves that a broker without users changes nothing that a tool on another host asks for, and tells it what to do, while
// producers, consumers and questions are answered as ever; and that anonymousAdminFrom opens it, without a restart.
func TestStrangersChangeNothing(t *testing.T) {
	b, at := startSmall(t)
	at.send("T", 0, "x")
	changes := []*codec.Command{
		request(codec.RequestUpdateAndCreateTopic, "topic", "U", "defaultTopic", "TBW102", "readQueueNums", "1", "writeQueueNums", "1",
			"perm", "6", "topicFilterType", "SINGLE_TAG", "topicSysFlag", "0", "order", "false"),
		request(codec.RequestDeleteTopicInBroker, "topic", "T"),
		request(codec.RequestDeleteSubscriptionGroup, "groupName", "G"),
		withBody(request(codec.RequestUpdateBrokerConfig), "brokerPermission=4"),
		withBody(request(codec.RequestUpdateBrokerConfig), "anonymousAdminFrom=*"),
		withBody(request(codec.RequestUpdateAndCreateSubscriptionGroup), `{"groupName":"G2"}`),
		request(codec.RequestInvokeBrokerToResetOffset, "topic", "T", "group", "G", "timestamp", "0", "isForce", "true"),
		request(codec.RequestDeleteExpiredCommitLog), request(codec.RequestCleanUnusedTopic),
		withBody(request(codec.RequestAuthCreateUser, "username", "mallory"), `{"username":"mallory","password":"x","userType":"Super"}`),
	}
	far := connectFrom(t, b, "192.0.2.7")
	for _, req := range changes {
		require.Contains(t, far.refused(req, protocol.ResponseNoPermission), "anonymousAdminFrom=192.0.2.7")
	}
	require.NotNil(t, b.meta.Topics.Get("T"))
	require.Equal(t, 6, b.env.Conf().BrokerPermission)
	require.EqualValues(t, len(changes), b.denied.Load())

	far.send("New", 0, "made by its first message")
	far.beat("client", "G", "T")
	far.dispatched()
	require.Len(t, far.pull("G", "T", 0, 0, "*", 0).bodies(), 1)
	far.ask(request(codec.RequestUpdateConsumerOffset, "consumerGroup", "G", "topic", "T", "queueId", "0", "commitOffset", "1"), nil)
	far.ask(withBody(request(codec.RequestLockBatchMQ), `{"consumerGroup":"G","clientId":"client","mqSet":[{"topic":"T","brokerName":"broker-a","queueId":0}]}`), nil)
	far.ask(request(codec.RequestGetMaxOffset, "topic", "T", "queueId", "0"), nil)
	far.ask(request(codec.RequestGetBrokerConfig), nil)

	at.ask(withBody(request(codec.RequestUpdateBrokerConfig), "anonymousAdminFrom=192.0.2.0/24;2001:db8::1"), nil)
	far.ask(changes[0], nil)
	connectFrom(t, b, "2001:db8::1").ask(changes[1], nil)
	connectFrom(t, b, "198.51.100.1").refused(changes[0], protocol.ResponseNoPermission)
}

// Proves that the node secret lets a tool on another host make changes while there are no users, and another secret does not.
func TestNodeSecretChanges(t *testing.T) {
	b, _ := startSmall(t, `innerClientAuthenticationCredentials={"accessKey":"node","secretKey":"right"}`)
	change := func(secret string) *codec.Command {
		req := withBody(request(codec.RequestUpdateAndCreateSubscriptionGroup), `{"groupName":"G"}`)
		acl.NewSigner(auth.Credentials{AccessKey: "node", SecretKey: secret}).Sign(req)
		return req
	}
	far := connectFrom(t, b, "192.0.2.7")
	far.refused(change("wrong"), protocol.ResponseNoPermission)
	far.ask(change("right"), nil)
}

// farListener makes the connections of a port come from another host.
type farListener struct {
	net.Listener
	host string
}

func (l farListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &labtest.ConnFrom{Conn: c, Host: l.host}, nil
}

const masterHost, slaveHost = "203.0.113.1", "203.0.113.2"

// startFar starts a broker at a host, whose TCP connections all come from the host other.
func startFar(t *testing.T, host, other string, more ...string) (*Broker, *labtest.Text) {
	log := &labtest.Text{}
	return startBroker(t, Options{
		Settings: settings(t, path.Join(t.TempDir(), host), append(more, "brokerIP1="+host)...),
		Logger:   slog.New(slog.NewTextHandler(log, nil)),
		Listen: func(_ context.Context, addr string) (net.Listener, error) {
			l, err := net.Listen("tcp", addr)
			return farListener{l, other}, err
		},
		Dial: func(_ context.Context, addr string) (net.Conn, error) {
			_, port, _ := net.SplitHostPort(addr)
			c, err := net.Dial("tcp", net.JoinHostPort("127.0.0.1", port))
			if err != nil {
				return nil, err
			}
			return &labtest.ConnFrom{Conn: c, Host: other}, nil
		},
	}), log
}

func startFarSlave(t *testing.T, master *Broker, more ...string) (*Broker, *labtest.Text) {
	ha := net.JoinHostPort(masterHost, strconv.Itoa(master.env.Conf().HAListenPort))
	return startFar(t, slaveHost, masterHost, append(more, "brokerRole=SLAVE", "brokerId=1", "haMasterAddress="+ha)...)
}

func createUser(name string) *codec.Command {
	return withBody(request(codec.RequestAuthCreateUser, "username", name), `{"password":"secret","userType":"Super"}`)
}

// Proves that attaching as a slave makes a host no administrator, directly or through a relay, while the master's host
// still manages both nodes. A slave that has proven the credentials counts as before.
func TestSlaveIsNoAdmin(t *testing.T) {
	t.Parallel()
	deleteT := func() *codec.Command { return request(codec.RequestDeleteTopicInBroker, "topic", "T") }
	startPair := func(more ...string) (master, slave *Broker) {
		master, _ = startFar(t, masterHost, slaveHost, more...)
		slave, _ = startFarSlave(t, master, more...)
		connectFrom(t, master, "127.0.0.1").send("T", 0, "x")
		require.Eventually(t, func() bool { return slave.meta.Topics.Get("T") != nil && slave.lead.Follows() }, eventually, time.Millisecond)
		return master, slave
	}

	master, slave := startPair()
	connectFrom(t, master, slaveHost).refused(deleteT(), protocol.ResponseNoPermission)
	require.Contains(t, connectFrom(t, slave, "127.0.0.1").refused(deleteT(), protocol.ResponseNoPermission), "make the change there")
	connectFrom(t, slave, "127.0.0.1").refused(createUser("mallory"), protocol.ResponseNoPermission)
	require.NotNil(t, master.meta.Topics.Get("T"))

	fromMaster := connectFrom(t, slave, masterHost)
	connectFrom(t, master, "127.0.0.1").ask(createUser("admin"), nil)
	require.Eventually(t, func() bool { return slave.meta.Users.Table().Len() == 1 }, eventually, time.Millisecond)
	fromMaster.ask(createUser("admin"), nil)
	fromMaster.refused(createUser("only-here"), protocol.ResponseNoPermission)
	require.Equal(t, 1, master.meta.Users.Table().Len())
	promote := request(codec.RequestPromoteReplica, "acceptLoss", "true")
	require.Contains(t, fromMaster.refused(promote, protocol.ResponseSystemError), "is running")
	transfer := request(codec.RequestTransferLeader, "peer", "")
	connectFrom(t, master, slaveHost).refused(transfer, protocol.ResponseNoPermission)
	connectFrom(t, master, "127.0.0.1").ask(transfer, nil)
	require.Eventually(t, master.lead.Follows, eventually, time.Millisecond)

	master, _ = startPair(`innerClientAuthenticationCredentials={"accessKey":"nodes","secretKey":"s3cret"}`)
	connectFrom(t, master, slaveHost).ask(deleteT(), nil)
}

// Proves that a broker which has users, and does not require them yet, gives its log to no new slave.
func TestUsersKeepNewSlavesOut(t *testing.T) {
	t.Parallel()
	master, _ := startFar(t, masterHost, slaveHost)
	connectFrom(t, master, "127.0.0.1").ask(createUser("admin"), nil)
	slave, log := startFarSlave(t, master)
	require.Eventually(t, func() bool { return len(lines(log, "haStockPeers")) > 0 }, eventually, time.Millisecond)
	require.Zero(t, slave.store.Max())
}

// Proves that a broker without a written role does not follow a promoted slave whose host may not change it, and one with a role does.
func TestPromotedStranger(t *testing.T) {
	t.Parallel()
	for role, follows := range map[string]bool{"brokerId=0": false, "brokerRole=ASYNC_MASTER": true, "anonymousAdminFrom=" + slaveHost: true} {
		keys := []string{role, "storePathRootDir=" + t.TempDir(), "listenPort=" + strconv.Itoa(ports(t))}
		master, _ := startFar(t, masterHost, slaveHost, keys...)
		slave, _ := startFarSlave(t, master)
		connectFrom(t, master, "127.0.0.1").send("T", 0, "x")
		until(t, "the slave has all", func() bool { return slave.store.Max() == master.store.Max() })
		require.NoError(t, stopBroker(master))
		connectFrom(t, slave, "127.0.0.1").ask(request(codec.RequestPromoteReplica, "acceptLoss", "true"), nil)

		master, _ = startFar(t, masterHost, slaveHost, keys...)
		until(t, role, func() bool {
			st := master.Replication()
			return follows && st.Role == replication.Follower || !follows && strings.Contains(st.Why, "may not replace this one")
		})
	}
}
