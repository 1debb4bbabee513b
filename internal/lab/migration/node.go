package migration

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine/storetool"
	"rmq/internal/broker"
	"rmq/internal/broker/core/conf"
	"rmq/internal/broker/ops/convert"
	"rmq/internal/lab/labtest"
	"rmq/internal/lab/sim"
	"rmq/replication/modes"
)

// ahead is how far the clock of a Node is ahead, so that all which [Write] has left is due.
const ahead = 3 * time.Hour

// Node is a broker in this process that takes over.
type Node struct {
	*broker.Broker // nil while it is stopped
	Dir            string
	Keys           map[string]string
	Ahead          time.Duration // of its clock
	Log            labtest.Text

	node    *sim.Node
	cluster *sim.Cluster
}

// Namesrv starts a name server in this process.
func Namesrv(t *testing.T) string {
	t.Helper()
	return sim.StartNameServer(t, nil).Addr
}

// NewNode prepares a broker on a directory. more are keys of the form key=value.
func NewNode(t *testing.T, namesrv, dir string, more ...string) *Node {
	t.Helper()
	n := prepare(t, modes.None, namesrv, more)[0]
	n.Dir = dir
	return n
}

// prepare lays out the nodes of a replication mode, with empty directories.
func prepare(t *testing.T, mode, namesrv string, more []string) (all []*Node) {
	t.Helper()
	conf := sim.Conf(maps.Clone(Keys)).Set("transactionCheckInterval=20", "transactionCheckMax=1000000").Set(more...)
	c := sim.For(t, sim.Spec{Repl: mode, Conf: conf, Dir: t.TempDir(), NameServer: namesrv})
	for _, node := range c.Nodes {
		n := &Node{Dir: node.Store, Keys: node.Conf, Ahead: ahead, node: node, cluster: c}
		node.Options.Logger = slog.New(slog.NewTextHandler(&n.Log, nil))
		node.Options.Clock = func() time.Time { return time.Now().Add(n.Ahead) }
		t.Cleanup(func() {
			if t.Failed() {
				t.Logf("%s:\n%s", n.Addr(), n.Log.String())
			}
		})
		all = append(all, n)
	}
	return all
}

// Addr is its address for clients.
func (n *Node) Addr() string { return n.node.Addr }

// TryStart starts the broker.
func (n *Node) TryStart() error {
	n.node.Store = n.Dir
	err := n.node.Launch(context.Background())
	n.Broker = n.node.Broker()
	return err
}

// Start starts the broker, which must succeed.
func (n *Node) Start(t *testing.T) {
	t.Helper()
	require.NoError(t, n.TryStart())
}

// Stop stops the broker if it runs.
func (n *Node) Stop(t *testing.T) {
	t.Helper()
	require.NoError(t, n.node.Stop())
	n.Broker = nil
}

// Group is a raft group of three.
type Group []*Node

// NewGroup prepares its members, with empty directories.
func NewGroup(t *testing.T, namesrv string, more ...string) Group {
	t.Helper()
	return prepare(t, modes.Raft, namesrv, more)
}

// Config returns the configuration of a member, for a conversion.
func (n *Node) Config(t *testing.T) *conf.Config {
	t.Helper()
	n.node.Store = n.Dir
	s, err := n.node.Settings()
	require.NoError(t, err)
	return s.Get()
}

// Convert converts a store for the first member, and starts all.
func (g Group) Convert(t *testing.T, source storetool.Options) *convert.Converted {
	t.Helper()
	r, err := broker.Convert(t.Context(), convert.ConvertOptions{Source: source, Member: g[0].Config(t)})
	require.NoError(t, err)
	for _, n := range g {
		n.Start(t)
	}
	return r
}

// Leader waits until a member leads, and all that run have a vote and its log.
func (g Group) Leader(t *testing.T) *Node {
	t.Helper()
	c := g[0].cluster
	require.NoError(t, c.AwaitInSync(t.Context()))
	require.NoError(t, c.CaughtUp(t.Context()))
	leader, err := c.Leader(t.Context())
	require.NoError(t, err)
	return g[slices.Index(c.Nodes, leader)]
}

// CheckGroup is Check at a group. A member that started empty does the work, and finds it finished after the next
// change of leader.
func (e *Expected) CheckGroup(t *testing.T, namesrv string, g Group, first int64) {
	t.Helper()
	g.Leader(t)
	g[0].Stop(t)
	second := g.Leader(t)
	e.Check(t, namesrv, second.Addr(), first)

	g[0].Start(t)
	g.Leader(t)
	second.Stop(t)
	e.CheckFinished(t, namesrv, g.Leader(t).Addr(), first)
}
