package migration

import (
	"fmt"
	"log/slog"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/broker"
	"rmq/engine/storetool"
	"rmq/internal/config"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/labtest"
	"rmq/replication"
	"rmq/test/local"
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
	port           int
}

// Namesrv starts a name server in this process.
func Namesrv(t *testing.T) string {
	t.Helper()
	ns, err := local.Namesrv(t.TempDir(), nil, slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, local.Stop(ns.Shutdown)) })
	return ns.Addr().String()
}

// NewNode prepares a broker on a directory. more are keys of the form key=value.
func NewNode(t *testing.T, namesrv, dir string, more ...string) *Node {
	t.Helper()
	port, err := local.Port()
	require.NoError(t, err)
	n := &Node{Dir: dir, Keys: maps.Clone(Keys), Ahead: ahead, port: port}
	own := []string{
		"brokerName=broker-a", "namesrvAddr=" + namesrv, "transactionCheckInterval=20", "transactionCheckMax=1000000",
	}
	for _, pair := range append(own, more...) {
		key, value, _ := strings.Cut(pair, "=")
		n.Keys[key] = value
	}
	t.Cleanup(func() {
		n.Stop(t)
		if t.Failed() {
			t.Logf("%s:\n%s", n.Addr(), n.Log.String())
		}
	})
	return n
}

// Addr is its address for clients.
func (n *Node) Addr() string {
	return fmt.Sprint("127.0.0.1:", n.port)
}

// TryStart starts the broker.
func (n *Node) TryStart() error {
	b, err := local.Broker(n.Dir, n.port, n.Keys, broker.Options{
		Logger: slog.New(slog.NewTextHandler(&n.Log, nil)),
		Clock:  func() time.Time { return time.Now().Add(n.Ahead) },
	})
	if err == nil {
		n.Broker = b
	}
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
	if n.Broker != nil {
		require.NoError(t, local.Stop(n.Shutdown))
		n.Broker = nil
	}
}

// Group is a raft group of three.
type Group []*Node

// NewGroup prepares its members, with empty directories.
func NewGroup(t *testing.T, namesrv string, more ...string) (g Group) {
	t.Helper()
	first, err := cluster.FreePorts(t.Context(), 3)
	require.NoError(t, err)
	peers := fmt.Sprintf("dLegerPeers=n0-127.0.0.1:%d;n1-127.0.0.1:%d;n2-127.0.0.1:%d", first, first+1, first+2)
	for i := range 3 {
		keys := []string{"enableDLegerCommitLog=true", "dLegerGroup=broker-a", peers, fmt.Sprint("dLegerSelfId=n", i)}
		g = append(g, NewNode(t, namesrv, t.TempDir(), append(keys, more...)...))
	}
	return g
}

// Config returns the configuration of a member, for a conversion.
func (n *Node) Config(t *testing.T) *broker.Config {
	t.Helper()
	keys := maps.Clone(n.Keys)
	maps.Copy(keys, map[string]string{"storePathRootDir": n.Dir, "brokerIP1": "127.0.0.1", "listenPort": fmt.Sprint(n.port)})
	var flags []config.Setting
	for key, value := range keys {
		flags = append(flags, config.Setting{Key: key, Value: value, From: config.FromFlag(key)})
	}
	s, _, err := broker.LoadConfig(broker.LoadOptions{Flags: flags})
	require.NoError(t, err)
	return s.Get()
}

// Convert converts a store for the first member, and starts all.
func (g Group) Convert(t *testing.T, source storetool.Options) *broker.Converted {
	t.Helper()
	r, err := broker.Convert(t.Context(), broker.ConvertOptions{Source: source, Member: g[0].Config(t)})
	require.NoError(t, err)
	for _, n := range g {
		n.Start(t)
	}
	return r
}

// Leader waits until a member leads, and all that run have a vote and its log.
func (g Group) Leader(t *testing.T) (leader *Node) {
	t.Helper()
	labtest.Eventually(t, patience, "a leader with its followers", func() bool {
		missing := -1
		for _, n := range g {
			if n.Broker == nil {
				continue
			}
			missing++
			if st := n.Replication(); st.Role == replication.Leader && n.IsMaster() {
				leader = n
				for _, p := range st.Peers {
					if p.Voter && p.InSync && p.LagBytes == 0 {
						missing--
					}
				}
			}
		}
		return leader != nil && missing <= 0
	})
	return leader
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
