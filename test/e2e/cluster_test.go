package e2e

import (
	"log/slog"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"rmq/internal/lab/labtest"
	"rmq/internal/lab/sim"
	"rmq/replication/modes"
	"rmq/test/internal/goclient"
)

func TestMain(m *testing.M) {
	labtest.InMemory()
	goleak.VerifyTestMain(m)
}

// patience is how long a test waits for something.
const patience = time.Minute

// cluster is a name server and brokers in this process, with files under a directory of the test.
type cluster struct {
	goclient.Cluster
	brokers map[string]*sim.Node
	log     *slog.Logger
	more    sim.Conf // keys of the brokers and of the name server
}

func startCluster(t *testing.T, brokers ...string) *cluster {
	t.Helper()
	return startClusterWith(t, nil, brokers...)
}

func startClusterWith(t *testing.T, more map[string]string, brokers ...string) *cluster {
	t.Helper()
	c := &cluster{Cluster: goclient.Cluster{T: t, Patience: patience}, brokers: map[string]*sim.Node{}, log: sim.Warnings(t), more: more}
	c.NameServer = sim.StartNameServer(t, more).Addr
	for _, name := range brokers {
		c.add(name, modes.None)
	}
	return c
}

// add starts a broker in a replication mode. Delay levels take a second.
func (c *cluster) add(name, mode string) {
	c.T.Helper()
	conf := sim.Conf{"mappedFileSizeCommitLog": "16M", "messageDelayLevel": strings.TrimSpace(strings.Repeat("1s ", 18))}
	maps.Copy(conf, c.more)
	b := sim.For(c.T, sim.Spec{Repl: mode, Name: name, Conf: conf, Dir: c.T.TempDir(), NameServer: c.NameServer, Logger: c.log})
	require.NoError(c.T, b.Launch(c.T.Context()))
	c.brokers[name] = b.Nodes[0]
	c.Brokers = append(c.Brokers, b.Nodes[0].Addr)
}
