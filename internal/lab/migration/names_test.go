package migration

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/engine/storetool"
	"rmq/internal/lab/labtest"
)

const rocksHalfTopic = "RMQ_SYS_ROCKSDB_TRANS_HALF_TOPIC"

// Proves that topics named like parts of an unsupported Apache store are ordinary topics: for a master, its slave, the
// offline tools and the members of a raft group.
func TestTopicsNamedLikeForeignParts(t *testing.T) {
	labtest.Long(t)
	t.Parallel()
	topics := []string{"CURRENT", "MANIFEST-eu", "%LMQ%a", rocksHalfTopic}
	ns := Namesrv(t)
	restart := func(nodes ...*Node) {
		for _, n := range nodes {
			n.Stop(t)
		}
		for _, n := range nodes {
			n.Start(t)
		}
	}
	requireMessages := func(n *Node) {
		s := connect(t, ns, n.Addr())
		for _, topic := range topics {
			require.Equal(t, []string{topic}, s.await(topic, 1))
		}
	}

	master := NewNode(t, ns, t.TempDir())
	slave := NewNode(t, ns, t.TempDir(), "brokerRole=SLAVE", "brokerId=1")
	restart(master, slave)
	require.NoError(t, os.Mkdir(master.Dir+"/rocksdbstore", 0o755)) // as in any store taken over from Apache 5.4
	s := connect(t, ns, master.Addr())
	s.create(topics...)
	p := s.producer(client.Unknown)
	for _, topic := range topics {
		s.sendAll(p, topic, topic)
	}
	labtest.Eventually(t, patience, "the slave has the messages", func() bool {
		peers := master.Replication().Peers
		return len(peers) == 1 && peers[0].InSync && peers[0].LagBytes == 0
	})
	restart(master, slave)
	requireMessages(master)

	for _, n := range []*Node{slave, master} {
		n.Stop(t)
		require.DirExists(t, n.Dir+"/consumequeue/CURRENT")
		store, err := storetool.Open(storeAt(n.Dir))
		require.NoError(t, err)
		report, err := store.Verify(t.Context(), storetool.VerifyOptions{})
		require.NoError(t, err)
		require.Empty(t, report.Findings)
	}

	repaired := t.TempDir() + "/repaired"
	_, err := storetool.Repair(t.Context(), storeAt(master.Dir), storetool.RepairOptions{To: repaired})
	require.NoError(t, err)
	g := NewGroup(t, ns)
	g.Convert(t, storeAt(repaired))
	g.Leader(t)
	restart(g...)
	requireMessages(g.Leader(t))

	// Apache has run on the store since, so it may have added half messages.
	require.NoError(t, os.WriteFile(master.Dir+"/abort", []byte("4711"), 0o644))
	require.ErrorContains(t, master.TryStart(), "transRocksDBEnable")
}
