package ways

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/auth"
	"rmq/client"
	"rmq/internal/broker"
	"rmq/internal/front/proxy"
	"rmq/internal/lab/labtest"
	"rmq/internal/lab/sim"
	"rmq/internal/server/certs/certtest"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/replication/modes"
)

// setting is a kind of cluster.
type setting struct {
	name      string
	namespace string
	mode      string // of broker-a; clients call a follower if that forwards requests
	tls       bool   // enforced, with a certificate of its own
	users     bool   // the application is a user who may only send and consume
	forwarder bool   // clients reach the nodes through mapped ports
	second    bool   // topics are at broker-b as well
	elsewhere bool   // topics are only at broker-b; gRPC clients call broker-a
	bucket    bool   // messages leave the disk before they are received
	often     bool   // it runs in the first tier too
}

// The last two settings pair each of the others but the bucket with all.
var settings = []setting{
	{name: "plain", often: true, mode: modes.None},
	{name: "namespace", namespace: "shop"},
	{name: "TLS", tls: true},
	{name: "users", users: true},
	{name: "forwarder", forwarder: true},
	{name: "follower", mode: modes.Raft},
	{name: "two brokers", second: true},
	{name: "other broker", second: true, elsewhere: true},
	{name: "bucket", often: true, bucket: true},
	{name: "all", namespace: "shop", tls: true, users: true, forwarder: true, mode: modes.Raft, second: true},
	{name: "all at other broker", often: true, namespace: "shop", tls: true, users: true, forwarder: true, mode: modes.Raft, second: true, elsewhere: true},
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

	padded sync.Once // creates the topic of evict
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
		return slices.ContainsFunc(b.nodes, func(n *broker.Broker) bool { return n.Metadata().Topics.Get(topic) == nil })
	})
}

func (s setting) start(t *testing.T) *cluster {
	keys := sim.Conf{}
	options := client.Options{Timeout: patience}
	if s.tls {
		keys["tls.server.mode"] = "enforcing"
		keys["tls.server.certPath"], keys["tls.server.keyPath"] = certtest.NewCA(t).Issue(t, "node", time.Hour)
		options.TLS = &tls.Config{InsecureSkipVerify: true}
	}
	if s.users {
		keys["innerClientAuthenticationCredentials"] = `{"accessKey":"node","secretKey":"secret-3"}`
	}
	options.NameServers = sim.StartNameServer(t, keys).Addr

	keys.Set("messageDelayLevel=1s", "autoCreateTopicEnable=false")
	if s.forwarder {
		keys["brokerIP1"] = "127.0.0.2" // as with docker -p, a node announces an address at which it does not listen
	}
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

	a := s.startBroker(t, sim.Spec{Name: "broker-a", Repl: s.mode, Conf: keys, NameServer: options.NameServers})
	c := &cluster{setting: s, holders: []*named{a}, grpc: a.grpc}
	if s.second {
		c.holders = append(c.holders, s.startBroker(t, sim.Spec{Name: "broker-b", Conf: keys, NameServer: options.NameServers}))
	}
	connect := func(who auth.Credentials) *client.Client {
		if s.users {
			options.Credentials = who
		}
		cl, err := client.New(options)
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, sim.End(cl.Close)) })
		return cl
	}
	c.admin = connect(root).Admin()
	c.app = connect(app)
	if s.elsewhere {
		c.holders = c.holders[1:]
	}
	return c
}

// startBroker starts the nodes of a broker, each with its gRPC port.
func (s setting) startBroker(t *testing.T, spec sim.Spec) *named {
	spec.Dir = t.TempDir()
	c := sim.For(t, spec)
	for _, n := range c.Nodes {
		n.Conf["grpcServerPort"] = strconv.Itoa(n.Port - 1)
		if s.forwarder {
			forward(t, n.Addr, fmt.Sprint(n.IP, ":", n.Port))
		}
	}
	require.NoError(t, c.Launch(t.Context()))
	leader, err := c.Leader(t.Context())
	require.NoError(t, err)

	b := &named{name: spec.Name, leader: leader.Addr}
	entry := leader
	for _, n := range c.Nodes {
		server, err := proxy.Start(t.Context(), n.Broker(), n.Options.Logger)
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, server.Shutdown()) })
		b.nodes = append(b.nodes, n.Broker())
		if n != leader && spec.Mode().FailsOver() {
			entry = n
		}
	}
	b.entry = entry.Addr
	b.grpc = fmt.Sprint(entry.IP, ":", entry.Port-1)
	if s.forwarder {
		b.grpc = forward(t, "127.0.0.1:0", b.grpc)
	}
	if s.users {
		addUser(t, leader.Broker(), entry.Broker())
	}
	return b
}

// addUser lets the application send and consume, and waits until the node that it calls has the user.
func addUser(t *testing.T, leader, entry *broker.Broker) {
	policy := codec.PolicyInfo{}
	for _, resource := range []string{"Topic:*", "Group:*"} {
		policy.Entries = append(policy.Entries, codec.PolicyEntryInfo{Resource: resource, Actions: []string{"Pub", "Sub"}, Decision: "Allow"})
	}
	add := func(table *acl.Table) (*acl.Table, error) {
		if _, ok := table.User(app.AccessKey); ok {
			return table, nil
		}
		table, err := table.CreateUser(codec.UserInfo{Username: app.AccessKey, Password: app.SecretKey})
		if err != nil {
			return nil, err
		}
		return table.PutACL(codec.ACLInfo{Subject: "User:" + app.AccessKey, Policies: []codec.PolicyInfo{policy}})
	}
	labtest.Eventually(t, patience, "the user is there", func() bool {
		err := leader.Metadata().Users.Change(add)
		_, ok := entry.Metadata().Users.Table().User(app.AccessKey)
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
