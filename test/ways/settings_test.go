package ways

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rmq/auth"
	"rmq/broker"
	"rmq/client"
	"rmq/internal/certs/certtest"
	"rmq/internal/lab/labtest"
	"rmq/message"
	"rmq/proxy"
	"rmq/remoting/protocol"
	"rmq/test/local"
)

// setting is a kind of cluster.
type setting struct {
	name      string
	namespace string
	tls       bool // enforced, with a certificate of its own
	users     bool // the application is a user who may only send and consume
	forwarder bool // clients reach the nodes through mapped ports
	follower  bool // broker-a is a raft group, and clients call a follower
	second    bool // topics are at broker-b as well
	elsewhere bool // topics are only at broker-b; gRPC clients call broker-a
	bucket    bool // messages leave the disk before they are received
}

// The last two settings pair each of the others but the bucket with all.
var settings = []setting{
	{name: "plain"},
	{name: "namespace", namespace: "shop"},
	{name: "TLS", tls: true},
	{name: "users", users: true},
	{name: "forwarder", forwarder: true},
	{name: "follower", follower: true},
	{name: "two brokers", second: true},
	{name: "other broker", second: true, elsewhere: true},
	{name: "bucket", bucket: true},
	{name: "all", namespace: "shop", tls: true, users: true, forwarder: true, follower: true, second: true},
	{name: "all at other broker", namespace: "shop", tls: true, users: true, forwarder: true, follower: true, second: true, elsewhere: true},
}

var (
	root = auth.Credentials{AccessKey: "root", SecretKey: "secret-1"}
	app  = auth.Credentials{AccessKey: "app", SecretKey: "secret-2"}
)

// cluster is a running setting.
type cluster struct {
	setting
	admin   *client.Admin
	app     *client.Client
	holders []*named // the brokers that get topics
	grpc    string   // the endpoint of gRPC clients

	padded   sync.Once    // creates the topic of evict
	evicting sync.RWMutex // evict shares it; the writer keeps its messages on the disk
}

// named is a broker with all its nodes.
type named struct {
	name   string
	leader string // the address for clients
	entry  string // that of the node which gets the sends
	grpc   string // and the gRPC address of that node
	nodes  []*broker.Broker
}

// stored returns the name of a topic or group at the brokers.
func (c *cluster) stored(name string) string {
	if c.namespace == "" {
		return name
	}
	if group, ok := strings.CutPrefix(name, message.DLQPrefix); ok {
		return message.DLQPrefix + c.stored(group)
	}
	return c.namespace + "%" + name
}

// allHave reports whether every node that is to have a topic has it.
func (c *cluster) allHave(topic string) bool {
	return !slices.ContainsFunc(c.holders, func(b *named) bool {
		return slices.ContainsFunc(b.nodes, func(n *broker.Broker) bool { return n.Topics.Get(topic) == nil })
	})
}

func (s setting) start(t *testing.T) *cluster {
	log := slog.New(slog.DiscardHandler)
	if testing.Verbose() {
		log = slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
	}
	keys := map[string]string{}
	options := client.Options{Timeout: patience}
	if s.tls {
		keys["tls.server.mode"] = "enforcing"
		keys["tls.server.certPath"], keys["tls.server.keyPath"] = certtest.NewCA(t).Issue(t, "node", time.Hour)
		options.TLS = &tls.Config{InsecureSkipVerify: true}
	}
	if s.users {
		keys["innerClientAuthenticationCredentials"] = `{"accessKey":"node","secretKey":"secret-3"}`
	}
	ns, err := local.Namesrv(t.TempDir(), keys, log)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, local.Stop(ns.Shutdown)) })
	options.NameServers = ns.Addr().String()

	maps.Copy(keys, map[string]string{
		"namesrvAddr": options.NameServers, "mappedFileSizeCommitLog": "4M", "maxHashSlotNum": "1000", "maxIndexNum": "4000",
		"messageDelayLevel": "1s", "autoCreateTopicEnable": "false",
	})
	if s.bucket {
		maps.Copy(keys, map[string]string{
			"tieredStoreFilePath": t.TempDir(), "tieredStoreGroupCommitSize": "32768", "tieredStoreGroupCommitTimeout": "50",
			"mappedFileSizeCommitLog": "65536", "maxMessageSize": "16384", "fileReservedSize": "1", "cleanResourceInterval": "10",
			"deleteCommitLogFilesInterval": "1", "flushConsumerOffsetInterval": "50", "flushIntervalCommitLog": "10",
		})
	}
	if s.users {
		keys["authenticationEnabled"] = "true"
		keys["authorizationEnabled"] = "true"
		keys["initAuthenticationUser"] = fmt.Sprintf(`{"username":%q,"password":%q}`, root.AccessKey, root.SecretKey)
	}

	a := s.startBroker(t, "broker-a", s.follower, keys, log)
	c := &cluster{setting: s, holders: []*named{a}, grpc: a.grpc}
	if s.second {
		c.holders = append(c.holders, s.startBroker(t, "broker-b", false, keys, log))
	}
	connect := func(who auth.Credentials) *client.Client {
		if s.users {
			options.Credentials = who
		}
		cl, err := client.New(options)
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, local.Stop(cl.Close)) })
		return cl
	}
	c.admin = connect(root).Admin()
	c.app = connect(app)
	labtest.Eventually(t, patience, "all brokers are registered", func() bool {
		masters, err := c.admin.Masters(t.Context(), "DefaultCluster")
		return err == nil && len(masters) == len(c.holders)
	})
	if s.elsewhere {
		c.holders = c.holders[1:]
	}
	return c
}

// startBroker starts one node, or a raft group of three.
func (s setting) startBroker(t *testing.T, name string, group bool, shared map[string]string, log *slog.Logger) *named {
	ports := make([]int, 1)
	if group {
		ports = make([]int, 3)
	}
	var peers []string
	for i := range ports {
		var err error
		ports[i], err = local.Port()
		require.NoError(t, err)
		peers = append(peers, fmt.Sprintf("n%d-127.0.0.1:%d", i, ports[i]-1))
	}

	// As with docker -p, a node behind a forwarder announces an address at which it does not listen.
	host := "127.0.0.1"
	if s.forwarder {
		host = "127.0.0.2"
	}
	b := &named{name: name}
	dir := t.TempDir()

	// The nodes stop together. The last of a group would otherwise wait in vain for a majority.
	var stops []func()
	t.Cleanup(func() {
		var stopping sync.WaitGroup
		for _, stop := range stops {
			stopping.Go(stop)
		}
		stopping.Wait()
	})
	for i, port := range ports {
		keys := maps.Clone(shared)
		maps.Copy(keys, map[string]string{"brokerName": name, "brokerIP1": host, "grpcServerPort": strconv.Itoa(port + 1)})
		if group {
			maps.Copy(keys, map[string]string{
				"enableDLegerCommitLog": "true", "dLegerGroup": name, "dLegerSelfId": fmt.Sprint("n", i), "dLegerPeers": strings.Join(peers, ";"),
				"raftHeartbeatTimeout": "2000", // no election on a busy machine
			})
		}
		if s.forwarder {
			forward(t, fmt.Sprint(host, ":", port), fmt.Sprint("127.0.0.1:", port))
		}
		node, err := local.Broker(filepath.Join(dir, strconv.Itoa(i)), port, keys, broker.Options{Logger: log})
		require.NoError(t, err)
		server, err := proxy.Start(t.Context(), node, log)
		require.NoError(t, err)
		stops = append(stops, func() {
			assert.NoError(t, server.Shutdown())
			assert.NoError(t, local.Stop(node.Shutdown))
		})
		b.nodes = append(b.nodes, node)
	}

	leader := -1
	labtest.Eventually(t, patience, "a node leads", func() bool {
		leader = slices.IndexFunc(b.nodes, (*broker.Broker).Leads)
		return leader >= 0
	})
	entry := (leader + 1) % len(ports)
	b.leader = fmt.Sprint(host, ":", ports[leader])
	b.entry = fmt.Sprint(host, ":", ports[entry])
	b.grpc = fmt.Sprint("127.0.0.1:", ports[entry]+1)
	if s.forwarder {
		b.grpc = forward(t, "127.0.0.1:0", b.grpc)
	}
	if s.users {
		addUser(t, b.nodes[leader], b.nodes[entry])
	}
	return b
}

// addUser lets the application send and consume, and waits until the node that it calls has the user.
func addUser(t *testing.T, leader, entry *broker.Broker) {
	policy := protocol.PolicyInfo{}
	for _, resource := range []string{"Topic:*", "Group:*"} {
		policy.Entries = append(policy.Entries, protocol.PolicyEntryInfo{Resource: resource, Actions: []string{"Pub", "Sub"}, Decision: "Allow"})
	}
	add := func(table *auth.Table) (*auth.Table, error) {
		if _, ok := table.User(app.AccessKey); ok {
			return table, nil
		}
		table, err := table.CreateUser(protocol.UserInfo{Username: app.AccessKey, Password: app.SecretKey})
		if err != nil {
			return nil, err
		}
		return table.PutACL(protocol.ACLInfo{Subject: "User:" + app.AccessKey, Policies: []protocol.PolicyInfo{policy}})
	}
	labtest.Eventually(t, patience, "the user is there", func() bool {
		err := leader.Users.Change(add)
		_, ok := entry.Users.Table().User(app.AccessKey)
		return err == nil && ok
	})
}

// forward passes the connections to an address on to another, and returns the first.
func forward(t *testing.T, from, to string) string {
	l, err := net.Listen("tcp", from)
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	var copying sync.WaitGroup
	t.Cleanup(func() {
		require.NoError(t, l.Close())
		cancel()
		copying.Wait()
	})

	pass := func(dst, src net.Conn) {
		stop := context.AfterFunc(ctx, func() { _ = src.Close() })
		defer stop()
		_, _ = io.Copy(dst, src) // either side may hang up
		_ = dst.Close()
	}
	copying.Go(func() {
		for {
			near, err := l.Accept()
			if err != nil {
				return
			}
			far, err := net.Dial("tcp", to)
			if err != nil {
				_ = near.Close()
				continue
			}
			copying.Go(func() { pass(far, near) })
			copying.Go(func() { pass(near, far) })
		}
	})
	return l.Addr().String()
}
