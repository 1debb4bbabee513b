package compat

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/internal/lab/sim"
	"rmq/replication/modes"
)

// cluster runs today's brokers over the directories of a sample. A node has the name of its directory.
type cluster struct {
	*sim.Cluster
	t      *testing.T
	want   *expected
	client *client.Client
	nodes  map[string]*sim.Node
}

var quiet = slog.New(slog.DiscardHandler)

// newCluster starts a name server and a client, but no broker.
func (e *expected) newCluster(t *testing.T, dir string) *cluster {
	t.Helper()
	// The keys of the sample set the mode of a pair.
	layout := map[int]string{1: modes.None, 2: modes.Async, 3: modes.Raft}[len(e.Nodes)]
	c := &cluster{Cluster: sim.For(t, sim.Spec{Repl: layout, Name: "Sample", Dir: dir}), t: t, want: e, nodes: map[string]*sim.Node{}}
	require.NoError(t, c.NameServer.Launch(t.Context()))
	c.connect()

	// Nodes know each other by the addresses that they had when the sample was written.
	now := map[string]string{}
	for i, name := range slices.Sorted(maps.Keys(e.Nodes)) {
		n := c.Nodes[i]
		c.nodes[name] = n
		now[e.Replication[name]] = n.Peer
		keys := maps.Clone(e.Nodes[name])
		for p := range strings.SplitSeq(keys["dLegerPeers"], ";") {
			if addr, ok := strings.CutPrefix(p, name+"-"); ok {
				now[addr] = n.Peer
			}
		}
		delete(keys, "dLegerPeers")
		maps.Copy(n.Conf, keys)
		n.ID = name
		n.Store = filepath.Join(dir, name)
		n.Options.BootID = "reader" // so that the machine which wrote a sample reads it like any other
		n.Options.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", cmp.Or(now[addr], addr))
		}
	}
	return c
}

// connect replaces the client by one without cached routes.
func (c *cluster) connect() {
	c.t.Helper()
	o := client.Options{NameServers: c.NameServer.Addr, Timeout: patience, RouteInterval: 100 * time.Millisecond, Logger: quiet}
	fresh, err := client.New(o)
	require.NoError(c.t, err)
	c.t.Cleanup(func() { require.NoError(c.t, sim.End(fresh.Close)) })
	c.client = fresh
}

func (c *cluster) addr(name string) string { return c.nodes[name].Addr }

func (c *cluster) node(name string) *sampleBroker {
	return &sampleBroker{c.t, c.client, c.addr(name), c.nodes[name].Broker()}
}

func (c *cluster) start(names ...string) {
	c.t.Helper()
	for _, name := range names {
		require.NoError(c.t, c.nodes[name].Launch(c.t.Context()))
	}
}

func (c *cluster) stop(name string) {
	c.t.Helper()
	require.NoError(c.t, c.nodes[name].Stop())
}

func (c *cluster) eventually(what string, ok func() bool) {
	c.t.Helper()
	require.Eventually(c.t, ok, patience, 10*time.Millisecond, what)
}

func (c *cluster) awaitLeader() string {
	c.t.Helper()
	n, err := c.Leader(c.t.Context())
	require.NoError(c.t, err)
	return n.ID
}

// checkLeads waits until a node leads, and checks its messages and offsets.
func (c *cluster) checkLeads(name string) {
	c.t.Helper()
	c.eventually(name+" leads", c.nodes[name].Broker().IsMaster)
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
