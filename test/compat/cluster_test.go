package compat

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/broker"
	"rmq/client"
	"rmq/test/local"
)

// cluster runs today's brokers over the directories of a sample. A node has the name of its directory.
type cluster struct {
	t       *testing.T
	want    *expected
	dir     string
	namesrv string
	client  *client.Client
	options broker.Options
	ports   map[string]int
	peers   []string // of a raft group
	running map[string]*broker.Broker
}

var quiet = slog.New(slog.DiscardHandler)

func loopback(port int) string { return "127.0.0.1:" + strconv.Itoa(port) }

func freePort(t *testing.T) int {
	t.Helper()
	port, err := local.Port()
	require.NoError(t, err)
	return port
}

// newCluster starts a name server and a client, but no broker.
func (e *expected) newCluster(t *testing.T, dir string) *cluster {
	t.Helper()
	names, err := local.Namesrv(dir, nil, quiet)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, local.Stop(names.Shutdown)) })

	c := &cluster{t: t, want: e, dir: dir, namesrv: names.Addr().String(), ports: map[string]int{}, running: map[string]*broker.Broker{}}
	t.Cleanup(func() { c.stop(slices.Collect(maps.Keys(c.running))...) })
	c.connect()

	// Nodes know each other by the addresses that they had when the sample was written.
	now := map[string]string{}
	for name, keys := range e.Nodes {
		c.ports[name] = freePort(t)
		now[e.Replication[name]] = loopback(c.ports[name] + 2)
		if len(c.peers) > 0 || keys["dLegerPeers"] == "" {
			continue
		}
		for p := range strings.SplitSeq(keys["dLegerPeers"], ";") {
			id, addr, _ := strings.Cut(p, "-")
			now[addr] = loopback(freePort(t))
			c.peers = append(c.peers, id+"-"+now[addr])
		}
	}
	c.options.Logger = quiet
	c.options.BootID = "reader" // so that the machine which wrote a sample reads it like any other
	c.options.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", cmp.Or(now[addr], addr))
	}
	return c
}

// connect replaces the client by one without cached routes.
func (c *cluster) connect() {
	c.t.Helper()
	fresh, err := client.New(client.Options{NameServers: c.namesrv, Timeout: patience, RouteInterval: 100 * time.Millisecond, Logger: quiet})
	require.NoError(c.t, err)
	c.t.Cleanup(func() { require.NoError(c.t, local.Stop(fresh.Close)) })
	c.client = fresh
}

func (c *cluster) addr(name string) string { return loopback(c.ports[name]) }

func (c *cluster) node(name string) *sampleBroker {
	return &sampleBroker{c.t, c.client, c.addr(name), c.running[name]}
}

func (c *cluster) start(names ...string) {
	c.t.Helper()
	for _, name := range names {
		keys := maps.Clone(c.want.Nodes[name])
		keys["namesrvAddr"] = c.namesrv
		if len(c.peers) > 0 {
			keys["dLegerPeers"] = strings.Join(c.peers, ";")
		}
		b, err := local.Broker(filepath.Join(c.dir, name), c.ports[name], keys, c.options)
		require.NoError(c.t, err)
		c.running[name] = b
	}
}

func (c *cluster) stop(names ...string) {
	c.t.Helper()
	for _, name := range names {
		require.NoError(c.t, local.Stop(c.running[name].Shutdown))
		delete(c.running, name)
	}
}

func (c *cluster) eventually(what string, ok func() bool) {
	c.t.Helper()
	require.Eventually(c.t, ok, patience, 10*time.Millisecond, what)
}

// leader returns the node that leads, or "".
func (c *cluster) leader() string {
	for name, b := range c.running {
		if b.IsMaster() {
			return name
		}
	}
	return ""
}

func (c *cluster) awaitLeader() (name string) {
	c.t.Helper()
	c.eventually("a node leads", func() bool {
		name = c.leader()
		return name != ""
	})
	return name
}

// checkLeads waits until a node leads, and checks its messages and offsets.
func (c *cluster) checkLeads(name string) {
	c.t.Helper()
	c.eventually(name+" leads", c.running[name].IsMaster)
	c.connect()
	c.want.checkLeader(c.t, c.client, c.addr(name))
}

// checkFeatures returns the leader after the checks of its features. They consume, so only the last leader gets them.
func (c *cluster) checkFeatures() *sampleBroker {
	c.t.Helper()
	last := c.node(c.awaitLeader())
	for _, name := range c.want.Features {
		featureChecks[name](c.t, last)
	}
	return last
}
